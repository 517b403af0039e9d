//! InitProducerId.

use super::*;

fn init_command(id: &str, timeout_ms: i32) -> TransactionCommand {
    TransactionCommand::InitProducer(InitProducer {
        id: id.into(),
        timeout_ms,
        current: None,
        version: 4,
        two_phase: TwoPhase::default(),
    })
}

#[test]
fn transaction_timeout_is_validated() {
    for (timeout_ms, expected) in [
        (0, Err(E::InvalidTimeout)),
        (-1, Err(E::InvalidTimeout)),
        (900_001, Err(E::InvalidTimeout)),
        (1, Ok(producer(1000, 0))),
        (900_000, Ok(producer(1000, 0))),
    ] {
        let mut coordinator = TestCoordinator::new(2);
        let token = coordinator.send(init_command("t", timeout_ms));
        assert_eq!(coordinator.init_reply(token), Some(expected), "{timeout_ms}");
    }
}

#[test]
fn empty_transactional_id_is_rejected() {
    let mut coordinator = TestCoordinator::new(2);
    let token = coordinator.send(init_command("", 1));
    assert_eq!(coordinator.init_reply(token), Some(Err(E::InvalidRequest)));
}

#[test]
fn init_is_retriable_while_no_producer_id_is_available() {
    let mut coordinator = TestCoordinator::new(2);
    coordinator.ids.limit_to(0);
    assert_eq!(coordinator.init("t", None), Err(E::NotAvailable));
    assert!(coordinator.log.is_empty());
    coordinator.ids.limit_to(1);
    assert_eq!(coordinator.init("t", None), Ok(producer(1000, 0)));
}

#[test]
fn unknown_transactional_id_gets_a_new_producer_id() {
    let mut coordinator = TestCoordinator::new(2);
    assert_eq!(coordinator.init("t", Some(producer(77, 9))), Ok(producer(1000, 0)));
}

#[test]
fn reinitialization_fences_the_previous_epoch() {
    let mut coordinator = TestCoordinator::new(2);
    let first = coordinator.init("t", None).expect("new");
    let second = coordinator.init("t", None).expect("known");
    assert_eq!(second, producer(1000, 1));
    assert_eq!(coordinator.init("t", Some(first)), Err(E::ProducerFenced));
    assert_eq!(coordinator.add("t", first, &[at("a", 0)], V1), Err(E::ProducerFenced));
    assert_eq!(coordinator.add("t", second, &[at("a", 0)], V1), Ok(()));
}

/// KIP-360.
#[test]
fn epoch_bump_can_be_retried() {
    let mut coordinator = TestCoordinator::new(2);
    let first = coordinator.init("t", None).expect("new");
    let second = producer(1000, 1);
    assert_eq!(coordinator.init("t", Some(first)), Ok(second));
    assert_eq!(coordinator.init("t", Some(first)), Ok(second), "a retry gets the same response");
    assert_eq!(coordinator.init("t", Some(second)), Ok(producer(1000, 2)));
    assert_eq!(coordinator.init("t", Some(first)), Err(E::ProducerFenced));
}

#[test]
fn epoch_given_to_another_producer_is_not_returned_to_a_retry() {
    let mut coordinator = TestCoordinator::new(2);
    let first = coordinator.init("t", None).expect("new");
    assert_eq!(coordinator.init("t", None), Ok(producer(1000, 1)));
    assert_eq!(coordinator.init("t", Some(first)), Err(E::ProducerFenced));
}

#[test]
fn latest_init_sets_the_transaction_timeout() {
    let mut coordinator = TestCoordinator::new(2);
    coordinator.send(init_command("t", 5_000));
    coordinator.send(init_command("t", 7_000));
    assert_eq!(coordinator.get("t").timeout_ms, 7_000);
}

/// Kafka aborts the live producer's transaction before it checks the requester's epoch.
#[test]
fn fenced_producer_cannot_abort_the_open_transaction() {
    let mut coordinator = TestCoordinator::new(2);
    let zombie = coordinator.init("t", None).expect("new");
    let me = coordinator.init("t", None).expect("known");
    coordinator.add("t", me, &[at("a", 0)], V1).expect("idle");
    assert_eq!(coordinator.init("t", Some(zombie)), Err(E::ProducerFenced));
    assert_eq!(coordinator.get("t").state, S::Ongoing);
    assert_eq!(coordinator.end("t", me, Commit, V1), Ok(me));
}

/// Under version 2 the coordinator's abort bumps the epoch, and the producer receives that same
/// epoch.
#[test]
fn init_with_an_open_transaction_succeeds_after_the_abort() {
    let mut coordinator = TestCoordinator::new(2);
    let me = coordinator.init("t", None).expect("new");
    coordinator.add("t", me, &[at("a", 0)], V2).expect("idle");
    let token = coordinator.send(init("t", Some(me)));
    coordinator.write_markers();
    assert_eq!(coordinator.init_reply(token), Some(Ok(producer(1000, 1))));
    assert_eq!(coordinator.get("t").state, S::Empty);
}

#[test]
fn previous_epoch_is_derived_after_a_restart_where_the_record_implies_it() {
    let mut coordinator = TestCoordinator::new(2);
    let first = coordinator.init("t", None).expect("new");
    coordinator.add("t", first, &[at("a", 0)], V2).expect("idle");
    let second = coordinator.end("t", first, Commit, V2).expect("open");
    coordinator.write_markers();
    coordinator.restart();
    assert_eq!(coordinator.init("t", Some(first)), Ok(second), "the EndTxn response was lost");
    // As in Kafka, the record of InitProducerId does not store the previous epoch.
    coordinator.restart();
    assert_eq!(coordinator.init("t", Some(first)), Err(E::ProducerFenced));
    assert_eq!(coordinator.init("t", Some(second)), Ok(producer(1000, 2)));
}
