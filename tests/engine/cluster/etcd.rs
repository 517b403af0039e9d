//! Ordinary operations of etcd do not stop a broker.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{Cluster, empty_node};
use crate::tiering::commands::run;

#[test]
fn a_broker_joins_again_whichever_member_is_down() {
    for is_first in [true, false] {
        let mut cluster = Cluster::new(&[]);
        // Nothing is read from its connections, which are closed at once.
        let down = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut urls = [format!("http://{}", down.local_addr().unwrap()), cluster.etcd.url()];
        std::thread::spawn(move || down.incoming().for_each(drop));
        urls.rotate_left(usize::from(!is_first));
        cluster.settings = vec![("highwater.etcd", urls.join(",").leak())];
        let mut node = cluster.start();
        node.create(&[]);
        node.produce(1);
        node.stop();
        cluster.try_start(&mut node).unwrap();
        node.assert_whole_from(0);
    }
}

#[test]
fn a_login_can_be_deployed_before_authentication_is_enabled() {
    let login = [("highwater.etcd.username", "broker"), ("highwater.etcd.password", "secret")];
    Cluster::new(&login).try_start(&mut empty_node()).unwrap();
}

#[test]
fn a_full_etcd_fails_only_the_changes_of_the_metadata() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    cluster.etcd.set_full(true);
    leader.produce(1);
    let address = leader.running().bootstrap_servers();
    let create = || run(&["topic", "create", "u", "--broker", &address]);
    let refusal = create().unwrap_err();
    assert!(refusal.contains("etcdctl alarm disarm"), "{refusal}");
    leader.produce(1);

    cluster.etcd.set_full(false);
    create().unwrap();
    leader.wait_until("etcd has the end", || {
        cluster.etcd.backup().values().any(|value| value.contains("confirmedEnd"))
    });
    cluster.replace(&leader).assert_whole_from(0);
}

#[test]
fn a_broker_of_a_large_cluster_reacts_to_changes_at_its_share_of_a_fixed_rate() {
    let cluster = Cluster::new(&[]);
    let leader = cluster.start();
    for id in 101..200 {
        let wal = format!("wal/{:016x}-{id:016x}", 1);
        let member = json!({ "wal": wal, "lease": id, "peer": "" });
        cluster.etcd.put(&format!("live/{id}"), &member.to_string());
    }
    let time_of = |reactions| {
        let started = Instant::now();
        let end = cluster.etcd.watches() + reactions;
        leader.wait_until("it has reacted", || {
            cluster.etcd.put("unknown", "");
            cluster.etcd.watches() >= end
        });
        started.elapsed()
    };
    // Afterwards it knows of all brokers.
    time_of(2);
    // A hundred brokers share 500 reactions a second.
    assert!(time_of(4) >= 3 * Duration::from_millis(200));
}
