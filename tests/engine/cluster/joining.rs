//! The node id of a broker that is joining.

use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, empty_node};
use crate::support::process::BINARY;

#[test]
fn sigterm_gives_the_node_id_up_at_once() {
    let cluster = Cluster::new(&[]);
    cluster.start().stop();
    // The registration of the next broker.
    cluster.etcd.hold_next_write("state");
    let mut command = Command::new(BINARY);
    command.arg("--data-dir").arg(cluster.root.path().join("cache"));
    command.args([
        "--listen=127.0.0.1:0",
        "--set=node.id=7",
        "--set=highwater.etcd.lease.ms=600000",
    ]);
    command.args(cluster.location().map(|(key, value)| format!("--set={key}={value}")));
    let mut broker = command.stdout(Stdio::null()).spawn().unwrap();
    cluster.etcd.wait_until_holding();
    let had_node_id = cluster.etcd.get("live/7").is_some();
    kill_process(Pid::from_child(&broker), Signal::TERM).unwrap();
    assert!(broker.wait().unwrap().success());
    assert!(had_node_id);
    assert_eq!(cluster.etcd.get("live/7"), None);
    cluster.etcd.release();
}

#[test]
fn a_copy_of_a_running_brokers_directory_does_not_take_its_place() {
    let cluster = Cluster::new(&[]);
    let mut original = cluster.start();
    original.create(&[]);
    let member = cluster.etcd.get("live/1").unwrap();
    let mut copy = empty_node();
    let copied = Command::new("cp").arg("-a").arg(original.data()).arg(copy.data()).status();
    assert!(copied.unwrap().success());
    cluster.try_start(&mut copy).unwrap();
    assert_eq!(copy.broker().settings.node_id.get(), 2);
    assert_eq!(cluster.etcd.get("live/1"), Some(member));
}
