//! Consumer lag: in offsets, and in time as the age of the oldest record that a group has not
//! consumed.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_cli_base::CommandError;
use highwater_cli_base::datetime::elapsed;
use highwater_cli_records::record;
use highwater_env::{Clock, SystemClock};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{
    Cluster, CommittedOffset, ConfigResource, FetchFrom, OffsetAt, PartitionKey, ShareOffset,
    Topics,
};
use highwater_log::Isolation;
use highwater_records::scan::scan;
use highwater_types::lag::unread;
use highwater_types::{Offset, PartitionIndex, Timestamp};

pub(crate) const SHARE_OFFSET_RESET: &str = "share.auto.offset.reset";

/// The broker always returns at least one complete batch, whatever its size.
const FETCH_BYTES: i32 = 1;

/// How many batches without a usable record (transaction markers, batches emptied by compaction)
/// are skipped before giving up.
const FETCHES_MAX: usize = 16;

/// The offset range of a partition that consumers can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffsets {
    pub(super) log_start_offset: Offset,
    pub high_watermark: Offset,
}

/// The number of offsets that a group has yet to consume.
pub fn lag(committed: Offset, log_offsets: LogOffsets) -> i64 {
    unread(committed, (log_offsets.log_start_offset, log_offsets.high_watermark))
}

/// The positions of a share group. Kafka's protocol reports no lag without a start offset, but a
/// group that starts at the earliest offset has yet to finish the whole log. So has any group in a
/// partition that was added to one of its topics.
pub(crate) async fn share_offsets(
    cluster: &mut Cluster,
    group: &str,
) -> Result<Vec<ShareOffset>, CommandError> {
    let mut offsets = cluster.share_offsets(group).await?;
    let unstarted = offsets.iter().filter(|position| position.start_offset.is_none());
    let mut unstarted: Vec<_> = unstarted.map(|position| position.partition.clone()).collect();
    if !unstarted.is_empty() && !starts_at_earliest(cluster, group).await {
        unstarted.clear();
    }
    for partition in added_partitions(cluster, &offsets).await? {
        unstarted.push(partition.clone());
        offsets.push(ShareOffset { partition, start_offset: None, lag: None });
    }
    offsets.sort_by(|a, b| a.partition.cmp(&b.partition));
    let behind = offsets.iter().filter(|position| position.lag.is_some_and(|lag| lag > 0));
    let behind = behind.map(|position| &position.partition);
    let logs = log_offsets(cluster, behind.chain(&unstarted)).await?;
    for position in &mut offsets {
        // A stored start offset follows the log start offset only at the group's next fetch.
        if let Some(log) = logs.get(&position.partition) {
            let whole_log = lag(log.log_start_offset, *log);
            position.lag = Some(position.lag.map_or(whole_log, |lag| lag.min(whole_log)));
        }
    }
    Ok(offsets)
}

/// The further partitions of the topics in `known`, which is sorted.
async fn added_partitions(
    cluster: &mut Cluster,
    known: &[ShareOffset],
) -> Result<Vec<PartitionKey>, CommandError> {
    let known = Vec::from_iter(known.iter().map(|position| &position.partition));
    let mut names: Vec<_> = known.iter().map(|(topic, _)| topic.as_str()).collect();
    names.dedup();
    let mut added = Vec::new();
    for name in names {
        let described = match cluster.describe(Topics::Named(&[name])).await {
            // It was deleted meanwhile.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
            described => described?,
        };
        let all = described.indexes().into_iter().map(|index| (name.to_owned(), index));
        added.extend(all.filter(|partition| known.binary_search(&partition).is_err()));
    }
    Ok(added)
}

/// False if the caller may not describe the group's configs.
async fn starts_at_earliest(cluster: &mut Cluster, group: &str) -> bool {
    let configs = cluster.config_values(ConfigResource::Group(group)).await.unwrap_or_default();
    configs
        .get(SHARE_OFFSET_RESET)
        .is_some_and(|reset| reset.trim().eq_ignore_ascii_case("earliest"))
}

pub(super) fn by_partition(committed: Vec<CommittedOffset>) -> BTreeMap<PartitionKey, Offset> {
    let mut offsets = BTreeMap::new();
    offsets
        .extend(committed.into_iter().map(|entry| ((entry.topic, entry.partition), entry.offset)));
    offsets
}

/// Fetches the offset range of each partition. Partitions that do not exist are omitted.
pub async fn log_offsets(
    cluster: &mut Cluster,
    partitions: impl IntoIterator<Item = &PartitionKey>,
) -> Result<BTreeMap<PartitionKey, LogOffsets>, CommandError> {
    let mut by_topic: BTreeMap<&str, Vec<PartitionIndex>> = BTreeMap::new();
    for (topic, partition) in partitions {
        by_topic.entry(topic).or_default().push(*partition);
    }
    let mut all = BTreeMap::new();
    for (topic, mut partitions) in by_topic {
        partitions.sort();
        partitions.dedup();
        let first = offsets(cluster, topic, &partitions, OffsetAt::Earliest).await?;
        let end = offsets(cluster, topic, &partitions, OffsetAt::Latest).await?;
        for (partition, log_start_offset) in first {
            if let Some(&high_watermark) = end.get(&partition) {
                let log = LogOffsets { log_start_offset, high_watermark };
                all.insert((topic.to_owned(), partition), log);
            }
        }
    }
    Ok(all)
}

/// Lists an offset for each of a topic's `partitions`. Partitions that do not exist are omitted.
pub(super) async fn offsets(
    cluster: &mut Cluster,
    topic: &str,
    partitions: &[PartitionIndex],
    at: OffsetAt,
) -> Result<BTreeMap<PartitionIndex, Offset>, CommandError> {
    let listed = cluster.list_offsets(topic, partitions, at, Isolation::ReadUncommitted).await;
    let mut offsets = BTreeMap::new();
    for (partition, result) in listed {
        match result {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            result => offsets.extend([(partition, result?.offset)]),
        }
    }
    Ok(offsets)
}

/// The age of the first record at or after `committed`; `None` if there is none.
pub(super) async fn time_lag(
    cluster: &mut Cluster,
    partition: &PartitionKey,
    committed: Offset,
    log_offsets: LogOffsets,
) -> Result<Option<Duration>, CommandError> {
    let mut next = committed.max(log_offsets.log_start_offset);
    for _ in 0..FETCHES_MAX {
        if next >= log_offsets.high_watermark {
            break;
        }
        let from = FetchFrom {
            topic: &partition.0,
            partition: partition.1,
            offset: next,
            bytes_max: FETCH_BYTES,
            isolation: Isolation::ReadUncommitted,
        };
        let fetched = cluster.fetch(from).await?.fetched;
        let Some((_, stored)) = scan(&fetched.records).next() else { break };
        // An unreadable batch is skipped; reporting it is the job of the consumer.
        let records = record::read(&stored).unwrap_or_default();
        if let Some(record) = records.iter().find(|record| record.offset >= next) {
            return Ok(age(record.timestamp, SystemClock::default().wall()));
        }
        next = stored.last_offset().plus(1).max(next.plus(1));
    }
    Ok(None)
}

fn age(timestamp: Timestamp, now: Timestamp) -> Option<Duration> {
    (timestamp >= Timestamp::new(0)).then(|| elapsed(timestamp, now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_never_negative() {
        let log_offsets =
            LogOffsets { log_start_offset: Offset::new(3), high_watermark: Offset::new(10) };
        assert_eq!(lag(Offset::new(4), log_offsets), 6);
        assert_eq!(lag(Offset::new(10), log_offsets), 0);
        assert_eq!(lag(Offset::new(11), log_offsets), 0);
    }

    #[test]
    fn missing_timestamp_has_no_age_and_future_timestamp_has_age_zero() {
        let age = |timestamp, now| age(Timestamp::new(timestamp), Timestamp::new(now));
        assert_eq!(age(-1, 5_000), None);
        assert_eq!(age(2_000, 5_000), Some(Duration::from_secs(3)));
        assert_eq!(age(6_000, 5_000), Some(Duration::ZERO));
    }
}
