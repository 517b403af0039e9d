//! A fetcher tells from a topic's configs whether the source may have removed a tombstone that the
//! log lacks. The source may have changed those configs after the removal.

use std::collections::HashMap;

use highwater_config::{Overrides, TopicSettings};
use highwater_metadata::ConfigResource;
use highwater_types::TopicName;

use super::Refresher;
use super::configs::is_copied;
use crate::context::{Context, Failure};
use crate::problem::Problem;
use crate::status::{CatchUp, indexes};

const RETENTION: &str = "delete.retention.ms";

impl Refresher<'_> {
    /// Precedes the copying of the source's overrides. While a log is behind, a longer retention of
    /// tombstones has to wait. The end of compaction cannot, since the local cleaner would go on
    /// after a failover, so it fails a topic that is too far behind.
    pub(super) async fn guard_tombstones(
        &mut self,
        described: &mut HashMap<TopicName, Overrides>,
    ) -> Result<(), Problem> {
        let context = self.context;
        let excluded = &context.source_config().excluded_configs;
        let defaults = context.destination.configs();
        for (name, new) in described {
            let old = context.destination.image().overrides(&ConfigResource::Topic(name.clone()));
            let [before, after] =
                [&*old, &*new].map(|all| TopicSettings::resolve(defaults.layers(), all));
            if !before.cleanup_policy.compact {
                continue;
            }
            let retention_ms = before.delete_retention_ms;
            if !after.cleanup_policy.compact && is_copied("cleanup.policy", excluded) {
                self.fail_if_too_far_behind(name, retention_ms).await?;
            } else if after.delete_retention_ms > retention_ms
                && furthest_behind(context, name).is_some()
            {
                new.insert(RETENTION.to_owned(), retention_ms.to_string());
            }
        }
        Ok(())
    }

    async fn fail_if_too_far_behind(
        &mut self,
        name: &TopicName,
        retention_ms: i64,
    ) -> Result<(), Problem> {
        let context = self.context;
        let is_too_far_behind = || {
            furthest_behind(context, name)
                .is_some_and(|behind| behind.is_too_far_behind(context.wall(), retention_ms))
        };
        if is_too_far_behind() {
            // Without a high watermark, even a complete log counts as behind.
            self.source.read_watermarks(std::slice::from_ref(name)).await?;
        }
        if !is_too_far_behind() {
            return Ok(());
        }
        let reason = format!(
            "the source has stopped compacting the topic while it was further behind than \
             {RETENTION}, so tombstones may be missing; `highwater mirror start --truncate \
             --topics {name}` copies it anew"
        );
        context.fail_topic(name, &Failure { reason, needs_new_copy: true })
    }
}

/// Of the logs that have records, and may lack some of the source's.
fn furthest_behind(context: &Context, name: &TopicName) -> Option<CatchUp> {
    let image = context.destination.image();
    let status = context.status.borrow();
    let (local, stored) = image.topic(name.as_str()).zip(image.mirror_state(name))?;
    let partitions = indexes(local.partitions.len()).zip(&status.topics.get(name)?.partitions);
    let behind = partitions.filter(|(index, source)| {
        let Ok(log) = context.destination.log(local.id, *index) else { return true };
        let source_end = if source.is_current { source.high_watermark } else { None };
        !log.offsets().is_empty() && source_end.is_none_or(|end| log.offsets().end < end)
    });
    behind.map(|(_, source)| source.catch_up.at.max(stored.caught_up_at)).min().map(CatchUp::as_of)
}
