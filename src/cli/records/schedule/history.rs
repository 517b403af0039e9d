//! Finds out what has become of the records of a schedule partition, by consuming it.

use std::ops::Range;
use std::time::Duration;

use highwater_cli_base::CommandError;
use highwater_kafka_client::{Cluster, FetchFrom};
use highwater_log::{ScheduleHistory, ScheduleSelection, ScheduleWindow, Scheduled};
use highwater_types::PartitionIndex;

use crate::consume::consumer::RangeReader;

const FETCH_BYTES: i32 = 4 << 20;

/// Returns the selected records of a schedule partition in offset order. Cancellations, journal
/// entries and deleted records are not among them.
pub(crate) async fn scheduled_records(
    cluster: &mut Cluster,
    topic: &str,
    partition: PartitionIndex,
    selection: ScheduleSelection,
    id: Option<&str>,
) -> Result<Vec<Scheduled>, CommandError> {
    let RangeReader { remaining: Range { start, end }, isolation, .. } =
        RangeReader::open(cluster, topic, partition).await?;
    let window = ScheduleWindow { id: id.map(Into::into), ..ScheduleWindow::default() };
    let mut history = ScheduleHistory::new(partition, start, selection).within(window);
    while history.next_offset() < end {
        let offset = history.next_offset();
        let from = FetchFrom {
            topic,
            partition,
            offset,
            wait: Duration::ZERO,
            bytes_max: FETCH_BYTES,
            isolation,
        };
        let fetched = cluster.fetch(from).await?.fetched;
        // The broker delays the next request of a client that it has throttled.
        let is_throttled = fetched.high_watermark.get() < 0;
        if fetched.records.is_empty() && !is_throttled {
            break;
        }
        history.read(&fetched.records)?;
    }
    Ok(history.into_records())
}
