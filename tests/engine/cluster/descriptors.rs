//! The file descriptors of a leader, whose write-ahead log reads back what was appended.

use highwater::log::builder::BatchTemplate;
use tempfile::TempDir;

use super::Cluster;
use crate::support::scheduling::Message;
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
    cluster.replace(&leader).assert_whole_from(0);
}
