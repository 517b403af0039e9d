//! What `highwater restore --at` reports about the records and partitions after that time.

use std::sync::Arc;

use highwater::broker::Acks;
use highwater::cli::CommandLine;
use highwater::env::{Clock, ManualClock};
use highwater::types::{PartitionIndex, Timestamp};

use crate::support::batches::batch;
use crate::support::broker::{NODE, Node, now};

async fn output_of(line: &[&str]) -> String {
    let command = CommandLine::try_parse_from(line).unwrap().command.unwrap();
    let run = move || {
        let mut out = Vec::new();
        command.run(&mut out).unwrap();
        String::from_utf8(out).unwrap()
    };
    tokio::task::spawn_blocking(run).await.unwrap()
}

async fn restore_at(node: &Node, at: Timestamp) -> String {
    let at = jiff::Timestamp::from_millisecond(at.get()).unwrap().to_string();
    let work = tempfile::tempdir().unwrap();
    let paths = [node.path().to_owned(), work.path().join("a.tar.zst"), work.path().join("new")];
    let [source, archive, target] = paths.each_ref().map(|path| path.to_str().unwrap());
    output_of(&["highwater", "backup", archive, "--data-dir", source]).await;
    output_of(&["highwater", "restore", archive, "--data-dir", target, "--at", &at]).await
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
    let report = restore_at(&node, at).await;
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
    run.broker.metadata.create_partitions(id, PartitionIndex::new(1), vec![vec![NODE]]).unwrap();
    run.create("new", 1, &[]);
    for (topic, partition) in [("old", 1), ("new", 0)] {
        let record = batch(&[(b"v", clock.wall().get())], None);
        run.send(topic, partition, Acks::All, &record).await.unwrap();
    }
    run.stop().await;
    let report = restore_at(&node, at).await;
    assert!(report.contains("created later: new, old (added partitions)\n"), "{report}");
}
