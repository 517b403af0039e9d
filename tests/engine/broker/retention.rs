//! Data expiry in a running broker: time-based rolls, retention, and topic deletion across a
//! restart.

use std::fs::{File, FileTimes};
use std::time::{Duration, UNIX_EPOCH};

use highwater_broker::{
    Acks, DeleteRecords, DeleteRecordsError, FetchError, Lookup, OffsetQuery, TRANSACTION_STATE,
};
use highwater_env::{Clock, ManualClock};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{Offset, Timestamp, TransactionResult, TransactionVersion};

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node, RETENTION_CHECK_MS, only, values_in};
use crate::support::gate::Gate;
use crate::support::logs::bytes_of;
use crate::support::transactions::Producer;

/// Far more than any test needs.
const PASSES_MAX: usize = 100_000;

async fn offset(run: &BrokerRun, topic: &str, query: OffsetQuery) -> i64 {
    only(run.list(topic, query).finish().await).unwrap().offset.get()
}

/// Triggers retention checks until the log start offset is `start`. Each check runs either here or
/// on the housekeeping thread.
async fn run_retention_until(run: &BrokerRun, clock: &ManualClock, topic: &str, start: i64) {
    for _ in 0..PASSES_MAX {
        if offset(run, topic, OffsetQuery::Earliest).await == start {
            return;
        }
        clock.advance_ms(RETENTION_CHECK_MS);
        run.broker.background.run_due_jobs();
    }
    panic!("retention does not get to {start}");
}

/// Reads all of `t` from the log start offset, and starts over if retention deletes a segment
/// meanwhile.
async fn read_whole(run: &BrokerRun) -> Vec<(i64, String)> {
    'again: loop {
        let mut from = offset(run, "t", OffsetQuery::Earliest).await;
        let mut values = Vec::new();
        loop {
            let Ok(fetched) = run.read("t", 0, from).await else { continue 'again };
            if fetched.records.len == 0 {
                return values;
            }
            values.extend(values_in(&bytes_of(&fetched.records)));
            from = values.last().unwrap().0 + 1;
        }
    }
}

async fn send_at(run: &BrokerRun, partition: i32, timestamp: i64) {
    let records = batch(&[(&[b'v'; 100], timestamp)], None);
    run.send("t", partition, Acks::All, &records).await.expect("acknowledged");
}

fn keyed(key: &str, timestamp: i64) -> Vec<u8> {
    let mut batch = BatchBuilder::new(BatchTemplate::default());
    batch.append(Timestamp::new(timestamp), Some(key.as_bytes()), Some(b"value"));
    batch.build().unwrap()
}

/// Lists the files of a partition whose names end with `suffix`.
fn files(node: &Node, partition: i32, suffix: &str) -> Vec<String> {
    let entries = std::fs::read_dir(node.path().join(format!("t-{partition}"))).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.filter(|name| name.ends_with(suffix)).collect();
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_rolls_when_a_record_is_segment_ms_newer_than_its_first() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[("segment.ms", "10000")]);
    let begin = clock.wall().get();
    for (after, segments) in [(0, 1), (10_000, 1), (10_001, 2), (20_001, 2), (20_002, 3)] {
        send_at(&run, 0, begin + after).await;
        assert_eq!(files(&node, 0, ".log").len(), segments, "after {after} ms");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jitter_spreads_rolls_but_never_exceeds_segment_ms() {
    const PARTITIONS: i32 = 24;
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    let configs = [("segment.ms", "10000"), ("segment.jitter.ms", "10000")];
    run.create("t", PARTITIONS as usize, &configs);
    let begin = clock.wall().get();
    let mut rolled = Vec::new();
    for partition in 0..PARTITIONS {
        send_at(&run, partition, begin).await;
        send_at(&run, partition, begin + 5_000).await;
        rolled.push(files(&node, partition, ".log").len() > 1);
    }
    // All partitions agree by chance about once in eight million runs.
    assert!(rolled.contains(&true) && rolled.contains(&false), "{rolled:?}");
    for partition in (0..PARTITIONS).filter(|partition| !rolled[*partition as usize]) {
        send_at(&run, partition, begin + 10_001).await;
        assert_eq!(files(&node, partition, ".log").len(), 2);
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_are_deleted_after_retention_ms_and_their_files_after_the_delay() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    let configs =
        [("segment.ms", "1000"), ("retention.ms", "600000"), ("file.delete.delay.ms", "60000")];
    run.create("t", 1, &configs);
    let begin = clock.wall().get();
    for after in [0, 2_000, 500_000] {
        send_at(&run, 0, begin + after).await;
    }
    assert_eq!(files(&node, 0, ".log").len(), 3);
    // The first two segments are older than ten minutes and the third is not. Retention runs every
    // five minutes.
    clock.advance_ms(603_000);
    run.broker.background.run_due_jobs();
    while files(&node, 0, ".log").len() > 1 {
        // The housekeeping thread took the job and is still running it.
        tokio::task::yield_now().await;
    }
    assert_eq!(files(&node, 0, ".log"), ["00000000000000000002.log"]);
    assert!(run.read("t", 0, 1).await.is_err());
    assert_eq!(run.values("t", 0, 2).await.len(), 1);
    assert!(!files(&node, 0, ".deleted").is_empty());
    clock.advance_ms(59_999);
    run.broker.background.run_due_jobs();
    assert!(!files(&node, 0, ".deleted").is_empty(), "the delay is not over");
    clock.advance_ms(1);
    while !files(&node, 0, ".deleted").is_empty() {
        run.broker.background.run_due_jobs();
    }
    run.stop().await;
    let run = node.start();
    assert_eq!(run.read("t", 0, 2).await.unwrap().log_start, Offset::new(2));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topics_directory_is_removed_after_the_delay_or_a_restart() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[("file.delete.delay.ms", "60000")]);
    send_at(&run, 0, clock.wall().get()).await;
    run.delete("t");
    let waiting = node.names("t-0");
    assert_eq!(waiting.len(), 1);
    assert!(waiting[0].starts_with("t-0.") && waiting[0].ends_with("-delete"), "{waiting:?}");
    // A new topic of the same name starts empty while the old directory still exists.
    run.create("t", 1, &[]);
    send_at(&run, 0, clock.wall().get()).await;
    assert_eq!(run.values("t", 0, 0).await.len(), 1);
    run.broker.background.run_due_jobs();
    assert_eq!(node.names("t-0."), waiting, "the delay is not over");
    run.crash().await;

    let run = node.start();
    run.broker.background.run_due_jobs();
    while !node.names("t-0.").is_empty() {
        // The housekeeping thread took the job and is still running it.
        tokio::task::yield_now().await;
    }
    assert_eq!(run.values("t", 0, 0).await.len(), 1, "the new one is untouched");
    run.stop().await;
}

/// The active segment expires too: it is rolled and then deleted.
#[tokio::test(flavor = "multi_thread")]
async fn a_fully_expired_partition_starts_at_its_log_end_offset() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[("retention.ms", "5000")]);
    for n in 0..10 {
        run.send_value("t", &n.to_string()).await;
    }
    run_retention_until(&run, &clock, "t", 10).await;
    assert_eq!(offset(&run, "t", OffsetQuery::Latest).await, 10);
    assert_eq!(run.read("t", 0, 10).await.expect("the end").records.len, 0);
    assert_eq!(run.read("t", 0, 9).await.unwrap_err(), FetchError::OutOfRange);
    run.stop().await;
    node.check();
    let run = node.start();
    assert_eq!(offset(&run, "t", OffsetQuery::Earliest).await, 10);
    assert_eq!(run.send_value("t", "next").await.get(), 10);
    run.stop().await;
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_retention_acts_without_a_restart() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[("retention.ms", "-1")]);
    run.create("kept", 1, &[("retention.ms", "-1")]);
    run.send_value("t", "old").await;
    run.send_value("kept", "old").await;
    clock.advance_ms(1_000 * RETENTION_CHECK_MS);
    run.broker.background.run_due_jobs();
    assert_eq!(run.values("t", 0, 0).await.len(), 1, "unlimited retention deletes nothing");
    run.configure("t", &[("retention.ms", "5000")]);
    run_retention_until(&run, &clock, "t", 1).await;
    assert_eq!(run.values("kept", 0, 0).await.len(), 1);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lowered_retention_does_not_wait_for_the_next_check() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    for (topic, key) in [("age", "retention.ms"), ("size", "retention.bytes")] {
        run.create(topic, 1, &[]);
        run.send(topic, 0, Acks::All, &batch(&[(b"old", clock.wall().get() - 1)], None))
            .await
            .unwrap();
        run.configure(topic, &[(key, "0")]);
        let deleted = async {
            while offset(&run, topic, OffsetQuery::Earliest).await == 0 {
                run.broker.background.run_due_jobs();
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), deleted).await.expect(topic);
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_follows_a_cleaning_without_waiting_for_the_next_check() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[]);
    run.send("t", 0, Acks::All, &batch(&[(b"old", clock.wall().get() - 1)], None)).await.unwrap();
    let Lookup::Open(partition) = run.find("t", 0) else { panic!("the log has been written") };
    {
        let _cleaning = partition.cleaning().lock();
        run.configure("t", &[("retention.ms", "0")]);
        run.broker.background.run_due_jobs();
    }
    clock.advance_ms(1_000);
    let deleted = async {
        while offset(&run, "t", OffsetQuery::Earliest).await == 0 {
            run.broker.background.run_due_jobs();
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), deleted).await.expect("the record is deleted");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_keeps_the_records_of_an_open_transaction() {
    let (mut node, clock) = Node::with_manual_clock();
    node.set(&[("transaction.max.timeout.ms", "2000000000")]);
    let run = node.start();
    for topic in ["t", "plain"] {
        run.create(topic, 1, &[("retention.ms", "5000")]);
    }
    let mut producer =
        Producer::init_with_timeout(&run, "x", TransactionVersion::V1, 2_000_000_000).await;
    producer.add(&run, &[("t", 0)]).await;
    producer.send_at(&run, clock.wall().get()).await;
    run.send_value("plain", "old").await;
    run_retention_until(&run, &clock, "plain", 1).await;
    clock.advance_ms(10 * RETENTION_CHECK_MS);
    run.broker.background.run_due_jobs();
    assert_eq!(offset(&run, "t", OffsetQuery::Earliest).await, 0);
    producer.end(&run, TransactionResult::Commit).await;
    run_retention_until(&run, &clock, "t", 2).await;
    run.stop().await;
}

/// Retention applies to a compacted log only if its policy also includes `delete`.
#[tokio::test(flavor = "multi_thread")]
async fn retention_applies_to_a_compacted_log_only_with_the_delete_policy() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    let begin = clock.wall().get();
    let configs = [("segment.ms", "1000"), ("retention.ms", "600000"), ("retention.bytes", "0")];
    for (topic, policy) in [("t", "compact,delete"), ("kept", "compact")] {
        // Never dirty enough for the cleaner.
        let mut all = vec![("cleanup.policy", policy), ("min.cleanable.dirty.ratio", "1")];
        all.extend(configs);
        run.create(topic, 1, &all);
        for after in [0, 2_000, 4_000] {
            let record = keyed("k", begin + after);
            run.send(topic, 0, Acks::All, &record).await.expect("acknowledged");
        }
    }
    run_retention_until(&run, &clock, "t", 3).await;
    assert_eq!(offset(&run, "kept", OffsetQuery::Earliest).await, 0);
    assert_eq!(run.values("kept", 0, 0).await.len(), 3);
    run.stop().await;
    node.check();
}

/// A segment without timestamps expires by its file's modification time.
#[tokio::test(flavor = "multi_thread")]
async fn segments_without_timestamps_expire_by_modification_time() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "200"), ("retention.ms", "600000")]);
    for _ in 0..4 {
        send_at(&run, 0, -1).await;
    }
    let begin = clock.wall().get();
    let ages_ms = [900_000, 800_000, 0, 900_000];
    for (name, age_ms) in files(&node, 0, ".log").iter().zip(ages_ms) {
        let file = File::open(node.path().join("t-0").join(name)).unwrap();
        let modified = UNIX_EPOCH + Duration::from_millis((begin - age_ms) as u64);
        file.set_times(FileTimes::new().set_modified(modified)).unwrap();
    }
    run_retention_until(&run, &clock, "t", 2).await;
    assert_eq!(run.values("t", 0, 2).await.len(), 2, "retention stops at a recent segment");
    run.stop().await;
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_internal_topics_cannot_be_deleted() {
    let node = Node::new();
    let run = node.start();
    run.broker.coordinators.ensure_transaction_topic().finish().await.expect("a topic");
    run.configure(TRANSACTION_STATE, &[("cleanup.policy", "delete")]);
    let request = DeleteRecords { partition: run.find(TRANSACTION_STATE, 0), before: Offset::ZERO };
    let result =
        only(run.broker.data_plane.delete_records(vec![request], LONG_TIMEOUT).finish().await);
    assert_eq!(result, Err(DeleteRecordsError::InternalTopic));
    run.stop().await;
}

/// Records keep their offsets, and the log start and end offsets never decrease, across retention
/// and restarts.
#[tokio::test(flavor = "multi_thread")]
async fn retention_moves_no_offset() {
    let (node, clock) = Node::with_manual_clock();
    let mut run = node.start();
    let configs = [("retention.bytes", "3000"), ("internal.segment.bytes", "1000")];
    run.create("t", 1, &configs);
    let mut start = 0;
    let mut end = 0;
    for round in 0..20 {
        for _ in 0..10 {
            assert_eq!(run.send_value("t", &end.to_string()).await.get(), end, "round {round}");
            end += 1;
        }
        clock.advance_ms(RETENTION_CHECK_MS);
        run.broker.background.run_due_jobs();
        let values = read_whole(&run).await;
        let first = values.first().expect("the newest records stay").0;
        assert!(first >= start, "round {round}: the start went from {start} to {first}");
        start = first;
        let expected: Vec<(i64, String)> = (start..end).map(|at| (at, at.to_string())).collect();
        assert_eq!(values, expected, "round {round}");
        assert_eq!(offset(&run, "t", OffsetQuery::Latest).await, end);
        if round % 5 == 4 {
            run.stop().await;
            node.check();
            run = node.start();
        }
    }
    assert!(start > 0, "retention deleted something");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_do_not_wait_while_the_disk_frees_deleted_segments() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[("retention.ms", "1"), ("file.delete.delay.ms", "0")]);
    send_at(&run, 0, clock.wall().get()).await;
    let (mut removal, wait) = Gate::closed();
    node.faults.before_removal(wait);
    clock.advance_ms(RETENTION_CHECK_MS);
    let broker = std::sync::Arc::clone(&run.broker);
    tokio::task::spawn_blocking(move || broker.background.run_due_jobs());
    removal.reached().await;
    send_at(&run, 0, clock.wall().get()).await;
    removal.release();
    run.stop().await;
}

/// Copying a directory gives every file the current time.
#[tokio::test(flavor = "multi_thread")]
async fn an_unopened_log_expires_by_its_record_timestamps_not_by_the_age_of_its_files() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 2, &[("retention.ms", "3600000")]);
    send_at(&run, 0, clock.wall().get() - 7_200_000).await;
    send_at(&run, 1, clock.wall().get()).await;
    run.stop().await;
    let run = node.start();
    clock.advance_ms(RETENTION_CHECK_MS);
    run.broker.background.run_due_jobs();
    assert!(matches!(run.find("t", 0), Lookup::Open(_)), "opened by retention");
    assert!(matches!(run.find("t", 1), Lookup::Closed(_)), "nothing in it has expired");
    run_retention_until(&run, &clock, "t", 1).await;
    run.stop().await;
}
