//! `highwater repair` keeps the outcomes of transactions that have lost records or markers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_coordinator::transactions::TransactionError;
use highwater_env::{Clock, FileSystem, OpenMode};
use highwater_log::Isolation;
use highwater_records::scan::scan;
use highwater_types::{Offset, TransactionResult, TransactionVersion};

use TransactionResult::{Abort, Commit};
use TransactionVersion::{V1, V2};

use super::repair::{StoppedNode, run, view};
use crate::support::consumer::consume;
use crate::support::tier;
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
        let shard = broker_run.broker.coordinators.transaction_shard("x").unwrap();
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

/// After its first record, the coordinator has three for each transaction.
#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_that_has_lost_its_last_records_causes_no_wrong_outcome() {
    const RECORDS: usize = 10;
    for (version, kept) in [V1, V2].into_iter().flat_map(|v| (1..RECORDS).map(move |n| (v, n))) {
        let LostMarker { stopped, producer_id, coordinator_log } =
            LostMarker::new(version, [Abort, Commit, Abort]).await;
        let bytes = stopped.disk.read(&coordinator_log).unwrap().unwrap();
        overwrite(&stopped, &coordinator_log, &bytes[..scan(&bytes).nth(kept).unwrap().0]);
        stopped.repair(&["-p", "t-0", "--drop-damaged", "--execute", "--commit", &producer_id]);
        assert_eq!(read_committed(&stopped).await, [2], "{version:?} {kept}");
    }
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

/// Writes a record for each `r`, a commit for each `C` and an abort for each `A`, followed by the
/// number of the producer. Returns the committed offsets.
async fn write_history(stopped: &StoppedNode, configs: &[(&str, &str)], history: &str) -> Vec<i64> {
    let broker_run = stopped.node.start();
    broker_run.create("t", 1, configs);
    let mut producers = Vec::new();
    for id in ["x", "y"] {
        producers.push((Producer::init(&broker_run, id, V1).await, Vec::new()));
    }
    let mut committed = Vec::new();
    for (offset, step) in (0..).zip(history.split(' ')) {
        let (action, number) = step.split_at(1);
        let (producer, open) = &mut producers[number.parse::<usize>().unwrap()];
        if action == "r" {
            stopped.clock.advance_ms(1_000);
            producer.add(&broker_run, &[("t", 0)]).await;
            producer
                .send_keyed_at(&broker_run, &offset.to_string(), "v", stopped.clock.wall())
                .await;
            open.push(offset);
        } else {
            let outcome = if action == "C" { Commit } else { Abort };
            producer.complete(&broker_run, &stopped.clock, outcome).await;
            committed.extend(std::mem::take(open).into_iter().filter(|_| outcome == Commit));
        }
    }
    broker_run.stop().await;
    committed.sort_unstable();
    committed
}

/// Two batches fit into a segment.
const SMALL_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "170");
const INTERLEAVED: &str = "r0 r1 r0 C1 r1 r0 C1 r1 A0 A1 r0 r1 r1 A0 r0 A1 C0 r1 r0 C1 A0";

#[tokio::test(flavor = "multi_thread")]
async fn no_single_damaged_batch_changes_an_outcome() {
    // The last byte of the producer id, alone and with the epoch; all that the checksum covers.
    let ranges: [&[usize]; 3] = [&[50], &[50, 52], &Vec::from_iter(17..70)];
    let mut stopped = StoppedNode::new();
    let committed = write_history(&stopped, &[SMALL_SEGMENTS], INTERLEAVED).await;
    let intact = stopped.disk.copy();
    let batches = Vec::from_iter(0..INTERLEAVED.split(' ').count());
    for (lost, damaged) in tier::pairs(&batches, &ranges) {
        stopped.use_disk(intact.copy());
        let path = stopped.segment("t-0", lost as i64 / 2 * 2);
        let mut bytes = stopped.disk.read(&path).unwrap().unwrap();
        let position = scan(&bytes).nth(lost % 2).unwrap().0;
        damaged.iter().for_each(|at| bytes[position + at] ^= 1);
        overwrite(&stopped, &path, &bytes);
        let report = stopped.repair(&["--drop-damaged", "--execute"]);
        let kept = Vec::from_iter(committed.iter().copied().filter(|at| *at != lost as i64));
        assert_eq!(stopped.restart_and_read().await.0, kept, "{damaged:?}: {report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_segment_that_has_lost_its_end_changes_no_outcome() {
    let mut stopped = StoppedNode::new();
    let configs = [SMALL_SEGMENTS, ("cleanup.policy", "compact")];
    let committed = write_history(&stopped, &configs, INTERLEAVED).await;
    let intact = stopped.disk.copy();
    for first_lost in 0..INTERLEAVED.split(' ').count() as i64 - 1 {
        stopped.use_disk(intact.copy());
        let base = first_lost / 2 * 2;
        let path = stopped.segment("t-0", base);
        let bytes = stopped.disk.read(&path).unwrap().unwrap();
        let len = scan(&bytes).nth((first_lost - base) as usize).unwrap().0;
        overwrite(&stopped, &path, &bytes[..len]);
        let report = stopped.repair(&["--drop-damaged", "--execute"]);
        let lost = first_lost..base + 2;
        assert!(
            report.contains(&format!("loses offsets {first_lost} to {}", base + 1)),
            "{report}"
        );
        let kept = Vec::from_iter(committed.iter().copied().filter(|at| !lost.contains(at)));
        assert_eq!(read_committed(&stopped).await, kept, "{report}");
        assert!(stopped.repair(&[]).contains("No damage"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_keeps_an_abort_whose_marker_a_compacted_segment_has_lost() {
    let stopped = StoppedNode::new();
    write_history(&stopped, &[SMALL_SEGMENTS, ("cleanup.policy", "compact")], "r0 A0 r1 C1").await;
    let path = stopped.segment("t-0", 0);
    let bytes = stopped.disk.read(&path).unwrap().unwrap();
    overwrite(&stopped, &path, &bytes[..scan(&bytes).nth(1).unwrap().0]);
    lose_manifest(&stopped);
    assert_eq!(read_committed(&stopped).await, [2]);
    assert!(stopped.repair(&[]).contains("offsets 1 to 1 are missing"));
}

/// Kafka 4.4 returns the last transaction too.
#[tokio::test(flavor = "multi_thread")]
async fn an_abort_in_an_emptied_segment_does_not_hide_the_next_transaction() {
    let stopped = StoppedNode::new();
    write_history(&stopped, &[SMALL_SEGMENTS], "r0 C0 r0 A0 r0 C0").await;
    overwrite(&stopped, &stopped.segment("t-0", 2), &[]);
    lose_manifest(&stopped);
    let broker_run = stopped.node.start();
    let view = view(&broker_run).unwrap();
    assert_eq!(view.aborted_in(Offset::new(2), 170, view.log_end).unwrap(), []);
    broker_run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_startup_after_an_interrupted_repair_keeps_the_evidence_of_a_lost_end() {
    let mut stopped = StoppedNode::new();
    let configs = [SMALL_SEGMENTS, ("cleanup.policy", "compact")];
    let committed = write_history(&stopped, &configs, "r0 C0 r0 A0 r0 C0").await;
    let path = stopped.segment("t-0", 0);
    let bytes = stopped.disk.read(&path).unwrap().unwrap();
    overwrite(&stopped, &path, &bytes[..scan(&bytes).nth(1).unwrap().0]);
    let damaged = stopped.disk.copy();
    for changes in 0.. {
        stopped.use_disk(damaged.copy());
        stopped.disk.cut_power_at(changes);
        stopped.repair(&["--drop-damaged", "--execute"]);
        let Some(left) = stopped.disk.after_power_cut(changes as u64) else { break };
        stopped.use_disk(left);
        let broker_run = stopped.node.start();
        if let Some(view) = view(&broker_run) {
            assert_eq!(consume(&view, Isolation::ReadCommitted).offsets, committed, "{changes}");
        }
        broker_run.stop().await;
        stopped.repair(&["--drop-damaged", "--execute"]);
        assert_eq!(read_committed(&stopped).await, committed, "{changes}");
    }
}

/// Recovery rebuilds the indexes, which are the only evidence of the loss.
#[tokio::test(flavor = "multi_thread")]
async fn recovery_after_a_crash_keeps_the_evidence_of_a_lost_end() {
    let mut stopped = StoppedNode::new();
    let configs = [SMALL_SEGMENTS, ("cleanup.policy", "compact")];
    let committed = write_history(&stopped, &configs, "r0 C0 r0 A0 r0 C0").await;
    let path = stopped.segment("t-0", 0);
    let bytes = stopped.disk.read(&path).unwrap().unwrap();
    overwrite(&stopped, &path, &bytes[..scan(&bytes).nth(1).unwrap().0]);
    lose_manifest(&stopped);
    let root = stopped.node.path().to_owned();
    stopped.disk.remove_file(&root.join(".kafka_cleanshutdown")).unwrap();
    // A segment that ends at the recovery point is scanned, although all of it was synced.
    overwrite(&stopped, &root.join("recovery-point-offset-checkpoint"), b"0\n1\nt 0 2\n");
    stopped.use_disk(stopped.disk.copy());
    for _ in 0..2 {
        let broker_run = stopped.node.start();
        assert!(view(&broker_run).is_none());
        broker_run.crash().await;
    }
    let report = stopped.repair(&["--drop-damaged", "--execute"]);
    assert!(report.contains("offsets 1 to 1 are missing"), "{report}");
    assert_eq!(read_committed(&stopped).await, committed);
}

/// As after Kafka, nothing lists the lengths of the segments.
fn lose_manifest(stopped: &StoppedNode) {
    stopped.disk.remove_file(&stopped.node.path().join("highwater-partition-manifest")).unwrap();
}

async fn read_committed(stopped: &StoppedNode) -> Vec<i64> {
    let broker_run = stopped.node.start();
    let view = view(&broker_run).unwrap();
    let offsets = consume(&view, Isolation::ReadCommitted).offsets;
    let aborted = view.aborted_between(view.log_start, view.log_end).unwrap();
    let first_offsets = BTreeSet::from_iter(aborted.iter().map(|aborted| aborted.first_offset));
    assert_eq!(first_offsets.len(), aborted.len(), "{aborted:?}");
    broker_run.stop().await;
    offsets
}

fn overwrite(stopped: &StoppedNode, path: &Path, bytes: &[u8]) {
    let file = stopped.disk.open(path, OpenMode::CreateOrTruncate).unwrap();
    file.write_all_at(bytes, 0).unwrap();
    file.sync().unwrap();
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

/// An index that is cut at the end of an entry is valid, so a missing abort proves no commit.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_not_committed_because_the_index_has_no_abort_for_it() {
    let stopped = StoppedNode::new();
    let broker_run = stopped.node.start();
    broker_run.create("t", 1, &[SMALL_SEGMENTS]);
    let mut producer = Producer::init(&broker_run, "x", V2).await;
    for outcome in [Abort, Abort, Commit] {
        producer.transact(&broker_run, &stopped.clock, outcome).await;
    }
    let shard = broker_run.broker.coordinators.transaction_shard("x").unwrap();
    broker_run.stop().await;
    let log = stopped.segment("t-0", 0);
    [30, 65].into_iter().for_each(|at| stopped.flip_bit(&log, 1, at));
    overwrite(&stopped, &log.with_extension("txnindex"), &[]);
    stopped.flip_bit(&stopped.segment(&format!("__transaction_state-{shard}"), 0), 0, 70);
    let report = stopped.repair(&["-p", "t-0", "--drop-damaged"]);
    assert!(report.contains("its outcome is unknown"), "{report}");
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
    let shard = broker_run.broker.coordinators.transaction_shard("x").unwrap();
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
        let shard = broker_run.broker.coordinators.transaction_shard("x").unwrap();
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
