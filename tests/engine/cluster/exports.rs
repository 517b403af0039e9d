//! Exports of several running brokers.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use super::transactions::{self, Outcome, Producer, Version, committed_through};
use super::{SHORT_LOG, empty_node};
use crate::support::cluster::TestCluster;
use crate::support::scheduling::Message;
use crate::tiering::commands::{run, word};
use crate::tiering::node::Node;

const NO_DELAY: (&str, &str) = ("log.segment.delete.delay.ms", "0");

/// Returns a running single node. `location` has the settings of the cluster.
fn export(location: &[(&str, String); 2]) -> Result<Node, String> {
    let [store, etcd] = location.each_ref().map(|(key, value)| format!("--set={key}={value}"));
    let mut node = empty_node();
    run(&["cluster", "export", word(&node.data()), &store, &etcd])?;
    node.start_with(&[]).unwrap();
    Ok(node)
}

#[test]
fn exports_beside_transactions_have_each_one_whole_and_all_that_were_acknowledged() {
    let cluster = transactions::start(&[SHORT_LOG, NO_DELAY]);
    let acknowledged = AtomicUsize::new(0);
    let is_done = AtomicBool::new(false);
    let exports = thread::scope(|scope| {
        scope.spawn(|| {
            let mut producer = Producer::init(&cluster, Version::Two);
            for number in (0..).take_while(|_| !is_done.load(Ordering::Acquire)) {
                producer.write(&cluster, &number.to_string());
                producer.end(&cluster, Outcome::Commit);
                acknowledged.store(number + 1, Ordering::Release);
            }
        });
        let exports = [1, 10, 20, 30].map(|count| {
            cluster.wait_until("transactions commit", || {
                acknowledged.load(Ordering::Acquire) >= count
            });
            (acknowledged.load(Ordering::Acquire), export(&cluster.location()))
        });
        is_done.store(true, Ordering::Release);
        exports
    });
    for (acknowledged, node) in exports {
        let node = node.unwrap();
        transactions::abort_open(&node);
        let read = |partition| committed_through(node.connect(), partition);
        node.wait_until("the markers are written", || (0..3).all(|index| read(index).is_some()));
        let count = read(0).unwrap().len().max(acknowledged);
        let expected = Some(Vec::from_iter((0..count).map(|number| number.to_string())));
        assert_eq!([0, 1, 2].map(read), [(); 3].map(|()| expected.clone()));
    }
}

#[test]
fn a_slow_export_has_nothing_that_was_written_moved_or_deleted_after_it_began() {
    let mut cluster = TestCluster::start(3, &[SHORT_LOG, NO_DELAY]);
    cluster.create_topic("t", &[1, 2, 3], &[]);
    let produce = |cluster: &TestCluster| {
        for partition in (0..3).cycle().take(30) {
            cluster.produce("t", partition, &[Message::new("x".repeat(1_000))]);
        }
    };
    produce(&cluster);
    let cuts = [1, 2, 3].map(|id| format!("cut/{}", cluster.wal_of(id)));
    let held = cuts[0].clone();
    cluster.etcd.hold_writes(move |key, _| key == held);
    let location = cluster.location();
    let exporting = thread::spawn(move || export(&location));
    cluster.etcd.wait_until_holding();
    produce(&cluster);
    cluster.reassign("t", 1, 3);
    produce(&cluster);
    cluster.etcd.release();
    let node = exporting.join().unwrap().unwrap();
    let counts = [0, 1, 2].map(|partition| node.connect().read_all("t", partition).unwrap().len());
    // A summary just before the key makes the export start over.
    assert!(counts == [10; 3] || counts == [30; 3], "{counts:?}");
    assert_eq!(cluster.etcd.get("export"), None);
}

#[test]
fn an_unfinished_export_is_used_by_no_node_and_no_other_export() {
    let cluster = TestCluster::start(2, &[]);
    cluster.etcd.hold_writes(|key, value| key == "export" && value.contains("true"));
    let [store, etcd] = cluster.location().map(|(key, value)| format!("--set={key}={value}"));
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("export");
    let partial = parent.path().join("export.partial");
    let export = || run(&["cluster", "export", word(&directory), &store, &etcd]);
    thread::scope(|scope| {
        let first = scope.spawn(export);
        cluster.etcd.wait_until_holding();
        let refusals = [export(), run(&["check", "--data-dir", word(&partial)])];
        cluster.etcd.release();
        first.join().unwrap().unwrap();
        let [second, check] = refusals.map(Result::unwrap_err);
        assert!(second.contains("in use by another") && !second.contains("remove"), "{second}");
        assert!(check.contains("would refuse to start"), "{check}");
    });
    assert!(!partial.exists());
}

#[test]
fn an_export_fails_if_its_key_has_been_gone() {
    let cluster = TestCluster::start(2, &[]);
    cluster.etcd.hold_writes(|key, value| key == "export" && value.contains("true"));
    let location = cluster.location();
    let exporting = thread::spawn(move || export(&location).map(drop));
    cluster.etcd.wait_until_holding();
    cluster.etcd.delete("export");
    cluster.etcd.release();
    let error = exporting.join().unwrap().unwrap_err();
    assert!(error.contains("lost its lease"), "{error}");
}
