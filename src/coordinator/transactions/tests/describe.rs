//! DescribeTransactions, ListTransactions and the snapshot for metrics.

use std::time::Duration;

use super::*;
use crate::pattern::Pattern;

fn three() -> TestCoordinator {
    let mut coordinator = TestCoordinator::new(2);
    coordinator.init("idle", None).expect("new");
    for id in ["open", "ended"] {
        let me = coordinator.init(id, None).expect("new");
        coordinator.add(id, me, &[at("a", 0), at("a", 1)], V1).expect("idle");
    }
    coordinator.advance_ms(10_000);
    let me = coordinator.get("ended").producer;
    coordinator.end("ended", me, Commit, V1).expect("open");
    coordinator
}

fn describe(coordinator: &mut TestCoordinator, id: &str) -> Result<TransactionDescription, E> {
    match coordinator.call(TransactionCommand::Describe(id.into())) {
        TransactionReply::Describe(verdict) => verdict,
        other => panic!("{other:?}"),
    }
}

#[test]
fn describe_returns_the_transaction_metadata() {
    let mut coordinator = three();
    let began = Timestamp::new(1_700_000_000_000);
    let expected = TransactionDescription {
        state: S::Ongoing,
        timeout_ms: 60_000,
        start: began,
        producer: producer(1001, 0),
        partitions: vec![at("a", 0), at("a", 1)],
    };
    assert_eq!(describe(&mut coordinator, "open"), Ok(expected));
    let idle = describe(&mut coordinator, "idle").expect("known");
    assert_eq!((idle.state, idle.start, idle.partitions.len()), (S::Empty, Timestamp::NONE, 0));
    assert_eq!(describe(&mut coordinator, "nobody"), Err(E::NotFound));
    assert_eq!(describe(&mut coordinator, ""), Err(E::InvalidRequest));
}

#[test]
fn describe_omits_partitions_whose_marker_is_written() {
    let mut coordinator = three();
    let effect = coordinator.effects_emitted.remove(0);
    coordinator.report(&effect, vec![at("a", 1)]);
    let shown = describe(&mut coordinator, "ended").expect("known");
    assert_eq!((shown.state, shown.partitions), (S::PrepareCommit, vec![at("a", 0)]));
    coordinator.report(&effect, vec![at("a", 0)]);
    let shown = describe(&mut coordinator, "ended").expect("known");
    assert_eq!((shown.state, shown.partitions.len()), (S::CompleteCommit, 0));
    assert_eq!(
        shown.start,
        Timestamp::new(1_700_000_000_000),
        "the start of the last transaction, as in Kafka"
    );
}

#[test]
fn list_filters_by_state_producer_duration_and_pattern() {
    let coordinator = three();
    let list = |filter: ListFilter| {
        let mut names = Vec::new();
        let add = |id: &str, _: &Transaction| names.push(id.to_owned());
        for_each_listed(&coordinator.hard, &filter, coordinator.now.wall, add).expect("cheap");
        names.sort();
        names.join(" ")
    };
    let all = ListFilter::default;
    let longer = |ms| ListFilter { longer_than: Some(Duration::from_millis(ms)), ..all() };
    let ids = |ids: &[i64]| ListFilter {
        producers: ids.iter().copied().map(ProducerId::new).collect(),
        ..all()
    };
    let pattern = |text| ListFilter { pattern: Pattern::compile(text).ok(), ..all() };
    assert_eq!(list(all()), "ended idle open");
    assert_eq!(list(ListFilter { states: vec![S::Ongoing], ..all() }), "open");
    assert_eq!(list(ListFilter { states: vec![S::Ongoing, S::Empty], ..all() }), "idle open");
    assert_eq!(list(ListFilter { states: vec![S::Dead], ..all() }), "");
    assert_eq!(list(ids(&[1000, 1002, 5])), "ended idle");
    assert_eq!(list(longer(9_999)), "ended idle open", "an id without a transaction counts as old");
    assert_eq!(list(longer(10_000)), "idle");
    assert_eq!(list(pattern("^(?:.*e.*)$")), "ended idle open");
    assert_eq!(list(pattern("^(?:o..n)$")), "open");
    let both = ListFilter { states: vec![S::Empty], ..ids(&[1001]) };
    assert_eq!(list(both), "");
}

#[test]
fn overview_has_ongoing_and_prepared_transactions() {
    let mut coordinator = three();
    let TransactionReply::Overview(mut seen) = coordinator.call(TransactionCommand::Overview)
    else {
        panic!("unexpected response type");
    };
    seen.sort_by_key(|one| one.id.as_str().to_owned());
    let states: Vec<_> = seen.iter().map(|one| (one.id.as_str(), one.state)).collect();
    assert_eq!(states, [("ended", S::PrepareCommit), ("open", S::Ongoing)]);
}
