//! Fetch (1): a zero-copy writer for response versions 4-18. Requests use the generated decoder.

use highwater_broker::session::{Node, TopicRef};
use highwater_log::{AbortedTransaction, Slice};
use highwater_types::wire::Writer;
use highwater_types::{BrokerId, LeaderEpoch, Offset, PartitionIndex};

use super::{LeaderIdAndEpoch, ResponseCursor, write_endpoints_tag};
use crate::ErrorCode;
use crate::handler::{Response, ResponsePart};

/// First version with compact lengths and tags.
const FLEXIBLE_FROM: i16 = 12;

/// The first version with leader endpoints.
const LEADER_ENDPOINTS_FROM: i16 = 16;

#[derive(Clone, Copy, Debug)]
pub struct FetchHead {
    pub throttle_ms: i32,
    /// The top-level error (since version 7). A response with an error has no topics.
    pub error: ErrorCode,
    /// Fetch session, 0 for none (since version 7).
    pub session_id: i32,
}

/// The fields of one partition in a Fetch response, other than its records.
#[derive(Clone, Copy, Debug)]
pub struct FetchPartition<'a> {
    pub index: PartitionIndex,
    pub error: ErrorCode,
    /// −1 on error.
    pub high_watermark: Offset,
    /// −1 on error.
    pub last_stable_offset: Offset,
    /// The log start offset; −1 on error (since version 5).
    pub log_start: Offset,
    /// `Some`, possibly empty, for read_committed; null otherwise.
    pub aborted: Option<&'a [AbortedTransaction]>,
    /// −1 to keep reading from this broker (since version 11).
    pub preferred_read_replica: BrokerId,
    /// The epoch at which the client's log diverges, and its end offset (since version 12).
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// The leader to fetch from instead (since version 12).
    pub current_leader: Option<LeaderIdAndEpoch>,
}

impl FetchPartition<'_> {
    pub const fn failed(index: PartitionIndex, error: ErrorCode) -> Self {
        Self {
            index,
            error,
            high_watermark: Offset::NONE,
            last_stable_offset: Offset::NONE,
            log_start: Offset::NONE,
            aborted: None,
            preferred_read_replica: BrokerId::new(-1),
            diverging_epoch: None,
            current_leader: None,
        }
    }
}

/// Writes a Fetch response. For each topic, call [`FetchResponse::topic`] and then add its
/// partitions.
#[derive(Debug)]
pub struct FetchResponse {
    writer: Writer,
    response: Response,
    version: i16,
    progress: ResponseCursor,
}

impl FetchResponse {
    /// Starts a response with `topics` topics. The total `partitions` only sizes the buffer.
    pub fn new(version: i16, head: FetchHead, topics: usize, partitions: usize) -> Self {
        const HEAD_AND_TAIL_BYTES: usize = 24;
        const TOPIC_BYTES: usize = 64;
        const PARTITION_BYTES: usize = 72;
        let capacity = HEAD_AND_TAIL_BYTES + topics * TOPIC_BYTES + partitions * PARTITION_BYTES;
        let mut writer = Writer::new(capacity, version >= FLEXIBLE_FROM);
        writer.int32(head.throttle_ms);
        if version >= 7 {
            writer.int16(head.error.number());
            writer.int32(head.session_id);
        }
        writer.len(Some(topics));
        Self {
            writer,
            response: Response::default(),
            version,
            progress: ResponseCursor::new(topics),
        }
    }

    pub fn topic(&mut self, topic: TopicRef<'_>, partitions: usize) {
        self.progress.topic(&mut self.writer, topic, partitions);
    }

    /// Adds the next partition. `records` may be empty but is never encoded as null, which clients
    /// reject.
    pub fn partition(&mut self, partition: &FetchPartition<'_>, records: Slice) {
        self.fields(partition);
        self.writer.len(Some(records.len));
        if records.len > 0 {
            // The fields before the records, the records, and the end of the response.
            self.response.parts.reserve(3);
            self.response.parts.push(ResponsePart::Inline(self.writer.split()));
            self.response.parts.push(ResponsePart::Records(records));
        }
        self.tags(partition);
        self.progress.partition(&mut self.writer);
    }

    pub fn finish(self) -> Response {
        self.finish_with_leaders(&[])
    }

    /// From version 16, the response has the addresses of `leaders` (KIP-951).
    pub fn finish_with_leaders(mut self, leaders: &[Node<'_>]) -> Response {
        self.progress.finish();
        let leaders = if self.version >= LEADER_ENDPOINTS_FROM { leaders } else { &[] };
        write_endpoints_tag(&mut self.writer, leaders);
        let tail = self.writer.into_inner();
        if !tail.is_empty() {
            self.response.parts.push(ResponsePart::Inline(tail));
        }
        self.response
    }

    fn fields(&mut self, partition: &FetchPartition<'_>) {
        let writer = &mut self.writer;
        writer.int32(partition.index.get());
        writer.int16(partition.error.number());
        writer.int64(partition.high_watermark.get());
        writer.int64(partition.last_stable_offset.get());
        if self.version >= 5 {
            writer.int64(partition.log_start.get());
        }
        writer.len(partition.aborted.map(<[_]>::len));
        for transaction in partition.aborted.unwrap_or_default() {
            writer.int64(transaction.producer_id.get());
            writer.int64(transaction.first_offset.get());
            writer.tag_count(0);
        }
        if self.version >= 11 {
            writer.int32(partition.preferred_read_replica.get());
        }
    }

    fn tags(&mut self, partition: &FetchPartition<'_>) {
        const EPOCH_AND_OFFSET_BYTES: u32 = 4 + 8 + 1;
        if self.version < FLEXIBLE_FROM {
            return;
        }
        let count = u32::from(partition.diverging_epoch.is_some())
            + u32::from(partition.current_leader.is_some());
        self.writer.tag_count(count);
        if let Some((epoch, end)) = partition.diverging_epoch {
            self.writer.tag(0, EPOCH_AND_OFFSET_BYTES);
            self.writer.int32(epoch.get());
            self.writer.int64(end.get());
            self.writer.tag_count(0);
        }
        if let Some(leader) = partition.current_leader {
            leader.write_tag(&mut self.writer, 1);
        }
    }
}
