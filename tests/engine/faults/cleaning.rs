//! Cuts the power between any two disk changes while a log is written and cleaned, then switches
//! the topic to the `delete` policy and kills the process. Offset gaps left by the cleaner must
//! never be mistaken for data loss.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker::Acks;
use highwater_config::BrokerSettings;
use highwater_env::ManualClock;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::Timestamp;

use super::panics;
use crate::support::broker::{BrokerRun, Node};
use crate::support::faulty_files::Faults;
use crate::support::settings::parse_settings;
use crate::support::simulated_disk::SimulatedDisk;
use crate::support::tier;

const BEGIN: Timestamp = Timestamp::new(1_700_000_000_000);
const KEYS: usize = 3;
/// Two records fill a segment.
const RECORDS: usize = 14;
/// One record per key, plus the active segment.
const LEFT_MAX: usize = KEYS + 2;

const COMPACT: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("internal.segment.bytes", "250"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("file.delete.delay.ms", "0"),
];

fn settings() -> BrokerSettings {
    parse_settings(&[("log.cleaner.backoff.ms", "0")])
}

/// Builds the record for the offset `number`.
fn record(number: usize) -> Vec<u8> {
    let mut batch = BatchBuilder::new(BatchTemplate::default());
    let key = format!("k{}", number % KEYS);
    batch.append(BEGIN, Some(key.as_bytes()), Some(number.to_string().as_bytes()));
    batch.build().unwrap()
}

/// Writes the records and waits for the cleaner. Returns the latest offset of each key that was
/// acknowledged before the power cut.
async fn write_and_clean(node: &Node, disk: &SimulatedDisk) -> BTreeMap<usize, i64> {
    let run = node.start();
    run.create("t", 1, &COMPACT);
    let mut acknowledged = BTreeMap::new();
    for number in 0..RECORDS {
        let sent = run.send("t", 0, Acks::All, &record(number)).await.expect("acknowledged");
        assert_eq!(sent.base_offset.get(), number as i64);
        if disk.has_power() {
            acknowledged.insert(number % KEYS, number as i64);
        }
    }
    let mut rounds = node.faults.cleaner_checkpoints.subscribe();
    while run.values("t", 0, 0).await.len() > LEFT_MAX {
        rounds.changed().await.expect("the faults outlive the broker");
    }
    run.stop().await;
    acknowledged
}

/// Reads all records. Asserts that each value is at its offset and that no key is older than
/// acknowledged.
async fn verify(
    run: &BrokerRun,
    acknowledged: &BTreeMap<usize, i64>,
    when: &str,
) -> Vec<(i64, String)> {
    let values = run.values("t", 0, 0).await;
    let mut newest = BTreeMap::new();
    for (offset, value) in &values {
        assert_eq!(offset.to_string(), *value, "{when}");
        newest.insert(*offset as usize % KEYS, *offset);
    }
    for (key, offset) in acknowledged {
        assert!(
            newest.get(key) >= Some(offset),
            "{when}: k{key}: {newest:?}, acknowledged {acknowledged:?}"
        );
    }
    values
}

/// Whether the topic exists, which it must if a record was acknowledged.
fn topic_exists(run: &BrokerRun, acknowledged: &BTreeMap<usize, i64>) -> bool {
    let image = run.broker.metadata.image();
    assert!(acknowledged.is_empty() || image.topic("t").is_some(), "the topic is gone");
    image.topic("t").is_some()
}

async fn check(node: &Node, acknowledged: &BTreeMap<usize, i64>, when: &str) {
    let run = node.start();
    if !topic_exists(&run, acknowledged) {
        return run.stop().await;
    }
    let values = verify(&run, acknowledged, when).await;
    run.configure("t", &[("cleanup.policy", "delete"), ("retention.ms", "-1")]);
    run.crash().await;
    let when = format!("{when}, the policy changed and killed");
    let run = node.start();
    let left = verify(&run, acknowledged, &when).await;
    // The cleaner may have removed more records before the policy changed.
    assert!(left.iter().all(|value| values.contains(value)), "{when}: {left:?}, was {values:?}");
    run.stop().await;
    node.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_at_any_step_of_a_cleaning_loses_nothing() {
    let panics = panics::watch();
    for at in (0..).step_by(tier::sweep_stride()) {
        let disk = SimulatedDisk::new();
        let clock = Arc::new(ManualClock::new(BEGIN));
        let mut node = Node { settings: settings(), ..Node::on_simulated_disk(&disk, &clock) };
        disk.cut_power_at(at);
        let acknowledged = write_and_clean(&node, &disk).await;
        if disk.has_power() {
            println!("{at} changes");
            assert!(at > 60, "too few disk changes for a cleaning: {at}");
            return;
        }
        let when = format!("power cut at change {at}");
        let left = disk.after_power_cut(at as u64).expect("the power was cut");
        node.faults = Arc::new(Faults::of(Arc::new(left)));
        check(&node, &acknowledged, &when).await;
        panics.assert_quiet(&when);
    }
}
