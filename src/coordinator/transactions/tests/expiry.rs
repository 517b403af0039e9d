//! Transaction timeouts and the expiration of transactional ids.

use std::sync::Arc;

use highwater_metadata::cluster_version;
use highwater_observe::AbortCause;

use super::*;
use crate::transactions::GATEWAY_TRANSACTIONS;

fn open(level: i16) -> (TestCoordinator, ProducerIdAndEpoch) {
    let mut coordinator = TestCoordinator::new(level);
    let me = coordinator.init("t", None).expect("new");
    coordinator.advance_ms(5_000);
    coordinator.add("t", me, &[at("a", 0)], V1).expect("idle");
    (coordinator, me)
}

#[test]
fn timed_out_transaction_is_aborted_and_its_producer_fenced() {
    for level in [0, 1, 2] {
        let (mut coordinator, me) = open(level);
        coordinator.advance_ms(59_999);
        coordinator.add("t", me, &[at("a", 1)], V1).expect("open");
        assert_eq!(coordinator.get("t").state, S::Ongoing);
        coordinator.advance_ms(1);
        assert_eq!(
            coordinator.get("t").state,
            S::PrepareAbort,
            "the timeout starts with the first partition"
        );
        assert_eq!(coordinator.get("t").producer, producer(1000, 1));
        assert_eq!(coordinator.effects_emitted[0].producer, producer(1000, 1));
        coordinator.write_markers();
        assert_eq!(coordinator.end("t", me, Commit, V1), Err(E::ProducerFenced));
        assert_eq!(coordinator.metrics.transactions_aborted.of(AbortCause::Timeout).get(), 1);
    }
}

/// With `transaction.version` 2, a timeout looks to the producer like its own abort, as in Kafka.
#[test]
fn v2_producer_sees_a_timeout_as_its_own_abort() {
    let (mut coordinator, me) = open(2);
    coordinator.advance_ms(60_000);
    coordinator.write_markers();
    assert_eq!(coordinator.end("t", me, Commit, V2), Err(E::InvalidState));
    assert_eq!(coordinator.end("t", me, Abort, V2), Ok(producer(1000, 1)));
    assert_eq!(coordinator.init("t", Some(me)), Ok(producer(1000, 1)));
}

#[test]
fn in_a_cluster_a_half_message_outlasts_its_timeout_while_the_gateway_may_be_moving() {
    let (mut coordinator, me) = open(2);
    let features = Arc::make_mut(&mut coordinator.image.features);
    features.insert(cluster_version::FEATURE.to_owned(), cluster_version::NEWEST);
    coordinator.add("t", me, &[at(GATEWAY_TRANSACTIONS, 0)], V1).expect("open");
    let other = coordinator.init("other", None).expect("new");
    coordinator.add("other", other, &[at("a", 0)], V1).expect("idle");
    coordinator.advance_ms(119_999);
    assert_eq!(["t", "other"].map(|id| coordinator.get(id).state), [S::Ongoing, S::PrepareAbort]);
    coordinator.advance_ms(1);
    assert_eq!(coordinator.get("t").state, S::PrepareAbort);
}

#[test]
fn transaction_that_ended_in_time_is_not_aborted() {
    let (mut coordinator, me) = open(2);
    coordinator.advance_ms(59_999);
    coordinator.end("t", me, Commit, V1).expect("open");
    coordinator.advance_ms(1_000_000);
    assert_eq!(coordinator.get("t").state, S::PrepareCommit);
    coordinator.write_markers();
    coordinator.add("t", me, &[at("a", 0)], V1).expect("complete");
    coordinator.advance_ms(59_999);
    assert_eq!(coordinator.get("t").state, S::Ongoing, "the next transaction has its own timeout");
    coordinator.advance_ms(1);
    assert_eq!(coordinator.get("t").state, S::PrepareAbort);
}

#[test]
fn transaction_timeout_continues_across_a_restart() {
    let (mut coordinator, _) = open(2);
    coordinator.advance_ms(40_000);
    coordinator.restart();
    coordinator.advance_ms(19_999);
    assert_eq!(coordinator.get("t").state, S::Ongoing);
    coordinator.advance_ms(1);
    assert_eq!(coordinator.get("t").state, S::PrepareAbort);
}

#[test]
fn transaction_that_timed_out_during_downtime_is_aborted_on_load() {
    let (mut coordinator, _) = open(2);
    coordinator.now.wall = Timestamp::new(coordinator.now.wall.get() + 600_000);
    coordinator.restart();
    coordinator.advance_ms(0);
    assert_eq!(coordinator.get("t").state, S::PrepareAbort);
}

#[test]
fn clock_set_back_never_shortens_the_timeout() {
    let (mut coordinator, _) = open(2);
    coordinator.now.wall = Timestamp::new(coordinator.now.wall.get() - 30_000);
    coordinator.advance_ms(60_000);
    assert_eq!(coordinator.get("t").state, S::Ongoing);
    coordinator.advance_ms(30_000);
    assert_eq!(coordinator.get("t").state, S::PrepareAbort);
}

/// Two-phase commit (KIP-939) stores this timeout, here and in Kafka.
#[test]
fn transaction_without_a_timeout_stays_open() {
    let mut coordinator = TestCoordinator::new(2);
    coordinator.put("t", Transaction { timeout_ms: i32::MAX, ..known(S::Ongoing, V2) });
    coordinator.advance_ms(10_000_000_000);
    assert_eq!(coordinator.get("t").state, S::Ongoing);
}

#[test]
fn unused_transactional_id_expires() {
    for state in [S::Empty, S::CompleteCommit, S::CompleteAbort] {
        let mut coordinator = TestCoordinator::new(2);
        coordinator.put("t", known(state, V1));
        coordinator.advance_ms(604_799_999);
        assert!(coordinator.hard.lookup("t").is_some());
        coordinator.advance_ms(3_600_000);
        assert!(coordinator.hard.lookup("t").is_none(), "{state:?}");
        let tombstone = coordinator.log.last().expect("written");
        assert_eq!((&tombstone.key[..], &tombstone.value), (&b"\0\0\0\x01t"[..], &None));
        coordinator.restart();
        assert!(coordinator.hard.lookup("t").is_none());
        assert_eq!(coordinator.metrics.transactional_ids_expired.get(), 1);
        assert_eq!(
            coordinator.init("t", Some(producer(1000, 5))),
            Ok(producer(1000, 0)),
            "the id is initialized again"
        );
    }
}

#[test]
fn ongoing_or_prepared_transactional_id_does_not_expire() {
    for state in [S::Ongoing, S::PrepareCommit, S::PrepareAbort] {
        let mut coordinator = TestCoordinator::new(2);
        coordinator.put("t", Transaction { timeout_ms: i32::MAX, ..known(state, V1) });
        coordinator.advance_ms(2 * 604_800_000);
        assert_eq!(coordinator.get("t").state, state);
    }
}

#[test]
fn many_transactional_ids_expire_over_several_turns() {
    let mut coordinator = TestCoordinator::new(2);
    for n in 0..2_500 {
        coordinator.init(&format!("t{n}"), None).expect("new");
    }
    let before = coordinator.log.len();
    coordinator.advance_ms(604_800_000);
    let mut largest = 0;
    let mut written = coordinator.log.len();
    // Each earlier round took a few milliseconds, which delays this one.
    for _ in 0..1_000 {
        coordinator.advance_ms(1);
        largest = largest.max(coordinator.log.len() - written);
        written = coordinator.log.len();
    }
    assert_eq!(coordinator.hard.active().count() + coordinator.hard.idle().count(), 0);
    assert_eq!(coordinator.log.len() - before, 2_500);
    assert!(largest <= 1_000, "{largest}");
}
