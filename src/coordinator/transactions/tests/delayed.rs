//! Commands that are delayed until a prepared transaction completes.

use super::*;

fn being_ended(
    version: TransactionVersion,
) -> (TestCoordinator, ProducerIdAndEpoch, ProducerIdAndEpoch) {
    let mut it = TestCoordinator::new(2);
    let me = it.init("t", None).expect("new");
    it.add("t", me, &[at("a", 0)], version).expect("idle");
    let next = it.end("t", me, Commit, version).expect("open");
    (it, me, next)
}

#[test]
fn delayed_commands_execute_in_arrival_order() {
    let (mut it, _, next) = being_ended(V2);
    let added = it.send(add("t", next, &[at("b", 0)], V2));
    let ended = it.send(end("t", next, Commit, V2));
    let rival = it.send(init("t", None));
    it.write_markers();
    assert_eq!(it.add_reply(added), Some(Ok(())));
    assert_eq!(it.end_reply(ended), Some(Ok(producer(1000, 2))));
    assert_eq!(it.init_reply(rival), None, "the second transaction has to end first");
    it.write_markers();
    assert_eq!(it.init_reply(rival), Some(Ok(producer(1000, 3))));
}

#[test]
fn delayed_command_is_rejected_after_one_second() {
    let (mut it, _, next) = being_ended(V2);
    let first = it.send(add("t", next, &[at("b", 0)], V2));
    it.advance_ms(400);
    let second = it.send(add("t", next, &[at("c", 0)], V2));
    it.advance_ms(599);
    assert_eq!(it.add_reply(first), None);
    it.advance_ms(1);
    assert_eq!(it.add_reply(first), Some(Err(E::ConcurrentTransactions)));
    assert_eq!(it.add_reply(second), None);
    it.advance_ms(400);
    assert_eq!(it.add_reply(second), Some(Err(E::ConcurrentTransactions)));
    it.write_markers();
    assert_eq!(it.get("t").state, S::CompleteCommit, "a rejected command has no effect");
}

#[test]
fn deadline_is_kept_when_a_command_is_delayed_again() {
    let (mut it, _, next) = being_ended(V2);
    it.send(add("t", next, &[at("b", 0)], V2));
    it.send(end("t", next, Commit, V2));
    let rival = it.send(init("t", None));
    it.advance_ms(700);
    it.write_markers();
    it.advance_ms(299);
    assert_eq!(it.init_reply(rival), None);
    it.advance_ms(1);
    assert_eq!(it.init_reply(rival), Some(Err(E::ConcurrentTransactions)));
}

#[test]
fn delay_queue_is_bounded() {
    let (mut it, ..) = being_ended(V1);
    let rivals: Vec<_> = (0..8).map(|_| it.send(init("t", None))).collect();
    assert_eq!(it.init("t", None), Err(E::ConcurrentTransactions));
    it.write_markers();
    for (epoch, rival) in (1..).zip(rivals) {
        assert_eq!(it.init_reply(rival), Some(Ok(producer(1000, epoch))));
    }
}

#[test]
fn command_that_cannot_succeed_is_rejected_immediately() {
    let (mut it, me, _) = being_ended(V2);
    assert_eq!(it.add("t", me, &[at("a", 0)], V2), Err(E::ProducerFenced));
    assert_eq!(it.add("t", producer(7, 0), &[], V2), Err(E::InvalidProducerIdMapping));
    assert_eq!(it.end("t", producer(1000, 7), Commit, V2), Err(E::ProducerFenced));
    assert_eq!(it.end("t", producer(7, 0), Commit, V2), Err(E::InvalidProducerIdMapping));
}

#[test]
fn delayed_end_txn_with_the_opposite_outcome_is_rejected() {
    for version in [V1, V2] {
        let (mut it, me, _) = being_ended(version);
        let opposite = it.send(end("t", me, Abort, version));
        it.write_markers();
        assert_eq!(it.end_reply(opposite), Some(Err(E::InvalidState)));
        assert_eq!(it.get("t").state, S::CompleteCommit);
    }
}

#[test]
fn restart_drops_delayed_commands() {
    let (mut it, ..) = being_ended(V1);
    let rival = it.send(init("t", None));
    it.restart();
    it.write_markers();
    assert_eq!(it.init_reply(rival), None);
    assert_eq!(it.get("t").state, S::CompleteCommit);
}
