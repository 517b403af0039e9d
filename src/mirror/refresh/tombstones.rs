//! A fetcher tells from a topic's configs whether the source may have removed a tombstone that the
//! log lacks. The source may have changed those configs after the removal.

use highwater_config::{Overrides, TopicSettings};
use highwater_metadata::ConfigResource;
use highwater_types::TopicName;

use super::configs::is_copied;
use crate::context::{Context, Failure};
use crate::problem::Problem;
use crate::status::{CatchUp, indexes};

const RETENTION: &str = "delete.retention.ms";

/// Precedes the copying of the source's overrides, `new`. While a log is behind, a longer retention
/// of tombstones has to wait. The end of compaction cannot, since the local cleaner would go on, so
/// it fails a topic that is too far behind.
pub(super) fn guard(
    context: &Context,
    name: &TopicName,
    new: &mut Overrides,
) -> Result<(), Problem> {
    let destination = &context.destination;
    let excluded = &context.config().expect("there is a source").excluded_configs;
    let old = destination.image().overrides(&ConfigResource::Topic(name.clone()));
    let defaults = destination.configs();
    let [before, after] = [&*old, &*new].map(|all| TopicSettings::resolve(defaults.layers(), all));
    let retention_ms = before.delete_retention_ms;
    let ends_compaction = !after.cleanup_policy.compact && is_copied("cleanup.policy", excluded);
    if !before.cleanup_policy.compact
        || (!ends_compaction && after.delete_retention_ms <= retention_ms)
    {
        return Ok(());
    }
    let Some(behind) = furthest_behind(context, name) else { return Ok(()) };
    if !ends_compaction {
        new.insert(RETENTION.to_owned(), retention_ms.to_string());
    } else if behind.is_too_far_behind(context.wall(), retention_ms) {
        let reason = format!(
            "the source has stopped compacting the topic while it was further behind than \
             {RETENTION}, so tombstones may be missing; `highwater mirror start --truncate \
             --topics {name}` copies it anew"
        );
        context.fail_topic(name, &Failure { reason, needs_new_copy: true })?;
    }
    Ok(())
}

/// Of the logs that have records, and may lack some of the source's.
fn furthest_behind(context: &Context, name: &TopicName) -> Option<CatchUp> {
    let image = context.destination.image();
    let status = context.status.borrow();
    let (local, stored) = image.topic(name.as_str()).zip(image.mirror_state(name))?;
    let partitions = indexes(local.partitions.len()).zip(&status.topics.get(name)?.partitions);
    let behind = partitions.filter(|(index, source)| {
        let Ok(log) = context.destination.log(local.id, *index) else { return true };
        let source_end = source.high_watermark.filter(|_| source.is_current);
        !log.offsets().is_empty() && source_end.is_none_or(|end| log.offsets().end < end)
    });
    behind.map(|(_, source)| source.catch_up.at.max(stored.caught_up_at)).min().map(CatchUp::as_of)
}
