//! DeleteRecords: advances the log start offset. Unlike in Kafka, the new offset is on disk before
//! the response is sent, so a crash cannot bring deleted records back. If that leaves a segment
//! with only deleted records, retention runs at once.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::internal_topics::is_internal;
use highwater_broker_partitions::partition::{HoldReason, Partition, SyncWaiter};
use highwater_broker_partitions::persistence::StoreFailure;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_broker_partitions::scheduler::Job;
use highwater_env::{Step, off_thread};
use highwater_observe::info;
use highwater_types::Offset;

use super::DataPlane;

#[derive(Clone, Debug)]
pub struct DeleteRecords {
    pub partition: Lookup,
    /// The first offset to keep, or -1 for the high watermark.
    pub before: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteRecordsError {
    #[error("there is no such partition")]
    UnknownPartition,
    /// Another broker leads the partition, or none does.
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("records of internal topics cannot be deleted")]
    InternalTopic,
    /// The topic's `cleanup.policy` includes `compact` but not `delete`.
    #[error("the topic's cleanup policy does not allow deletion")]
    Policy,
    #[error("{}", highwater_metadata::ReadOnlyTopic)]
    ReadOnly,
    #[error("one of the records is scheduled and has not fired; cancel it first")]
    PendingSchedule,
    #[error(
        "the dead letter of one of the records cannot be written; fix the cause that /readyz \
         names, or unset the group's dead-letter topic"
    )]
    WaitingDeadLetter,
    #[error("a firing or a dead letter in progress still needs one of the records; try again")]
    Held,
    /// The offset is negative or above the high watermark.
    #[error("the offset is out of range")]
    OutOfRange,
    /// The log could not be opened, or its log directory could not be written.
    #[error("the log directory failed")]
    Storage,
    #[error("the request timed out")]
    TimedOut,
}

/// The new log start offsets, in request order.
pub type DeletedRecords = Vec<Result<Offset, DeleteRecordsError>>;

impl DataPlane {
    pub fn delete_records(
        self: &Arc<Self>,
        requested: Vec<DeleteRecords>,
        timeout: Duration,
    ) -> Step<DeletedRecords> {
        let this = Arc::clone(self);
        Step::serial(async move {
            let (mut opened, waiter) = off_thread(move || open_all(requested)).await;
            let mut is_recovered = false;
            let ready = async {
                this.partitions.delivery_context.recovered().await;
                is_recovered = true;
                waiter.completed().await;
                wait_for_holds(&mut opened).await;
            };
            let synced_in_time = this.env.clock.timeout(timeout, ready).await.is_ok();
            if !is_recovered {
                let timed_out =
                    |entry: OpenedPartition| entry.and(Err(DeleteRecordsError::TimedOut));
                return Step::Now(opened.into_iter().map(timed_out).collect());
            }
            Step::Now(off_thread(move || this.advance_all(&opened, synced_in_time)).await)
        })
    }

    fn advance_all(&self, opened: &[OpenedPartition], synced_in_time: bool) -> DeletedRecords {
        let mut results: DeletedRecords =
            opened.iter().map(|entry| advance_log_start_offset(entry, synced_in_time)).collect();
        let partitions = opened.iter().flatten().map(|(partition, _)| partition);
        let stored = self.persistence.store_log_starts(&self.partitions, partitions.collect());
        let entries = results.iter_mut().zip(opened);
        let entries = entries.filter_map(|(result, entry)| Some((result, &entry.as_ref().ok()?.0)));
        for ((result, partition), stored) in entries.zip(stored) {
            // On a full disk the checkpoint needs this space, and the client's retry then succeeds.
            let is_stored = matches!(stored, Ok(()) | Err(StoreFailure::Exhausted));
            if result.is_ok() && is_stored && has_deleted_segment(partition) {
                self.scheduler.schedule(0, Job::RetentionOf(Arc::downgrade(partition)));
            }
            // The next leader may have been given the old log start offset.
            if partition.is_released() {
                *result = Err(DeleteRecordsError::NotLeader);
            } else if stored.is_err() {
                *result = Err(DeleteRecordsError::Storage);
            }
        }
        results
    }
}

/// True if all records of the oldest segment are deleted.
fn has_deleted_segment(partition: &Partition) -> bool {
    let view = partition.offsets().view;
    view.log_start == view.log_end || view.is_in_older_segment(Offset::ZERO, view.log_start)
}

type OpenedPartition = Result<(Arc<Partition>, Offset), DeleteRecordsError>;

fn open_all(requested: Vec<DeleteRecords>) -> (Vec<OpenedPartition>, Arc<SyncWaiter>) {
    let waiter = SyncWaiter::new();
    (requested.into_iter().map(|entry| open_and_watch(entry, &waiter)).collect(), waiter)
}

fn open_and_watch(entry: DeleteRecords, waiter: &Arc<SyncWaiter>) -> OpenedPartition {
    let partition = entry.partition.ensure_open().map_err(|error| match error {
        OpenPartitionError::Removed => DeleteRecordsError::UnknownPartition,
        OpenPartitionError::NotLeader(_) => DeleteRecordsError::NotLeader,
        _ => DeleteRecordsError::Storage,
    })?;
    partition.add_visibility_waiter(waiter);
    Ok((partition, entry.before))
}

/// Waits for the firings and dead letters in progress, and until a schedule partition knows what is
/// pending.
async fn wait_for_holds(opened: &mut [OpenedPartition]) {
    for (partition, before) in opened.iter_mut().flatten() {
        if partition.first_held().is_some() {
            let high_watermark = partition.high_watermark();
            if *before == Offset::NONE {
                *before = high_watermark;
            }
            partition.holds_settled(high_watermark.min(*before)).await;
        }
    }
}

fn advance_log_start_offset(
    opened: &OpenedPartition,
    synced_in_time: bool,
) -> Result<Offset, DeleteRecordsError> {
    let (partition, before) = opened.as_ref().map_err(|error| *error)?;
    check(partition)?;
    let high_watermark = partition.high_watermark();
    let to = if *before == Offset::NONE { high_watermark } else { *before };
    if to < Offset::ZERO {
        return Err(DeleteRecordsError::OutOfRange);
    }
    if to > high_watermark {
        return Err(match synced_in_time {
            true => DeleteRecordsError::OutOfRange,
            false => DeleteRecordsError::TimedOut,
        });
    }
    let pending = partition.first_pending().filter(|pending| *pending < to);
    if synced_in_time && let Some(pending) = pending {
        info!(partition = %partition.name(), %pending, "refusing DeleteRecords: a scheduled record is pending; cancel it first");
        return Err(DeleteRecordsError::PendingSchedule);
    }
    let failing = partition.first_held_for(HoldReason::FailingDeadLetter);
    if let Some(offset) = failing.filter(|offset| *offset < to) {
        info!(partition = %partition.name(), %offset, "refusing DeleteRecords: the dead letter of a record cannot be written; see /readyz");
        return Err(DeleteRecordsError::WaitingDeadLetter);
    }
    if partition.first_held().is_some_and(|held| held < to) {
        return Err(DeleteRecordsError::Held);
    }
    let mut appender = partition.lock();
    if partition.is_released() {
        return Err(DeleteRecordsError::NotLeader);
    }
    if appender.log.raise_log_start_offset(to) {
        partition.publish_log_start_offset(&mut appender);
        partition.directory().mark_changed();
    }
    Ok(appender.log.view().log_start)
}

fn check(partition: &Partition) -> Result<(), DeleteRecordsError> {
    if partition.is_retired() {
        return Err(match partition.is_released() {
            true => DeleteRecordsError::NotLeader,
            false => DeleteRecordsError::UnknownPartition,
        });
    }
    if partition.directory().is_offline() {
        return Err(DeleteRecordsError::Storage);
    }
    let topic = partition.topic();
    if is_internal(topic.name.as_str()) {
        return Err(DeleteRecordsError::InternalTopic);
    }
    if topic.policy().is_read_only {
        return Err(DeleteRecordsError::ReadOnly);
    }
    if !topic.policy().settings.cleanup_policy.permits_delete_records() {
        return Err(DeleteRecordsError::Policy);
    }
    Ok(())
}
