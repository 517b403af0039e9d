//! Copies the configs of groups.

use std::collections::HashMap;

use highwater_config::Overrides;
use highwater_kafka_client::{Client, ClientError, ConfigResource as Described, Route};
use highwater_metadata::ConfigResource;
use highwater_observe::{MirrorErrorCause as Cause, warn};

use super::source::Entries;
use super::topics::note_skipped;
use super::{GroupRefresher, configs};
use crate::context::Context;
use crate::problem::Problem;

/// The subject of a note.
const GROUP_CONFIGS: &str = "the configs of groups";

impl GroupRefresher<'_> {
    /// Copies the configs of the source's groups that have any, and removes those of `listed`
    /// groups that have none there.
    pub(super) async fn copy_group_configs(&mut self, listed: &[String]) -> Result<(), Problem> {
        let context = self.context;
        let list = async |client: &mut Client| -> Result<_, ClientError> {
            if client.has_unlisted_group_configs() {
                return Ok(None);
            }
            client.configured_groups().await.map(Some)
        };
        let configured = match self.source.cluster().await?.on(Route::Any, list).await {
            Ok(configured) => configured,
            Err(error) if error.is_transient() => return Err(error.into()),
            // That needs DescribeConfigs on the cluster, which a source without queues can
            // withhold.
            Err(error) => {
                note_not_copied(context, error.into());
                return Ok(());
            }
        };
        let is_known = configured.is_some();
        let mut groups = match configured {
            Some(configured) => self.with_formerly_configured(configured, listed),
            None => listed.to_vec(),
        };
        let selection = &context.source_config().groups;
        groups.retain(|group| !group.is_empty() && selection.contains(group));
        groups.sort_unstable();
        groups.dedup();
        match self.copy_configs_of(&groups).await {
            // These groups may have no configs at all.
            Err(problem) if !is_known && problem.cause == Cause::Authorization => {
                note_not_copied(context, problem);
                Ok(())
            }
            copied => {
                context.status.borrow_mut().notes.remove(GROUP_CONFIGS);
                copied
            }
        }
    }

    fn with_formerly_configured(
        &mut self,
        mut groups: Vec<String>,
        listed: &[String],
    ) -> Vec<String> {
        let previous = std::mem::replace(&mut self.configured_groups, groups.clone());
        groups.extend(previous);
        // Only a source that lists configured groups can describe any.
        if !groups.is_empty() {
            let image = self.context.destination.image();
            let configured_here = listed.iter().filter(|group| {
                !image.overrides(&ConfigResource::Group((*group).clone())).is_empty()
            });
            groups.extend(configured_here.cloned());
        }
        groups
    }

    /// A group that fails does not hold up the others.
    async fn copy_configs_of(&mut self, groups: &[String]) -> Result<(), Problem> {
        let context = self.context;
        let resources: Vec<_> = groups.iter().map(|group| Described::Group(group)).collect();
        let results = self.source.describe_configs(&resources, |group, entries| {
            group_overrides(context, group, entries)
                .map_err(|problem| problem.during(format!("cannot copy the configs of {group}")))
        });
        let mut copied = HashMap::new();
        let mut outcome = Ok(());
        for (group, result) in groups.iter().zip(results.await?) {
            match result {
                Ok(overrides) => {
                    drop(copied.insert(ConfigResource::Group(group.clone()), overrides))
                }
                Err(problem) => outcome = Err(problem),
            }
        }
        let resources: Vec<_> = copied.keys().cloned().collect();
        context
            .destination
            .change_configs(&resources, |group, overrides| overrides.clone_from(&copied[group]))?;
        outcome
    }
}

fn group_overrides(
    context: &Context,
    group: Described<'_>,
    entries: Entries,
) -> Result<Overrides, Problem> {
    let copied = configs::of_group(&entries?, context.destination.configs().layers());
    Ok(note_skipped(context, copied, |name| format!("the config {name} of {group}")))
}

fn note_not_copied(context: &Context, problem: Problem) {
    let note = problem.during("the configs of groups are not copied");
    let notes = &mut context.status.borrow_mut().notes;
    if notes.insert(GROUP_CONFIGS.to_owned(), note.to_string()).is_none() {
        warn!("{note}");
    }
}
