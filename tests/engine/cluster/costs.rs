//! The requests and the objects of a cluster follow its data, and not its uptime.

use std::fs;
use std::path::PathBuf;

use highwater_records::builder::BatchTemplate;

use super::failover::delete_records;
use super::placement::command;
use super::{Cluster, is_summary};
use crate::support::cluster::TestCluster;
use crate::support::group_requests::{commit_request, offset_of};
use crate::support::scheduling::Message;
use crate::tiering::client::{INTERVAL_MS, MAX_TIMESTAMP};
use crate::tiering::node::{BEGIN_MS, Node, name_of};

const MINUTE_MS: i64 = 60_000;
const LARGE_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "100000000");

/// Lets the small segments of `t` become remote, and be merged.
fn merge(leader: &Node) {
    leader.settle_after(2 * MINUTE_MS);
    leader.alter(&[LARGE_SEGMENTS]);
}

/// The base offsets of the objects of `t`, once the unused ones are deleted.
fn stored_segments(cluster: &Cluster, leader: &Node) -> Vec<i64> {
    leader.settle();
    let topic = leader.partition().unwrap().topic().id;
    let base = |path: &PathBuf| name_of(path).split('-').nth(1).unwrap().parse().unwrap();
    let mut bases = Vec::from_iter(cluster.objects(&format!("log/{topic}")).iter().map(base));
    bases.sort_unstable();
    bases
}

/// The topic `t` has 40 segments of four records, and one more record.
fn start_with_small_segments(cluster: &Cluster) -> Node {
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(161);
    leader
}

#[test]
fn small_segments_are_merged_and_their_objects_deleted() {
    let cluster = Cluster::new(&[]);
    let leader = start_with_small_segments(&cluster);
    merge(&leader);
    leader.assert_whole_from(0);
    let expected = Vec::from_iter([0, 64].into_iter().chain((128..160).step_by(4)));
    leader.wait_until("the parts are deleted", || stored_segments(&cluster, &leader) == expected);
    let successor = cluster.replace(&leader);
    successor.assert_whole_from(0);
    for offset in [0, 3, 4, 63, 64, 100, 160] {
        assert_eq!(successor.read(offset)[0], successor.produced[offset as usize]);
        assert_eq!(successor.list_offset(BEGIN_MS + offset * INTERVAL_MS), offset);
    }
    assert_eq!(successor.list_offset(MAX_TIMESTAMP), 160);
}

#[test]
fn aborted_transactions_stay_hidden_in_a_merged_segment() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    for producer in 0..15 {
        leader.produce_in_transaction(producer, 0..9);
        leader.end_transaction(producer, producer % 3 == 0);
    }
    merge(&leader);
    leader.wait_until("the parts are deleted", || stored_segments(&cluster, &leader).len() < 20);
    let check = |reader: &Node| {
        reader.assert_whole_from(0);
        let aborted = reader.fetch_all(0).into_iter().flat_map(|read| read.aborted_transactions);
        let mut firsts = Vec::from_iter(aborted.flatten().map(|aborted| aborted.first_offset));
        firsts.dedup();
        assert_eq!(firsts, [10, 20, 40, 50, 70, 80, 100, 110, 130, 140]);
    };
    check(&leader);
    check(&cluster.replace(&leader));
}

#[test]
fn a_merge_keeps_no_deleted_record() {
    let cluster = Cluster::new(&[]);
    let leader = start_with_small_segments(&cluster);
    assert_eq!(delete_records(&leader, 2).unwrap(), 0);
    merge(&leader);
    leader.wait_until("the first segment stays apart", || {
        stored_segments(&cluster, &leader).starts_with(&[0, 4, 68, 132])
    });
    leader.assert_whole_from(2);
}

#[test]
fn a_damaged_segment_is_not_merged_and_does_not_stop_other_merges() {
    let cluster = Cluster::new(&[]);
    let leader = start_with_small_segments(&cluster);
    leader.settle();
    let is_second = |path: &PathBuf| name_of(path).contains(&format!("-{:020}-", 4));
    let second = cluster.objects("log/").into_iter().find(is_second).unwrap();
    let mut bytes = fs::read(&second).unwrap();
    bytes[100] ^= 1;
    fs::write(&second, bytes).unwrap();
    merge(&leader);
    let expected = Vec::from_iter((0..=64).step_by(4).chain((128..160).step_by(4)));
    leader.wait_until("the next run is merged", || stored_segments(&cluster, &leader) == expected);
}

#[test]
fn an_idle_consumer_writes_no_objects() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    let objects_after_commit = |offset| {
        let response = leader.call(8, &commit_request("g", "t", vec![offset_of(0, offset)]));
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
        cluster.log_objects().len()
    };
    let first = objects_after_commit(1);
    assert_eq!([1, 1, 2, 2].map(objects_after_commit), [first, first, first + 1, first + 1]);
    leader.clock.advance_ms(10 * MINUTE_MS);
    assert_eq!([2, 2].map(objects_after_commit), [first + 2; 2]);
}

#[test]
fn a_summary_does_not_carry_more_than_the_log_that_it_replaces() {
    const MIB: usize = 1 << 20;
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[LARGE_SEGMENTS]);
    let first_summary = cluster.objects("wal/").into_iter().find(|path| is_summary(path)).unwrap();
    for _ in 0..1_100 {
        leader.send(Message::new("x".repeat(4 << 10)), BatchTemplate::default());
    }
    leader.wait_until("a summary has replaced the first", || !first_summary.exists());
    let summary = cluster.objects("wal/").into_iter().find(|path| is_summary(path)).unwrap();
    assert!(fs::read(summary).unwrap().len() < 3 * MIB);
    cluster.replace(&leader).assert_whole_from(0);
}

#[test]
fn the_status_shows_the_requests_to_the_store() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[2], &[]);
    for _ in 0..50 {
        cluster.produce("t", 0, &[Message::new("x")]);
    }
    let status = |output| command(&cluster, 1, &["cluster", "status", "--output", output]);
    let rows: serde_json::Value = serde_json::from_str(&status("json")).unwrap();
    let puts = [0, 1].map(|row| rows[row]["storeRequestsPerHour"]["put"].as_u64().unwrap());
    assert!(puts[1] > puts[0] && puts[0] > 0, "{rows}");
    let text = status("text");
    assert!(text.contains("\nStore requests per hour: ") && text.ends_with(" DELETE\n"), "{text}");
}
