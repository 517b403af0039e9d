//! Consumers that wait at the end of a log, and validate their position in each new leader epoch
//! (KIP-320). They keep it unless the log has lost its tail, and then learn exactly where.

use kafka_protocol::ResponseError;

use super::consumer::Scan;
use crate::client::{Failure, TopicPartition, data};
use crate::ledger::Position;
use crate::trace;
use crate::world::World;

/// `log` has all records of the partition. One consumer takes its epoch from the metadata, so that
/// epoch may have no records. The other takes it from the last batch.
pub fn check_positions(world: &mut World, at: TopicPartition, log: &Scan) -> Option<()> {
    let current =
        world.request(("Metadata", at), |world| data::leader_epoch(&mut world.node, at))?;
    let last_id = world.next_id();
    let ends = [(current, log.covered.end)].into_iter().chain(log.last_batch);
    let new =
        ends.map(|(epoch, offset)| Position { epoch, offset, last_id, may_be_truncated: false });
    for position in std::mem::replace(&mut world.ledger.partition(at).positions, new.collect()) {
        assert!(position.epoch <= current, "{at:?}: epoch {current} follows {position:?}");
        if position.epoch < current {
            check_fenced(world, at, position.epoch)?;
        }
        validate(world, at, position, log)?;
    }
    Some(())
}

/// This error is what makes a consumer validate its position.
fn check_fenced(world: &mut World, at: TopicPartition, epoch: i32) -> Option<()> {
    world.request(("Fetch in an earlier epoch", at, epoch), |world| {
        match data::fetch_in_epoch(&mut world.node, at, epoch) {
            Ok(()) => panic!("{at:?}: a fetch in the earlier epoch {epoch} is not fenced"),
            Err(Failure::Error(ResponseError::FencedLeaderEpoch)) => Ok(()),
            Err(failure) => Err(failure),
        }
    })
}

fn validate(world: &mut World, at: TopicPartition, position: Position, log: &Scan) -> Option<()> {
    let epoch_end = world.request(("OffsetForLeaderEpoch", at, position), |world| {
        data::end_of_epoch(&mut world.node, at, position.epoch)
    })?;
    let is_kept = epoch_end >= position.offset;
    trace::cover(if is_kept { "validated positions" } else { "truncated positions" });
    assert!(is_kept || position.may_be_truncated, "{at:?}: {position:?} ends at {epoch_end}");
    for (&offset, consumed) in log.records.range(..position.offset) {
        let was_consumed = consumed.record.id < position.last_id;
        assert!(
            was_consumed == (offset < epoch_end),
            "{at:?}: {position:?} ends at {epoch_end}, which skips or repeats offset {offset}"
        );
    }
    Some(())
}
