//! Directories that startup rejects. The error must name the cause and the remedy, and no file may
//! change.

use std::fs;
use std::path::Path;

use highwater_app::{Preflight, StartArgs, start};
use highwater_config::{BrokerSettings, Sources, load};
use highwater_env::{Disk, Env};
use highwater_metadata::log::{BatchWriter, ControlRecord, Voter};
use highwater_metadata::records::{
    ConfigRecord, FeatureLevel, MetadataRecord, PartitionRecord, RegisterBroker, TopicRecord,
};
use highwater_types::{
    BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid,
};
use tempfile::TempDir;

use crate::support::contents::snapshot_directory;

const NODE: BrokerId = BrokerId::new(1);
const OTHER: BrokerId = BrokerId::new(2);
const HERE: DirectoryId = Uuid::from_bytes([3; 16]);
const ELSEWHERE: DirectoryId = Uuid::from_bytes([4; 16]);
const TOPIC: Uuid = Uuid::from_bytes([9; 16]);

/// Creates the directory of a cleanly shut down node with these metadata records.
fn node(records: Vec<MetadataRecord>) -> TempDir {
    node_with(&[ControlRecord::KraftVersion(1), voters(&[NODE])], records)
}

fn node_with(quorum: &[ControlRecord], records: Vec<MetadataRecord>) -> TempDir {
    let root = TempDir::new().unwrap();
    let mut batches =
        BatchWriter::new(Offset::ZERO, LeaderEpoch::new(1), Timestamp::new(1_700_000_000_000));
    batches.control(quorum);
    let values: Vec<Vec<u8>> =
        records.into_iter().map(|record| record.at_level(33).encode()).collect();
    batches.data(&values);
    fs::create_dir(root.path().join("__cluster_metadata-0")).unwrap();
    let log = root.path().join("__cluster_metadata-0/00000000000000000000.log");
    fs::write(log, batches.bytes()).unwrap();
    let meta =
        format!("version=1\ncluster.id=Z29sZGVuLWNsdXN0ZXItMQ\nnode.id=1\ndirectory.id={HERE}\n");
    fs::write(root.path().join("meta.properties"), meta).unwrap();
    fs::write(root.path().join(".kafka_cleanshutdown"), r#"{"version":0,"brokerEpoch":5}"#)
        .unwrap();
    root
}

fn voters(ids: &[BrokerId]) -> ControlRecord {
    let voter = |id: &BrokerId| Voter {
        id: *id,
        directory_id: HERE,
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    };
    ControlRecord::Voters(ids.iter().map(voter).collect())
}

fn feature(name: &str, level: i16) -> MetadataRecord {
    MetadataRecord::FeatureLevel(FeatureLevel { name: name.to_owned(), level })
}

fn topic(name: &str) -> MetadataRecord {
    MetadataRecord::Topic(TopicRecord { name: name.to_owned(), topic_id: TOPIC })
}

fn partition(replica: BrokerId, directory: DirectoryId) -> MetadataRecord {
    MetadataRecord::Partition(PartitionRecord {
        partition: PartitionIndex::new(0),
        topic_id: TOPIC,
        replicas: vec![replica],
        isr: vec![replica],
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader: replica,
        leader_recovery_state: 0,
        leader_epoch: LeaderEpoch::new(0),
        partition_epoch: 0,
        directories: vec![directory],
        eligible_leader_replicas: None,
        last_known_elr: None,
    })
}

fn registration(log_dirs: Vec<DirectoryId>) -> MetadataRecord {
    MetadataRecord::RegisterBroker(RegisterBroker {
        broker_id: NODE,
        is_migrating_zk_broker: false,
        incarnation_id: Uuid::from_bytes([5; 16]),
        broker_epoch: 4,
        endpoints: Vec::new(),
        features: Vec::new(),
        rack: None,
        fenced: true,
        in_controlled_shutdown: false,
        log_dirs,
        cordoned_log_dirs: None,
    })
}

fn settings(directories: &[&Path], more: &[(&str, &str)]) -> BrokerSettings {
    let listed: Vec<&str> = directories.iter().map(|path| path.to_str().unwrap()).collect();
    let mut flags = vec![
        ("log.dirs".to_owned(), listed.join(",")),
        ("listeners".to_owned(), "PLAINTEXT://127.0.0.1:0".to_owned()),
    ];
    flags.extend(more.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    let sources = Sources { flags, host_name: "here".to_owned(), ..Sources::default() };
    load(sources).unwrap().settings
}

/// Returns the startup error. Asserts that the preflight check and a real startup fail with the
/// same error and modify nothing.
fn startup_error(directories: &[&Path], more: &[(&str, &str)]) -> String {
    let before: Vec<_> = directories.iter().map(|path| snapshot_directory(path)).collect();
    let settings = settings(directories, more);
    let looked = Preflight::read(&Env::system(), settings.clone()).unwrap_err().to_string();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let started = runtime.block_on(start(StartArgs { env: Env::system(), settings }));
    assert_eq!(started.unwrap_err().to_string(), looked);
    let after: Vec<_> = directories.iter().map(|path| snapshot_directory(path)).collect();
    assert!(after == before, "a rejected directory was modified: {looked}");
    looked
}

#[track_caller]
fn assert_contains_all(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "{word:?} is missing: {text}");
    }
}

#[test]
fn acls_are_rejected_unless_unenforced_acls_are_allowed() {
    let golden = crate::support::golden::Golden::unpack("clean-4.4", "data.tar.gz");
    let text = startup_error(&[golden.root()], &[]);
    assert_contains_all(
        &text,
        &["4 ACLs", "highwater.allow.unenforced.acls=true", "nothing was changed"],
    );
    let open = settings(&[golden.root()], &[("highwater.allow.unenforced.acls", "true")]);
    Preflight::read(&Env::system(), open).unwrap();
}

#[test]
fn a_quorum_of_several_controllers_is_rejected() {
    let root = node_with(
        &[ControlRecord::KraftVersion(1), voters(&[NODE, OTHER])],
        vec![feature("metadata.version", 33)],
    );
    let text = startup_error(&[root.path()], &[]);
    assert_contains_all(&text, &["controllers 1, 2", "remove-controller"]);
}

#[test]
fn an_unknown_kraft_version_is_rejected() {
    let root = node_with(
        &[ControlRecord::KraftVersion(2), voters(&[NODE])],
        vec![feature("metadata.version", 33)],
    );
    assert_contains_all(&startup_error(&[root.path()], &[]), &["kraft.version is at level 2"]);
}

#[test]
fn a_zookeeper_mode_directory_is_rejected() {
    let root = TempDir::new().unwrap();
    fs::create_dir(root.path().join("orders-0")).unwrap();
    fs::write(root.path().join("meta.properties"), "version=0\nbroker.id=1\ncluster.id=x\n")
        .unwrap();
    assert_contains_all(
        &startup_error(&[root.path()], &[]),
        &["ZooKeeper", "migrate the cluster to KRaft"],
    );
}

#[test]
fn topics_with_tiered_storage_are_rejected() {
    for value in ["true", "True", " TRUE "] {
        let on = MetadataRecord::Config(ConfigRecord {
            resource_type: 2,
            resource_name: "orders".to_owned(),
            name: "remote.storage.enable".to_owned(),
            value: Some(value.to_owned()),
        });
        let root =
            node(vec![feature("metadata.version", 33), topic("orders"), partition(NODE, HERE), on]);
        assert_contains_all(
            &startup_error(&[root.path()], &[]),
            &["orders", "remote.storage.enable=false"],
        );
    }
}

#[test]
fn feature_levels_of_a_newer_kafka_are_rejected() {
    for (name, level) in [("metadata.version", 34), ("share.version", 3), ("nine.lives", 1)] {
        let root = node(vec![feature("metadata.version", 33), feature(name, level)]);
        let text = startup_error(&[root.path()], &[]);
        assert_contains_all(&text, &[&format!("{name} at level {level}"), "kafka-features.sh"]);
    }
}

#[test]
fn a_metadata_version_below_the_minimum_is_rejected() {
    let root = node(vec![feature("metadata.version", 6)]);
    assert_contains_all(&startup_error(&[root.path()], &[]), &["level 6", "Kafka 3.9"]);
}

#[test]
fn partitions_assigned_to_other_brokers_are_rejected() {
    let root = node(vec![feature("metadata.version", 33), topic("orders"), partition(OTHER, HERE)]);
    assert_contains_all(
        &startup_error(&[root.path()], &[]),
        &["orders-0", "kafka-reassign-partitions.sh"],
    );
}

#[test]
fn partitions_in_an_unconfigured_log_directory_are_rejected() {
    let root = node(vec![
        feature("metadata.version", 33),
        registration(vec![HERE, ELSEWHERE]),
        topic("orders"),
        partition(NODE, ELSEWHERE),
    ]);
    let text = startup_error(&[root.path()], &[]);
    assert_contains_all(&text, &["orders-0", &ELSEWHERE.to_string(), "log.dirs"]);
    // The remedy: with an empty directory in place of the missing one, the node starts.
    let empty = TempDir::new().unwrap();
    let both = settings(&[root.path(), empty.path()], &[]);
    Preflight::read(&Env::system(), both).unwrap();
}

#[test]
fn a_mismatched_node_id_or_cluster_id_is_rejected() {
    let root = node(vec![feature("metadata.version", 33)]);
    let text = startup_error(&[root.path()], &[("node.id", "7")]);
    assert_contains_all(&text, &["node.id=1", "configured as 7"]);
    let text = startup_error(&[root.path()], &[("highwater.cluster.id", "another")]);
    assert_contains_all(&text, &["cluster.id=Z29sZGVuLWNsdXN0ZXItMQ", "another"]);
    let other = node(vec![feature("metadata.version", 33)]);
    let meta = format!("version=1\ncluster.id=another\nnode.id=1\ndirectory.id={ELSEWHERE}\n");
    fs::write(other.path().join("meta.properties"), meta).unwrap();
    assert_contains_all(&startup_error(&[root.path(), other.path()], &[]), &["cluster.id=another"]);
}

#[test]
fn partitions_without_a_metadata_log_are_rejected() {
    let data = TempDir::new().unwrap();
    let meta = format!(
        "version=1\ncluster.id=Z29sZGVuLWNsdXN0ZXItMQ\nnode.id=1\ndirectory.id={ELSEWHERE}\n"
    );
    fs::write(data.path().join("meta.properties"), meta).unwrap();
    fs::create_dir(data.path().join("orders-0")).unwrap();
    let empty = TempDir::new().unwrap();
    let text = startup_error(&[empty.path(), data.path()], &[]);
    assert_contains_all(&text, &["no metadata log", "orders-0", "metadata.log.dir"]);
}

#[test]
fn a_directory_locked_by_another_process_is_rejected() {
    let root = node(vec![feature("metadata.version", 33)]);
    let files = Disk;
    let held = highwater_env::FileSystem::lock(&files, &root.path().join(".lock")).unwrap();
    let text = startup_error(&[root.path()], &[]);
    assert_contains_all(&text, &["in use"]);
    drop(held);
}

/// Kafka instead generates a new id for `meta.properties` and then waits forever.
#[test]
fn a_lost_directory_id_is_taken_from_the_quorum() {
    let root = node(vec![feature("metadata.version", 33)]);
    let meta = root.path().join("meta.properties");
    fs::write(&meta, "version=1\ncluster.id=Z29sZGVuLWNsdXN0ZXItMQ\nnode.id=1\n").unwrap();
    let preflight = Preflight::read(&Env::system(), settings(&[root.path()], &[])).unwrap();
    let claimed = preflight.claim(&Env::system()).unwrap();
    assert_eq!(claimed.directories[0].directory_id(), HERE);
    assert!(fs::read_to_string(meta).unwrap().contains(&HERE.to_string()));
}
