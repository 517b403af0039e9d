//! The connections to the source for everything but the records, and the reading of its offsets
//! from the leaders of all followed partitions.

use std::collections::BTreeMap;

use highwater_config::mirror::MirroredTopic;
use highwater_kafka_client::mirroring::Led;
use highwater_kafka_client::{
    Client, ClientError, Cluster, ClusterDescription, ConfigEntry, ConfigResource, OffsetAt, Route,
    Topics,
};
use highwater_log::FOLLOWED_OFFSET_MAX;
use highwater_types::{Offset, Timestamp, TopicName, TopicPartition};

use crate::context::Context;
use crate::problem::Problem;
use crate::status::indexes;

/// The least time between two changes of a topic's `caught_up_at`.
const CATCH_UP_STEP_MS_MIN: i64 = 1_000;

pub(super) type Entries = Result<Vec<ConfigEntry>, ClientError>;
pub(crate) type Listed = BTreeMap<TopicPartition, Result<Offset, Problem>>;

pub(crate) struct Source<'a> {
    pub(crate) context: &'a Context,
    cluster: Option<Cluster>,
}

impl<'a> Source<'a> {
    pub(super) fn new(context: &'a Context) -> Self {
        Self { context, cluster: None }
    }

    pub(crate) async fn cluster(&mut self) -> Result<&mut Cluster, Problem> {
        Ok(match self.cluster.take() {
            Some(cluster) => self.cluster.insert(cluster),
            None => self.cluster.insert(Cluster::connect(self.context.source()?.clone()).await?),
        })
    }

    /// Also forgets the brokers, so that the next request goes to `bootstrap.servers`.
    pub(crate) fn disconnect(&mut self) {
        self.cluster = None;
    }

    /// Asks any known broker. Only `bootstrap.servers` can show that the source is another cluster
    /// now, since an address that was learned may have been given to one.
    pub(super) async fn describe(
        &mut self,
        topics: Topics<'_>,
    ) -> Result<ClusterDescription, Problem> {
        if let Some(cluster) = &mut self.cluster {
            let known_id = self.context.status.borrow().source_cluster_id.clone();
            match cluster.describe(topics).await {
                Ok(described) if described.cluster_id == known_id => return Ok(described),
                Err(error) if error.is_disconnect() => return Err(error.into()),
                Ok(_) | Err(_) => self.disconnect(),
            }
        }
        Ok(self.cluster().await?.describe(topics).await?)
    }

    /// Returns what `convert` makes of the configs of each resource.
    pub(super) async fn describe_configs<T>(
        &mut self,
        resources: &[ConfigResource<'_>],
        convert: impl Fn(ConfigResource<'_>, Entries) -> T,
    ) -> Result<Vec<T>, Problem> {
        if resources.is_empty() {
            return Ok(Vec::new());
        }
        let config = self.context.config();
        let copies_none = config.is_some_and(|config| config.excluded_configs.matches_all());
        let describe =
            async |client: &mut Client| client.describe_resources(resources, false, &convert).await;
        match self.cluster().await?.on(Route::Any, describe).await {
            Err(ClientError::Unsupported { .. }) if copies_none => {
                Ok(resources.iter().map(|resource| convert(*resource, Ok(Vec::new()))).collect())
            }
            Err(error @ ClientError::Unsupported { .. }) => Err(Problem::from(error)
                .during("to mirror without configs, set topic.properties.exclude=.*")),
            converted => Ok(converted?),
        }
    }

    /// Looks up an offset in each partition of `topics`.
    pub(crate) async fn list_offsets(
        &mut self,
        topics: &[TopicName],
        at: OffsetAt,
    ) -> Result<Listed, Problem> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for name in topics {
            let status = self.context.status.borrow();
            let partitions = status.topics.get(name).map_or(&[][..], |topic| &topic.partitions);
            for (index, source) in indexes(partitions.len()).zip(partitions) {
                let partition = TopicPartition { topic: name.clone(), partition: index };
                let led = Led { partition, leader_epoch: source.leader_epoch };
                by_leader.entry(source.leader).or_default().push(led);
            }
        }
        let cluster = self.cluster().await?;
        let mut listed = Listed::new();
        for (leader, led) in &by_leader {
            let mut list = async |client: &mut Client| client.offsets_of(led, at).await;
            let results: Vec<_> = match cluster.once(Route::Broker(*leader), &mut list).await {
                Ok(results) => results.into_iter().map(|result| check(at, result?)).collect(),
                Err(_) if *leader < 0 => {
                    vec![Err(Problem::no_leader()); led.len()]
                }
                Err(error) => vec![Err(error.into()); led.len()],
            };
            listed.extend(led.iter().map(|led| led.partition.clone()).zip(results));
        }
        Ok(listed)
    }

    /// Reads the high watermarks of `topics`, and records them.
    pub(crate) async fn read_watermarks(
        &mut self,
        topics: &[TopicName],
    ) -> Result<Listed, Problem> {
        let context = self.context;
        let now = context.wall();
        let listed = self.list_offsets(topics, OffsetAt::Latest).await?;
        let mut status = context.status.borrow_mut();
        for (name, result) in &listed {
            let following =
                status.topics.get(&name.topic).and_then(|topic| topic.following.clone());
            let Some(partition) = status.partition_mut(name) else { continue };
            let Ok(high_watermark) = *result else {
                partition.is_current = false;
                context.leaders_stale.notify_one();
                continue;
            };
            partition.note_high_watermark(high_watermark);
            if let Some(following) = following.filter(|following| following.tombstone_ms.is_some())
                && let Ok(log) = context.destination.log(following.local_id, name.partition)
            {
                partition.catch_up.observe(now, high_watermark, log.offsets().end);
            }
        }
        Ok(listed)
    }

    /// Stores how far compacted topics have caught up, if that has advanced by a good part of the
    /// time for which they keep tombstones.
    pub(super) async fn store_catch_up(&self) -> Result<(), Problem> {
        let context = self.context;
        let image = context.destination.image();
        let mut advanced = BTreeMap::<TopicName, Timestamp>::new();
        for (name, topic) in &context.status.borrow().topics {
            let Some(tombstone_ms) =
                topic.following.as_ref().and_then(|following| following.tombstone_ms)
            else {
                continue;
            };
            let at = topic.partitions.iter().map(|partition| partition.catch_up.at).min();
            let Some((at, stored)) = at.zip(image.mirror_state(name)) else { continue };
            if at.get() - stored.caught_up_at.get() > (tombstone_ms / 16).max(CATCH_UP_STEP_MS_MIN)
            {
                advanced.insert(name.clone(), at);
            }
        }
        if advanced.is_empty() {
            return Ok(());
        }
        let topics = advanced.keys().filter_map(|name| image.topic(name.as_str()).cloned());
        context.destination.sync(&topics.collect::<Vec<_>>()).await?;
        Ok(context.change_states(advanced.keys().cloned(), |name, state| match state {
            Some(state) if state.error.is_none() => {
                Some(MirroredTopic { caught_up_at: advanced[name], ..state })
            }
            failed => failed,
        })?)
    }
}

/// Only a search by time may find no offset.
fn check(at: OffsetAt, offset: Offset) -> Result<Offset, Problem> {
    let least = if matches!(at, OffsetAt::Time(_)) { Offset::NONE } else { Offset::ZERO };
    if (least..=FOLLOWED_OFFSET_MAX).contains(&offset) {
        return Ok(offset);
    }
    Err(Problem::source_failed(format!("it lists the offset {offset}")))
}
