//! Selects the partitions of a topic, and resolves a start position to offsets in them.

use highwater_cli_base::CommandError;
use highwater_cli_base::output::human::format_count;
use highwater_kafka_client::{ClientError, Cluster, ClusterDescription, OffsetAt};
use highwater_log::Isolation;
use highwater_types::{Offset, PartitionIndex};

use super::StartPosition;

/// The offset range to read from a partition.
#[derive(Clone, Copy, Debug)]
pub struct OffsetRange {
    pub partition: PartitionIndex,
    pub log_start_offset: Offset,
    /// The start position, limited to the log.
    pub start: Offset,
    /// The end offset at the requested isolation level: the last stable offset for
    /// `read_committed`.
    pub end: Offset,
    /// The high watermark, which includes open transactions.
    pub high_watermark: Offset,
}

/// The `requested` partitions of a described topic, or all of them if none is requested.
pub fn select_partitions(
    described: &ClusterDescription,
    topic: &str,
    requested: &[i32],
) -> Result<Vec<PartitionIndex>, CommandError> {
    let existing: Vec<i32> =
        described.topics.iter().flat_map(|t| &t.partitions).map(|p| p.index).collect();
    if let Some(unknown) = requested.iter().find(|index| !existing.contains(index)) {
        let count = format_count(existing.len() as u64, "partition");
        return Err(CommandError::Usage(format!(
            "partition {unknown} does not exist: {topic} has {count}, numbered from 0"
        )));
    }
    if existing.is_empty() {
        return Err(CommandError::Failed(format!("{topic} has no partitions")));
    }
    let chosen = if requested.is_empty() { &existing } else { requested };
    Ok(chosen.iter().copied().map(PartitionIndex::new).collect())
}

/// The range of each of `partitions`, in the same order.
pub async fn offset_ranges(
    cluster: &mut Cluster,
    topic: &str,
    partitions: &[PartitionIndex],
    from: StartPosition,
    isolation: Isolation,
) -> Result<Vec<OffsetRange>, ClientError> {
    // The high watermark is read first, so that a record appended in between is not mistaken for an
    // open transaction.
    let high_watermarks =
        cluster.offsets(topic, partitions, OffsetAt::Latest, Isolation::ReadUncommitted).await?;
    let ends = cluster.offsets(topic, partitions, OffsetAt::Latest, isolation).await?;
    let log_starts = cluster.offsets(topic, partitions, OffsetAt::Earliest, isolation).await?;
    let by_time = match from.time() {
        Some(time) => cluster.offsets(topic, partitions, OffsetAt::Time(time), isolation).await?,
        None => Default::default(),
    };
    let range = |partition: &PartitionIndex| {
        let log_start_offset = log_starts[partition];
        let end = ends[partition];
        let high_watermark = high_watermarks[partition].max(end);
        let start = match from {
            StartPosition::Beginning => log_start_offset,
            StartPosition::End => end,
            StartPosition::Offset(offset) => Offset::new(offset).min(high_watermark),
            StartPosition::Last(count) => Offset::new(end.get().saturating_sub(count)),
            // Without a record that late, start at the end.
            StartPosition::Time(_) | StartPosition::Age(_) => {
                Some(by_time[partition]).filter(|offset| *offset > Offset::NONE).unwrap_or(end)
            }
        };
        let start = start.max(log_start_offset);
        OffsetRange { partition: *partition, log_start_offset, start, end, high_watermark }
    };
    Ok(partitions.iter().map(range).collect())
}
