//! Consumer lag in time: the age of the oldest record that a group has not consumed.

use std::time::Duration;

use highwater_cli_base::CommandError;
use highwater_cli_base::datetime::elapsed;
use highwater_cli_records::record;
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{Cluster, FetchFrom, PartitionKey};
use highwater_log::Isolation;
use highwater_records::scan::scan;
use highwater_types::{Offset, Timestamp};

use super::lag::LogOffsets;

/// The broker always returns at least one complete batch, whatever its size.
const FETCH_BYTES: i32 = 1;

/// How many batches without a usable record (transaction markers, batches emptied by compaction)
/// are skipped before giving up.
const FETCHES_MAX: usize = 16;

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
            wait: Duration::ZERO,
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
    fn missing_timestamp_has_no_age_and_future_timestamp_has_age_zero() {
        let age = |timestamp, now| age(Timestamp::new(timestamp), Timestamp::new(now));
        assert_eq!(age(-1, 5_000), None);
        assert_eq!(age(2_000, 5_000), Some(Duration::from_secs(3)));
        assert_eq!(age(6_000, 5_000), Some(Duration::ZERO));
    }
}
