//! Reads a range of one partition without waiting for new records.

use std::ops::Range;
use std::time::Duration;

use highwater_cli_base::CommandError;
use highwater_kafka_client::{Cluster, FetchFrom, FetchedPartition, OffsetAt};
use highwater_log::Isolation;
use highwater_types::{Offset, PartitionIndex};

use super::decode::{DecodedFetch, decode};

const FETCH_BYTES: i32 = 1 << 20;

/// By default it returns records of open and aborted transactions too.
#[derive(Debug)]
pub(crate) struct RangeReader<'a> {
    topic: &'a str,
    partition: PartitionIndex,
    /// The offsets that have not been read yet.
    pub remaining: Range<Offset>,
    pub isolation: Isolation,
}

impl<'a> RangeReader<'a> {
    /// Covers the partition as it is now.
    pub async fn open(
        cluster: &mut Cluster,
        topic: &'a str,
        partition: PartitionIndex,
    ) -> Result<Self, CommandError> {
        let mut offset = async |at| {
            let offsets =
                cluster.offsets(topic, &[partition], at, Isolation::ReadUncommitted).await;
            offsets.map(|offsets| offsets[&partition])
        };
        let remaining = offset(OffsetAt::Earliest).await?..offset(OffsetAt::Latest).await?;
        Ok(Self { topic, partition, remaining, isolation: Isolation::ReadUncommitted })
    }

    pub fn skip_to(&mut self, offset: Offset) {
        self.remaining.start = self.remaining.start.max(offset);
    }

    /// Returns `None` at the end of the range, or before records that a delay still hides.
    pub async fn next(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<Option<DecodedFetch>, CommandError> {
        while !self.remaining.is_empty() {
            let offset = self.remaining.start;
            let isolation = self.isolation;
            let Self { topic, partition, .. } = *self;
            let from = FetchFrom {
                topic,
                partition,
                offset,
                wait: Duration::ZERO,
                bytes_max: FETCH_BYTES,
                isolation,
            };
            let (fetched, aborted) = cluster.fetch(from).await?;
            // The broker delays the next request of a client that it has throttled.
            let is_throttled = fetched.high_watermark == Offset::NONE;
            let decoded = decode(FetchedPartition { offset, fetched, aborted }, self.remaining.end);
            let decoded = decoded.map_err(CommandError::Failed)?;
            if decoded.next_offset > offset {
                self.remaining.start = decoded.next_offset;
                return Ok(Some(decoded));
            }
            if !is_throttled {
                break;
            }
        }
        Ok(None)
    }
}
