//! What `highwater restore --at` reports about the records and partitions after that time.

use std::fs;
use std::path::Path;
use std::sync::{Arc, mpsc};

use highwater_broker::Acks;
use highwater_cli::CommandLine;
use highwater_env::{Clock, ManualClock};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::scan::scan;
use highwater_types::{PartitionIndex, Timestamp, TransactionResult, TransactionVersion};

use crate::support::batches::batch;
use crate::support::broker::{NODE, Node, now};
use crate::support::transactions::Producer;

async fn output_of(line: &[&str]) -> Result<String, String> {
    let command = CommandLine::try_parse_from(line).unwrap().command.unwrap();
    let run = move || {
        let mut out = Vec::new();
        command.run(&mut out).map_err(|error| error.to_string())?;
        Ok(String::from_utf8(out).unwrap())
    };
    tokio::task::spawn_blocking(run).await.unwrap()
}

async fn restore_at(source: &Path, at: Timestamp) -> Result<String, String> {
    let at = jiff::Timestamp::from_millisecond(at.get()).unwrap().to_string();
    copy(source, tempfile::tempdir().unwrap().path(), &["--at", &at]).await
}

async fn copy(from: &Path, to: &Path, options: &[&str]) -> Result<String, String> {
    let work = tempfile::tempdir().unwrap();
    let paths = [from.to_owned(), work.path().join("a.tar.zst"), to.to_owned()];
    let [source, archive, target] = paths.each_ref().map(|path| path.to_str().unwrap());
    output_of(&["highwater", "backup", archive, "--data-dir", source]).await.unwrap();
    output_of(&[&["highwater", "restore", archive, "--data-dir", target], options].concat()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn later_records_that_are_kept_are_reported_whether_or_not_their_log_is_truncated() {
    let node = Node::new();
    let run = node.start();
    let now = node.clock.wall().get();
    for (topic, delays) in [("whole", &[60_000, -1, -1][..]), ("cut", &[60_000, -1, -1, 60_000])] {
        run.create(topic, 1, &[]);
        for delay in delays {
            run.send(topic, 0, Acks::All, &batch(&[(b"v", now + delay)], None)).await.unwrap();
        }
    }
    let at = node.clock.wall();
    run.stop().await;
    let report = restore_at(node.path(), at).await.unwrap();
    for topic in ["whole", "cut"] {
        let line = format!("{topic}-0: 1 records with later timestamps were kept");
        assert!(report.contains(&line), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn added_partitions_are_told_apart_from_new_topics() {
    let mut node = Node::new();
    let clock = Arc::new(ManualClock::new(Timestamp::new(now() - 120_000)));
    node.clock = Arc::<ManualClock>::clone(&clock);
    let run = node.start();
    run.create("old", 1, &[]);
    clock.advance_ms(1_000);
    let at = clock.wall();
    clock.advance_ms(60_000);
    let id = run.broker.metadata.image().topic("old").unwrap().id;
    run.broker.metadata.add_partitions(id, PartitionIndex::new(1), vec![vec![NODE]]).unwrap();
    run.create("new", 1, &[]);
    run.create("empty", 1, &[]);
    for (topic, partition) in [("old", 1), ("new", 0)] {
        let record = batch(&[(b"v", clock.wall().get())], None);
        run.send(topic, partition, Acks::All, &record).await.unwrap();
    }
    run.stop().await;
    let report = restore_at(node.path(), at).await.unwrap();
    assert!(report.contains("created later: empty, new, old (added partitions)\n"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_after_the_restore_point_is_reported_with_or_without_a_checkpoint() {
    let mut node = Node::new();
    node.set(&[("log.cleaner.enable", "false")]);
    let run = node.start();
    run.create("t", 1, &[("cleanup.policy", "compact"), ("internal.segment.bytes", "100")]);
    let at = node.clock.wall();
    for delay in [-1, 60_000, 60_000] {
        let mut record = BatchBuilder::new(BatchTemplate::default());
        record.append(Timestamp::new(at.get() + delay), Some(b"k"), Some(b"v"));
        run.send("t", 0, Acks::All, &record.build().unwrap()).await.unwrap();
    }
    run.stop().await;
    restore_at(node.path(), at).await.unwrap();

    let mark = node.path().join("t-0/highwater-cleaning.v1.2");
    let (sender, was_marked) = mpsc::channel();
    let marked = mark.clone();
    node.faults.before_directory_sync("t-0", move || sender.send(marked.exists()).unwrap());
    node.set(&[("log.cleaner.enable", "true"), ("log.cleaner.backoff.ms", "0")]);
    let mut checkpoints = node.faults.cleaner_checkpoints.subscribe();
    let run = node.start();
    while run.values("t", 0, 0).await.len() == 3 {
        checkpoints.changed().await.unwrap();
    }
    run.stop().await;
    assert!(was_marked.try_recv().unwrap());
    assert!(!mark.exists());
    let refusal = "t-0: compaction may have removed records";
    assert!(restore_at(node.path(), at).await.unwrap_err().contains(refusal));
    let restored = tempfile::tempdir().unwrap();
    copy(node.path(), restored.path(), &[]).await.unwrap();
    assert!(restore_at(restored.path(), at).await.unwrap_err().contains(refusal));

    // The files of a broker that was killed just before the checkpoint.
    fs::remove_file(node.path().join("cleaner-offset-checkpoint")).unwrap();
    fs::write(mark, "").unwrap();
    assert!(restore_at(node.path(), at).await.unwrap_err().contains(refusal));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_later_repair_has_written_does_not_move_the_restore_point() {
    let mut node = Node::new();
    node.set(&[("transaction.state.log.num.partitions", "1")]);
    let clock = Arc::new(ManualClock::new(Timestamp::new(now() - 600_000)));
    node.clock = Arc::<ManualClock>::clone(&clock);
    let run = node.start();
    run.create("t", 1, &[]);
    let mut producer = Producer::init(&run, "x", TransactionVersion::V1).await;
    for _ in 0..3 {
        producer.transact(&run, &clock, TransactionResult::Commit).await;
    }
    let at = clock.wall();
    clock.advance_ms(60_000);
    producer.transact(&run, &clock, TransactionResult::Commit).await;
    run.stop().await;
    // The first marker, and the coordinator's second record after the restore point.
    for (partition, batch) in [("t-0", 1), ("__transaction_state-0", 11)] {
        let path = node.path().join(partition).join("00000000000000000000.log");
        let mut bytes = fs::read(&path).unwrap();
        let position = scan(&bytes).nth(batch).unwrap().0;
        bytes[position + 70] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    let root = node.path().to_str().unwrap();
    output_of(&["highwater", "repair", root, "--drop-damaged", "--execute"]).await.unwrap();
    node.start().stop().await;
    let restored = tempfile::tempdir().unwrap();
    let at = jiff::Timestamp::from_millisecond(at.get()).unwrap().to_string();
    copy(node.path(), restored.path(), &["--at", &at]).await.unwrap();
    let log = fs::read(restored.path().join("t-0/00000000000000000000.log")).unwrap();
    assert_eq!(scan(&log).count(), 6, "three records, each with its marker");
}
