//! `highwater repair`: its report, the changes it makes, and a power cut at each of its steps.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_broker::Lookup;
use highwater_cli::{CommandError, CommandLine};
use highwater_env::{Disk, FileSystem, ManualClock, OpenMode};
use highwater_log::{Isolation, LogView};
use highwater_records::scan::scan;
use highwater_types::{Timestamp, TransactionResult, TransactionVersion};

use crate::support::broker::{BrokerRun, Node, now};
use crate::support::consumer::consume;
use crate::support::contents::snapshot_directory;
use crate::support::faulty_files::Faults;
use crate::support::golden::Golden;
use crate::support::serving::{open_all, serve};
use crate::support::simulated_disk::SimulatedDisk;
use crate::support::tier;
use crate::support::transactions::Producer;

const METADATA: &str = "__cluster_metadata-0";

pub(super) fn run(disk: Arc<dyn FileSystem>, words: &[&str]) -> (String, Result<(), CommandError>) {
    let line = CommandLine::try_parse_from(&[&["highwater"], words].concat()).unwrap();
    let mut out = Vec::new();
    // Commands create their own runtime, so they need a separate thread.
    let result = std::thread::scope(|threads| {
        let command = line.command.unwrap();
        threads.spawn(|| command.run_on_disk(disk, &mut out)).join().unwrap()
    });
    (String::from_utf8(out).unwrap(), result)
}

/// A stopped node on a simulated disk.
pub(super) struct StoppedNode {
    pub(super) node: Node,
    pub(super) disk: SimulatedDisk,
    pub(super) clock: Arc<ManualClock>,
}

impl StoppedNode {
    pub(super) fn new() -> Self {
        let disk = SimulatedDisk::new();
        let clock = Arc::new(ManualClock::new(Timestamp::new(now())));
        let node = Node::on_simulated_disk(&disk, &clock);
        node.directories.skip_verification();
        Self { node, disk, clock }
    }

    /// Writes offsets 0 to 11 of `t-0` in segments of four batches and leaves the broker running.
    pub(super) async fn with_records() -> (Self, BrokerRun) {
        Self::with_records_and(&[]).await
    }

    pub(super) async fn with_records_and(settings: &[(&str, &str)]) -> (Self, BrokerRun) {
        let mut stopped = Self::new();
        stopped.node.set(settings);
        let broker_run = stopped.node.start();
        broker_run.create("t", 1, &[("internal.segment.bytes", "320")]);
        for number in 0..12 {
            broker_run.send_value("t", &format!("value {number:02}")).await;
        }
        (stopped, broker_run)
    }

    pub(super) fn use_disk(&mut self, disk: SimulatedDisk) {
        self.node.faults = Arc::new(Faults::of(Arc::new(disk.clone())));
        self.disk = disk;
    }

    pub(super) fn segment(&self, partition: &str, base: i64) -> PathBuf {
        self.node.path().join(format!("{partition}/{base:020}.log"))
    }

    /// Flips a bit in byte `at` of the batch with index `batch` in a segment.
    pub(super) fn flip_bit(&self, path: &Path, batch: usize, at: usize) {
        let bytes = self.disk.read(path).unwrap().unwrap();
        let position = scan(&bytes).nth(batch).unwrap().0 + at;
        let file = self.disk.open(path, OpenMode::Existing).unwrap();
        file.write_all_at(&[bytes[position] ^ 0x10], position as u64).unwrap();
        file.sync().unwrap();
    }

    pub(super) fn repair(&self, more: &[&str]) -> String {
        let words = ["repair", "--data-dir", self.node.path().to_str().unwrap()];
        let (text, result) = run(Arc::new(self.disk.clone()), &[&words, more].concat());
        result.unwrap_or_else(|error| panic!("{error}\n{text}"));
        text
    }

    fn files(&self) -> Vec<(PathBuf, Option<Vec<u8>>)> {
        let all = self.disk.all_files().into_iter();
        all.map(|path| (path.clone(), self.disk.read(&path).unwrap())).collect()
    }

    /// Restarts the broker and returns the committed record offsets and the next offset to be
    /// assigned.
    pub(super) async fn restart_and_read(&self) -> (Vec<i64>, i64) {
        let broker_run = self.node.start();
        let offsets = consume(&view(&broker_run).unwrap(), Isolation::ReadCommitted).offsets;
        let next = broker_run.send_value("t", "next").await.get();
        broker_run.stop().await;
        assert!(self.repair(&[]).contains("No damage"));
        (offsets, next)
    }
}

pub(super) fn view(broker_run: &BrokerRun) -> Option<Arc<LogView>> {
    match broker_run.find("t", 0) {
        Lookup::Open(partition) => Some(partition.offsets().view),
        Lookup::Closed(closed) => {
            closed.ensure_open().ok().map(|partition| partition.offsets().view)
        }
        Lookup::Unknown => panic!("the topic is lost"),
    }
}

pub(super) fn all_but(lost: std::ops::Range<i64>) -> (Vec<i64>, i64) {
    ((0..12).filter(|offset| !lost.contains(offset)).collect(), 12)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_reports_exactly_the_offsets_that_each_strategy_loses() {
    let (mut stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.stop().await;
    stopped.flip_bit(&stopped.segment("t-0", 4), 1, 70);
    let damaged = stopped.disk.copy();
    let before = stopped.files();
    let report = stopped.repair(&[]);
    assert!(report.contains("--drop-damaged loses offsets 5 to 5;"), "{report}");
    assert!(report.contains("--truncate loses offsets 5 to 11;"), "{report}");
    stopped.repair(&["--truncate"]);
    assert!(stopped.files() == before);
    for (choice, lost, copies) in [("--drop-damaged", 5..6, 1), ("--truncate", 5..12, 2)] {
        stopped.use_disk(damaged.copy());
        stopped.repair(&[choice, "--execute"]);
        assert_eq!(stopped.node.names("highwater-cut.t-0").len(), copies);
        assert_eq!(stopped.restart_and_read().await, all_but(lost));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_segments_keep_the_partition_offline_and_their_offsets_unused() {
    let (mut stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.stop().await;
    let intact = stopped.disk.copy();
    for (base, lost) in [(4, 4..8), (8, 8..12)] {
        stopped.use_disk(intact.copy());
        stopped.disk.remove_file(&stopped.segment("t-0", base)).unwrap();
        let broker_run = stopped.node.start();
        assert!(view(&broker_run).is_none());
        broker_run.stop().await;
        stopped.repair(&["--drop-damaged", "--execute"]);
        assert_eq!(stopped.restart_and_read().await, all_but(lost));
    }
    for (more, next) in [(&[][..], 12), (&["--partition", "t-0", "--next-offset", "90"], 90)] {
        stopped.use_disk(intact.copy());
        stopped.disk.remove_dir_all(&stopped.node.path().join("t-0")).unwrap();
        stopped.repair(&[&["--recreate", "--execute"], more].concat());
        assert_eq!(stopped.restart_and_read().await, (Vec::new(), next));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_log_with_very_high_offsets_starts_far_below_its_end() {
    const NEXT: i64 = 1 << 50;
    let (stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.stop().await;
    stopped.disk.remove_dir_all(&stopped.node.path().join("t-0")).unwrap();
    stopped.repair(&["--recreate", "--execute", "-p", "t-0", "--next-offset", &NEXT.to_string()]);
    let broker_run = stopped.node.start();
    assert_eq!(view(&broker_run).unwrap().log_start.get(), NEXT - (1 << 40));
    broker_run.stop().await;
    assert_eq!(stopped.restart_and_read().await, (Vec::new(), NEXT));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_log_continues_above_the_offsets_of_its_remaining_files() {
    let (stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.crash().await;
    for base in [0, 4, 8] {
        stopped.disk.remove_file(&stopped.segment("t-0", base)).unwrap();
    }
    stopped.repair(&["--recreate", "--execute"]);
    assert_eq!(stopped.restart_and_read().await.1, 100_000_008);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_commit_is_not_replaced_by_the_abort_of_a_later_transaction() {
    let stopped = StoppedNode::new();
    let broker_run = stopped.node.start();
    broker_run.create("t", 1, &[]);
    let mut producer = Producer::init(&broker_run, "id", TransactionVersion::V1).await;
    for outcome in [TransactionResult::Commit, TransactionResult::Abort, TransactionResult::Commit]
    {
        producer.transact(&broker_run, &stopped.clock, outcome).await;
    }
    broker_run.stop().await;
    let path = stopped.segment("t-0", 0);
    let bytes = stopped.disk.read(&path).unwrap().unwrap();
    let positions: Vec<usize> = scan(&bytes).map(|(position, _)| position).collect();
    assert_eq!(positions.len(), 6, "three batches and their markers");
    let file = stopped.disk.open(&path, OpenMode::Existing).unwrap();
    file.write_all_at(&vec![0x55; positions[4] - positions[1]], positions[1] as u64).unwrap();
    file.sync().unwrap();
    stopped.repair(&["--drop-damaged", "--execute"]);
    assert_eq!(stopped.restart_and_read().await.0, [0, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_at_any_step_leaves_a_repair_that_can_be_finished() {
    let (mut stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.crash().await;
    // The journal would restore the batch.
    for name in stopped.node.names("highwater-journal") {
        stopped.disk.remove_file(&stopped.node.path().join(name)).unwrap();
    }
    stopped.disk.write_back_all();
    let intact = stopped.disk.copy();
    // Corrupt the last offset delta, which keeps the partition offline until it is repaired.
    stopped.flip_bit(&stopped.segment("t-0", 0), 2, 26);
    let with_bad_batch = stopped.disk.copy();
    let without_segment = intact.copy();
    without_segment.remove_file(&stopped.segment("t-0", 4)).unwrap();
    without_segment.write_back_all();
    for (damaged, choice, lost) in [
        (&with_bad_batch, "--drop-damaged", 2..3),
        (&with_bad_batch, "--truncate", 2..12),
        (&without_segment, "--drop-damaged", 4..8),
        (&without_segment, "--truncate", 4..12),
    ] {
        for changes in (0..).step_by(tier::short_or_long(3, 1)) {
            stopped.use_disk(damaged.copy());
            stopped.disk.cut_power_at(changes);
            stopped.repair(&[choice, "--execute"]);
            let Some(left) = stopped.disk.after_power_cut(changes as u64) else { break };
            stopped.use_disk(left);
            let broker_run = stopped.node.start();
            assert!(
                view(&broker_run).is_none_or(|view| view.log_end.get() == 12),
                "{choice} {changes}"
            );
            broker_run.stop().await;
            stopped.repair(&[choice, "--execute"]);
            let (offsets, next) = stopped.restart_and_read().await;
            assert_eq!(offsets, all_but(lost.clone()).0, "{choice} {changes}");
            // An interrupted truncation looks like a crashed log that has lost its end.
            let may_skip = choice == "--truncate";
            assert!(next == 12 || (may_skip && next == 100_000_012), "{choice} {changes}: {next}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_keeps_its_outcome_when_its_marker_is_removed() {
    let mut stopped = StoppedNode::new();
    let broker_run = stopped.node.start();
    broker_run.create("t", 1, &[]);
    let mut producer = Producer::init(&broker_run, "p", TransactionVersion::V2).await;
    // Records at 0, 2, 4 and 6, each followed by its marker.
    for outcome in [
        TransactionResult::Abort,
        TransactionResult::Commit,
        TransactionResult::Abort,
        TransactionResult::Commit,
    ] {
        producer.send(&broker_run).await.unwrap();
        producer.end(&broker_run, outcome).await;
    }
    // EndTxn returns before the marker is written; the next transaction waits for it.
    producer.add(&broker_run, &[("t", 0)]).await;
    broker_run.stop().await;
    let intact = stopped.disk.copy();
    for (marker, choice, committed) in [
        (1, "--drop-damaged", &[2, 6][..]),
        (3, "--drop-damaged", &[2, 6]),
        (5, "--truncate", &[2]),
    ] {
        stopped.use_disk(intact.copy());
        stopped.flip_bit(&stopped.segment("t-0", 0), marker, 30);
        stopped.repair(&[choice, "--execute"]);
        let (offsets, next) = stopped.restart_and_read().await;
        assert_eq!(offsets, committed, "marker {marker}");
        // The coordinator may repeat the last marker.
        assert!(next >= 8, "marker {marker}");
    }
    // Nothing is left of the commit marker, and the producer's next marker is an abort.
    stopped.use_disk(intact.copy());
    let path = stopped.segment("t-0", 0);
    let bytes = stopped.disk.read(&path).unwrap().unwrap();
    let (position, _) = scan(&bytes).nth(3).unwrap();
    let file = stopped.disk.open(&path, OpenMode::Existing).unwrap();
    file.write_all_at(&[0xff; 61], position as u64 + 17).unwrap();
    file.sync().unwrap();
    stopped.repair(&["--drop-damaged", "--execute"]);
    assert_eq!(stopped.restart_and_read().await.0, [2, 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metadata_log_loses_only_the_change_that_is_damaged() {
    let mut stopped = StoppedNode::new();
    let broker_run = stopped.node.start();
    for topic in ["before", "damaged", "later"] {
        broker_run.create(topic, 1, &[]);
        broker_run.send_value(topic, topic).await;
    }
    let given = broker_run.broker.metadata.allocate_producer_ids().unwrap();
    broker_run.stop().await;
    let path = stopped.segment(METADATA, 0);
    let bytes = stopped.disk.read(&path).unwrap().unwrap();
    let creates = |batch: &[u8]| batch.windows(7).any(|text| text == b"damaged");
    stopped.flip_bit(
        &path,
        scan(&bytes).take_while(|(_, batch)| !creates(batch.bytes())).count(),
        70,
    );
    let damaged = stopped.disk.copy();
    let refusal = stopped.node.try_open().err().unwrap().to_string();
    assert!(refusal.contains("highwater repair"), "{refusal}");
    assert!(stopped.repair(&[]).contains("damaged-0 is not in the metadata"));
    assert!(stopped.disk.read(&path).unwrap() == damaged.read(&path).unwrap());
    for (choice, kept) in
        [("--drop-damaged", &["before", "later"][..]), ("--truncate", &["before"])]
    {
        for changes in 0.. {
            stopped.use_disk(damaged.copy());
            stopped.disk.cut_power_at(changes);
            stopped.repair(&[choice, "--execute"]);
            let Some(left) = stopped.disk.after_power_cut(changes as u64) else { break };
            stopped.use_disk(left);
            stopped.repair(&[choice, "--execute"]);
            let broker_run = stopped.node.start();
            assert_eq!(
                broker_run.broker.metadata.image().topics.len(),
                kept.len(),
                "{choice} {changes}"
            );
            for topic in kept {
                assert_eq!(broker_run.values(topic, 0, 0).await, [(0, (*topic).to_owned())]);
            }
            assert!(
                broker_run.broker.metadata.allocate_producer_ids().unwrap().first > given.first
            );
            broker_run.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_metadata_log_without_its_shutdown_records_is_rejected_until_repaired() {
    let (stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.stop().await;
    let path = stopped.segment(METADATA, 0);
    let last = scan(&stopped.disk.read(&path).unwrap().unwrap()).last().unwrap().0;
    stopped.disk.open(&path, OpenMode::Existing).unwrap().set_len(last as u64).unwrap();
    assert!(stopped.node.try_open().is_err());
    stopped.repair(&["--drop-damaged", "--execute"]);
    assert_eq!(stopped.restart_and_read().await, all_but(0..0));
}

#[tokio::test(flavor = "multi_thread")]
async fn check_escapes_control_characters_in_names() {
    let node = Node::new();
    let broker_run = node.start();
    broker_run.create("t", 1, &[]);
    let mut producer = Producer::init(&broker_run, "a\x1b[2J\nb", TransactionVersion::V2).await;
    producer.send(&broker_run).await.unwrap();
    broker_run.stop().await;
    let (text, _) = run(Arc::new(Disk), &["check", node.path().to_str().unwrap()]);
    assert!(text.contains("[2J\\nb") && !text.contains('\x1b'), "{text:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_kafka_directories_are_fully_served_after_a_repair() {
    for fixture in ["torn-4.4", "torn-after-clean-stop-4.4"] {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        let root = golden.root().to_str().unwrap();
        let commit = golden.directory("__consumer_offsets-0").join(format!("{:020}.log", 0));
        let mut bytes = std::fs::read(&commit).unwrap();
        bytes[70] ^= 1;
        std::fs::write(&commit, bytes).unwrap();
        let before = snapshot_directory(golden.root());
        let (report, _) = run(Arc::new(Disk), &["repair", root]);
        assert!(report.contains("__consumer_offsets-0:"), "{report}");
        assert!(report.contains("skips records unless its auto.offset.reset"), "{report}");
        assert!(snapshot_directory(golden.root()) == before);

        let all = ["repair", root, "--drop-damaged", "--recreate", "--execute"];
        let (text, result) = run(Arc::new(Disk), &all);
        assert!(result.is_ok(), "{result:?}: {text}");
        let check = ["check", "--data-dir", root, "-s", "highwater.allow.unenforced.acls=true"];
        let (text, result) = run(Arc::new(Disk), &check);
        assert!(result.is_ok(), "{fixture}: {text}");

        let running = serve(golden.root()).await;
        assert_eq!(open_all(&running), Vec::<String>::new());
        let refusal = run(Arc::new(Disk), &all).1.unwrap_err().to_string();
        assert!(refusal.contains("stop the broker before running repair"), "{refusal}");
        running.stop().await.unwrap();
    }
}

/// The zeros look like a write lost in a power cut, but the boot id shows that there was none.
#[tokio::test(flavor = "multi_thread")]
async fn a_hole_above_the_recovery_point_is_damage_if_the_machine_has_not_rebooted() {
    let other = tempfile::TempDir::new().unwrap();
    let running = serve(other.path()).await;
    let mark = std::fs::read(other.path().join(".lock")).unwrap();
    running.stop().await.unwrap();

    let golden = Golden::unpack("killed-4.4", "data.tar.gz");
    let log = golden.last_log("idempotent-0").unwrap();
    let mut bytes = std::fs::read(&log).unwrap();
    bytes[4096..4608].fill(0);
    std::fs::write(&log, bytes).unwrap();
    let repair = ["repair", golden.root().to_str().unwrap()];
    assert!(run(Arc::new(Disk), &repair).0.contains("No damage"));
    std::fs::write(golden.root().join(".lock"), mark).unwrap();
    assert!(run(Arc::new(Disk), &repair).0.contains("idempotent-0:"));
    let running = serve(golden.root()).await;
    assert_eq!(open_all(&running).len(), 1);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_epoch_in_the_metadata_log_is_repaired_without_loss() {
    const LAST_BYTE_OF_EPOCH: usize = 15;
    let (stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.stop().await;
    stopped.flip_bit(&stopped.segment(METADATA, 0), 1, LAST_BYTE_OF_EPOCH);
    assert!(stopped.node.try_open().is_err());
    assert!(stopped.repair(&["--drop-damaged", "--execute"]).contains("the epoch falls"));
    assert_eq!(stopped.restart_and_read().await, all_but(0..0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_segment_of_a_compacted_log_is_detected_as_damage() {
    let (stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.configure("t", &[("cleanup.policy", "compact")]);
    broker_run.stop().await;
    stopped.disk.remove_file(&stopped.segment("t-0", 4)).unwrap();
    let broker_run = stopped.node.start();
    assert!(view(&broker_run).is_none());
    broker_run.configure("t", &[("cleanup.policy", "delete")]);
    broker_run.stop().await;
    assert!(stopped.repair(&["--drop-damaged", "--execute"]).contains("offsets 4 to 7"));
    assert_eq!(stopped.restart_and_read().await, all_but(4..8));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_segment_below_the_log_start_offset_is_not_damage() {
    let (stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.stop().await;
    let root = stopped.node.path();
    for name in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
        stopped.disk.remove_file(&root.join(name)).unwrap();
    }
    let starts = root.join("log-start-offset-checkpoint");
    highwater_env::write_atomically(&stopped.disk, &starts, b"0\n1\nt 0 9\n").unwrap();
    stopped.disk.remove_file(&stopped.segment("t-0", 4)).unwrap();
    let broker_run = stopped.node.start();
    let offsets: Vec<i64> = broker_run.values("t", 0, 9).await.iter().map(|(at, _)| *at).collect();
    assert_eq!(offsets, [9, 10, 11]);
    broker_run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_metadata_log_that_lost_several_appends_after_a_crash_needs_a_repair() {
    let mut stopped = StoppedNode::new();
    let broker_run = stopped.node.start();
    let path = stopped.segment(METADATA, 0);
    broker_run.create("kept", 1, &[]);
    let kept_bytes = stopped.disk.read(&path).unwrap().unwrap().len() as u64;
    broker_run.create("lost", 1, &[]);
    broker_run.create("last", 1, &[]);
    broker_run.crash().await;
    let intact = stopped.disk.copy();
    // At a batch boundary, and within a batch.
    for len in [kept_bytes, kept_bytes + 30] {
        stopped.use_disk(intact.copy());
        stopped.disk.open(&path, OpenMode::Existing).unwrap().set_len(len).unwrap();
        let report = stopped.repair(&[]);
        assert!(report.contains("are missing") && report.contains("Damaged logs: 1"), "{report}");

        stopped.repair(&["--drop-damaged", "--execute"]);
        let broker_run = stopped.node.start();
        let image = broker_run.broker.metadata.image();
        assert!(image.topic("kept").is_some() && image.topic("lost").is_none());
        broker_run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_of_a_replaced_log_directory_are_reported_as_beyond_repair() {
    let mut node = Node::with_directories(2);
    node.directories.skip_verification();
    let broker_run = node.start();
    broker_run.create("t", 2, &[]);
    broker_run.stop().await;
    node.directories.replace_last(tempfile::tempdir().unwrap());
    node.start().stop().await;

    let paths = node.paths();
    let mut words = vec!["repair", "--recreate", "--execute"];
    words.extend(paths.iter().map(|path| path.to_str().unwrap()));
    let (report, result) = run(Arc::new(Disk), &words);
    assert!(result.is_err(), "{report}");
    assert!(report.contains("cannot be repaired") && report.contains("directory.id"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpointed_log_start_offset_beyond_a_cleanly_closed_log_removes_nothing() {
    let (stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.stop().await;
    let path = stopped.node.path().join("log-start-offset-checkpoint");
    let set_log_start_offset = |offset: i64| {
        let file = stopped.disk.open(&path, OpenMode::CreateOrTruncate).unwrap();
        file.write_all_at(format!("0\n1\nt 0 {offset}\n").as_bytes(), 0).unwrap();
    };
    set_log_start_offset(90);
    for _ in 0..2 {
        let broker_run = stopped.node.start();
        assert!(view(&broker_run).is_none());
        broker_run.stop().await;
    }
    set_log_start_offset(0);
    assert_eq!(stopped.restart_and_read().await, all_but(0..0));
}
