//! The cluster version, and `cluster upgrade`.

use std::fs;

use serde_json::Value;

use super::handover::{assert_has_numbers, numbers};
use super::{files_below, is_adopted};
use crate::support::cluster::TestCluster;
use crate::tiering::commands::run;

fn state_format(cluster: &TestCluster) -> Value {
    serde_json::from_str::<Value>(&cluster.etcd.get("state").unwrap()).unwrap()["format"].take()
}

fn has_object_of_version_2(cluster: &TestCluster) -> bool {
    let objects = files_below(cluster.store().join("wal"));
    objects
        .iter()
        .any(|path| fs::read(path).is_ok_and(|bytes| bytes.starts_with(b"HWAL\0\0\0\x02")))
}

#[test]
fn a_cluster_writes_only_what_the_earlier_release_reads_until_it_is_upgraded() {
    let mut cluster = TestCluster::with_version(2, 3, &[]);
    cluster.create_topic("t", &[1, 3], &[]);
    (0..2).for_each(|partition| _ = cluster.produce("t", partition, &numbers(0..3)));
    cluster.reassign("t", 0, 2);
    cluster.crash(3);
    assert!(state_format(&cluster) == 2 && !has_object_of_version_2(&cluster));

    let address = cluster.running(2).bootstrap_servers();
    let command = |name| run(&["cluster", name, "--broker", &address]).unwrap();
    assert!(command("status").contains("The cluster has version 2"));
    assert_eq!(command("upgrade"), "Raised the cluster version from 2 to 3.\n");
    assert_eq!(state_format(&cluster), 3);
    assert_eq!(command("upgrade"), "The cluster has version 3 already.\n");
    assert!(!command("status").contains("version"));

    cluster.reassign("t", 1, 2);
    cluster.create_topic("u", &[1], &[]);
    cluster.produce("u", 0, &numbers(0..1));
    cluster.reassign("u", 0, 2);
    assert!(has_object_of_version_2(&cluster));
    assert!(files_below(cluster.store()).iter().any(|path| is_adopted(path)));
    (0..2).for_each(|partition| assert_has_numbers(&cluster, partition, 3));
}

#[test]
fn a_recovery_keeps_the_version() {
    for version in [2, 3] {
        let mut cluster = TestCluster::with_version(version, 1, &[]);
        cluster.crash_all();
        cluster.etcd.restore(&Default::default());
        let settings = cluster.location().map(|(key, value)| format!("--set={key}={value}"));
        run(&["cluster", "recover", "--brokers-are-stopped", &settings[0], &settings[1]]).unwrap();
        assert_eq!(state_format(&cluster), version);
    }
}
