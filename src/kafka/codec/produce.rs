//! Produce (0): a zero-copy parser for request versions 3-13, and a writer for their responses.
//!
//! [`ProduceRequest::parse`] validates the whole body first, so a request with a malformed tail has
//! no effect. The accessors then return slices of the frame. Parsing allocates nothing and trusts
//! no count.

use bytes::Bytes;
use highwater_broker::session::{Node, TopicRef};
use highwater_types::wire::{Malformed, Reader, StructReader, WireError, Writer};
use highwater_types::{Offset, PartitionIndex, Timestamp};

use super::{LeaderIdAndEpoch, ResponseCursor, write_endpoints_tag};
use crate::ErrorCode;
use crate::handler::Response;

/// First version with compact lengths and tags.
const FLEXIBLE_FROM: i16 = 9;
/// First version that names the current leader and its endpoint.
pub(crate) const LEADER_FROM: i16 = 10;
/// First version that names topics by id.
const TOPIC_IDS_FROM: i16 = 13;

/// A well-formed Produce request.
#[derive(Debug)]
pub struct ProduceRequest {
    body: Bytes,
    version: i16,
    transactional_id_at: usize,
    topics_at: usize,
    /// −1 (all), 0 (none) or 1 (leader). The caller must reject other values.
    pub acks: i16,
    pub timeout_ms: i32,
    /// The number of topics with at least one partition.
    pub topics: usize,
    pub partitions: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct TopicData<'a> {
    pub topic: TopicRef<'a>,
    pub partitions: usize,
    reader: Reader<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionData<'a> {
    pub index: PartitionIndex,
    /// The record batches; `None` for null.
    pub records: Option<&'a [u8]>,
}

impl ProduceRequest {
    pub fn parse(body: Bytes, version: i16) -> Result<Self, Malformed> {
        let mut reader = Reader::new(&body, version >= FLEXIBLE_FROM);
        let transactional_id_at = reader.position();
        reader.nullable_text()?;
        let acks = reader.int16()?;
        let timeout_ms = reader.int32()?;
        let topics_at = reader.position();
        let mut topics = 0;
        let mut partitions = 0;
        for _ in 0..topic_count(&mut reader)? {
            let topic = topic(&mut reader, version)?;
            skip_partitions(&mut reader, topic.partitions)?;
            topics += usize::from(topic.partitions > 0);
            partitions += topic.partitions;
        }
        reader.skip_tags()?;
        Ok(Self {
            version,
            transactional_id_at,
            topics_at,
            acks,
            timeout_ms,
            topics,
            partitions,
            body,
        })
    }

    pub fn transactional_id(&self) -> Option<&str> {
        self.reader(self.transactional_id_at).nullable_text().ok().flatten()
    }

    /// Iterates over the topics in wire order, skipping those without partitions, which Kafka omits
    /// from the response. The reads cannot fail, because `parse` has already made them.
    pub fn topics(&self) -> impl Iterator<Item = TopicData<'_>> {
        let mut reader = self.reader(self.topics_at);
        let count = topic_count(&mut reader).unwrap_or(0);
        let topics = (0..count).map_while(move |_| {
            let topic = topic(&mut reader, self.version).ok()?;
            skip_partitions(&mut reader, topic.partitions).ok()?;
            Some(topic)
        });
        topics.filter(|topic| topic.partitions > 0)
    }

    /// Converts a slice returned by this request into `Bytes`, which keep the whole frame alive.
    pub fn share(&self, records: &[u8]) -> Bytes {
        self.body.slice_ref(records)
    }

    fn reader(&self, at: usize) -> Reader<'_> {
        Reader::at(&self.body, at, self.version >= FLEXIBLE_FROM)
    }
}

impl<'a> TopicData<'a> {
    /// The partitions in wire order.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionData<'a>> + use<'a> {
        let mut reader = self.reader;
        (0..self.partitions).map_while(move |_| partition(&mut reader).ok())
    }
}

fn topic_count(reader: &mut Reader<'_>) -> Result<usize, Malformed> {
    // The minimum size of a topic: a name or id, an array and tagged fields.
    let least = if reader.is_flexible() { 3 } else { 6 };
    reader.elements_not_null(least)
}

/// Reads a topic up to its first partition.
fn topic<'a>(reader: &mut Reader<'a>, version: i16) -> Result<TopicData<'a>, Malformed> {
    let topic = if version >= TOPIC_IDS_FROM {
        TopicRef::Id(reader.uuid()?)
    } else {
        TopicRef::Name(reader.text()?)
    };
    // The minimum size of a partition: an index, a length and tagged fields.
    let partitions = reader.elements_not_null(if reader.is_flexible() { 6 } else { 8 })?;
    Ok(TopicData { topic, partitions, reader: *reader })
}

fn partition<'a>(reader: &mut Reader<'a>) -> Result<PartitionData<'a>, Malformed> {
    let index = PartitionIndex::new(reader.int32()?);
    let records = reader.nullable_bytes()?;
    reader.skip_tags()?;
    Ok(PartitionData { index, records })
}

fn skip_partitions(reader: &mut Reader<'_>, count: usize) -> Result<(), Malformed> {
    (0..count).try_for_each(|_| partition(reader).map(|_| ()))?;
    reader.skip_tags()
}

/// Writes a Produce response. For each topic in request order, call [`ProduceResponse::topic`] and
/// then add its partitions.
#[derive(Debug)]
pub struct ProduceResponse {
    writer: Writer,
    version: i16,
    progress: ResponseCursor,
}

/// The response for one partition. [`PartitionResponse::failed`] has Kafka's values for an error.
#[derive(Clone, Copy, Debug)]
pub struct PartitionResponse<'a> {
    pub index: PartitionIndex,
    pub error: ErrorCode,
    /// Offset of the first record, −1 on error.
    pub base_offset: Offset,
    /// The append time if the topic uses LogAppendTime, otherwise −1.
    pub log_append_time: Timestamp,
    /// The log start offset; −1 on error.
    pub log_start: Offset,
    /// The batch index and error message of each invalid record (since version 8).
    pub record_errors: &'a [(i32, Option<&'a str>)],
    /// Since version 8.
    pub error_message: Option<&'a str>,
    /// The leader to produce to instead (since version 10, with NOT_LEADER_OR_FOLLOWER).
    pub current_leader: Option<LeaderIdAndEpoch>,
}

impl PartitionResponse<'_> {
    pub const fn failed(index: PartitionIndex, error: ErrorCode) -> Self {
        Self {
            index,
            error,
            base_offset: Offset::NONE,
            log_append_time: Timestamp::NONE,
            log_start: Offset::NONE,
            record_errors: &[],
            error_message: None,
            current_leader: None,
        }
    }
}

impl ProduceResponse {
    /// Starts a response with `topics` topics. The total `partitions` only sizes the buffer.
    pub fn new(version: i16, topics: usize, partitions: usize) -> Self {
        const HEAD_AND_TAIL_BYTES: usize = 16;
        const TOPIC_BYTES: usize = 64;
        const PARTITION_BYTES: usize = 48;
        let capacity = HEAD_AND_TAIL_BYTES + topics * TOPIC_BYTES + partitions * PARTITION_BYTES;
        let mut writer = Writer::new(capacity, version >= FLEXIBLE_FROM);
        writer.len(Some(topics));
        Self { writer, version, progress: ResponseCursor::new(topics) }
    }

    pub fn topic(&mut self, topic: TopicRef<'_>, partitions: usize) {
        self.progress.topic(&mut self.writer, topic, partitions);
    }

    pub fn partition(&mut self, response: &PartitionResponse<'_>) {
        let writer = &mut self.writer;
        writer.int32(response.index.get());
        writer.int16(response.error.number());
        writer.int64(response.base_offset.get());
        writer.int64(response.log_append_time.get());
        if self.version >= 5 {
            writer.int64(response.log_start.get());
        }
        if self.version >= 8 {
            writer.len(Some(response.record_errors.len()));
            for (position, message) in response.record_errors {
                writer.int32(*position);
                writer.text(*message);
                writer.tag_count(0);
            }
            writer.text(response.error_message);
        }
        match response.current_leader {
            Some(leader) if self.version >= LEADER_FROM => {
                writer.tag_count(1);
                leader.write_tag(writer, 0);
            }
            _ => writer.tag_count(0),
        }
        self.progress.partition(&mut self.writer);
    }

    pub fn finish(self, throttle_ms: i32) -> Response {
        self.finish_with_leaders(throttle_ms, &[])
    }

    pub(crate) fn finish_with_leaders(
        mut self,
        throttle_ms: i32,
        leaders: &[Node<'_>],
    ) -> Response {
        self.progress.finish();
        self.writer.int32(throttle_ms);
        write_endpoints_tag(
            &mut self.writer,
            if self.version >= LEADER_FROM { leaders } else { &[] },
        );
        Response::from(self.writer.into_inner())
    }
}

/// The position of `throttle_time_ms` in a response of at least version [`LEADER_FROM`], where
/// fields of variable length precede and follow it.
pub(crate) fn throttle_position(body: &[u8], version: i16) -> Option<usize> {
    let mut reader = StructReader::new(body);
    let topics = reader.array_of(|topic| {
        if version >= TOPIC_IDS_FROM {
            topic.uuid()?;
        } else {
            topic.text()?;
        }
        topic.array_of(skip_partition)?;
        topic.no_tags()
    });
    topics.ok().map(|_| body.len() - reader.rest().len())
}

fn skip_partition(reader: &mut StructReader<'_>) -> Result<(), WireError> {
    let _index = reader.i32()?;
    let _error = reader.i16()?;
    let _base_offset = reader.i64()?;
    let _append_time = reader.i64()?;
    let _log_start = reader.i64()?;
    reader.array_of(|record| {
        let _index = record.i32()?;
        let _message = record.nullable_text()?;
        record.no_tags()
    })?;
    reader.nullable_text()?;
    reader.no_tags()
}

#[cfg(test)]
mod tests {
    use highwater_types::{BrokerId, LeaderEpoch, TopicId};
    use kafka_protocol::protocol::Decodable;

    use super::*;
    use crate::handler::ResponsePart;

    #[test]
    fn the_throttle_time_is_found_before_the_endpoints_of_the_leaders() {
        let id = BrokerId::new(2);
        let name = TopicRef::Name("t");
        for (version, topic) in [(10, name), (13, TopicRef::Id(TopicId::ZERO))] {
            let mut response = ProduceResponse::new(version, 1, 1);
            response.topic(topic, 1);
            response.partition(&PartitionResponse {
                record_errors: &[(0, Some("invalid"))],
                current_leader: Some(LeaderIdAndEpoch { id, epoch: LeaderEpoch::new(3) }),
                ..PartitionResponse::failed(PartitionIndex::new(0), ErrorCode::NotLeaderOrFollower)
            });
            let leader = Node { id, host: "host", port: 9092, rack: None };
            let mut parts = response.finish_with_leaders(0, &[leader]).parts;
            let Some(ResponsePart::Inline(body)) = parts.first_mut() else { panic!("no body") };
            let start = throttle_position(body, version).unwrap();
            body[start..start + 4].copy_from_slice(&77_i32.to_be_bytes());
            let decoded =
                kafka_protocol::messages::ProduceResponse::decode(&mut &body[..], version).unwrap();
            assert_eq!((decoded.throttle_time_ms, decoded.node_endpoints[0].port), (77, 9092));
        }
    }
}
