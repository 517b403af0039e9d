//! Creates the source's new topics, and copies the configs of topics.

use std::collections::HashMap;

use highwater_broker::mirror::LocalLog;
use highwater_broker::topics::TopicSpec;
use highwater_config::mirror::{MirrorState, MirroredTopic};
use highwater_config::{Overrides, validate_topic_overrides};
use highwater_kafka_client::{ConfigEntry, ConfigResource as Described};
use highwater_metadata::ConfigResource;
use highwater_observe::{info, warn};
use highwater_types::{Offset, TopicName};

use super::configs::{self, CopiedConfigs};
use super::source::Entries;
use super::{Refresher, is_copy_of};
use crate::context::Context;
use crate::patterns::Patterns;
use crate::problem::Problem;
use crate::status::{Part, indexes};

/// The topics of one metadata change.
const CREATED_MAX: usize = 100;
/// A topic starts with at most this many partitions, so that one change can create that many.
const FIRST_PARTITIONS_MAX: usize = 50;
/// With more topics, each refresh copies the configs of the next ones.
const TOPICS_IN_TURN: usize = 1_000;
const NOTES_MAX: usize = 100;

/// The existing topics whose configs a refresh copies.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ConfigScope<'a> {
    InTurn,
    All,
    /// Also creates the missing ones among these, although discovery has ended.
    Started(&'a Patterns),
}

impl Refresher<'_> {
    /// Without `has_acls`, no topic is created.
    pub(super) async fn copy_topics(
        &mut self,
        scope: ConfigScope<'_>,
        has_acls: bool,
    ) -> Result<(), Problem> {
        let (mut new, existing) = self.topics_to_copy(scope);
        if !has_acls {
            let problems = &mut self.context.status.borrow_mut().problems;
            let Some(cause) = problems.get(&Part::Acls).cloned() else { return Ok(()) };
            problems.extend(new.drain(..).map(|name| (Part::Configs(name), cause.clone())));
        }
        let mut created: Vec<_> = self.describe_topics(&new).await?.into_iter().collect();
        created.sort_unstable();
        for topics in created.chunks(CREATED_MAX) {
            self.create_topics(topics)?;
            // A creation blocks, and `describe` and the fetchers share the thread.
            tokio::task::yield_now().await;
        }
        // The source may have ended compaction for any record that arrives after its response.
        let mut ends = self.compacted_log_ends(&existing);
        let mut described = self.describe_topics(&existing).await?;
        self.guard_tombstones(&mut described).await?;
        ends.retain(|(name, ..)| described.contains_key(*name));
        self.update_topics(described)?;
        ends.iter().for_each(|(_, log, end)| log.allow_cleaning_to(*end));
        Ok(())
    }

    fn compacted_log_ends<'a>(
        &self,
        names: &'a [TopicName],
    ) -> Vec<(&'a TopicName, LocalLog, Offset)> {
        let status = self.context.status.borrow();
        let mut ends = Vec::new();
        for (name, source) in names.iter().filter_map(|name| Some((name, status.topics.get(name)?)))
        {
            let following = source.following.as_ref();
            let Some(topic) = following.filter(|topic| topic.tombstone_ms.is_some()) else {
                continue;
            };
            let open = |index| self.context.destination.log(topic.local_id, index).ok();
            for log in indexes(source.partitions.len()).filter_map(open) {
                let end = log.offsets().end;
                ends.push((name, log, end));
            }
        }
        ends
    }

    /// Returns the topics that are missing here, and the mirrored ones that are in `scope`.
    fn topics_to_copy(&mut self, scope: ConfigScope<'_>) -> (Vec<TopicName>, Vec<TopicName>) {
        let image = self.context.destination.image();
        let status = self.context.status.borrow();
        let may_create = |name: &TopicName| match scope {
            ConfigScope::Started(patterns) if patterns.is_empty() => true,
            ConfigScope::Started(patterns) if patterns.matches(name.as_str()) => true,
            _ => self.context.is_discovering(),
        };
        let listed = status.topics.iter().filter(|(_, topic)| !topic.partitions.is_empty());
        let new =
            listed.filter(|(name, _)| image.topic(name.as_str()).is_none() && may_create(name));
        let mirrored = status.topics.iter().filter(|(name, source)| {
            let Some(local) = image.topic(name.as_str()) else { return false };
            is_copy_of(&image, local, source.id, source.partitions.len())
                && image.mirror_state(name).map(|stored| stored.state)
                    == Some(MirrorState::Mirroring)
        });
        let mut existing: Vec<_> = mirrored.map(|(name, _)| name.clone()).collect();
        if matches!(scope, ConfigScope::InTurn) {
            let done = existing.partition_point(|name| Some(name) <= self.configured_to.as_ref());
            existing.rotate_left(done);
            existing.truncate(TOPICS_IN_TURN);
            self.configured_to = existing.last().cloned();
        }
        (new.map(|(name, _)| name.clone()).collect(), existing)
    }

    /// Returns the overrides for each topic, and records the problems of the others.
    async fn describe_topics(
        &mut self,
        names: &[TopicName],
    ) -> Result<HashMap<TopicName, Overrides>, Problem> {
        let resources: Vec<_> = names.iter().map(|name| Described::Topic(name.as_str())).collect();
        let context = self.context;
        let is_copy = self.is_copy;
        let results = self
            .source
            .describe_configs(&resources, |_, entries| topic_overrides(context, entries, is_copy));
        let mut described = HashMap::new();
        for (name, overrides) in names.iter().zip(results.await?) {
            let copied = overrides.map(|overrides| {
                described.insert(name.clone(), overrides);
            });
            let copied =
                copied.map_err(|problem| problem.during("cannot copy the topic's configs"));
            self.context.status.borrow_mut().settle(Part::Configs(name.clone()), copied);
        }
        Ok(described)
    }

    /// True if the source has mirrored one of these topics from this broker. Fails if it still
    /// does.
    pub(crate) async fn is_former_standby(&mut self, names: &[TopicName]) -> Result<bool, Problem> {
        let context = self.context;
        let resources: Vec<_> = names.iter().map(|name| Described::Topic(name.as_str())).collect();
        let results = self.source.describe_configs(&resources, |_, entries| {
            was_copied_from_here(context, &entries.unwrap_or_default())
        });
        let mut is_former_standby = false;
        for (name, was_copied) in names.iter().zip(results.await?) {
            is_former_standby |= was_copied.map_err(|problem| problem.during(name))?;
        }
        Ok(is_former_standby)
    }

    fn create_topics(&self, described: &[(TopicName, Overrides)]) -> Result<(), Problem> {
        let context = self.context;
        let mut status = context.status.borrow_mut();
        let topics = described.iter().map(|(name, overrides)| {
            let source = &status.topics[name];
            let configs = overrides.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
            let spec = TopicSpec {
                partitions: source.partitions.len().min(FIRST_PARTITIONS_MAX) as i32,
                configs: configs.collect(),
                ..TopicSpec::with_defaults(name.as_str())
            };
            (spec, Some(source.id).filter(|id| !id.is_zero()))
        });
        let source_id = status.source_cluster_id.as_deref().unwrap_or_default();
        let state = MirroredTopic::starting(source_id, context.wall());
        let created = context.destination.create_topics(topics.collect(), &state)?;
        for ((name, _), created) in described.iter().zip(created) {
            let created = created.map(|_| info!(topic = %name, "mirroring a new topic"));
            if created.is_ok()
                && let Some(source) = status.topics.get_mut(name)
            {
                source.partitions.iter_mut().for_each(|partition| partition.is_new = true);
            }
            let created =
                created.map_err(|error| Problem::from(error).during("cannot create the topic"));
            status.settle(Part::Configs(name.clone()), created);
        }
        drop(status);
        context.update_discovery();
        self.store_source_ids()
    }

    fn update_topics(&self, mut described: HashMap<TopicName, Overrides>) -> Result<(), Problem> {
        let excluded = &self.context.source_config().excluded_configs;
        let resources: Vec<_> = described.keys().cloned().map(ConfigResource::Topic).collect();
        Ok(self.context.destination.change_configs(&resources, |resource, overrides| {
            let ConfigResource::Topic(name) = resource else { return };
            if MirrorState::of(overrides) == Some(MirrorState::Mirroring) {
                overrides.retain(|name, _| !configs::is_copied(name, excluded));
                let copied = described.remove(name).into_iter().flatten();
                overrides.extend(copied.filter(|(name, _)| configs::is_copied(name, excluded)));
            }
        })?)
    }
}

/// Fails if the source still mirrors the topic from this broker.
fn was_copied_from_here(context: &Context, entries: &[ConfigEntry]) -> Result<bool, Problem> {
    let configs =
        entries.iter().filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)));
    let own_id = &context.destination.image().cluster_id;
    match MirroredTopic::of(&configs.collect()).filter(|topic| topic.source_cluster_id == **own_id)
    {
        Some(topic) if topic.state.is_read_only() => Err(Problem::other(
            "the source is this broker's standby; run `highwater mirror stop` there first",
        )),
        found => Ok(found.is_some()),
    }
}

fn topic_overrides(
    context: &Context,
    entries: Entries,
    is_copy: bool,
) -> Result<Overrides, Problem> {
    let excluded = &context.source_config().excluded_configs;
    let defaults = context.destination.configs();
    let entries = entries?;
    was_copied_from_here(context, &entries)?;
    let copied = configs::of_topic(entries, defaults.layers(), excluded).map_err(Problem::other)?;
    let mut overrides = note_skipped(context, copied, |name| format!("the topic config {name}"));
    if is_copy {
        overrides.insert("retention.ms".to_owned(), "-1".to_owned());
    }
    validate_topic_overrides(defaults.layers(), &overrides)
        .map_err(|error| Problem::other(format!("{error}; see topic.properties.exclude")))?;
    Ok(overrides)
}

pub(super) fn note_skipped(
    context: &Context,
    copied: CopiedConfigs,
    subject: impl Fn(&str) -> String,
) -> Overrides {
    let notes = &mut context.status.borrow_mut().notes;
    for (name, reason) in copied.skipped {
        let subject = Problem::other(subject(&name)).to_string();
        if !notes.contains_key(&subject) && notes.len() < NOTES_MAX {
            let note = Problem::other(format!("{subject} is not copied: {reason}")).to_string();
            warn!("{note}");
            notes.insert(subject, note);
        }
    }
    copied.overrides
}
