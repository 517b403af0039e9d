//! Complete transactions, from InitProducerId to the last marker.

use super::*;

#[test]
fn a_transaction_of_version_1_keeps_the_epoch() {
    let mut it = TestCoordinator::new(2);
    let me = it.init("t", None).expect("new");
    assert_eq!(me, producer(1000, 0));
    for outcome in [Commit, Abort] {
        it.add("t", me, &[at("a", 0), at("b", 1)], V1).expect("idle");
        it.add("t", me, &[at("a", 0)], V1).expect("known already");
        assert_eq!(it.end("t", me, outcome, V1), Ok(me));
        let [effect] = &it.effects_emitted[..] else { panic!("{:?}", it.effects_emitted) };
        assert_eq!((effect.producer, effect.outcome, effect.version), (me, outcome, V1));
        assert_eq!(effect.partitions, [at("a", 0), at("b", 1)]);
        it.write_markers();
        let state = if outcome == Commit { S::CompleteCommit } else { S::CompleteAbort };
        assert_eq!((it.get("t").state, it.get("t").producer), (state, me));
        assert_eq!(it.end("t", me, outcome, V1), Ok(me), "a retry gets the same response");
    }
}

#[test]
fn every_v2_commit_or_abort_bumps_the_epoch() {
    let mut it = TestCoordinator::new(2);
    let first = it.init("t", None).expect("new");
    it.add("t", first, &[at("a", 0)], V2).expect("idle");
    let second = producer(1000, 1);
    assert_eq!(it.end("t", first, Commit, V2), Ok(second));
    assert_eq!(it.effects_emitted[0].producer, second, "the marker fences late writes");
    it.write_markers();
    assert_eq!(it.end("t", first, Commit, V2), Ok(second), "a retry gets the same response");
    it.add("t", second, &[at("a", 1)], V2).expect("complete");
    assert_eq!(it.end("t", second, Abort, V2), Ok(producer(1000, 2)));
    it.write_markers();
    assert_eq!(it.get("t").state, S::CompleteAbort);
}

#[test]
fn requests_during_completion_are_delayed() {
    for version in [V1, V2] {
        let mut it = TestCoordinator::new(2);
        let me = it.init("t", None).expect("new");
        it.add("t", me, &[at("a", 0)], version).expect("idle");
        let next = it.end("t", me, Commit, version).expect("open");
        let repeated = it.send(end("t", me, Commit, version));
        let added = it.send(add("t", next, &[at("a", 0)], version));
        assert!(it.take(repeated).is_none() && it.take(added).is_none());
        it.write_markers();
        assert!(
            matches!(it.take(repeated), Some(TransactionReply::End(Ok(identity))) if identity == next)
        );
        assert!(matches!(it.take(added), Some(TransactionReply::AddPartitions(Ok(())))));
        assert_eq!((it.get("t").state, it.get("t").producer), (S::Ongoing, next));
    }
}

#[test]
fn competing_init_aborts_the_open_transaction_and_waits_for_completion() {
    for level in [0, 2] {
        let mut it = TestCoordinator::new(level);
        let me = it.init("t", None).expect("new");
        it.add("t", me, &[at("a", 0)], V1).expect("idle");
        let rival = it.send(init("t", None));
        assert_eq!(
            (it.effects_emitted[0].producer, it.effects_emitted[0].outcome),
            (producer(1000, 1), Abort)
        );
        it.write_markers();
        let response = it.take(rival);
        assert!(
            matches!(response, Some(TransactionReply::InitProducer(Ok(identity))) if identity == producer(1000, 2)),
            "{response:?}"
        );
        assert_eq!(it.end("t", me, Commit, V1), Err(E::ProducerFenced));
        assert_eq!(it.add("t", me, &[at("a", 0)], V1), Err(E::ProducerFenced));
    }
}
