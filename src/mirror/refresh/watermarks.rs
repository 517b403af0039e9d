//! Reads offsets of all followed partitions from their leaders.

use std::collections::BTreeMap;

use highwater_config::mirror::MirroredTopic;
use highwater_kafka_client::mirroring::Led;
use highwater_kafka_client::{Client, OffsetAt, Route};
use highwater_log::FOLLOWED_OFFSET_MAX;
use highwater_types::{Offset, Timestamp, TopicName, TopicPartition};

use super::Source;
use crate::problem::Problem;
use crate::status::indexes;

/// The least time between two changes of a topic's `caught_up_at`.
const CATCH_UP_STEP_MS_MIN: i64 = 1_000;

pub(crate) type Listed = BTreeMap<TopicPartition, Result<Offset, Problem>>;

impl Source<'_> {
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
