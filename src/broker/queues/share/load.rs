//! Loads a share-partition: reads its stored state, checks it against the log, and chooses a start
//! offset if it has none.

use std::time::Duration;

use highwater_broker_operations::data::list_offsets::{ListOffsetsPartition, OffsetQuery};
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_config::share::ShareOffsetReset;
use highwater_coordinator::share_state::{DeliveryState, ShareState};
use highwater_env::off_thread;
use highwater_log::Isolation;
use highwater_observe::warn;
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::acquisition::{Acquisitions, Policy, len};
use super::group::Group;
use super::partition::{SharePartition, StartOffset};
use super::{RecordStates, ShareDelivery, SharePartitionError, TopicIdPartition};

pub(super) async fn load(partition: &SharePartition) -> Result<(), SharePartitionError> {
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
