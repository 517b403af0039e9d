//! Cuts the power, or exhausts a resource, between any two disk changes while a partition moves to
//! another log directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_broker::{Acks, Lookup, Partition};
use highwater_env::ManualClock;
use highwater_types::{PartitionIndex, Timestamp, TopicName, TopicPartition};

use super::panics;
use crate::support::batches::{Sender, batch};
use crate::support::broker::{BrokerRun, NODE, Node};
use crate::support::data_directories::DataDirectories;
use crate::support::faulty_files::Faults;
use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};
use crate::support::tier;

const BEGIN: Timestamp = Timestamp::new(1_700_000_000_000);
/// The number of random disk states tried for each power cut.
const CRASHES: u64 = 3;
/// Records written before the move; three fill a segment.
const BEFORE: i32 = 6;
/// Records written during and after the move.
const LATER: i32 = 3;

fn sequenced(sequence: i32) -> Vec<u8> {
    let sender = Sender { id: 7, epoch: 0, sequence, transactional: false };
    batch(&[(text(sequence).as_bytes(), BEGIN.get())], Some(sender))
}

fn text(sequence: i32) -> String {
    format!("{sequence:04}{}", "x".repeat(60))
}

fn name() -> TopicPartition {
    TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) }
}

fn opened(run: &BrokerRun) -> Arc<Partition> {
    match run.find("t", 0) {
        Lookup::Open(partition) => partition,
        Lookup::Closed(closed) => closed.ensure_open().unwrap(),
        Lookup::Unknown => panic!("the topic is gone"),
    }
}

async fn wait_for_move(run: &BrokerRun) {
    let broker = Arc::clone(&run.broker);
    tokio::task::spawn_blocking(move || broker.moves.wait_for(&name())).await.unwrap();
}

/// Returns the log directories that hold the partition, and the suffixes of its other directories
/// (`future`, `delete`).
fn directories(node: &Node) -> (Vec<PathBuf>, Vec<String>) {
    let mut current = Vec::new();
    let mut others = Vec::new();
    for path in node.paths() {
        for entry in node.faults.inner().list(&path).unwrap() {
            if entry.name == "t-0" {
                current.push(path.clone());
            } else if let Some(kind) = entry.name.strip_prefix("t-0.") {
                others.push(kind.rsplit('-').next().unwrap().to_owned());
            }
        }
    }
    (current, others)
}

/// Runs a broker through a move. Returns the sequences acknowledged before the power cut, by
/// offset, and the target directory.
async fn run_move(
    node: &Node,
    disk: &SimulatedDisk,
    cut_at: usize,
) -> (BTreeMap<i64, i32>, PathBuf) {
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "400")]);
    let mut acknowledged = BTreeMap::new();
    for sequence in 0..BEFORE {
        send(&run, disk, sequence, &mut acknowledged).await;
    }
    let here = opened(&run).directory().path().to_owned();
    let to = node.paths().into_iter().find(|path| *path != here).unwrap();
    disk.cut_power_at(cut_at);
    run.broker.admin().move_partition(&name(), &to.to_string_lossy()).unwrap();
    send(&run, disk, BEFORE, &mut acknowledged).await;
    wait_for_move(&run).await;
    for sequence in BEFORE + 1..BEFORE + LATER {
        send(&run, disk, sequence, &mut acknowledged).await;
    }
    assert_eq!(opened(&run).directory().path(), to);
    run.stop().await;
    (acknowledged, to)
}

async fn send(
    run: &BrokerRun,
    disk: &SimulatedDisk,
    sequence: i32,
    acknowledged: &mut BTreeMap<i64, i32>,
) {
    let sent = run.send("t", 0, Acks::All, &sequenced(sequence)).await.unwrap();
    if disk.has_power() {
        acknowledged.insert(sent.base_offset.get(), sequence);
    }
}

/// Restarts after the power cut. All records must exist exactly once, in one directory, and an
/// interrupted move must finish.
async fn check(node: &Node, acknowledged: &BTreeMap<i64, i32>, when: &str) -> PathBuf {
    let run = node.start();
    let values = run.values("t", 0, 0).await;
    for (offset, sequence) in acknowledged {
        let found = values.iter().find(|(at, _)| at == offset);
        assert_eq!(found.map(|(_, value)| value), Some(&text(*sequence)), "{when}: {offset}");
    }
    wait_for_move(&run).await;
    assert_eq!(run.values("t", 0, 0).await, values, "{when}");
    // The producer continues with its next sequence.
    let next = i32::try_from(values.len()).unwrap();
    run.send("t", 0, Acks::All, &sequenced(next)).await.expect(when);
    let (current, others) = directories(node);
    let place = opened(&run).directory().path().to_owned();
    assert_eq!(current, [place.as_path()], "{when}");
    assert_eq!(assigned_directory(&run), place, "{when}");
    assert!(others.iter().all(|kind| kind == "delete"), "{when}: {others:?}");
    run.stop().await;
    node.check();
    place
}

/// Returns the directory that the metadata assigns to the partition.
fn assigned_directory(run: &BrokerRun) -> PathBuf {
    let image = run.broker.metadata.image();
    let id = image.topic("t").unwrap().partitions[0].directory_of(NODE).unwrap();
    let mut all = run.broker.partitions.directories().iter();
    all.find(|directory| directory.id() == id).unwrap().path().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_at_any_step_of_a_move_leaves_one_whole_partition() {
    let panics = panics::watch();
    let mut places: BTreeMap<bool, usize> = BTreeMap::new();
    for at in (0..).step_by(tier::sweep_stride()) {
        let disk = SimulatedDisk::new();
        let clock = Arc::new(ManualClock::new(BEGIN));
        let directories = DataDirectories::several(2);
        let mut node = Node { directories, ..Node::on_simulated_disk(&disk, &clock) };
        let (acknowledged, to) = run_move(&node, &disk, at).await;
        if disk.has_power() {
            println!("{at} changes; the partition was found in the new place or not: {places:?}");
            assert!(at > 30, "too few disk changes for a move: {at}");
            assert!(places.len() == 2, "power cuts before and after the switch");
            return;
        }
        for crash in 0..CRASHES {
            let when = format!("power cut at change {at}, crash {crash}");
            let left = disk.after_power_cut(at as u64 * 31 + crash).expect("the power was cut");
            node.faults = Arc::new(Faults::of(Arc::new(left)));
            let place: &Path = &check(&node, &acknowledged, &when).await;
            *places.entry(place == to).or_default() += 1;
            panics.assert_quiet(&when);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn emfile_or_enospc_at_any_step_of_a_move_takes_nothing_offline() {
    let panics = panics::watch();
    for (what, errno, lasting) in
        [(DiskOp::Open, libc::EMFILE, true), (DiskOp::Change, libc::ENOSPC, false)]
    {
        for step in (0..).step_by(tier::sweep_stride()) {
            let disk = SimulatedDisk::new();
            let clock = Arc::new(ManualClock::new(BEGIN));
            let node = Node {
                directories: DataDirectories::several(2),
                ..Node::on_simulated_disk(&disk, &clock)
            };
            let run = node.start();
            run.create("t", 1, &[]);
            let mut acknowledged = BTreeMap::new();
            send(&run, &disk, 0, &mut acknowledged).await;
            let after = step;
            let when = format!("error {errno} at step {step}");
            disk.inject_fault(Some(Fault { op: what, after, persistent: lasting, errno }));
            _ = run.broker.admin().move_partition(&name(), &node.paths()[1].to_string_lossy());
            wait_for_move(&run).await;
            let was_hit = disk.count(what) > after;
            disk.inject_fault(None);
            assert!(!run.is_offline(), "{when}");
            send(&run, &disk, 1, &mut acknowledged).await;
            run.crash().await;
            check(&node, &acknowledged, &when).await;
            panics.assert_quiet(&when);
            if !was_hit {
                assert!(step > 20, "{step}");
                break;
            }
        }
    }
}
