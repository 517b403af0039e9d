//! The task of a loaded share-partition. It loads the state, confirms the writes in order, has the
//! dead letters written, and runs the one timer for all locks and back-offs. The share-partition is
//! closed when the task ends, and the task ends when the share-partition is closed.

use std::collections::VecDeque;
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use highwater_broker_operations::coordinators::ShardRetries;
use highwater_broker_operations::data::list_offsets::{ListOffsetsPartition, OffsetQuery};
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_config::share::ShareOffsetReset;
use highwater_coordinator::share_state::{DeliveryState, ShareState};
use highwater_env::{self as env, BoxFuture, off_thread};
use highwater_log::Isolation;
use highwater_observe::warn;
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::acquisition::{Acquisitions, Policy, len};
use super::group::Group;
use super::partition::{PendingWrite, SharePartition, StartOffset};
use super::state::ShareStateError;
use super::{RecordStates, ShareDelivery, SharePartitionError, TopicIdPartition};
use crate::dead_letters::{Archivable, DeadLetter, InProgress};

pub(super) fn spawn(partition: Arc<SharePartition>) {
    let driver =
        Driver { partition, writes: VecDeque::new(), dead_letters: FuturesUnordered::new() };
    // Detached: closing the share-partition or shutting down ends it.
    drop(env::spawn(driver.run()));
}

struct Driver {
    partition: Arc<SharePartition>,
    writes: VecDeque<PendingWrite>,
    /// Each yields a batch of dead letters when it is durable. The window bounds them.
    dead_letters: FuturesUnordered<BoxFuture<Archivable>>,
}

impl Driver {
    async fn run(mut self) {
        let result = match Box::pin(load(&self.partition)).await {
            Ok(()) => self.serve().await,
            Err(reason) => Err(reason),
        };
        if let Err(reason) = result {
            let delivery = &self.partition.group.delivery;
            self.partition.close(delivery.explain(self.partition.id, reason));
            if reason == SharePartitionError::StateUnavailable {
                delivery.dead_letters_missed.notify_one();
            }
        }
    }

    /// Returns `Ok` at shutdown, once the responses that wait for writes have their result.
    async fn serve(&mut self) -> Result<(), SharePartitionError> {
        let partition = Arc::clone(&self.partition);
        let delivery = &partition.group.delivery;
        let shutdown = delivery.shutdown.requested();
        tokio::pin!(shutdown);
        partition.resume()?;
        let mut timer_at = None;
        let mut timer = None;
        let mut archiving = None;
        let mut retries = ShardRetries::default();
        loop {
            let wanted_at = partition.take_work(&mut self.writes)?;
            if wanted_at != timer_at {
                timer_at = wanted_at;
                timer = timer_at.map(|at| delivery.env.clock.sleep_until(at));
            }
            let is_flushed = self.writes.is_empty();
            archiving.take_if(|_| is_flushed);
            let write = self.writes.front_mut().map(|write| &mut write.result);
            tokio::select! {
                biased;
                () = or_pending(timer.as_mut()) => {
                    (timer_at, timer) = (None, None);
                    partition.on_timer()?;
                }
                result = or_pending(write) => {
                    if result.as_ref().is_err_and(ShareStateError::has_moved)
                        && delivery.coordinators.pause_before_retry(&mut retries).await.is_ok()
                    {
                        partition.repeat_writes(&mut self.writes)?;
                    } else {
                        retries = ShardRetries::default();
                        self.on_written(result)?;
                    }
                }
                Some(batch) = self.dead_letters.next() => archiving = Some(self.archive(batch)?),
                () = partition.has_work.notified() => {}
                () = &mut shutdown, if is_flushed => return Ok(()),
            }
        }
    }

    fn archive(&self, batch: Archivable) -> Result<InProgress, SharePartitionError> {
        let Archivable { ranges, written, in_progress, rest } = batch;
        self.partition.change(&self.partition.group.settings().policy, |records, _, _| {
            let unfinished = ranges.iter().filter(|range| range.offsets.end > written.start);
            for range in unfinished.take_while(|range| range.offsets.start < written.end) {
                let Range { start, end } = range.offsets;
                records.finish_archiving(start.max(written.start)..end.min(written.end));
                if end <= written.end {
                    records.forget_reason(range);
                }
            }
        })?;
        rest.into_iter().for_each(|rest| self.dead_letters.push(rest));
        Ok(in_progress)
    }

    fn on_written(&mut self, result: Result<(), ShareStateError>) -> Result<(), ShareStateError> {
        let key = self.partition.key();
        if let Err(ShareStateError::Unavailable(error)) = &result
            && !self.partition.group.delivery.shutdown.is_requested()
        {
            warn!(
                group = ?key.group, topic_id = %key.topic_id, partition = %key.partition, %error,
                "failed to write the state of a share-partition; its locks end and it is reloaded"
            );
        }
        result?;
        let write = self.writes.pop_front().expect("the first write has completed");
        // Their holds precede the confirmation, which a DeleteRecords request may follow at once.
        for letter in DeadLetter::group(&key, write.undeliverable) {
            self.dead_letters.push(self.partition.group.delivery.dead_letters.write(letter));
        }
        self.partition.confirm(write.number);
        Ok(())
    }
}

/// This also runs after a panic, and when the runtime drops the task.
impl Drop for Driver {
    fn drop(&mut self) {
        self.partition.close(SharePartitionError::StateUnavailable);
        self.partition.group.remove(&self.partition);
    }
}

async fn or_pending<F: Future>(future: Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => pending().await,
    }
}

/// Reads the stored state, checks it against the log, and chooses a start offset if it has none.
async fn load(partition: &SharePartition) -> Result<(), SharePartitionError> {
    let delivery = &partition.group.delivery;
    let read = |leader_epoch| delivery.states.read(partition.key(), leader_epoch);
    let mut stored = read(first_read_epoch(delivery, partition.leader_epoch)).await?;
    // The leader may have changed before this share-partition could be found and closed.
    if delivery.has_moved(partition.id) {
        return Err(SharePartitionError::NotLeader);
    }
    if let Some(valid_end) = valid_end_within(partition, &stored).await? {
        truncate(partition, stored, valid_end).await?;
        // That was a reset, which closes this share-partition like any other.
        return Err(SharePartitionError::Fenced);
    }
    if stored.leader_epoch != partition.leader_epoch {
        stored = read(partition.leader_epoch).await?;
    }
    // The start offset is chosen once, so it must follow a config that another broker has just set.
    if stored.start_offset.is_none()
        && let Some(caught_up) = delivery.persistence.confirm_leadership()
    {
        caught_up.await.map_err(|_| SharePartitionError::NotLeader)?;
    }
    let settings = partition.group.settings();
    let (start_offset, start) = match (stored.start_offset, settings.configured.offset_reset) {
        (Some(offset), _) => (offset, StartOffset::Repeatable),
        (None, reset @ ShareOffsetReset::Earliest) => {
            (reset_offset(partition, reset).await?, StartOffset::Repeatable)
        }
        (None, reset) => (reset_offset(partition, reset).await?, StartOffset::Volatile),
    };
    let records = restore(delivery, start_offset, &stored, &settings.policy);
    partition.activate(records, stored.state_epoch, start);
    Ok(())
}

/// Returns the states that the records of a share-partition would have if it were loaded now, or
/// `None` if it has no start offset or cannot be read.
pub(super) async fn stored_record_states(
    group: &Group,
    id: TopicIdPartition,
) -> Option<RecordStates> {
    let delivery = &group.delivery;
    let leader_epoch = id.state(&delivery.metadata.image())?.leader_epoch;
    if delivery.has_moved(id) {
        return None;
    }
    let read = delivery.states.read(group.key(id), first_read_epoch(delivery, leader_epoch));
    let stored = read.await.ok()?;
    let policy = &group.settings().policy;
    let mut records = restore(delivery, stored.start_offset?, &stored, policy);
    records.expire(policy, delivery.env.clock.monotonic());
    Some(records.record_states())
}

/// A read stores its leader epoch, so a check against the previous one needs a read without any.
/// The logs of a cluster lose no records.
fn first_read_epoch(delivery: &ShareDelivery, current: LeaderEpoch) -> LeaderEpoch {
    if delivery.persistence.can_be_deposed() { current } else { LeaderEpoch::NONE }
}

fn restore(
    delivery: &ShareDelivery,
    start_offset: Offset,
    stored: &ShareState,
    policy: &Policy,
) -> Acquisitions {
    let seed = delivery.env.random.next_u64();
    let mut records = Acquisitions::restore(start_offset, &stored.batches, policy, seed);
    records.resume_backoffs(policy, *delivery.leading_since.lock());
    let clock = &delivery.env.clock;
    records.resume_delays(&stored.batches, clock.wall(), clock.monotonic());
    records
}

/// Returns the end of the records that the state was written for, if the state goes beyond that. A
/// power cut without `fsync` durability, a repair and a restore can shorten the log.
async fn valid_end_within(
    partition: &SharePartition,
    stored: &ShareState,
) -> Result<Option<Offset>, SharePartitionError> {
    let Some(state_end) = stored.end_offset() else { return Ok(None) };
    let TopicIdPartition { topic_id, partition: index } = partition.id;
    let log = match partition.group.delivery.partitions.find_by_id(topic_id, index) {
        Lookup::Open(log) => Ok(Some(log)),
        other => off_thread(move || other.open_existing()).await,
    };
    let valid_end = match log {
        Ok(Some(log)) if log.is_refilling(&log.offsets().view) => {
            return Err(SharePartitionError::NotLeader);
        }
        Ok(log) => log.map_or(Offset::ZERO, |log| valid_end(&log, stored.leader_epoch)),
        Err(OpenPartitionError::Removed) => return Err(SharePartitionError::UnknownPartition),
        Err(_) => return Err(SharePartitionError::Storage),
    };
    Ok((valid_end < state_end).then_some(valid_end))
}

/// Records of a later leader epoch than the state's have refilled offsets that the log had lost.
fn valid_end(log: &Partition, state_written_in: LeaderEpoch) -> Offset {
    let view = log.offsets().view;
    view.end_of_epoch(state_written_in).map_or(view.log_end, |(_, end)| end)
}

/// Removes the stored state from `valid_end` on, which would apply to the next records appended.
async fn truncate(
    partition: &SharePartition,
    mut state: ShareState,
    valid_end: Offset,
) -> Result<(), SharePartitionError> {
    let key = partition.key();
    warn!(
        group = ?key.group, topic_id = %key.topic_id, partition = %key.partition, %valid_end,
        "truncating the state of a share-partition to the records that its log has kept"
    );
    state.batches.retain(|batch| batch.first < valid_end);
    state.batches.iter_mut().for_each(|batch| batch.last = batch.last.min(valid_end.plus(-1)));
    let finished = state.batches.iter().filter(|batch| {
        matches!(batch.state, DeliveryState::Acknowledged | DeliveryState::Archived)
    });
    let finished: i64 = finished.map(|batch| len(&batch.offsets())).sum();
    let state = ShareState {
        leader_epoch: partition.leader_epoch,
        start_offset: state.start_offset.map(|start| start.min(valid_end)),
        delivery_complete_count: Some(finished.try_into().unwrap_or(i32::MAX)),
        ..state
    };
    Ok(partition.group.delivery.states.replace(key, state).await?)
}

/// Applies `share.auto.offset.reset`.
async fn reset_offset(
    partition: &SharePartition,
    reset: ShareOffsetReset,
) -> Result<Offset, SharePartitionError> {
    let delivery = &partition.group.delivery;
    let queries = match reset {
        ShareOffsetReset::Earliest => vec![OffsetQuery::Earliest],
        ShareOffsetReset::Latest => vec![OffsetQuery::Latest],
        // The end is looked up first, so that no record falls between the two lookups.
        ShareOffsetReset::ByDuration(age) => {
            vec![OffsetQuery::Latest, OffsetQuery::At(time_before(delivery.env.clock.wall(), age))]
        }
    };
    let lookup = |query| ListOffsetsPartition {
        partition: delivery.partitions.find_by_id(partition.id.topic_id, partition.id.partition),
        current_leader_epoch: partition.leader_epoch,
        query,
    };
    let lookups = queries.into_iter().map(lookup).collect();
    let results = delivery.data_plane.list_offsets(lookups, Isolation::ReadUncommitted);
    let mut offset = Offset::ZERO;
    for listed in results.finish().await {
        offset = Some(listed?.offset).filter(|found| *found != Offset::NONE).unwrap_or(offset);
    }
    Ok(offset)
}

fn time_before(now: Timestamp, age: Duration) -> Timestamp {
    let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    Timestamp::new(now.get().saturating_sub(age_ms).max(0))
}
