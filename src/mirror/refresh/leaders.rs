//! Reads the source's topics and leaders, and decides which topics are followed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::mirror::Destination;
use highwater_config::mirror::{MirrorState, MirroredTopic, epoch_min};
use highwater_config::{Delivery, TopicSettings};
use highwater_kafka_client::{Client, ClientError, ClusterDescription, TopicDescription, Topics};
use highwater_log::FOLLOWED_EPOCH_MAX;
use highwater_metadata::{ConfigResource, Image, Topic};
use highwater_observe::MirrorErrorCause as Cause;
use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};

use super::{Refresher, epoch_covering};
use crate::context::{Failure, mirrored_topics};
use crate::problem::Problem;
use crate::status::{CatchUp, Following, Part, SourcePartition, SourceTopic, indexes};

/// Each one that leads a partition gets a connection.
const BROKERS_MAX: usize = 256;
/// The memory of one partition in the status, in a fetcher and in its session.
const PARTITION_BYTES: usize = 640;
/// After this long without any topic, the source is taken to have deleted them all.
const STARTUP_MAX: Duration = Duration::from_secs(60);

/// What one broker has responded for each topic, in order.
type Found = std::vec::IntoIter<Result<TopicDescription, ClientError>>;
type RaisedEpoch = (TopicId, PartitionIndex, LeaderEpoch);

impl Refresher<'_> {
    pub(crate) async fn refresh_leaders(&mut self) -> Result<(), Problem> {
        let described = self.source.describe(Topics::All).await?;
        let brokers = self.source.cluster().await?.broker_addresses().clone();
        self.learn(described, brokers)?;
        self.store_source_ids()?;
        self.follow();
        self.fail_replaced_topics().await
    }

    fn learn(
        &mut self,
        described: ClusterDescription,
        brokers: BTreeMap<i32, String>,
    ) -> Result<(), Problem> {
        let context = self.context;
        let cluster_id = check_cluster(&described, &context.destination.image().cluster_id)?;
        self.check_started(&described)?;
        let all = described.topics.iter();
        let selected = all.filter(|topic| !topic.internal && context.selects_topic(&topic.name));
        let bytes = selected.clone().map(|topic| topic_bytes(topic.partitions.len())).sum();
        if bytes > context.destination.memory().limit_bytes() / 2 {
            return Err(Problem::other(
                "the selected topics have too many partitions; raise highwater.memory.bytes",
            ));
        }
        selected.clone().try_for_each(check_topic)?;
        self.memory.resize(bytes);
        let mut status = context.status.borrow_mut();
        if status.source_cluster_id.as_deref() != Some(cluster_id) {
            self.is_admitted = false;
            self.restart();
            status.topics.clear();
        }
        let mut previous = std::mem::take(&mut status.topics);
        for topic in selected {
            let Ok(name) = TopicName::new(&topic.name) else { continue };
            let known = previous.remove(&name).filter(|known| known.id == topic.id);
            status.topics.insert(name, updated(known, topic));
        }
        let status = &mut *status;
        let names = described.topics.iter().map(|topic| topic.name.as_str());
        let unmatched =
            context.config().and_then(|file| file.topics.note_unmatched("topic", names));
        status.set_note("topic patterns", unmatched);
        status.problems.retain(
            |part, _| !matches!(part, Part::Configs(name) if !status.topics.contains_key(name)),
        );
        status.source_cluster_id = Some(cluster_id.to_owned());
        status.brokers = brokers;
        status.has_group_topic =
            described.topics.iter().any(|topic| topic.name == "__consumer_offsets");
        status.contacted_at = Some(context.monotonic());
        status.listings += 1;
        Ok(())
    }

    /// Records that a topic has no id at the source, and then the first one that it gets there in
    /// an upgrade. Its records are compared before it is followed with that id.
    pub(super) fn store_source_ids(&self) -> Result<(), Problem> {
        let context = self.context;
        let image = context.destination.image();
        let mut ids = BTreeMap::new();
        let status = context.status.borrow();
        for (name, source) in &status.topics {
            let Some(stored) = image.mirror_state(name) else { continue };
            let is_news = match stored.source_topic_id {
                Some(id) => id.is_zero() && !source.id.is_zero(),
                None => source.id.is_zero(),
            };
            let is_mirrored = stored.state == MirrorState::Mirroring
                && Some(&stored.source_cluster_id) == status.source_cluster_id.as_ref();
            if is_news && is_mirrored {
                ids.insert(name.clone(), source.id);
            }
        }
        drop(status);
        if ids.is_empty() {
            return Ok(());
        }
        Ok(context.change_states(ids.keys().cloned(), |name, state| {
            Some(MirroredTopic { source_topic_id: Some(ids[name]), ..state? })
        })?)
    }

    /// A broker with ZooKeeper lists no topic until its controller has started.
    fn check_started(&mut self, described: &ClusterDescription) -> Result<(), Problem> {
        if !described.topics.is_empty() {
            self.lists_nothing_since = None;
            return Ok(());
        }
        let now = self.context.monotonic();
        let since = *self.lists_nothing_since.get_or_insert(now);
        let mut mirrored = mirrored_topics(&self.context.destination.image()).into_iter();
        let should_list = mirrored.any(|(_, stored)| {
            stored.state == MirrorState::Mirroring
                && described.cluster_id.as_ref() == Some(&stored.source_cluster_id)
        });
        if should_list && now < since + STARTUP_MAX {
            let text = "the source is unreachable: it lists no topic";
            return Err(Problem::new(Cause::Unreachable, text));
        }
        Ok(())
    }

    /// Gives the fetchers the topics that are mirrored, after their partitions and leader epochs
    /// have been made to cover the source's.
    pub(crate) fn follow(&mut self) {
        let context = self.context;
        let image = context.destination.image();
        let mut status = context.status.borrow_mut();
        let status = &mut *status;
        status.problems.retain(|part, _| !matches!(part, Part::Topic(_)));
        let new_min = epoch_min(context.destination.configs().layers());
        let mut epochs = Vec::new();
        for (name, source) in &mut status.topics {
            let state = image.mirror_state(name).filter(|state| {
                state.state == MirrorState::Mirroring
                    && Some(&state.source_cluster_id) == status.source_cluster_id.as_ref()
            });
            let is_bounded = source.partitions.iter().all(|partition| partition.bounds.is_some());
            let local = image
                .topic(name.as_str())
                .filter(|local| is_copy_of(&image, local, source.id, source.partitions.len()));
            let previous = source.following.take();
            let Some((local, state)) = local.zip(state) else { continue };
            if let Err(error) = context.destination.add_partitions(local, source.partitions.len()) {
                let problem = Problem::from(error).during("cannot add the source's new partitions");
                status.problems.insert(Part::Topic(name.clone()), problem);
            } else if self.is_admitted && (is_bounded || !self.is_copy || previous.is_some()) {
                epochs.extend(epochs_to_raise(&context.destination, local, source, new_min));
                source.following = Some(self.following(local, &state, source, previous));
            }
        }
        // Each append checks the epochs of its batches again, and so does each copied offset.
        if let Err(error) = context.destination.raise_leader_epochs(&epochs) {
            status.problems.insert(Part::Source, error.into());
        }
        context.assignment.send_replace(());
    }

    fn following(
        &mut self,
        local: &Topic,
        state: &MirroredTopic,
        source: &mut SourceTopic,
        previous: Option<Following>,
    ) -> Following {
        let destination = &self.context.destination;
        let overrides = destination.image().overrides(&ConfigResource::Topic(local.name.clone()));
        let settings = TopicSettings::resolve(destination.configs().layers(), &overrides);
        let generation = previous.map(|previous| previous.generation).unwrap_or_else(|| {
            for partition in &mut source.partitions {
                partition.catch_up = CatchUp::as_of(state.caught_up_at);
                partition.problem = None;
            }
            self.generations += 1;
            self.generations
        });
        Following {
            local_id: local.id,
            generation,
            delivery: Delivery::of(&overrides),
            tombstone_ms: settings.cleanup_policy.compact.then_some(settings.delete_retention_ms),
        }
    }

    /// Fails the mirrored topics that the source no longer has.
    async fn fail_replaced_topics(&mut self) -> Result<(), Problem> {
        let context = self.context;
        let source_id = context.status.borrow().source_cluster_id.clone().unwrap_or_default();
        let image = context.destination.image();
        let mut unlisted = Vec::new();
        for (local, state) in mirrored_topics(&image) {
            let name = &local.name;
            if state.state != MirrorState::Mirroring || !context.selects_topic(name.as_str()) {
                continue;
            }
            let is_listed = context.status.borrow().topics.get(name).is_some_and(|source| {
                is_copy_of(&image, &local, source.id, source.partitions.len())
            });
            if state.source_cluster_id != source_id {
                let expected = state.source_cluster_id;
                let reason = format!(
                    "the source is now cluster {source_id}, and the topic is of cluster {expected}"
                );
                self.fail_if_confirmed(name, Ok(reason));
            } else if !is_listed {
                unlisted.push(local);
            }
        }
        if unlisted.is_empty() {
            return Ok(());
        }
        let mut found = self.describe_everywhere(&unlisted).await;
        for local in &unlisted {
            let reason = match &mut found {
                Ok(brokers) => confirm_replacement(&image, local, brokers),
                Err(problem) => Err(problem.clone()),
            };
            self.fail_if_confirmed(&local.name, reason);
        }
        Ok(())
    }

    fn fail_if_confirmed(&self, name: &TopicName, reason: Result<String, Problem>) {
        let failed = reason.and_then(|reason| self.context.fail_topic(name, &Failure::new(reason)));
        self.context.status.borrow_mut().settle(Part::Topic(name.clone()), failed);
    }

    /// Asks every broker, because one that lags or a revoked right look like a deletion.
    async fn describe_everywhere(&mut self, topics: &[Arc<Topic>]) -> Result<Vec<Found>, Problem> {
        let names: Vec<_> = topics.iter().map(|topic| topic.name.as_str()).collect();
        let describe = async |client: &mut Client| client.describe_each(&names).await;
        let found = self.source.cluster().await?.on_every_broker(describe).await?;
        Ok(found.into_iter().map(|(_, results)| results.into_iter()).collect())
    }
}

/// Takes the next result of each broker, and returns what has become of the topic.
fn confirm_replacement(
    image: &Image,
    local: &Topic,
    brokers: &mut [Found],
) -> Result<String, Problem> {
    let results: Vec<_> = brokers.iter_mut().filter_map(Iterator::next).collect();
    let mut is_confirmed = !results.is_empty();
    let mut what = "deleted";
    for result in results {
        match result {
            Ok(topic) => {
                is_confirmed &= !is_copy_of(image, local, topic.id, topic.partitions.len());
                what = "deleted and created again";
            }
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => return Err(error.into()),
        }
    }
    if !is_confirmed {
        return Err(Problem::other("the source's brokers disagree about the topic"));
    }
    Ok(format!("the topic was {what} at the source"))
}

/// Until the id of the source's topic is known, it is only checked by its records.
pub(crate) fn is_copy_of(
    image: &Image,
    local: &Topic,
    source_id: TopicId,
    source_partitions: usize,
) -> bool {
    let stored_id = image.mirror_state(&local.name).and_then(|stored| stored.source_topic_id);
    let has_id = source_id.is_zero()
        || source_id == local.id
        || stored_id.is_some_and(|id| id.is_zero() || id == source_id);
    has_id && local.partitions.len() <= source_partitions
}

/// The memory for a topic with this many partitions.
pub(super) fn topic_bytes(partitions: usize) -> usize {
    (1 + partitions) * PARTITION_BYTES
}

fn check_cluster<'a>(described: &'a ClusterDescription, own_id: &str) -> Result<&'a str, Problem> {
    const ID_BYTES_MAX: usize = 128;
    let is_plain = |id: &&str| id.len() <= ID_BYTES_MAX && !id.contains(char::is_control);
    match described.cluster_id.as_deref().filter(is_plain) {
        // A broker with ZooKeeper responds like this while it starts.
        _ if described.brokers.is_empty() => {
            Err(Problem::new(Cause::Unreachable, "the source is unreachable: it lists no broker"))
        }
        _ if described.brokers.len() > BROKERS_MAX => {
            Err(Problem::other(format!("the source has more than {BROKERS_MAX} brokers")))
        }
        Some(id) if id == own_id => Err(Problem::other(format!(
            "the source has this broker's own cluster id {id}, so it is this broker or a copy of it"
        ))),
        Some(id) => Ok(id),
        None => Err(Problem::other("the source has no valid cluster id")),
    }
}

fn check_topic(topic: &TopicDescription) -> Result<(), Problem> {
    let mut partitions = topic.partitions.iter().zip(0..);
    if partitions.all(|(partition, index)| {
        partition.index == index && partition.leader_epoch <= FOLLOWED_EPOCH_MAX.get()
    }) {
        return Ok(());
    }
    Err(Problem::source_failed(format!("topic {} has impossible partitions", topic.name)))
}

fn updated(known: Option<SourceTopic>, described: &TopicDescription) -> SourceTopic {
    let new = || SourceTopic { id: described.id, following: None, partitions: Vec::new() };
    let mut topic = known.unwrap_or_else(new);
    topic.partitions.resize_with(described.partitions.len(), SourcePartition::default);
    for (partition, described) in topic.partitions.iter_mut().zip(&described.partitions) {
        partition.leader = described.leader;
        partition.leader_epoch = LeaderEpoch::new(described.leader_epoch.max(-1));
        if described.leader < 0 {
            partition.fail(Problem::no_leader());
        }
    }
    topic
}

/// A Java consumer whose committed epoch exceeds the partition's reads nothing. A partition
/// without records may be new, and have had a higher epoch before its topic was deleted, so it gets
/// `new_min`.
fn epochs_to_raise<'a>(
    destination: &'a Destination,
    local: &'a Topic,
    source: &'a SourceTopic,
    new_min: LeaderEpoch,
) -> impl Iterator<Item = RaisedEpoch> + 'a {
    const FIRST: LeaderEpoch = LeaderEpoch::new(0);
    indexes(source.partitions.len()).zip(&source.partitions).filter_map(move |(index, source)| {
        let epoch = local.partition(index).map_or(FIRST, |state| state.leader_epoch);
        let is_empty = || matches!(destination.high_watermark(local, index), Ok(Offset::ZERO));
        let least =
            source.leader_epoch.max(if epoch < new_min && is_empty() { new_min } else { FIRST });
        (epoch < least).then(|| (local.id, index, epoch_covering(least)))
    })
}
