//! Power cuts and failed syncs at every step of a workload that wraps the journal several times,
//! mixes journaled and directly synced batches, rolls segments and recreates a topic.

use highwater_metadata::{NewTopic, TopicRef};
use highwater_types::TopicName;

use super::{JOURNAL, change_disk, send_to_each, simulated, values};
use crate::faults::panics;
use crate::support::broker::{BrokerRun, NODE, Node, only};
use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};
use crate::support::tier;

/// A file is full after eight commits.
const SETTINGS: [(&str, &str); 2] =
    [("highwater.journal.bytes", "1"), ("highwater.journal.batch.max.bytes", "500")];
const PARTITIONS: usize = 3;
const ROUNDS: usize = 30;
const RECREATED_IN_ROUND: usize = 5;

/// What was sent to the current incarnation of the topic, as far as that is certain.
#[derive(Debug, Default)]
struct Sent {
    values: [Vec<String>; PARTITIONS],
    acknowledged: [usize; PARTITIONS],
    /// The deletion or creation of the topic was not acknowledged.
    is_in_doubt: bool,
}

fn create(run: &BrokerRun) -> bool {
    let topic = NewTopic {
        name: TopicName::new("t").unwrap(),
        partitions: vec![vec![NODE]; PARTITIONS],
        configs: [("internal.segment.bytes".to_owned(), "2500".to_owned())].into_iter().collect(),
    };
    only(run.broker.metadata.add_topics(vec![topic])).is_ok()
}

fn delete(run: &BrokerRun) -> bool {
    let topic = TopicRef::Name(TopicName::new("t").unwrap());
    let deleted = only(run.broker.metadata.delete_topics(vec![topic])).is_ok();
    run.broker.background.apply_image();
    deleted
}

/// Runs until the first request that fails or that the power cut interrupts.
async fn workload(run: &BrokerRun, disk: &SimulatedDisk) -> Sent {
    let mut sent = Sent::default();
    for round in 0..ROUNDS {
        if round == 0 || round == RECREATED_IN_ROUND {
            let is_done = (round == 0 || delete(run)) && create(run) && disk.has_power();
            sent = Sent { is_in_doubt: !is_done, ..Sent::default() };
            if !is_done {
                break;
            }
        }
        let len = |partition| if partition == 1 && round % 7 == 3 { 600 } else { 100 };
        let value = |partition| format!("{round:02}/{partition}/{}", "x".repeat(len(partition)));
        let request: Vec<String> = (0..PARTITIONS).map(value).collect();
        let results = send_to_each(run, "t", &request).await;
        let has_power = disk.has_power();
        for (partition, value) in request.into_iter().enumerate() {
            sent.values[partition].push(value);
            sent.acknowledged[partition] += usize::from(results[partition] && has_power);
        }
        if !has_power || results.contains(&false) {
            break;
        }
    }
    sent
}

/// Each log must be a prefix of what was sent to it that includes everything acknowledged.
async fn verify(node: &mut Node, disk: &SimulatedDisk, sent: &Sent, when: &str) {
    change_disk(node, disk);
    let run = node.try_open().unwrap_or_else(|error| panic!("{when}: {error}"));
    for partition in (0..PARTITIONS).filter(|_| !sent.is_in_doubt) {
        let found = values(&run, "t", partition as i32).await;
        assert!(sent.values[partition].starts_with(&found), "{when}: {found:?}");
        assert!(found.len() >= sent.acknowledged[partition], "{when}: t-{partition} lost records");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_at_any_step_loses_nothing_acknowledged() {
    let panics = panics::watch();
    for at in (0..).step_by(tier::sweep_stride()) {
        let (mut node, disk, _) = simulated(&SETTINGS);
        disk.cut_power_at(at);
        let run = node.start();
        let sent = workload(&run, &disk).await;
        let journal_files = node.names(&format!("{JOURNAL}.")).len();
        run.stop().await;
        if disk.has_power() {
            assert!(at > 200 && journal_files == 2, "{at} changes, {journal_files} files");
            break;
        }
        for crash in 0..2 {
            let when = format!("power cut at change {at}, crash {crash}");
            let left = disk.after_power_cut(at as u64 * 31 + crash).expect("the power was cut");
            verify(&mut node, &left, &sent, &when).await;
            panics.assert_quiet(&when);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_power_cut_at_any_step_of_the_replay_loses_nothing_acknowledged() {
    let (mut node, disk, _) = simulated(&SETTINGS);
    let run = node.start();
    let sent = workload(&run, &disk).await;
    let killed = disk.restarted();
    run.stop().await;
    for (seed, first) in (0..).zip([killed.crashed(1), killed.crashed(2), killed]) {
        for at in (0..40).step_by(tier::sweep_stride()) {
            let disk = first.copy();
            disk.cut_power_at(at);
            change_disk(&mut node, &disk);
            node.start().stop().await;
            let left = disk.after_power_cut(seed + at as u64).unwrap_or(disk);
            verify(&mut node, &left, &sent, &format!("disk {seed}, power cut at {at}")).await;
        }
    }
}

/// A failed sync leaves pages that look written and are not.
#[tokio::test(flavor = "multi_thread")]
async fn a_failure_of_any_sync_loses_nothing_acknowledged() {
    for after in (0..).step_by(tier::sweep_stride()) {
        let (mut node, disk, _) = simulated(&SETTINGS);
        let run = node.start();
        let fault = Fault { op: DiskOp::Sync, after, persistent: false, errno: libc::EIO };
        disk.inject_fault(Some(fault));
        let sent = workload(&run, &disk).await;
        run.stop().await;
        if disk.count(DiskOp::Sync) <= after {
            assert!(after > 40, "too few syncs for the workload: {after}");
            break;
        }
        let restarted = disk.restarted();
        let when = format!("sync {after} failed");
        verify(&mut node, &restarted, &sent, &when).await;
        verify(&mut node, &restarted.crashed(after as u64), &sent, &when).await;
    }
}
