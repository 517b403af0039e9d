//! The requests with which a mirror follows the leader of many partitions, and the request of the
//! commands `highwater mirror`.

mod fetch_session;

use std::collections::HashMap;
use std::time::Duration;

use highwater_broker::mirror::{MirrorRequest, MirrorResponse};
use highwater_kafka::codec::topic_name;
use highwater_types::{LeaderEpoch, Offset, TopicPartition};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

pub use self::fetch_session::{FetchLimits, FetchSession, FollowedRecords, Position};
use super::data::LIST_OFFSETS_VERSION;
use super::{Client, ClientError, OffsetAt};

const EPOCH_END_VERSION: i16 = 4;
const PARTITIONS_MAX: usize = 10_000;

/// A partition, and the epoch in which the addressed broker is believed to lead it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Led {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
}

/// A result for each requested partition, in order.
pub type PerPartition<T> = Result<Vec<Result<T, ClientError>>, ClientError>;

impl Client {
    /// Looks up an offset in each partition, as `read_uncommitted`. They must be sorted by topic.
    /// Takes one round trip.
    pub async fn offsets_of(&mut self, partitions: &[Led], at: OffsetAt) -> PerPartition<Offset> {
        let version =
            self.connection.negotiate_version::<ListOffsetsRequest>(LIST_OFFSETS_VERSION)?;
        let requests = partitions.chunks(PARTITIONS_MAX).map(|led| self.offsets_request(led, at));
        let requests: Vec<_> = requests.collect();
        self.connection.pipeline(requests, version).await?;
        let mut offsets = Vec::new();
        for partitions in partitions.chunks(PARTITIONS_MAX) {
            let response = self.connection.receive::<ListOffsetsRequest>(version).await?;
            let results = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    let offset = Offset::new(result.offset);
                    (topic.name.as_str(), result.partition_index, result.error_code, offset)
                })
            });
            offsets.extend(self.in_order(partitions.iter(), results));
        }
        Ok(offsets)
    }

    fn offsets_request(&self, partitions: &[Led], at: OffsetAt) -> ListOffsetsRequest {
        let topics =
            partitions.chunk_by(|a, b| a.partition.topic == b.partition.topic).map(|all| {
                let requested = all.iter().map(|led| {
                    ListOffsetsPartition::default()
                        .with_partition_index(led.partition.partition.get())
                        .with_current_leader_epoch(self.current_epoch(led.leader_epoch))
                        .with_timestamp(at.number())
                });
                ListOffsetsTopic::default()
                    .with_name(topic_name(all[0].partition.topic.as_str()))
                    .with_partitions(requested.collect())
            });
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics.collect())
    }

    /// For each partition and epoch, returns the largest epoch of the leader's log that is not
    /// above it, and its end offset; `None` if the leader does not know the epoch. Takes one round
    /// trip.
    pub async fn epoch_ends(
        &mut self,
        partitions: &[(Led, LeaderEpoch)],
    ) -> PerPartition<Option<(LeaderEpoch, Offset)>> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let version =
            self.connection.negotiate_version::<OffsetForLeaderEpochRequest>(EPOCH_END_VERSION)?;
        let requests = partitions.chunks(PARTITIONS_MAX).map(|all| self.epoch_ends_request(all));
        let requests: Vec<_> = requests.collect();
        self.connection.pipeline(requests, version).await?;
        let mut ends = Vec::new();
        for partitions in partitions.chunks(PARTITIONS_MAX) {
            let response = self.connection.receive::<OffsetForLeaderEpochRequest>(version).await?;
            let results = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    let end =
                        (LeaderEpoch::new(result.leader_epoch), Offset::new(result.end_offset));
                    let is_known = result.leader_epoch >= 0 && result.end_offset >= 0;
                    (
                        topic.topic.as_str(),
                        result.partition,
                        result.error_code,
                        is_known.then_some(end),
                    )
                })
            });
            ends.extend(self.in_order(partitions.iter().map(|(led, _)| led), results));
        }
        Ok(ends)
    }

    fn epoch_ends_request(&self, partitions: &[(Led, LeaderEpoch)]) -> OffsetForLeaderEpochRequest {
        let topics = partitions.chunk_by(|a, b| a.0.partition.topic == b.0.partition.topic);
        let topics = topics.map(|all| {
            let requested = all.iter().map(|(led, epoch)| {
                OffsetForLeaderPartition::default()
                    .with_partition(led.partition.partition.get())
                    .with_current_leader_epoch(self.current_epoch(led.leader_epoch))
                    .with_leader_epoch(epoch.get())
            });
            OffsetForLeaderTopic::default()
                .with_topic(topic_name(all[0].0.partition.topic.as_str()))
                .with_partitions(requested.collect())
        });
        OffsetForLeaderEpochRequest::default()
            .with_replica_id((-1).into())
            .with_topics(topics.collect())
    }

    /// Sends a command to the mirror of a Highwater broker, which may take `wait` to respond. Any
    /// other broker closes the connection.
    pub async fn mirror_command(
        &mut self,
        request: &MirrorRequest,
        wait: Duration,
    ) -> Result<MirrorResponse, ClientError> {
        self.connection.call_unadvertised(MirrorRequest::API_KEY, 0, request, wait).await
    }

    /// `results` yields the topic, partition, error code and value of each entry of a response.
    fn in_order<'a, T: Copy>(
        &self,
        requested: impl Iterator<Item = &'a Led>,
        results: impl Iterator<Item = (&'a str, i32, i16, T)>,
    ) -> Vec<Result<T, ClientError>> {
        let results = results.map(|(topic, index, code, value)| ((topic, index), (code, value)));
        let results: HashMap<_, _> = results.collect();
        let outcome = |Led { partition, .. }: &Led| {
            let result = results.get(&(partition.topic.as_str(), partition.partition.get()));
            let lacking = || self.connection.malformed("the response lacks a requested partition");
            let (code, value) = *result.ok_or_else(lacking)?;
            ClientError::check(code, None, || partition.to_string()).map(|()| value)
        };
        requested.map(outcome).collect()
    }
}
