//! How a leader frees space, on its disk and in the store.

use std::fs;
use std::path::PathBuf;

use highwater_env::FileSystem;
use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::DeleteTopicsRequest;
use tempfile::TempDir;

use super::failover::delete_records;
use super::repair::copies_of_segment;
use super::{Cluster, SHORT_LOG, files_below};
use crate::support::cluster::TestCluster;
use crate::support::group_requests::text;
use crate::support::scheduling::Message;
use crate::support::simulated_disk::SimulatedDisk;
use crate::tiering::node::{HOUR_MS, Node};

const MIB: usize = 1 << 20;
const RECORD: &str = "to be erased";

fn has_record(path: &PathBuf) -> bool {
    fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(RECORD))
}

#[test]
fn a_nearly_full_disk_is_emptied_long_before_a_summary_is_due() {
    let cluster = Cluster::new(&[]);
    let disk = SimulatedDisk::new();
    disk.set_volume_size(16 * MIB);
    let mut leader = Node::stopped(TempDir::new().unwrap(), Some(disk.clone()));
    cluster.try_start(&mut leader).unwrap();
    leader.create(&[("internal.segment.bytes", "1000000000")]);
    for _ in 0..29 {
        leader.send(Message::new("x".repeat(MIB / 2)), BatchTemplate::default());
    }
    leader.wait_until("the disk is free", || disk.used_bytes() < 2 * MIB);
    leader.produce(1);
    cluster.replace(&leader).assert_whole_from(0);
}

#[test]
fn what_a_summary_replaces_stays_for_the_delete_delay() {
    let cluster = Cluster::new(&[SHORT_LOG, ("log.segment.delete.delay.ms", "3600000")]);
    let mut first = cluster.start();
    first.create(&[]);
    first.produce(3);
    let old = cluster.objects("wal/");
    let mut second = cluster.replace(&first);
    // A producer waits for several summaries meanwhile.
    second.produce(400);
    assert!(old.iter().all(|path| path.exists()));
    assert!(cluster.log_objects().len() >= 400);

    second.clock.advance_ms(HOUR_MS);
    second.wait_until("the log is short", || cluster.log_objects().len() < 200);
    second.wait_until("the old log is deleted", || old.iter().all(|path| !path.exists()));
    cluster.replace(&second).assert_whole_from(0);
}

#[test]
fn deleted_records_leave_the_store_of_a_quiet_cluster() {
    for is_topic_deleted in [true, false] {
        let cluster = Cluster::new(&[]);
        let mut leader = cluster.start();
        leader.create(&[("retention.ms", "3600000")]);
        leader.send(Message::new(RECORD), BatchTemplate::default());
        assert!(cluster.objects("").iter().any(has_record));
        if is_topic_deleted {
            let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]);
            assert_eq!(leader.call(5, &request).responses[0].error_code, 0);
        } else {
            leader.settle_after(2 * HOUR_MS);
        }
        leader.wait_until("the record is gone", || !cluster.objects("").iter().any(has_record));
    }
}

#[test]
fn the_next_leader_deletes_the_segments_that_its_predecessor_has_left() {
    let delay = ("log.segment.delete.delay.ms", "60000");
    let no_retention = ("log.retention.check.interval.ms", "86400000");
    let no_first_retention = ("log.initial.task.delay.ms", "86400000");
    let cluster = Cluster::new(&[SHORT_LOG, delay, no_retention, no_first_retention]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(18);
    leader.settle();
    let [first] = &copies_of_segment(&cluster, 0)[..] else { panic!("one leader has uploaded it") };
    assert_eq!(delete_records(&leader, 8).unwrap(), 0);
    let successor = cluster.replace_after_uploads(leader);
    assert!(first.exists());
    successor.wait_until("the segment is gone", || {
        successor.settle_after(1_000);
        !first.exists()
    });
}

#[test]
fn a_deleted_topic_leaves_the_store_although_its_leader_stops() {
    let mut cluster = TestCluster::start(2, &[SHORT_LOG, ("log.segment.delete.delay.ms", "2000")]);
    cluster.create_topic("t", &[2], &[]);
    let segments = cluster.store().join(format!("log/{}", cluster.image().topic("t").unwrap().id));
    cluster.produce("t", 0, &[Message::new("x".repeat(5_000))]);
    cluster.wait_until("a segment is uploaded", || segments.exists());
    let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]);
    assert_eq!(cluster.connect(2).call(5, &request).unwrap().responses[0].error_code, 0);
    cluster.stop(2);
    cluster.wait_until("the segments are gone", || !segments.exists());
}

#[test]
fn a_topic_that_is_deleted_during_its_adoption_leaves_the_store() {
    let mut cluster = TestCluster::start(3, &[("log.segment.delete.delay.ms", "0")]);
    cluster.create_topic("t", &[2], &[]);
    cluster.produce("t", 0, &[Message::new(RECORD)]);
    cluster.hold_adoption("t", 0, 3);
    let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]);
    assert_eq!(cluster.connect(1).call(5, &request).unwrap().responses[0].error_code, 0);
    cluster.etcd.release();
    let is_stored = || files_below(cluster.store()).iter().any(has_record);
    cluster.wait_until("the record is gone", || !is_stored());
}

#[test]
fn a_restarted_broker_deletes_its_previous_cache() {
    // On the small volume, the deletion comes before the start.
    for volume_bytes in [MIB, 1 << 40] {
        let cluster = Cluster::new(&[]);
        let disk = SimulatedDisk::new();
        disk.set_volume_size(volume_bytes);
        let mut node = Node::stopped(TempDir::new().unwrap(), Some(disk.clone()));
        cluster.try_start(&mut node).unwrap();
        node.create(&[]);
        node.produce(1);
        node.stop();
        cluster.try_start(&mut node).unwrap();
        let caches = || disk.list(&node.data().join("highwater-cache")).unwrap().len();
        node.wait_until("only the new cache is left", || caches() == 1);
        node.assert_whole_from(0);
    }
}
