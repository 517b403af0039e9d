//! The node id and the metadata of a broker that is joining.

use std::process::{Command, Stdio};

use highwater_app::StartArgs;
use highwater_app::cluster::{self, Join, JoinState, Network};
use highwater_config::{Sources, load};
use highwater_env::Env;
use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, empty_node};
use crate::support::cluster::HANG_TIMEOUT;
use crate::support::process::binary;

#[test]
fn sigterm_gives_the_node_id_up_at_once() {
    let cluster = Cluster::new(&[]);
    cluster.start().stop();
    // The registration of the next broker.
    cluster.etcd.hold_next_write("state");
    let mut command = Command::new(binary());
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

#[test]
fn a_broker_that_joins_again_replaces_lost_metadata() {
    let cluster = Cluster::new(&[]);
    let mut first = cluster.start();
    first.create(&[]);
    first.produce(3);
    first.stop();
    let cache = ("log.dirs", cluster.root.path().join("cache").display().to_string());
    let listener = ("listeners", "PLAINTEXT://127.0.0.1:0".to_owned());
    let retention = ("log.retention.ms", "-1".to_owned());
    let flags = cluster.location().into_iter().chain([cache, listener, retention]);
    let flags = flags.map(|(key, value)| (key.to_owned(), value)).collect();
    let settings = load(Sources { flags, ..Sources::default() }).unwrap().settings;
    let state = JoinState::default();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let join = |join| {
        let args = StartArgs { env: Env::system(), settings: settings.clone() };
        let joined = cluster::join(args, Network::default(), join, state.clone());
        runtime
            .block_on(async { tokio::time::timeout(HANG_TIMEOUT, joined).await })
            .unwrap()
            .unwrap()
    };
    runtime.block_on(join(Join::First).stop()).unwrap();
    std::fs::remove_dir_all(cluster.store().join("meta")).unwrap();
    runtime.block_on(join(Join::Again).stop()).unwrap();
    cluster.replace(&first).assert_whole_from(0);
}
