//! The cluster version, and `cluster upgrade`.

use serde_json::Value;

use crate::support::cluster::TestCluster;
use crate::tiering::commands::run;

fn state_format(cluster: &TestCluster) -> Value {
    serde_json::from_str::<Value>(&cluster.etcd.get("state").unwrap()).unwrap()["format"].take()
}

#[test]
fn a_new_cluster_has_the_newest_version() {
    let cluster = TestCluster::start(2, &[]);
    let address = cluster.running(2).bootstrap_servers();
    let command = |name| run(&["cluster", name, "--broker", &address]).unwrap();
    assert_eq!(state_format(&cluster), 3);
    assert_eq!(command("upgrade"), "The cluster has version 3 already.\n");
    assert!(!command("status").contains("version"));
}

#[test]
fn a_recovery_keeps_the_version() {
    let mut cluster = TestCluster::start(1, &[]);
    cluster.crash_all();
    cluster.etcd.restore(&Default::default());
    let settings = cluster.location().map(|(key, value)| format!("--set={key}={value}"));
    run(&["cluster", "recover", "--brokers-are-stopped", &settings[0], &settings[1]]).unwrap();
    assert_eq!(state_format(&cluster), 3);
}
