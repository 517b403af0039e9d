//! Startups that must be refused with a remedy, and without any change.

use std::fs;
use std::path::PathBuf;

use super::{Cluster, SHORT_LOG, empty_node, is_summary};
use crate::support::contents::snapshot_directory;
use crate::tiering::commands::word;
use crate::tiering::node::Node;

/// Returns an object's new content, or `None` to delete it.
type Damage = fn(&[u8]) -> Option<Vec<u8>>;

/// A cluster whose leader has written twelve records to the log, and has stopped.
fn stopped_cluster() -> (Cluster, Node) {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[("internal.segment.bytes", "100000")]);
    leader.produce(12);
    leader.stop_without_summary();
    (cluster, leader)
}

#[track_caller]
fn assert_refused(cluster: &Cluster, mut node: Node, remedy: &str) {
    let contents = |node: &Node| {
        (snapshot_directory(node.root.path()), cluster.objects(""), cluster.etcd.backup())
    };
    let before = contents(&node);
    let refusal = cluster.try_start(&mut node).unwrap_err();
    assert!(refusal.contains(remedy), "{refusal}");
    assert!(contents(&node) == before, "something was changed");
}

#[test]
fn the_directory_of_a_single_node_is_never_emptied() {
    let mut node = empty_node();
    node.start_with(&[]).unwrap();
    node.stop();
    assert_refused(&Cluster::new(&[]), node, "holds the data of a single node");
}

#[test]
fn a_single_node_does_not_start_on_the_directory_of_a_cluster() {
    let (_cluster, mut node) = stopped_cluster();
    let refusal = node.start_with(&[]).unwrap_err();
    assert!(refusal.contains("the cache of a broker in a cluster"), "{refusal}");
}

#[test]
fn etcd_and_the_store_must_belong_together() {
    let (own, _) = stopped_cluster();
    let (other, _) = stopped_cluster();
    let empty_store = Cluster::new(&[]);
    empty_store.etcd.restore(&own.etcd.backup());
    assert_refused(&empty_store, empty_node(), "Correct the URL");
    own.etcd.restore(&other.etcd.backup());
    assert_refused(&own, empty_node(), "it belongs to the cluster");
    own.etcd.restore(&Default::default());
    assert_refused(&own, empty_node(), "highwater cluster recover");
}

#[test]
fn a_broker_with_a_copy_of_the_store_does_not_join() {
    let mut cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    let copy = cluster.root.path().join("copy");
    for object in cluster.objects("") {
        let target = copy.join(object.strip_prefix(cluster.store()).unwrap());
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        fs::copy(object, target).unwrap();
    }
    leader.produce(1);
    let url: &str = format!("file://{}", copy.display()).leak();
    cluster.settings = vec![("highwater.store", url), ("node.id", "7")];
    let refusal = cluster.try_start(&mut empty_node()).unwrap_err();
    assert!(refusal.contains("If this store is a copy"), "{refusal}");
    leader.produce(1);
    cluster.settings.clear();
    cluster.replace(&leader).assert_whole_from(0);
}

#[test]
fn a_single_node_and_a_cluster_do_not_share_a_store() {
    let (cluster, _) = stopped_cluster();
    let [(key, url), _] = cluster.location();
    let refusal = empty_node().start_with(&[(key, &url)]).unwrap_err();
    assert!(refusal.contains("it belongs to a cluster"), "{refusal}");

    let cluster = Cluster::new(&[]);
    let [(key, url), _] = cluster.location();
    empty_node().start_with(&[(key, &url)]).unwrap();
    assert_refused(&cluster, empty_node(), "highwater cluster migrate");
}

#[test]
fn a_store_without_its_marker_serves_only_its_own_cluster() {
    let (cluster, leader) = stopped_cluster();
    let keys = cluster.etcd.backup();
    fs::remove_file(cluster.store().join("cluster")).unwrap();
    let wals = cluster.store().join("wal");
    let moved = cluster.store().join("moved");
    fs::rename(&wals, &moved).unwrap();
    cluster.etcd.restore(&Default::default());
    assert_refused(&cluster, empty_node(), "of another node or cluster");
    fs::rename(&moved, &wals).unwrap();
    cluster.etcd.restore(&keys);
    cluster.replace(&leader).assert_whole_from(0);
    assert!(cluster.store().join("cluster").exists());
}

#[test]
fn an_etcd_from_a_backup_is_refused() {
    let (cluster, leader) = stopped_cluster();
    let backup = cluster.etcd.backup();
    cluster.replace(&leader).stop();
    cluster.etcd.restore(&backup);
    assert_refused(&cluster, empty_node(), "restored from a backup");
}

#[test]
fn an_etcd_that_lacks_only_summaries_and_one_change_loses_nothing() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    let backup = cluster.etcd.backup();
    leader.create(&[]);
    leader.produce(200);
    leader.stop();
    cluster.etcd.restore(&backup);
    cluster.replace(&leader).assert_whole_from(0);
}

#[test]
fn an_etcd_that_lacks_only_a_fence_loses_nothing() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(5);
    let backup = cluster.etcd.backup_with_leases();
    cluster.etcd.expire_leases();
    cluster.etcd.hold_next_write("state");
    std::thread::scope(|scope| {
        let successor = scope.spawn(|| cluster.start());
        cluster.etcd.wait_until_holding();
        // The successor has closed the log. Now it is open again, and its broker seems to be alive.
        let mut keys = cluster.etcd.backup_with_leases();
        let revived = |(key, value): (String, String)| (key.replace("live/1", "live/9"), value);
        keys.extend(backup.into_iter().map(revived));
        cluster.etcd.restore(&keys);
        cluster.etcd.release();
        let mut successor = successor.join().unwrap();
        successor.produced.clone_from(&leader.produced);
        successor.assert_whole_from(0);
    });
}

#[test]
fn a_node_id_that_another_broker_keeps_is_refused() {
    let mut cluster = Cluster::new(&[("node.id", "4")]);
    let _first = cluster.start();
    cluster.settings.push(("highwater.etcd.lease.ms", "2000"));
    let refusal = cluster.try_start(&mut empty_node()).unwrap_err();
    assert!(refusal.contains("another running broker has node.id=4"), "{refusal}");
}

#[test]
fn a_lost_entry_of_the_metadata_log_is_refused() {
    let (cluster, _) = stopped_cluster();
    fs::remove_file(&cluster.objects("meta/")[1]).unwrap();
    let refusal = cluster.try_start(&mut empty_node()).unwrap_err();
    assert!(
        refusal.contains("meta/0000000000000002") && refusal.contains("does not exist"),
        "{refusal}"
    );
}

#[test]
fn a_lost_or_damaged_object_is_never_taken_for_the_end_of_the_log() {
    let (cluster, leader) = stopped_cluster();
    let objects = cluster.objects("wal/");
    let summary = objects.iter().find(|path| is_summary(path)).unwrap();
    let log = cluster.log_objects();
    let damages: [(&PathBuf, Damage, &str); 7] = [
        (summary, |_| None, "it does not exist"),
        (&log[2], |bytes| Some(bytes[..bytes.len() - 20].into()), "it is truncated"),
        (&log[1], |_| None, "it is lost"),
        (&log[log.len() - 3], |_| None, "its records were acknowledged"),
        (log.last().unwrap(), |_| None, "its records were acknowledged"),
        (
            log.last().unwrap(),
            |bytes| Some([&bytes[..90], b"?", &bytes[91..]].concat()),
            "checksum",
        ),
        (&log[0], |bytes| Some([&bytes[..7], &[4], &bytes[8..]].concat()), "newer release"),
    ];
    for (path, damage, cause) in damages {
        let intact = fs::read(path).unwrap();
        damage(&intact)
            .map_or_else(|| fs::remove_file(path), |bytes| fs::write(path, bytes))
            .unwrap();
        let image = cluster.start().broker().metadata.image();
        assert_eq!(image.topic("t").unwrap().partitions[0].leader.get(), -1, "{cause}");
        let refusal = cluster.run(&["export", word(&empty_node().data())]).unwrap_err();
        assert!(refusal.contains(cause), "{refusal}");
        fs::write(path, intact).unwrap();
        assert!(objects.iter().all(|path| path.exists()));
    }
    cluster.replace(&leader).assert_whole_from(0);
}

#[test]
fn the_end_of_a_log_is_recorded_without_a_clean_stop() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(1);
    leader.wait_until("etcd has the end", || {
        cluster.etcd.backup().values().any(|value| value.contains("confirmedEnd"))
    });
    cluster.log_objects().iter().for_each(|object| fs::remove_file(object).unwrap());
    let image = cluster.replace(&leader).broker().metadata.image();
    assert_eq!(image.topic("t").unwrap().partitions[0].leader.get(), -1);
}

#[test]
fn a_later_object_proves_the_loss_of_one_beyond_the_recorded_end() {
    let (cluster, _) = stopped_cluster();
    let mut keys = cluster.etcd.backup();
    for value in keys.values_mut() {
        let mut json: serde_json::Value = serde_json::from_str(value).unwrap();
        json.get_mut("confirmedEnd").into_iter().for_each(|end| *end = 1.into());
        *value = json.to_string();
    }
    cluster.etcd.restore(&keys);
    let log = cluster.log_objects();
    fs::remove_file(&log[log.len() - 3]).unwrap();
    let report = cluster.run(&["repair"]).unwrap();
    assert!(report.contains("t-0: offsets 9 to 9 are lost"), "{report}");
    let image = cluster.start().broker().metadata.image();
    assert_eq!(image.topic("t").unwrap().partitions[0].leader.get(), -1);
}

#[test]
fn incomplete_settings_name_what_is_missing() {
    let store = ("highwater.store", "file:///store");
    let etcd = ("highwater.etcd", "http://127.0.0.1:2379");
    let cases: [(&[(&str, &str)], &str); 4] = [
        (&[etcd], "set highwater.store"),
        (&[store, ("highwater.etcd", "127.0.0.1:2379")], "http://HOST:PORT"),
        (&[store, ("highwater.etcd", "http://user:secret@127.0.0.1:2379")], "http://HOST:PORT"),
        (&[store, etcd, ("highwater.etcd.username", "a")], "highwater.etcd.password"),
    ];
    for (flags, remedy) in cases {
        let flags = flags.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let sources = highwater_config::Sources { flags, ..Default::default() };
        let error = highwater_config::load(sources).unwrap_err().to_string();
        assert!(error.contains(remedy), "{error}");
    }
}
