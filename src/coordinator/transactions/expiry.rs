//! Transaction timeouts and the expiration of transactional ids.
//!
//! A transaction is aborted exactly at its deadline, whereas Kafka checks every
//! `transaction.abort.timed.out.transaction.cleanup.interval.ms`. Every
//! `transaction.remove.expired.transaction.cleanup.interval.ms` a round checks all idle ids. It is
//! spread over several turns, so that commands never wait for a whole round.
//!
//! When coordinator memory is nearly exhausted, the longest-idle ids expire early (`evict`).

use std::time::Duration;

use highwater_observe::{AbortCause, info};
use highwater_types::Timestamp;

use super::end_txn::abort;
use super::{
    TransactionRecord, TransactionShard, TransactionState, TransactionTimer, TransactionTurn,
    markers,
};
use crate::TransactionalId;
use crate::packed::ScanCursor;

/// The number of transactional ids that one turn checks.
const CHECKS_PER_TURN: usize = 1_000;

/// The delay between two turns of a round, which lets queued commands run.
const TURN_GAP_MS: i64 = 1;

/// The backoff before retrying an abort that failed because no producer id was available.
const ABORT_RETRY_BACKOFF_MS: i64 = 100;

/// Idle ids that one eviction compares. They are scanned in hash order, so this is a random sample.
const EVICTION_SAMPLE: usize = 8_192;

/// The oldest ids of the sample are evicted, one in this many.
const EVICTION_DIVISOR: usize = 8;

/// An id that was used more recently than this is never evicted.
const EVICTION_IDLE_MIN_MS: i64 = 30_000;

/// The backoff after an eviction that found too few sufficiently idle ids.
const EVICTION_BACKOFF: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct ExpiryRound {
    cursor: ScanCursor,
    eviction_cursor: ScanCursor,
    no_eviction_before: Duration,
}

pub(super) fn timed_out(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
) {
    let Some(metadata) = turn.hard().lookup(id.as_str()) else { return };
    if metadata.state != TransactionState::Ongoing {
        return;
    }
    if metadata.deadline().is_none_or(|deadline| deadline > turn.now.wall) {
        // The wall clock was set back.
        return markers::start_timeout(turn, id);
    }
    if let wait_ms @ 1.. = markers::check_back_wait_ms(turn, &metadata) {
        return turn.set_timer(TransactionTimer::Timeout(id.clone()), wait_ms);
    }
    let producer = metadata.producer;
    match abort(shard, turn, id, AbortCause::Timeout) {
        Ok(()) => {
            info!(transactional_id = id.as_str(), %producer, "aborting transaction that exceeded its transaction.timeout.ms");
        }
        Err(_) => turn.set_timer(TransactionTimer::Timeout(id.clone()), ABORT_RETRY_BACKOFF_MS),
    }
}

/// Runs one turn of an expiration round, starting a new round if none is in progress.
pub(super) fn expire(shard: &mut TransactionShard, turn: &mut TransactionTurn<'_>) {
    let cursor = &mut shard.expiry.cursor;
    if cursor.is_finished() {
        *cursor = ScanCursor::START;
    }
    let scanned = turn.hard().scan_idle(cursor, CHECKS_PER_TURN);
    let idle_min_ms = shard.settings.transactional_id_expiration_ms;
    let expired = longest_idle(scanned, usize::MAX, turn.now.expiry, idle_min_ms);
    shard.metrics.transactional_ids_expired.add(expired.len() as u64);
    expired.into_iter().for_each(|id| turn.write(TransactionRecord { id, value: None }));
    schedule(shard, turn);
}

/// Expires some of the longest-idle ids early and returns their number.
pub(super) fn evict(shard: &mut TransactionShard, turn: &mut TransactionTurn<'_>) -> usize {
    let progress = &mut shard.expiry;
    if turn.now.monotonic < progress.no_eviction_before {
        return 0;
    }
    let mut sample = turn.hard().scan_idle(&mut progress.eviction_cursor, EVICTION_SAMPLE);
    if progress.eviction_cursor.is_finished() {
        // The end of a scan may be too short to be a fair sample.
        progress.eviction_cursor = ScanCursor::START;
        sample = turn.hard().scan_idle(&mut progress.eviction_cursor, EVICTION_SAMPLE);
    }
    let quota = sample.len().div_ceil(EVICTION_DIVISOR);
    let evicted = longest_idle(sample, quota, turn.now.wall, EVICTION_IDLE_MIN_MS);
    let count = evicted.len();
    if count < quota.max(1) {
        progress.no_eviction_before = turn.now.monotonic + EVICTION_BACKOFF;
    }
    evicted.into_iter().for_each(|id| turn.write(TransactionRecord { id, value: None }));
    count
}

/// At most `count_max` of the ids that have been idle for `idle_min_ms`, the oldest first.
fn longest_idle(
    mut ids: Vec<(Timestamp, &str)>,
    count_max: usize,
    now: Timestamp,
    idle_min_ms: i64,
) -> Vec<TransactionalId> {
    ids.retain(|(last_use, _)| last_use.get() <= now.get().saturating_sub(idle_min_ms));
    ids.sort_unstable();
    ids.into_iter().take(count_max).map(|(_, id)| id.into()).collect()
}

/// Schedules the next turn of the current round, or else the next round.
pub(super) fn schedule(shard: &TransactionShard, turn: &mut TransactionTurn<'_>) {
    let delay_ms = match shard.expiry.cursor.is_finished() {
        true => shard.settings.remove_expired_transaction_cleanup_interval_ms,
        false => TURN_GAP_MS,
    };
    turn.set_timer(TransactionTimer::Expiry, delay_ms);
}
