//! Finds out whether a schedule topic has pending records with an id.
//!
//! A record replaces another only in its partition, and clients choose that by hashing a key over
//! the partition count. So that count must not change while ids are pending.
//!
//! This reads the log from its first pending record on, and does not wait for the scheduler. An id
//! that has fired therefore still counts while an earlier record of its partition is pending. While
//! the schedule mode is turned off, nothing tracks what has fired, so every id counts.

use std::io;
use std::sync::Arc;

use highwater_broker_partitions::partition::Partition;
use highwater_broker_peers::peer_requests;
use highwater_broker_peers::router::PartitionRef;
use highwater_config::may_have_schedules;
use highwater_env::{Step, off_thread};
use highwater_log::schedule::headers::{Deliver, Instruction};
use highwater_log::schedule::reading::{for_each_record, read_batches, whole_batches};
use highwater_metadata::{ConfigResource, Topic};
use highwater_observe::debug;
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, PartitionIndex};
use tokio::runtime::Handle;

use super::Schedules;

wire_structs! {
    struct FindPendingIds {
        partitions: Vec<PartitionRef>,
    }

    struct PendingIds {
        exist: bool,
    }
}

peer_requests! {
    /// `None` for a partition that cannot be read.
    205 FindPendingIds -> Vec<Option<PendingIds>>;
}

/// Returns `None` if that is unknown, because a partition cannot be read. Blocks.
pub fn has_pending_ids(schedules: &Schedules, topic: &Topic) -> Option<bool> {
    let image = schedules.metadata.image();
    let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
    if !may_have_schedules(&overrides) {
        return Some(false);
    }
    let indexes = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
    let partitions = indexes.map(|index| PartitionRef { topic_id: topic.id, index });
    let (local, remote): (Vec<_>, Vec<_>) = partitions.partition(|partition| {
        topic.partition(partition.index).is_some_and(|state| schedules.router.leads(&image, state))
    });
    // An embedder may call this on an async thread, or without a runtime.
    let mut found: Vec<_> =
        local.into_iter().map(|partition| search(schedules, partition)).collect();
    if !remote.is_empty() {
        let items = remote.into_iter().map(|partition| (partition, partition)).collect();
        let request = |partitions| FindPendingIds { partitions };
        let results = Handle::current()
            .block_on(async { schedules.router.call_leaders(&image, items, request).await });
        found.extend(results.into_iter().map(|result| Some(result.ok()??.exist)));
    }
    if found.contains(&Some(true)) { Some(true) } else { (!found.contains(&None)).then_some(false) }
}

pub(super) fn find_pending_ids(
    schedules: &Arc<Schedules>,
    _: BrokerId,
    request: FindPendingIds,
) -> Step<Vec<Option<PendingIds>>> {
    let schedules = Arc::clone(schedules);
    Step::later(off_thread(move || {
        let found = request.partitions.into_iter().map(|partition| search(&schedules, partition));
        found.map(|found| Some(PendingIds { exist: found? })).collect()
    }))
}

fn search(schedules: &Schedules, partition: PartitionRef) -> Option<bool> {
    let found = schedules.partitions.find_by_id(partition.topic_id, partition.index);
    let Some(log) = found.open_existing().ok()? else { return Some(false) };
    let found = search_log(&log).inspect_err(|error| {
        debug!(partition = %log.name(), %error, "failed to search for pending schedule ids");
    });
    found.ok()
}

fn search_log(partition: &Partition) -> io::Result<bool> {
    let first_pending = partition.first_pending();
    let view = partition.offsets().view;
    let first_pending = first_pending.map_or(view.log_start, |first| first.max(view.log_start));
    let mut next = first_pending;
    let mut has_id = false;
    while !has_id && next < view.log_end {
        let bytes = read_batches(&view, next..view.log_end)?;
        if bytes.is_empty() {
            break;
        }
        for (_, batch) in whole_batches(&bytes)? {
            for_each_record(&batch, |header, record| {
                let instruction = Instruction::of(record, header.max_timestamp);
                has_id |= record.offset(header) >= first_pending
                    && matches!(instruction, Ok(Instruction::Deliver(Deliver { id: Some(_), .. })));
                Ok(())
            })?;
            next = batch.last_offset().plus(1);
        }
    }
    Ok(has_id)
}
