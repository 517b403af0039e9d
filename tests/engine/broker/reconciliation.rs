//! Transactions that a partition has open after a restart, and for which the coordinator will send
//! no marker.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Lookup, WriteMarker};
use highwater_cli::CommandLine;
use highwater_coordinator::transactions::TransactionError;
use highwater_env::{Disk, ManualClock};
use highwater_log::{Isolation, LogView};
use highwater_types::{Timestamp, TransactionMarker, TransactionResult, TransactionVersion};

use TransactionResult::{Abort, Commit};
use TransactionVersion::{V1, V2};

use crate::support::broker::{BrokerRun, Node, now};
use crate::support::consumer::consume;
use crate::support::transactions::{Producer, partition};

const HANG_TIMEOUT: Duration = Duration::from_secs(60);
const FIRST_SEGMENT: &str = "00000000000000000000.log";
const MARKER_BYTES: u64 = 78;

/// The end of a partition's only segment, at some time.
pub(super) struct LogEnd {
    partition: String,
    len: u64,
}

impl LogEnd {
    fn of(node: &Node, partition: &str) -> Self {
        let segment = node.path().join(partition).join(FIRST_SEGMENT);
        Self { partition: partition.to_owned(), len: segment.metadata().unwrap().len() }
    }

    pub(super) fn of_coordinator(node: &Node, run: &BrokerRun, id: &str) -> Self {
        let shard = run.broker.coordinators.transaction_shard(id).unwrap();
        Self::of(node, &format!("__transaction_state-{shard}"))
    }

    /// Leaves the stopped node as if a power failure had taken everything after this end.
    pub(super) fn revert(&self, node: &Node) {
        for entry in fs::read_dir(node.path().join(&self.partition)).unwrap() {
            let path = entry.unwrap().path();
            if path.ends_with(FIRST_SEGMENT) {
                fs::File::options().write(true).open(path).unwrap().set_len(self.len).unwrap();
            } else if path.extension().is_some_and(|extension| extension != "metadata") {
                fs::remove_file(path).unwrap();
            }
        }
        for name in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
            fs::remove_file(node.path().join(name)).unwrap();
        }
    }
}

fn start(settings: &[(&str, &str)]) -> (Node, Arc<ManualClock>, BrokerRun) {
    let clock = Arc::new(ManualClock::with_timers(Timestamp::new(now())));
    let mut node = Node { clock: Arc::<ManualClock>::clone(&clock), ..Node::new() };
    node.set(settings);
    let run = node.start();
    run.create("t", 1, &[]);
    (node, clock, run)
}

fn view(run: &BrokerRun) -> Arc<LogView> {
    match run.find("t", 0) {
        Lookup::Open(partition) => partition.offsets().view,
        Lookup::Closed(closed) => closed.ensure_open().unwrap().offsets().view,
        Lookup::Unknown => panic!("the topic is lost"),
    }
}

fn first_open(run: &BrokerRun) -> Option<i64> {
    view(run).first_open.map(|offset| offset.get())
}

pub(super) async fn wait_until(mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(HANG_TIMEOUT, wait).await.expect("the condition holds");
}

/// Lets time pass in small steps, so that the next attempt becomes due.
async fn advance_until(clock: &ManualClock, holds: impl Fn() -> bool) {
    wait_until(async || {
        clock.advance_ms(10);
        holds()
    })
    .await;
}

/// Waits until no transaction is open, and returns the offsets that a consumer gets.
pub(super) async fn committed(run: &BrokerRun) -> Vec<i64> {
    wait_until(async || first_open(run).is_none()).await;
    consume(&view(run), Isolation::ReadCommitted).offsets
}

fn has_note(run: &BrokerRun, text: &str) -> bool {
    run.broker.health.notes_summary().is_some_and(|notes| notes.contains(text))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_marker_is_written_again_with_its_outcome() {
    let cases: [(&[_], &[i64]); 4] =
        [(&[Commit], &[0]), (&[Abort], &[]), (&[Abort, Commit], &[2]), (&[Commit, Abort], &[0])];
    for version in [V1, V2] {
        for (outcomes, expected) in cases {
            let (node, clock, run) = start(&[]);
            let mut producer = Producer::init(&run, "x", version).await;
            for outcome in outcomes {
                producer.transact(&run, &clock, *outcome).await;
            }
            run.stop().await;
            let end = LogEnd::of(&node, "t-0");
            LogEnd { len: end.len - MARKER_BYTES, ..end }.revert(&node);
            let run = node.start();
            assert_eq!(committed(&run).await, expected, "{version:?} {outcomes:?}");
            run.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_its_coordinator_has_forgotten_is_aborted() {
    for version in [V1, V2] {
        for (commits, forgets_producer) in [(0, true), (0, false), (2, false)] {
            let (node, clock, run) = start(&[]);
            let mut producer = Producer::init(&run, "x", version).await;
            for _ in 0..commits {
                producer.transact(&run, &clock, Commit).await;
            }
            let end = LogEnd::of_coordinator(&node, &run, "x");
            producer.begin(&run, &clock).await;
            run.stop().await;
            LogEnd { len: if forgets_producer { 0 } else { end.len }, ..end }.revert(&node);
            let run = node.start();
            assert_eq!(committed(&run).await, [0, 2][..commits], "{version:?} {commits}");
            run.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_producer_of_a_forgotten_transaction_cannot_commit_the_rest_of_it() {
    for (version, adds_another) in [(V1, false), (V1, true), (V2, false), (V2, true)] {
        let (node, clock, run) = start(&[]);
        let mut producer = Producer::init(&run, "x", version).await;
        if adds_another {
            // The coordinator remembers this part of the transaction.
            run.create("u", 1, &[]);
            producer.add(&run, &[("u", 0)]).await;
        }
        let end = LogEnd::of_coordinator(&node, &run, "x");
        producer.begin(&run, &clock).await;
        run.stop().await;
        end.revert(&node);
        let run = node.start();
        let ended = producer.try_end(&run, Commit).await;
        assert_eq!(ended, Err(TransactionError::ProducerFenced), "{version:?} {adds_another}");
        assert_eq!(committed(&run).await, [0; 0]);
        Producer::init(&run, "x", version).await.transact(&run, &clock, Commit).await;
        assert_eq!(committed(&run).await, [2], "{version:?}");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ongoing_transaction_beside_a_forgotten_one_can_still_commit() {
    for version in [V1, V2] {
        let (node, clock, run) = start(&[]);
        // The coordinator keeps these ids in different partitions.
        let mut ongoing = Producer::init(&run, "a", version).await;
        let mut forgotten = Producer::init(&run, "b", version).await;
        let end = LogEnd::of_coordinator(&node, &run, "b");
        ongoing.begin(&run, &clock).await;
        forgotten.begin(&run, &clock).await;
        run.stop().await;
        end.revert(&node);
        let run = node.start();
        wait_until(async || view(&run).log_end.get() > 2).await;
        assert_eq!(first_open(&run), Some(0));
        ongoing.end(&run, Commit).await;
        assert_eq!(committed(&run).await, [0]);
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_coordinator_log_decides_nothing_until_it_is_repaired() {
    let (node, clock, run) = start(&[]);
    node.directories.skip_verification();
    let mut producer = Producer::init(&run, "x", V1).await;
    let end = LogEnd::of_coordinator(&node, &run, "x");
    producer.begin(&run, &clock).await;
    run.stop().await;
    let path = node.path().join(&end.partition).join(FIRST_SEGMENT);
    let mut bytes = fs::read(&path).unwrap();
    bytes[end.len as usize + 70] ^= 1;
    fs::write(&path, bytes).unwrap();

    let run = node.start();
    assert_eq!(first_open(&run), Some(0));
    let note = "in t-0: open since offset 0; waits for its coordinator";
    advance_until(&clock, || has_note(&run, note)).await;
    assert_eq!(first_open(&run), Some(0));
    let broker = Arc::clone(&run.broker);
    tokio::task::spawn_blocking(move || broker.close()).await.unwrap().unwrap();
    run.crash().await;
    assert!(!node.path().join(".kafka_cleanshutdown").exists(), "the next start must reconcile");

    let root = node.path().to_str().unwrap();
    let line = ["highwater", "repair", root, "--drop-damaged", "--execute"];
    let command = CommandLine::try_parse_from(&line).unwrap().command.unwrap();
    let repair = move || command.run_on_disk(Arc::new(Disk), &mut Vec::new()).unwrap();
    tokio::task::spawn_blocking(repair).await.unwrap();
    let run = node.start();
    assert_eq!(producer.try_end(&run, Commit).await, Err(TransactionError::ProducerFenced));
    assert_eq!(committed(&run).await, [0; 0]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_transaction_that_another_system_may_decide_is_listed_until_it_ends() {
    for (setting, timeout_ms, forgets_producer) in [
        (("transaction.max.timeout.ms", "2147483647"), i32::MAX, false),
        (("transaction.two.phase.commit.enable", "true"), 60_000, true),
        (("transaction.partition.verification.enable", "false"), 60_000, false),
        (("transactional.id.expiration.ms", "1000"), 60_000, true),
    ] {
        let (node, clock, run) = start(&[setting]);
        let mut producer = Producer::init_with_timeout(&run, "x", V2, timeout_ms).await;
        let end = LogEnd::of_coordinator(&node, &run, "x");
        producer.begin(&run, &clock).await;
        run.stop().await;
        LogEnd { len: if forgets_producer { 0 } else { end.len }, ..end }.revert(&node);
        clock.advance_ms(1_000);

        let run = node.start();
        let note = "in t-0: open since offset 0, and its outcome is unknown";
        wait_until(async || has_note(&run, note)).await;
        assert_eq!(first_open(&run), Some(0), "{setting:?}");
        let marker = TransactionMarker {
            producer: producer.identity,
            outcome: Commit,
            coordinator_epoch: 0,
            version: V1,
        };
        let request = WriteMarker { marker, partitions: vec![partition("t", 0)] };
        assert!(
            run.broker.coordinators.write_transaction_markers(vec![request]).await[0][0].is_ok()
        );
        advance_until(&clock, || !has_note(&run, note)).await;
        assert_eq!(committed(&run).await, [0]);
        run.stop().await;
    }
}
