//! Kept transactions. The epochs follow the examples of KIP-939.

use super::*;

const LAST: i16 = i16::MAX - 1;
const KEEP: TwoPhase = TwoPhase { is_enabled: true, keeps_prepared: true };

fn ongoing(level: i16, epoch: i16) -> TestCoordinator {
    let mut coordinator = TestCoordinator::new(level);
    let producer = producer(42, epoch);
    let previous_id = ProducerId::new(42);
    let version = if level == 2 { V2 } else { V1 };
    coordinator.put("t", Transaction { producer, previous_id, ..known(S::Ongoing, version) });
    coordinator
}

fn init_command(two_phase: TwoPhase) -> TransactionCommand {
    let init =
        InitProducer { id: "t".into(), timeout_ms: 60_000, current: None, version: 4, two_phase };
    TransactionCommand::InitProducer(init)
}

fn init_with(coordinator: &mut TestCoordinator, two_phase: TwoPhase) -> ProducerIdAndEpoch {
    match coordinator.call(init_command(two_phase)) {
        TransactionReply::InitProducer(Ok(me)) => me,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_kept_transaction_outlasts_timeouts_and_restarts_and_only_the_latest_producer_ends_it() {
    // The writer's epoch, the two successors, the markers, and the next transaction.
    for (epoch, [first, second, marker, next]) in [
        (100, [(42, 101), (42, 102), (42, 103), (42, 103)]),
        (LAST - 2, [(42, LAST - 1), (1000, 0), (42, LAST - 1), (1000, 1)]),
        (LAST, [(1000, 0), (1000, 1), (42, i16::MAX), (1000, 2)]),
    ]
    .map(|(epoch, all)| (epoch, all.map(|(id, epoch)| producer(id, epoch))))
    {
        let mut coordinator = ongoing(2, epoch);
        let writer = producer(42, epoch);
        assert_eq!(
            [init_with(&mut coordinator, KEEP), init_with(&mut coordinator, KEEP)],
            [first, second]
        );
        coordinator.advance_ms(1_000_000_000);
        coordinator.restart();
        assert_eq!(
            (coordinator.get("t").state, coordinator.get("t").producer),
            (S::Ongoing, writer)
        );
        assert_eq!(coordinator.add("t", second, &[at("c", 0)], V2), Err(E::InvalidState));
        assert_eq!(coordinator.add("t", writer, &[at("a", 0)], V2), Err(E::ProducerFenced));
        assert_eq!(coordinator.end("t", writer, Abort, V2), Err(E::ProducerFenced));
        assert_eq!(coordinator.init("t", Some(writer)), Err(E::ProducerFenced));
        assert!(coordinator.end("t", first, Abort, V2).is_err());

        assert_eq!(coordinator.end("t", second, Commit, V2), Ok(next));
        coordinator.restart();
        assert_eq!(coordinator.effects_emitted[0].producer, marker);
        let retry = coordinator.send(end("t", second, Commit, V2));
        coordinator.write_markers();
        assert_eq!(coordinator.end_reply(retry), Some(Ok(next)));
        for stale in [writer, first] {
            assert!(coordinator.end("t", stale, Commit, V2).is_err(), "{stale}");
            assert_eq!(coordinator.init("t", Some(stale)), Err(E::ProducerFenced), "{stale}");
        }
        assert_eq!(coordinator.add("t", next, &[at("c", 0)], V2), Ok(()));
        assert_eq!(
            coordinator.end("t", second, Commit, V2),
            Err(E::ProducerFenced),
            "a delayed retry"
        );
    }
}

#[test]
fn an_ordinary_producer_aborts_a_kept_transaction_and_fences_its_keeper() {
    for (level, epoch) in [(0, 100), (2, 100), (0, LAST), (2, LAST)] {
        let mut coordinator = ongoing(level, epoch);
        let keeper = init_with(&mut coordinator, KEEP);
        coordinator.restart();
        let token = coordinator.send(init("t", None));
        assert_eq!(coordinator.effects_emitted[0].outcome, Abort);
        assert!(coordinator.effects_emitted[0].producer.epoch.get() > epoch);
        coordinator.write_markers();
        let Some(TransactionReply::InitProducer(Ok(me))) = coordinator.take(token) else {
            panic!()
        };
        assert_eq!(me, producer(keeper.id.get(), keeper.epoch.get() + 2));
        assert_eq!(coordinator.end("t", keeper, Commit, V2), Err(E::ProducerFenced));
        assert_eq!(coordinator.get("t").timeout_ms, 60_000);
    }
}

#[test]
fn transaction_version_1_ends_a_kept_transaction_without_bumping_the_epoch() {
    for (epoch, marker) in [(100, 101), (LAST, i16::MAX)] {
        let mut coordinator = ongoing(0, epoch);
        let me = init_with(&mut coordinator, KEEP);
        assert_eq!(coordinator.end("t", me, Commit, V1), Ok(me));
        coordinator.restart();
        assert_eq!(coordinator.effects_emitted[0].producer, producer(42, marker));
        coordinator.write_markers();
        assert_eq!(coordinator.add("t", me, &[at("c", 0)], V1), Ok(()));
    }
}

#[test]
fn keeping_without_two_phase_commit_leaves_a_timeout() {
    let mut coordinator = ongoing(2, 100);
    init_with(&mut coordinator, KEEP);
    init_with(&mut coordinator, TwoPhase { is_enabled: false, ..KEEP });
    coordinator.advance_ms(60_000);
    assert_eq!(coordinator.get("t").state, S::PrepareAbort);
}

#[test]
fn keeping_waits_for_a_transaction_that_is_ending_and_then_finds_none() {
    let mut coordinator = ongoing(2, 100);
    coordinator.end("t", producer(42, 100), Commit, V2).unwrap();
    let token = coordinator.send(init_command(KEEP));
    coordinator.write_markers();
    assert!(matches!(coordinator.take(token), Some(TransactionReply::InitProducer(Ok(_)))));
    let Transaction { state, producer: me, timeout_ms, .. } = coordinator.get("t");
    assert_eq!((state, me, timeout_ms), (S::Empty, producer(42, 102), i32::MAX));
}
