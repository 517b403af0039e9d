//! Decides an intent that has no outcome, by searching its target for the fired records.
//!
//! Nothing else appends these records, and the scheduler is not appending now, so what the target's
//! log holds is final once it is synced. `handlers` first fences the appends that are still under
//! way.

use std::collections::HashSet;
use std::io;

use highwater_log::LogView;
use highwater_log::schedule::firing_log::{Intent, Target, may_be_fired};
use highwater_log::schedule::headers::Provenance;
use highwater_log::schedule::reading::{for_each_record, read_batches, whole_batches};
use highwater_observe::{info, warn};
use highwater_types::{Offset, PartitionIndex, TopicPartition};

use crate::messages::FoundRecord;

/// Logs the result of a search. `log_start` is that of the target.
pub(super) fn report_search(
    source: &TopicPartition,
    intent: &Intent,
    found: usize,
    log_start: Offset,
) {
    let Target { topic, partition, .. } = intent.target.clone();
    let target = TopicPartition { topic, partition };
    let records = intent.offsets.len();
    if found < records && log_start > intent.search_from {
        warn!(partition = %source, %target, "records were deleted from a target while a firing was in doubt; firing again what is not there");
    }
    info!(partition = %source, %target, records, found, "resolved an interrupted firing; the records that were not found stay pending");
}

/// Reads about `bytes_max` of a target from `from` on. Returns those of the source's `records` that
/// are there, each with its offset in the target, and the offset after what was read. Blocks.
pub(super) fn search(
    view: &LogView,
    source: (&str, PartitionIndex),
    records: &[Offset],
    from: Offset,
    mut bytes_max: usize,
) -> io::Result<(Vec<FoundRecord>, Offset)> {
    let mut missing: HashSet<Offset> = records.iter().copied().collect();
    let mut fired = Vec::new();
    let mut next = from.max(view.log_start);
    while next < view.log_end && !missing.is_empty() && bytes_max > 0 {
        let bytes = read_batches(view, next..view.log_end)?;
        next = view.log_end;
        bytes_max = bytes_max.saturating_sub(bytes.len());
        for (_, batch) in whole_batches(&bytes)? {
            next = batch.last_offset().plus(1);
            if !batch.header().is_some_and(|header| may_be_fired(&header)) {
                continue;
            }
            for_each_record(&batch, |header, record| {
                if let Some(origin) = Provenance::of(record)
                    && (origin.topic, origin.partition) == source
                    && missing.remove(&origin.offset)
                {
                    let target_offset = record.offset(header);
                    fired.push(FoundRecord { source_offset: origin.offset, target_offset });
                }
                Ok(())
            })?;
        }
    }
    Ok((fired, next))
}
