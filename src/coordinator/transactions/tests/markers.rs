//! Marker writes, and the recovery of prepared transactions after a restart.

use super::*;

fn open(version: TransactionVersion) -> (TestCoordinator, ProducerIdAndEpoch) {
    let mut coordinator = TestCoordinator::new(2);
    let me = coordinator.init("t", None).expect("new");
    coordinator.add("t", me, &[at("a", 0), at("a", 1), at("b", 0)], version).expect("idle");
    (coordinator, me)
}

#[test]
fn transaction_completes_when_its_last_marker_is_written() {
    let (mut coordinator, me) = open(V1);
    coordinator.end("t", me, Commit, V1).expect("open");
    let effect = coordinator.effects_emitted.remove(0);
    coordinator.report(&effect, vec![at("a", 1)]);
    coordinator.report(&effect, vec![at("a", 1), at("zzz", 0)]);
    assert_eq!(coordinator.get("t").state, S::PrepareCommit);
    coordinator.report(&effect, vec![at("b", 0), at("a", 0)]);
    assert_eq!(coordinator.get("t").state, S::CompleteCommit);
    let records = coordinator.log.len();
    coordinator.report(&effect, effect.partitions.clone());
    assert_eq!(coordinator.log.len(), records, "a duplicate result changes nothing");
}

#[test]
fn stale_marker_result_does_not_complete_the_next_transaction() {
    let (mut coordinator, me) = open(V1);
    coordinator.end("t", me, Commit, V1).expect("open");
    let late = coordinator.effects_emitted[0].clone();
    coordinator.write_markers();
    coordinator.add("t", me, &[at("a", 0)], V1).expect("complete");
    coordinator.end("t", me, Commit, V1).expect("open");
    coordinator.report(&late, late.partitions.clone());
    assert_eq!(coordinator.get("t").state, S::PrepareCommit);
    coordinator.write_markers();
    assert_eq!(coordinator.get("t").state, S::CompleteCommit);
}

#[test]
fn prepared_transaction_resends_its_markers_after_a_restart() {
    for (outcome, state) in [(Commit, S::CompleteCommit), (Abort, S::CompleteAbort)] {
        for version in [V1, V2] {
            let (mut coordinator, me) = open(version);
            coordinator.end("t", me, outcome, version).expect("open");
            let before = coordinator.effects_emitted[0].clone();
            coordinator.restart();
            let [again] = &coordinator.effects_emitted[..] else {
                panic!("{:?}", coordinator.effects_emitted)
            };
            assert_ne!(again.effect_id, before.effect_id);
            assert_eq!(
                WriteMarkers { effect_id: before.effect_id, ..again.clone() }.producer,
                before.producer
            );
            assert_eq!((again.outcome, again.version), (outcome, version));
            assert_eq!(again.partitions, before.partitions, "all markers are written again");
            coordinator.report(&before, before.partitions.clone());
            assert!(
                coordinator.get("t").state.is_ending(),
                "the result of the stale effect is ignored"
            );
            coordinator.write_markers();
            assert_eq!(coordinator.get("t").state, state);
        }
    }
}

#[test]
fn restart_without_a_prepared_transaction_requests_no_markers() {
    for state in [S::Empty, S::Ongoing, S::CompleteCommit, S::CompleteAbort] {
        let mut coordinator = TestCoordinator::new(2);
        coordinator.put("t", known(state, V1));
        assert!(coordinator.effects_emitted.is_empty(), "{state:?}");
        assert_eq!(coordinator.log.len(), 1, "{state:?}");
    }
}

#[test]
fn prepared_transaction_without_partitions_completes_on_load() {
    let mut coordinator = TestCoordinator::new(2);
    coordinator.put("t", Transaction { partitions: Arc::new([]), ..known(S::PrepareAbort, V2) });
    assert_eq!(coordinator.get("t").state, S::CompleteAbort);
    assert!(coordinator.effects_emitted.is_empty());
}

/// The producer cannot always know whether a transaction was started.
#[test]
fn v2_abort_without_a_transaction_bumps_the_epoch_immediately() {
    let mut coordinator = TestCoordinator::new(2);
    let me = coordinator.init("t", None).expect("new");
    let next = producer(1000, 1);
    assert_eq!(coordinator.end("t", me, Abort, V2), Ok(next));
    assert_eq!(
        (coordinator.get("t").state, coordinator.get("t").producer),
        (S::CompleteAbort, next)
    );
    assert!(coordinator.effects_emitted.is_empty());
    assert_ne!(coordinator.get("t").start, Timestamp::NONE, "Kafka requires a start time");
    assert_eq!(coordinator.end("t", me, Abort, V2), Ok(next), "a retry gets the same response");
    assert_eq!(coordinator.end("t", next, Abort, V2), Ok(producer(1000, 2)));
}

#[test]
fn end_txn_decides_the_transaction_version() {
    let (mut coordinator, me) = open(V2);
    assert_eq!(coordinator.end("t", me, Commit, V1), Ok(me));
    assert_eq!(
        (coordinator.effects_emitted[0].version, coordinator.effects_emitted[0].producer),
        (V1, me)
    );
    let (mut coordinator, me) = open(V1);
    assert_eq!(coordinator.end("t", me, Commit, V2), Ok(producer(1000, 1)));
    assert_eq!(
        (coordinator.effects_emitted[0].version, coordinator.effects_emitted[0].producer),
        (V2, producer(1000, 1))
    );
}

#[test]
fn timestamps_are_written_as_in_kafka() {
    let mut coordinator = TestCoordinator::new(2);
    let began = coordinator.now.wall;
    let after = |ms| Timestamp::new(began.get() + ms);
    let me = coordinator.init("t", None).expect("new");
    assert_eq!(
        (coordinator.get("t").start, coordinator.get("t").last_update),
        (Timestamp::NONE, began)
    );
    coordinator.advance_ms(10);
    coordinator.add("t", me, &[at("a", 0)], V1).expect("idle");
    coordinator.advance_ms(10);
    coordinator.add("t", me, &[at("a", 1)], V1).expect("open");
    assert_eq!(
        (coordinator.get("t").start, coordinator.get("t").last_update),
        (after(10), after(20))
    );
    coordinator.advance_ms(10);
    coordinator.end("t", me, Commit, V1).expect("open");
    coordinator.advance_ms(10);
    coordinator.write_markers();
    assert_eq!(
        (coordinator.get("t").start, coordinator.get("t").last_update),
        (after(10), after(40))
    );
    coordinator.init("t", None).expect("idle");
    assert_eq!(coordinator.get("t").start, Timestamp::NONE);
}

#[test]
fn transaction_exceeding_the_record_size_is_rejected() {
    let mut coordinator = TestCoordinator::new(2);
    let me = coordinator.init("t", None).expect("new");
    let many: Vec<_> = (0..249_000).map(|partition| at("a", partition)).collect();
    assert_eq!(coordinator.add("t", me, &many, V2), Ok(()));
    let more: Vec<_> = (249_000..251_000).map(|partition| at("a", partition)).collect();
    assert_eq!(coordinator.add("t", me, &more, V2), Err(E::InvalidRequest));
    assert!(
        coordinator
            .log
            .last()
            .and_then(|record| record.value.as_ref())
            .is_some_and(|value| value.len() < 1_048_588 - 200)
    );
}

#[test]
fn memory_is_released_on_completion_and_expiration() {
    let mut coordinator = TestCoordinator::new(2);
    assert_eq!(coordinator.machine.state_bytes(&coordinator.hard), 0);
    let me = coordinator.init("t", None).expect("new");
    let idle = coordinator.machine.state_bytes(&coordinator.hard);
    assert!(idle > 0);
    for _ in 0..3 {
        coordinator.add("t", me, &[at("a", 0), at("a", 1)], V1).expect("idle");
        assert!(coordinator.machine.state_bytes(&coordinator.hard) > idle);
        coordinator.end("t", me, Commit, V1).expect("open");
        coordinator.write_markers();
        assert_eq!(coordinator.machine.state_bytes(&coordinator.hard), idle);
    }
    coordinator.advance_ms(604_800_000 + 2 * 3_600_000);
    assert_eq!(
        coordinator.machine.state_bytes(&coordinator.hard),
        0,
        "the transactional id has expired"
    );
}

#[test]
fn only_new_ids_or_many_partitions_count_as_growth() {
    let mut coordinator = TestCoordinator::new(2);
    let me = coordinator.init("t", None).expect("new");
    let many: Vec<_> = (0..65).map(|partition| at("a", partition)).collect();
    let grows =
        |command: &TransactionCommand| coordinator.machine.grows(&coordinator.hard, command);
    assert!(grows(&init("u", None)) && !grows(&init("t", None)));
    assert!(grows(&add("t", me, &many, V1)) && !grows(&add("t", me, &many[..64], V1)));
    assert!(!grows(&end("t", me, Commit, V1)) && !grows(&TransactionCommand::Overview));
}
