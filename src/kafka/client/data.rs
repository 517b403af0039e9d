//! Produce, Fetch and ListOffsets requests.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_kafka::codec::topic_name;
use highwater_log::{Isolation, scan_batches};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest, TransactionalId};

use super::{Client, ClientError};

/// The last version that identifies topics by name.
const PRODUCE_VERSION: i16 = 12;
/// The last version for a transaction of version 1.
const TRANSACTIONAL_PRODUCE_VERSION: i16 = 11;
/// The last version that identifies topics by name.
const FETCH_VERSION: i16 = 12;
pub(super) const LIST_OFFSETS_VERSION: i16 = 8;

/// The timeout that the broker is given to make records durable.
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(30);

pub type PartitionKey = (String, PartitionIndex);

/// The acknowledgement that a produce request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`: the broker sends no response.
    None,
    /// `acks=1`: the records are appended.
    Leader,
    /// `acks=all`: the records are appended and as durable as the durability mode requires.
    All,
}

#[derive(Clone, Copy, Debug)]
pub struct ProduceTo<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub acks: Acks,
}

#[derive(Clone, Debug)]
pub(super) struct FetchPosition {
    pub(super) key: PartitionKey,
    pub(super) offset: Offset,
    /// The broker checks that its log reaches `offset` within this leader epoch, if there is one.
    pub(super) last_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug)]
pub struct FetchFrom<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// The size limit of the response. A larger first batch is still returned in full.
    pub bytes_max: i32,
    pub isolation: Isolation,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// Record batches; the last may be incomplete. The first may start before the fetch offset.
    pub records: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
}

#[derive(Debug)]
pub struct FetchedPartition {
    pub offset: Offset,
    pub fetched: Fetched,
    /// The producer id and first offset of each aborted transaction.
    pub aborted: Vec<(ProducerId, Offset)>,
}

/// The parameters that all partitions of a fetch request share.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchLimits {
    pub wait: Duration,
    pub bytes_max: i32,
    pub partition_bytes_max: i32,
    pub isolation: Isolation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAt {
    Earliest,
    /// The end offset: the high watermark, or the last stable offset for `read_committed`.
    Latest,
    /// The first record at or after this time.
    Time(Timestamp),
    LargestTimestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset, or -1 if no record matches.
    pub offset: Offset,
    /// The timestamp of the record; -1 for the earliest and latest offsets.
    pub timestamp: Timestamp,
    /// The leader epoch of the offset, or -1 if unknown.
    pub leader_epoch: LeaderEpoch,
}

pub type ListedPartition = (PartitionIndex, Result<ListedOffset, ClientError>);

impl Acks {
    const fn number(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

impl OffsetAt {
    pub(super) const fn number(self) -> i64 {
        match self {
            Self::Latest => -1,
            Self::Earliest => -2,
            Self::LargestTimestamp => -3,
            Self::Time(timestamp) => timestamp.get(),
        }
    }
}

impl Client {
    /// Appends one batch and returns its base offset, or -1 with [`Acks::None`].
    pub async fn produce(
        &mut self,
        to: ProduceTo<'_>,
        batch: Bytes,
    ) -> Result<Offset, ClientError> {
        let mut results =
            self.produce_request(to.topic, to.acks, None, &[(to.partition, batch)]).await?;
        results.pop().expect("there is a result for each batch")
    }

    /// Appends one batch to each of several partitions. The results are in the order of `batches`.
    pub(super) async fn produce_request(
        &mut self,
        topic: &str,
        acks: Acks,
        transactional_id: Option<&TransactionalId>,
        batches: &[(PartitionIndex, Bytes)],
    ) -> Result<Vec<Result<Offset, ClientError>>, ClientError> {
        let data = batches.iter().map(|(partition, batch)| {
            let data = PartitionProduceData::default().with_index(partition.get());
            data.with_records(Some(batch.clone()))
        });
        let data = TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(data.collect());
        let request = ProduceRequest::default()
            .with_transactional_id(transactional_id.cloned())
            .with_acks(acks.number())
            .with_timeout_ms(PRODUCE_TIMEOUT.as_millis() as i32)
            .with_topic_data(vec![data]);
        if acks == Acks::None {
            self.connection.send(&request, PRODUCE_VERSION).await?;
            return Ok(batches.iter().map(|_| Ok(Offset::NONE)).collect());
        }
        let version = transactional_id.map_or(PRODUCE_VERSION, |_| TRANSACTIONAL_PRODUCE_VERSION);
        let response = self.connection.call_with_wait(&request, version, PRODUCE_TIMEOUT).await?;
        self.connection.note_throttle_time(response.throttle_time_ms);
        let results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let results: HashMap<i32, _> = results.map(|result| (result.index, result)).collect();
        let outcome = |(partition, _): &(PartitionIndex, Bytes)| {
            let result = results.get(&partition.get());
            let result = result.ok_or_else(|| {
                self.connection.malformed("the response lacks a requested partition")
            })?;
            let message = result.error_message.as_deref();
            ClientError::check(result.error_code, message, || name(topic, *partition))?;
            Ok(Offset::new(result.base_offset))
        };
        Ok(batches.iter().map(outcome).collect())
    }

    /// Fetches the records that there are, without waiting for any.
    pub async fn fetch(&mut self, from: FetchFrom<'_>) -> Result<Fetched, ClientError> {
        Ok(self.fetch_partition(from).await?.fetched)
    }

    pub(crate) async fn fetch_partition(
        &mut self,
        from: FetchFrom<'_>,
    ) -> Result<FetchedPartition, ClientError> {
        let FetchFrom { topic, partition, offset, bytes_max, isolation } = from;
        let wait = Duration::ZERO;
        let limits = FetchLimits { wait, bytes_max, partition_bytes_max: bytes_max, isolation };
        let key = (topic.to_owned(), partition);
        let mut positions = [FetchPosition { key, offset, last_epoch: LeaderEpoch::NONE }];
        let mut results = self.fetch_partitions(&mut positions, limits).await?;
        let (_, result) = results.pop().expect("there is a result for each position");
        result
    }

    /// Fetches from several partitions. The results are in the order of `positions`, whose epochs
    /// are updated.
    pub(super) async fn fetch_partitions(
        &mut self,
        positions: &mut [FetchPosition],
        limits: FetchLimits,
    ) -> Result<Vec<(PartitionKey, Result<FetchedPartition, ClientError>)>, ClientError> {
        let topics = positions.chunk_by(|a, b| a.key.0 == b.key.0).map(|of_topic| {
            let partitions = of_topic.iter().map(|position| {
                FetchPartition::default()
                    .with_partition(position.key.1.get())
                    .with_fetch_offset(position.offset.get())
                    .with_last_fetched_epoch(position.last_epoch.get())
                    .with_partition_max_bytes(limits.partition_bytes_max)
            });
            FetchTopic::default()
                .with_topic(topic_name(&of_topic[0].key.0))
                .with_partitions(partitions.collect())
        });
        let request = FetchRequest::default()
            .with_max_wait_ms(i32::try_from(limits.wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(limits.bytes_max)
            .with_isolation_level(isolation_number(limits.isolation))
            .with_session_epoch(-1)
            .with_topics(topics.collect());
        let response = self.connection.call_with_wait(&request, FETCH_VERSION, limits.wait).await?;
        self.connection.note_throttle_time(response.throttle_time_ms);
        let results = response.responses.iter().flat_map(|topic| {
            let results = topic.partitions.iter();
            results.map(|result| ((topic.topic.as_str(), result.partition_index), result))
        });
        let results: HashMap<_, _> = results.collect();
        let outcome = |FetchPosition { key, offset, last_epoch }: &mut FetchPosition| {
            ClientError::check(response.error_code, None, || name(&key.0, key.1))?;
            match results.get(&(key.0.as_str(), key.1.get())) {
                Some(result) => {
                    let fetched = fetched_partition(key, *offset, result)?;
                    *last_epoch = epoch_after(*last_epoch, result);
                    Ok(fetched)
                }
                // A broker that throttles a client responds without any partition.
                None if response.throttle_time_ms > 0 => {
                    let empty = PartitionData::default().with_high_watermark(-1);
                    fetched_partition(key, *offset, &empty)
                }
                None => Err(self.connection.malformed("the response lacks a requested partition")),
            }
        };
        Ok(positions.iter_mut().map(|position| (position.key.clone(), outcome(position))).collect())
    }

    pub async fn list_offset(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        at: OffsetAt,
    ) -> Result<ListedOffset, ClientError> {
        let listed = self.list_offsets(topic, &[partition], at, Isolation::ReadUncommitted).await?;
        let (_, result) = self.connection.require(listed.into_iter().next(), "partition")?;
        result
    }

    pub(super) async fn list_offsets(
        &mut self,
        topic: &str,
        partitions: &[PartitionIndex],
        at: OffsetAt,
        isolation: Isolation,
    ) -> Result<Vec<ListedPartition>, ClientError> {
        let requested = partitions.iter().map(|partition| {
            ListOffsetsPartition::default()
                .with_partition_index(partition.get())
                .with_timestamp(at.number())
        });
        let topics = ListOffsetsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(requested.collect());
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_isolation_level(isolation_number(isolation))
            .with_topics(vec![topics]);
        let response = self.connection.call(&request, LIST_OFFSETS_VERSION).await?;
        let listed = |result: &ListOffsetsPartitionResponse| {
            let partition = PartitionIndex::new(result.partition_index);
            ClientError::check(result.error_code, None, || name(topic, partition))?;
            Ok(ListedOffset {
                offset: Offset::new(result.offset),
                timestamp: Timestamp::new(result.timestamp),
                leader_epoch: LeaderEpoch::new(result.leader_epoch),
            })
        };
        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(results
            .map(|result| (PartitionIndex::new(result.partition_index), listed(result)))
            .collect())
    }
}

fn fetched_partition(
    (topic, partition): &PartitionKey,
    offset: Offset,
    result: &PartitionData,
) -> Result<FetchedPartition, ClientError> {
    ClientError::check(result.error_code, None, || name(topic, *partition))?;
    let aborted = result.aborted_transactions.iter().flatten();
    let aborted =
        aborted.map(|one| (ProducerId::new(one.producer_id.0), Offset::new(one.first_offset)));
    let fetched = Fetched {
        records: result.records.clone().unwrap_or_default(),
        high_watermark: Offset::new(result.high_watermark),
        log_start: Offset::new(result.log_start_offset),
    };
    let diverged_at = Some(result.diverging_epoch.end_offset).filter(|end| *end >= 0);
    let offset = diverged_at.map_or(offset, |end| offset.min(Offset::new(end)));
    Ok(FetchedPartition { offset, fetched, aborted: aborted.collect() })
}

/// Returns the leader epoch with which the next fetch is checked.
fn epoch_after(sent: LeaderEpoch, result: &PartitionData) -> LeaderEpoch {
    if sent == LeaderEpoch::NONE {
        return sent;
    }
    if result.diverging_epoch.end_offset >= 0 {
        return LeaderEpoch::new(result.diverging_epoch.epoch);
    }
    let batches = scan_batches(result.records.as_deref().unwrap_or_default());
    let headers = batches.filter_map(|(_, batch)| batch.header());
    headers.map(|header| header.partition_leader_epoch).fold(sent, LeaderEpoch::max)
}

fn name(topic: &str, partition: PartitionIndex) -> String {
    format!("{topic}-{partition}")
}

fn isolation_number(isolation: Isolation) -> i8 {
    match isolation {
        Isolation::ReadUncommitted => 0,
        Isolation::ReadCommitted => 1,
    }
}
