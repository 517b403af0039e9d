//! The file descriptors of a leader, whose write-ahead log reads back what was appended.

use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use tempfile::TempDir;

use super::Cluster;
use crate::support::group_requests::text;
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, encode};
use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};
use crate::tiering::node::Node;

/// The log of `t` has one segment, with entries in its offset index.
fn start_leader(cluster: &Cluster) -> Node {
    let mut leader = Node::stopped(TempDir::new().unwrap(), Some(SimulatedDisk::new()));
    cluster.try_start(&mut leader).unwrap();
    leader.create(&[("internal.segment.bytes", "1000000")]);
    for bytes in [5_000, 5_000, 1] {
        leader.send(Message::new("x".repeat(bytes)), BatchTemplate::default());
    }
    leader.settle();
    leader
}

#[test]
fn a_log_that_is_only_written_holds_one_descriptor() {
    let cluster = Cluster::new(&[]);
    let mut leader = start_leader(&cluster);
    let partition = leader.partition().unwrap();
    leader.wait_until("the log is idle", || partition.release_if_idle());
    let idle = leader.disk().handles();
    leader.produce(2);
    assert_eq!(leader.disk().handles(), idle + 1);

    // As when descriptors are scarce, and the log has appends that keep it open.
    partition.offsets().view.close_files();
    leader.produce(2);
    assert_eq!(leader.disk().handles(), idle + 1);
}

#[test]
fn a_leader_that_briefly_has_no_descriptor_stays_in_the_cluster() {
    let cluster = Cluster::new(&[]);
    let mut leader = start_leader(&cluster);
    for after in 0..3 {
        let fault = Fault { op: DiskOp::Open, after, persistent: false, errno: libc::EMFILE };
        leader.disk().inject_fault(Some(fault));
        leader.produce(3);
        assert!(leader.disk().count(DiskOp::Open) > after, "no open has failed");
    }
    let disk = leader.disk().clone();
    leader.partition().unwrap().offsets().view.close_files();
    let fault = Fault { op: DiskOp::Open, after: 0, persistent: true, errno: libc::EMFILE };
    disk.inject_fault(Some(fault));
    let mut connection = leader.connect();
    let batch = encode(&[Message::new("x".repeat(5_000))], BatchTemplate::default());
    connection.send(11, &produce_batch("t", 0, batch)).unwrap();
    leader.wait_until("many opens have failed", || disk.count(DiskOp::Open) > 20);
    disk.inject_fault(None);
    let response = connection.receive::<ProduceRequest>(11).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(cluster.replace(&leader).messages().len(), leader.produced.len() + 1);
}

#[test]
fn adopting_and_uploading_many_logs_takes_one_descriptor_and_few_operations_for_each() {
    const LOGS: usize = 200;
    let cluster =
        Cluster::new(&[("num.partitions", "200"), ("highwater.wal.replay.bytes", "300000")]);
    let first = cluster.start();
    let topic = MetadataRequestTopic::default().with_name(Some(text("t").into()));
    first.call(12, &MetadataRequest::default().with_topics(Some(vec![topic])));
    let produce_to_all = |leader: &Node| {
        let mut connection = leader.connect();
        for index in 0..LOGS as i32 {
            let batch = encode(&[Message::new("x".repeat(1_000))], BatchTemplate::default());
            let response = connection.call(11, &produce_batch("t", index, batch)).unwrap();
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
    };
    produce_to_all(&first);
    cluster.etcd.expire_leases();
    let mut second = Node::stopped(TempDir::new().unwrap(), Some(SimulatedDisk::new()));
    cluster.try_start(&mut second).unwrap();
    let adopting = second.disk().take_handles_max();
    let operations = [DiskOp::Open, DiskOp::Change, DiskOp::Read].map(|op| second.disk().count(op));
    assert!(operations.iter().sum::<usize>() <= 12 * LOGS, "{operations:?} for an adoption");
    produce_to_all(&second);
    produce_to_all(&second);
    second.wait_until("most logs are uploaded", || cluster.objects("log/").len() > LOGS / 2);
    let uploading = second.disk().take_handles_max();
    assert!(adopting.max(uploading) < LOGS + LOGS / 2, "{adopting} and {uploading} descriptors");
}
