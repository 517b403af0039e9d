//! `highwater repair` on a marker of which nothing is left, not even in the transaction index.

use std::path::PathBuf;
use std::sync::Arc;

use highwater::coordinator::transactions::TransactionError;
use highwater::env::{FileSystem, OpenMode};
use highwater::log::scan::scan;
use highwater::types::{TransactionResult, TransactionVersion};

use TransactionResult::{Abort, Commit};
use TransactionVersion::{V1, V2};

use super::repair::{StoppedNode, run};
use crate::support::transactions::Producer;

/// Three transactions with records at 0, 2 and 4, of which the second has lost its marker.
struct LostMarker {
    stopped: StoppedNode,
    producer_id: String,
    coordinator_log: PathBuf,
}

impl LostMarker {
    async fn new(version: TransactionVersion, outcomes: [TransactionResult; 3]) -> Self {
        let stopped = StoppedNode::new();
        let broker_run = stopped.node.start();
        broker_run.create("t", 1, &[]);
        let mut producer = Producer::init(&broker_run, "x", version).await;
        for outcome in outcomes {
            producer.transact(&broker_run, &stopped.clock, outcome).await;
        }
        let shard = broker_run.broker.transaction_shard("x").unwrap();
        broker_run.stop().await;
        let path = stopped.segment("t-0", 0);
        let position = scan(&stopped.disk.read(&path).unwrap().unwrap()).nth(3).unwrap().0;
        let file = stopped.disk.open(&path, OpenMode::Existing).unwrap();
        file.write_all_at(&[0xff; 61], position as u64 + 17).unwrap();
        file.sync().unwrap();
        stopped.disk.remove_file(&path.with_extension("txnindex")).unwrap();
        Self {
            producer_id: producer.identity.id.to_string(),
            coordinator_log: stopped.segment(&format!("__transaction_state-{shard}"), 0),
            stopped,
        }
    }

    /// Damages the coordinator's log, or undoes that.
    fn flip_coordinator_bit(&self) {
        self.stopped.flip_bit(&self.coordinator_log, 0, 70);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outcome_is_taken_from_the_coordinators_log() {
    let cases: [(_, _, &[i64]); 4] = [
        ([Abort, Commit, Abort], "--drop-damaged", &[2]),
        ([Abort, Commit, Abort], "--truncate", &[2]),
        ([Commit, Abort, Commit], "--drop-damaged", &[0, 4]),
        ([Commit, Abort, Commit], "--truncate", &[0]),
    ];
    for version in [V1, V2] {
        for (outcomes, strategy, committed) in cases {
            let stopped = LostMarker::new(version, outcomes).await.stopped;
            let report = stopped.repair(&[strategy, "--execute"]);
            assert!(report.contains("as __transaction_state shows"), "{report}");
            assert_eq!(stopped.restart_and_read().await.0, committed, "{version:?} {strategy}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_coordinators_log_the_operator_must_choose() {
    let cases: [(_, _, &[i64]); 4] = [
        ([Abort, Commit, Abort], "--commit", &[2]),
        ([Abort, Commit, Abort], "--leave-undecided", &[]),
        ([Commit, Abort, Commit], "--abort", &[0, 4]),
        ([Commit, Abort, Commit], "--leave-undecided", &[0, 2, 4]),
    ];
    for (outcomes, choice, committed) in cases {
        let lost = LostMarker::new(V2, outcomes).await;
        let LostMarker { stopped, producer_id, .. } = &lost;
        lost.flip_coordinator_bit();
        let damaged = stopped.disk.read(&stopped.segment("t-0", 0)).unwrap();
        let root = stopped.node.path().to_str().unwrap();
        let mut words = vec!["-p", "t-0", "--drop-damaged", "--execute"];
        let line = [&["repair", root], &words[..]].concat();
        let (report, result) = run(Arc::new(stopped.disk.clone()), &line);
        assert_eq!(result.unwrap_err().exit_code(), 1, "{report}");
        assert!(report.contains(&format!("pass --commit {producer_id}, --abort")), "{report}");
        assert!(stopped.disk.read(&stopped.segment("t-0", 0)).unwrap() == damaged);

        words.push(choice);
        words.extend((choice != "--leave-undecided").then_some(producer_id.as_str()));
        stopped.repair(&words);
        lost.flip_coordinator_bit();
        assert_eq!(stopped.restart_and_read().await.0, committed, "{choice}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_choice_does_not_override_a_recorded_outcome() {
    let LostMarker { stopped, producer_id, .. } = LostMarker::new(V2, [Abort; 3]).await;
    stopped.repair(&["-p", "t-0", "--drop-damaged", "--execute", "--commit", &producer_id]);
    assert_eq!(stopped.restart_and_read().await.0, [0; 0]);
}

/// Transactions with the records 3n and 3n + 1, and their marker after them.
async fn with_two_records_each(outcomes: &[TransactionResult]) -> StoppedNode {
    let stopped = StoppedNode::new();
    let broker_run = stopped.node.start();
    broker_run.create("t", 1, &[]);
    let mut producer = Producer::init(&broker_run, "x", V1).await;
    for outcome in outcomes {
        producer.begin(&broker_run, &stopped.clock).await;
        producer.transact(&broker_run, &stopped.clock, *outcome).await;
    }
    broker_run.stop().await;
    stopped
}

#[tokio::test(flavor = "multi_thread")]
async fn consecutive_transactions_that_lose_their_markers_keep_their_outcomes() {
    for first_three in 0..8 {
        let outcome = |number| if first_three >> number & 1 == 1 { Commit } else { Abort };
        let outcomes = [outcome(0), outcome(1), outcome(2), Abort, Commit];
        let stopped = with_two_records_each(&outcomes).await;
        for batch in [8, 7, 5, 4, 2, 1] {
            stopped.flip_bit(&stopped.segment("t-0", 0), batch, 65);
        }
        // The index has the aborts, so the choice concerns only commits.
        stopped.repair(&["-p", "t-0", "--drop-damaged", "--execute", "--commit", "0"]);
        let committed = (0..3).filter(|number| outcome(*number) == Commit);
        let expected = Vec::from_iter(committed.map(|number| 3 * number).chain([12, 13]));
        assert_eq!(stopped.restart_and_read().await.0, expected, "{outcomes:?}");
    }
}

/// Each batch has a segment of its own.
#[tokio::test(flavor = "multi_thread")]
async fn an_abort_in_a_lost_segment_holds_although_the_next_marker_is_an_abort_too() {
    let stopped = StoppedNode::new();
    let broker_run = stopped.node.start();
    broker_run.create("t", 1, &[("internal.segment.bytes", "100")]);
    let mut producer = Producer::init(&broker_run, "x", V1).await;
    for outcome in [Abort, Abort, Commit] {
        producer.transact(&broker_run, &stopped.clock, outcome).await;
    }
    broker_run.stop().await;
    for extension in ["log", "index", "timeindex", "txnindex"] {
        stopped.disk.remove_file(&stopped.segment("t-0", 1).with_extension(extension)).unwrap();
    }
    stopped.repair(&["--drop-damaged", "--execute"]);
    assert_eq!(stopped.restart_and_read().await.0, [4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abort_that_the_index_has_lost_does_not_become_a_commit() {
    let stopped = with_two_records_each(&[Abort, Abort, Commit]).await;
    let log = stopped.segment("t-0", 0);
    [2, 1].into_iter().for_each(|batch| stopped.flip_bit(&log, batch, 65));
    // The producer id of the first entry.
    let index = stopped.disk.open(&log.with_extension("txnindex"), OpenMode::Existing).unwrap();
    index.write_all_at(&[0x40], 8).unwrap();
    index.sync().unwrap();
    stopped.repair(&["--drop-damaged", "--execute"]);
    assert_eq!(stopped.restart_and_read().await.0, [6, 7]);
}

/// The coordinator reverts to the first transaction, and does not know the second one's partitions.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_is_ongoing_before_a_loss_is_not_committed() {
    let stopped = StoppedNode::new();
    let broker_run = stopped.node.start();
    broker_run.create("t", 1, &[]);
    let mut producer = Producer::init(&broker_run, "x", V1).await;
    producer.transact(&broker_run, &stopped.clock, Commit).await;
    producer.begin(&broker_run, &stopped.clock).await;
    let shard = broker_run.broker.transaction_shard("x").unwrap();
    broker_run.stop().await;
    let coordinator_log = stopped.segment(&format!("__transaction_state-{shard}"), 0);
    (2..5).for_each(|batch| stopped.flip_bit(&coordinator_log, batch, 70));
    stopped.repair(&["--drop-damaged", "--execute"]);

    let broker_run = stopped.node.start();
    let ended = producer.try_end(&broker_run, Commit).await;
    assert_eq!(ended, Err(TransactionError::ProducerFenced));
    broker_run.stop().await;
    assert_eq!(stopped.restart_and_read().await.0, [0]);
}

/// The partition knows epochs that the repaired coordinator does not.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_after_a_repair_of_the_coordinators_log_is_not_taken_for_a_retry() {
    // Each of the two sessions has four batches: Empty, Ongoing, PrepareCommit and CompleteCommit.
    const BATCHES: usize = 8;
    for (version, kept) in [V1, V2].into_iter().flat_map(|v| (1..BATCHES).map(move |n| (v, n))) {
        let stopped = StoppedNode::new();
        let broker_run = stopped.node.start();
        broker_run.create("t", 1, &[]);
        for _ in 0..2 {
            let mut producer = Producer::init(&broker_run, "x", version).await;
            producer.transact(&broker_run, &stopped.clock, Commit).await;
        }
        let shard = broker_run.broker.transaction_shard("x").unwrap();
        broker_run.stop().await;
        let coordinator_log = stopped.segment(&format!("__transaction_state-{shard}"), 0);
        (kept..BATCHES).for_each(|batch| stopped.flip_bit(&coordinator_log, batch, 70));
        stopped.repair(&["--drop-damaged", "--execute"]);

        let broker_run = stopped.node.start();
        let mut producer = Producer::init(&broker_run, "x", version).await;
        producer.transact(&broker_run, &stopped.clock, Commit).await;
        broker_run.stop().await;
        let (committed, _) = stopped.restart_and_read().await;
        assert!(matches!(committed[..], [0, 2, _]), "{version:?} {kept}: {committed:?}");
    }
}
