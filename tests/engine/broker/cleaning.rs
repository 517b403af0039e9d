//! The log cleaner in a running broker: when it runs, what it retains, and how it handles failures.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use highwater_broker::{Acks, Lookup};
use highwater_config::BrokerSettings;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::scan::scan;
use highwater_types::Timestamp;

use crate::support::broker::{BrokerRun, Node, now};
use crate::support::logs::bytes_of;
use crate::support::settings::parse_settings;

const KEYS: usize = 5;

/// Small segments that are cleaned as soon as any are dirty.
const COMPACT: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("internal.segment.bytes", "1000"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("file.delete.delay.ms", "0"),
];

fn settings(given: &[(&str, &str)]) -> BrokerSettings {
    parse_settings(&[&[("log.cleaner.backoff.ms", "0")], given].concat())
}

fn node(given: &[(&str, &str)]) -> Node {
    Node { settings: settings(given), ..Node::new() }
}

fn keyed(key: usize, value: &str) -> Vec<u8> {
    let mut batch = BatchBuilder::new(BatchTemplate::default());
    batch.append(Timestamp::new(now()), Some(format!("k{key}").as_bytes()), Some(value.as_bytes()));
    batch.build().unwrap()
}

/// Sends `count` records with rotating keys and consecutive values starting at `from`.
async fn send(run: &BrokerRun, topic: &str, from: usize, count: usize) {
    for number in from..from + count {
        let batch = keyed(number % KEYS, &format!("{number}"));
        run.send(topic, 0, Acks::All, &batch).await.expect("acknowledged");
    }
}

/// Waits until `done` accepts the number of records that remain in the topic.
async fn wait_for_cleaning(
    node: &Node,
    run: &BrokerRun,
    topic: &str,
    done: impl Fn(usize) -> bool,
) {
    let mut checkpoints = node.faults.cleaner_checkpoints.subscribe();
    while !done(run.values(topic, 0, 0).await.len()) {
        checkpoints.changed().await.expect("the faults outlive the broker");
    }
}

/// The base offset of the active segment of partition 0.
fn active_base(node: &Node, topic: &str) -> usize {
    let entries = std::fs::read_dir(node.path().join(format!("{topic}-0"))).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let bases = names.filter_map(|name| name.strip_suffix(".log")?.parse().ok());
    bases.max().expect("a segment")
}

/// Returns the latest value of each key. `values` must be increasing numbers.
fn newest(values: &[(i64, String)]) -> BTreeMap<usize, String> {
    let numbers = values.iter().map(|(_, value)| value.parse::<usize>().unwrap());
    numbers.map(|number| (number % KEYS, number.to_string())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_latest_record_of_each_key_keeps_its_offset() {
    let node = node(&[]);
    let run = node.start();
    run.create("t", 1, COMPACT);
    send(&run, "t", 0, 300).await;
    // The active segment is not cleaned.
    wait_for_cleaning(&node, &run, "t", |left| left < 30).await;
    let values = run.values("t", 0, 0).await;
    assert!(values.iter().all(|(offset, value)| offset.to_string() == *value));
    let expected: BTreeMap<usize, String> =
        (295..300).map(|number: usize| (number % KEYS, number.to_string())).collect();
    assert_eq!(newest(&values), expected);
    let from_gap = run.values("t", 0, 7).await;
    assert_eq!(newest(&from_gap), expected, "a fetch in a gap returns later records");
    run.stop().await;

    let run = node.start();
    assert_eq!(newest(&run.values("t", 0, 0).await), expected, "after a clean shutdown");
    run.crash().await;
    let run = node.start();
    assert_eq!(newest(&run.values("t", 0, 0).await), expected, "after a crash");
    send(&run, "t", 300, 100).await;
    wait_for_cleaning(&node, &run, "t", |left| left < 30).await;
    run.stop().await;
    let checkpoint = std::fs::read_to_string(node.path().join("cleaner-offset-checkpoint"));
    let checkpoint = checkpoint.unwrap();
    let line = checkpoint.lines().find(|line| line.starts_with("t 0 ")).expect("an entry");
    let offset: i64 = line.rsplit(' ').next().unwrap().parse().unwrap();
    assert!((370..400).contains(&offset), "{checkpoint}");
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_makes_progress_from_every_offset_of_a_cleaned_range() {
    let node = node(&[]);
    let run = node.start();
    run.create("t", 1, COMPACT);
    send(&run, "t", 0, 300).await;
    wait_for_cleaning(&node, &run, "t", |left| left < 30).await;
    for offset in 0..300 {
        let fetched = run.read("t", 0, offset).await.expect("readable");
        let bytes = bytes_of(&fetched.records);
        let first = scan(&bytes).next().unwrap_or_else(|| panic!("nothing at {offset}")).1;
        assert!(first.last_offset().get() >= offset, "the first batch ends before {offset}");
    }
    run.stop().await;
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_the_cleanup_policy_changes_neither_offsets_nor_records() {
    let node = node(&[]);
    let mut run = node.start();
    run.create("t", 1, COMPACT);
    send(&run, "t", 0, 300).await;
    // Wait until everything below the active segment is cleaned.
    let most = KEYS + 300 - active_base(&node, "t");
    wait_for_cleaning(&node, &run, "t", |left| left <= most).await;
    let values = run.values("t", 0, 0).await;
    for policy in ["delete", "compact,delete", "compact"] {
        run.configure("t", &[("cleanup.policy", policy)]);
        assert_eq!(run.values("t", 0, 0).await, values, "{policy}");
        run.stop().await;
        run = node.start();
        assert_eq!(run.values("t", 0, 0).await, values, "{policy}, after a restart");
    }
    send(&run, "t", 300, 300).await;
    wait_for_cleaning(&node, &run, "t", |left| left < 30).await;
    run.stop().await;
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_becomes_compacted_is_cleaned() {
    let node = node(&[]);
    let run = node.start();
    run.create("t", 1, &COMPACT[1..]);
    send(&run, "t", 0, 100).await;
    assert_eq!(run.values("t", 0, 0).await.len(), 100);
    run.configure("t", &[("cleanup.policy", "compact")]);
    wait_for_cleaning(&node, &run, "t", |left| left < 30).await;
    run.stop().await;
}

/// Kafka's `LogManager.updateTopicConfig` aborts the cleaning.
#[tokio::test(flavor = "multi_thread")]
async fn switching_compaction_off_aborts_the_current_round() {
    let node = node(&[]);
    let run = node.start();
    run.create("t", 1, &COMPACT[1..]);
    send(&run, "t", 0, 100).await;
    let (started, has_started) = tokio::sync::oneshot::channel();
    let (resume, may_resume) = std::sync::mpsc::channel();
    node.faults.on_cleaned_segment(move || {
        started.send(()).unwrap();
        may_resume.recv().unwrap()
    });
    run.configure("t", &[("cleanup.policy", "compact")]);
    has_started.await.unwrap();
    run.configure("t", &[("cleanup.policy", "delete")]);
    resume.send(()).unwrap();

    // The only cleaner thread reaches another log after it has left this one.
    run.create("u", 1, COMPACT);
    send(&run, "u", 0, 100).await;
    wait_for_cleaning(&node, &run, "u", |left| left < 30).await;
    assert_eq!(run.values("t", 0, 0).await.len(), 100);
    let counted = run.broker.metrics.cleaner_records_removed.get();
    assert!(counted <= 100 - run.values("u", 0, 0).await.len() as u64, "{counted}");

    run.configure("t", &[("cleanup.policy", "compact")]);
    wait_for_cleaning(&node, &run, "t", |left| left < 30).await;
    run.stop().await;
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_round_follows_a_new_rate_a_new_policy_and_a_deletion() {
    const RATE: &str = "log.cleaner.io.max.bytes.per.second";
    let changes: [fn(&BrokerRun); 3] = [
        |run| run.set_for_all_brokers(RATE, "1000000000"),
        |run| run.configure("t", &[("cleanup.policy", "delete")]),
        |run| run.delete("t"),
    ];
    for change in changes {
        // Its first delay lasts for hours.
        let node = node(&[(RATE, "1")]);
        let run = node.start();
        run.create("t", 1, &[("internal.segment.bytes", "50000")]);
        // The first pass reads less than a work slice, and the rewrite exceeds it.
        for key in [0, 1] {
            let batch = keyed(key, &"x".repeat(40_000));
            run.send("t", 0, Acks::All, &batch).await.expect("acknowledged");
        }
        let (started, has_started) = tokio::sync::oneshot::channel();
        node.faults.on_cleaned_segment(move || started.send(()).unwrap());
        run.configure("t", &[("cleanup.policy", "compact")]);
        has_started.await.unwrap();
        change(&run);

        // A log this small is not throttled.
        run.create("u", 1, COMPACT);
        send(&run, "u", 0, 100).await;
        wait_for_cleaning(&node, &run, "u", |left| left < 30).await;
        run.stop().await;
    }
}

/// A record that a power cut could lose must not supersede one that is on disk. If producers do not
/// wait for the sync, the cleaner must.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_cleaned_before_it_is_synced() {
    let node = node(&[]);
    let run = node.start();
    let by_time = [("highwater.durability", "os"), ("segment.ms", "1")];
    run.create("t", 1, &[&COMPACT[..1], &by_time, &COMPACT[2..]].concat());
    node.faults.hold_syncs();
    let begin = now() - 1_000;
    for number in 0..20 {
        let mut batch = BatchBuilder::new(BatchTemplate::default());
        let key = format!("k{}", number % KEYS as i64);
        let time = Timestamp::new(begin + 10 * number);
        batch.append(time, Some(key.as_bytes()), Some(number.to_string().as_bytes()));
        let batch = batch.build().unwrap();
        run.send("t", 0, Acks::All, &batch).await.expect("acknowledged");
    }
    let Lookup::Open(partition) = run.find("t", 0) else { panic!("the log is not open") };
    let has_begun = || node.path().join("t-0/00000000000000000000.log.cleaned").exists();
    // Wait until the cleaner has either deferred the log or started to clean it.
    while !partition.cleaning().take_recheck_on_advance() && !has_begun() {
        tokio::task::yield_now().await;
    }
    let began_early = has_begun();
    node.faults.release_syncs();
    assert!(!began_early);
    partition.request_cleaning_check();
    drop(partition);
    wait_for_cleaning(&node, &run, "t", |left| left <= KEYS + 1).await;
    run.stop().await;
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_left_alone_and_the_others_are_cleaned() {
    let node = node(&[]);
    node.directories.skip_verification();
    let run = node.start();
    // A dirty ratio of 1.0 keeps the cleaner away until the log is damaged.
    let lazy: Vec<(&str, &str)> = COMPACT
        .iter()
        .map(|(key, value)| (*key, if value.starts_with("0.") { "1.0" } else { *value }))
        .collect();
    run.create("bad", 1, &lazy);
    send(&run, "bad", 0, 100).await;
    let file = node.path().join("bad-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[70] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    run.configure("bad", &[("min.cleanable.dirty.ratio", "0.0")]);
    run.create("good", 1, COMPACT);
    send(&run, "good", 0, 100).await;
    wait_for_cleaning(&node, &run, "good", |left| left < 30).await;
    send(&run, "bad", 100, 50).await;
    send(&run, "good", 100, 100).await;
    wait_for_cleaning(&node, &run, "good", |left| left < 30).await;
    let mut metrics = String::new();
    run.broker.metrics.expose(&mut metrics);
    let row = "kafka_log_logcleanermanager_uncleanable_partitions_count{reason=\"damaged\"} 1";
    assert!(metrics.contains(row), "{metrics}");
    let Lookup::Open(bad) = run.find("bad", 0) else { panic!("the log is not open") };
    assert!(!bad.directory().is_offline(), "the directory stays online");
    run.stop().await;
}

/// A node whose cleaner key map holds `keys` keys.
fn node_with_key_map(keys: usize) -> Node {
    // A slot takes 24 bytes, and one slot always stays empty.
    node(&[("log.cleaner.dedupe.buffer.size", &(24 * (keys + 1)).to_string())])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_with_more_keys_than_the_map_holds_is_cleaned_in_several_passes() {
    let node = node_with_key_map(KEYS - 1);
    let run = node.start();
    run.create("t", 1, COMPACT);
    send(&run, "t", 0, 100).await;
    wait_for_cleaning(&node, &run, "t", |left| left < 20).await;
    let expected: BTreeMap<usize, String> =
        (95..100).map(|number: usize| (number % KEYS, number.to_string())).collect();
    assert_eq!(newest(&run.values("t", 0, 0).await), expected);
    assert!(*node.faults.cleaner_checkpoints.borrow() > 10, "each pass writes a checkpoint");
    assert_eq!(run.broker.metrics.cleaner_uncleanable.sum(), 0);
    run.stop().await;
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_with_more_keys_than_the_map_holds_marks_the_log_uncleanable() {
    let node = node_with_key_map(KEYS - 1);
    let run = node.start();
    run.create("bad", 1, COMPACT);
    let mut batch = BatchBuilder::new(BatchTemplate::default());
    for key in 0..=KEYS {
        batch.append(Timestamp::new(now()), Some(format!("k{key}").as_bytes()), Some(b"value"));
    }
    let batch = batch.build().unwrap();
    for _ in 0..20 {
        run.send("bad", 0, Acks::All, &batch).await.expect("acknowledged");
    }
    run.create("good", 1, COMPACT);
    for round in 0..2 {
        send(&run, "good", 100 * round, 100).await;
        wait_for_cleaning(&node, &run, "good", |left| left < 20).await;
    }
    let mut metrics = String::new();
    run.broker.metrics.expose(&mut metrics);
    let row = "kafka_log_logcleanermanager_uncleanable_partitions_count{reason=\"keys\"} 1";
    assert!(metrics.contains(row), "{metrics}");
    assert_eq!(run.values("bad", 0, 0).await.len(), 20 * (KEYS + 1));
    run.stop().await;
    assert!(metrics.contains("highwater_cleaner_remaining_bytes "), "{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cleaning_is_retried_after_a_full_disk() {
    let node = node(&[]);
    let run = node.start();
    run.create("t", 1, COMPACT);
    run.create("u", 1, &[]);
    node.faults.full_when_cleaning.store(true, Ordering::SeqCst);
    send(&run, "t", 0, 100).await;
    assert!(run.values("t", 0, 0).await.len() == 100, "nothing was replaced");
    node.faults.full_when_cleaning.store(false, Ordering::SeqCst);
    wait_for_cleaning(&node, &run, "t", |left| left < 30).await;
    assert!(run.broker.metrics.cleaner_uncleanable.sum() == 0);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_topic_cancels_its_cleaning() {
    let node = node(&[("log.cleaner.io.max.bytes.per.second", "20000")]);
    let run = node.start();
    for round in 0..5 {
        run.create("t", 1, COMPACT);
        send(&run, "t", 0, 150).await;
        // The throttled cleaner is most likely still working on the log.
        run.delete("t");
        let left: Vec<String> = node.names("t-0").into_iter().filter(|n| n == "t-0").collect();
        assert!(left.is_empty(), "round {round}");
    }
    run.create("t", 1, &[]);
    send(&run, "t", 0, 20).await;
    let names = std::fs::read_dir(node.path().join("t-0")).unwrap();
    for name in names {
        let name = name.unwrap().file_name().into_string().unwrap();
        assert!(!name.ends_with(".cleaned") && !name.ends_with(".swap"), "{name}");
    }
    assert_eq!(run.values("t", 0, 0).await.len(), 20);
    run.stop().await;
}
