//! The commands that read the object store or report on it.

use std::fs;
use std::path::Path;
use std::process::Command;

use highwater_metadata::ConfigResource;
use highwater_types::TopicName;
use kafka_protocol::messages::InitProducerIdRequest;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::node::{DELETE_DELAY_MS, Node};
use crate::support::contents::snapshot_directory;
use crate::support::data_directories::DataDirectories;

pub fn run(words: &[&str]) -> Result<String, String> {
    crate::support::commands::run(words).map_err(|error| error.to_string())
}

pub fn word(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Asserts that the stopped node has all segments on its disk, and serves them without a store.
fn assert_local(node: &mut Node) {
    let segments = Vec::from_iter(node.files(".log").iter().map(|path| fs::read(path).unwrap()));
    assert_eq!(segments, Vec::from_iter(node.produced.chunks(4).map(<[_]>::concat)));
    assert!(node.files("highwater-tier").is_empty());
    node.start_with(&[]).unwrap();
    node.assert_whole_from(0);
}

#[test]
fn a_backup_includes_remote_segments_and_restores_a_local_directory() {
    let node = Node::on_real_disk().offloaded();
    let archive = node.root.path().join("backup.tar.zst");
    run(&["backup", word(&archive), "--data-dir", word(&node.data())]).unwrap();

    let mut restored = Node::stopped(TempDir::new().unwrap(), None);
    restored.produced.clone_from(&node.produced);
    run(&["restore", word(&archive), "--data-dir", word(&restored.data())]).unwrap();
    let refusal = restored.start_with(&[("highwater.store", &node.store_url())]).unwrap_err();
    assert!(refusal.contains("use an empty prefix"), "{refusal}");
    assert_local(&mut restored);
}

pub fn new_producer_id(node: &Node) -> i64 {
    let response = node.call(4, &InitProducerIdRequest::default().with_transactional_id(None));
    assert_eq!(response.error_code, 0);
    response.producer_id.0
}

#[test]
fn no_restore_issues_a_producer_id_of_the_original_or_of_another_restore() {
    let node = Node::on_real_disk().filled(&[]);
    let archive = node.root.path().join("backup.tar.zst");
    run(&["backup", word(&archive), "--data-dir", word(&node.data())]).unwrap();
    let mut issued = vec![new_producer_id(&node)];
    for _ in 0..2 {
        let restored = Node::stopped(TempDir::new().unwrap(), None);
        run(&["restore", word(&archive), "--data-dir", word(&restored.data())]).unwrap();
        let id = new_producer_id(&restored.started());
        assert!(!issued.contains(&id), "{id} is in {issued:?}");
        issued.push(id);
    }
}

#[test]
fn a_copy_of_the_directory_only_reads_the_store_until_it_claims_it() {
    let mut original = Node::on_real_disk().offloaded();
    original.stop();
    let url = original.store_url();
    let store = [("highwater.store", url.as_str())];
    let [mut deleting, mut moved] = [(); 2].map(|()| {
        let copy = Node::stopped(TempDir::new().unwrap(), None);
        let copied = Command::new("cp").arg("-a").arg(original.data()).arg(copy.data()).status();
        assert!(copied.unwrap().success());
        copy
    });
    deleting.start_with(&store).unwrap();
    run(&["topic", "delete", "t", "-b", &deleting.running().bootstrap_servers()]).unwrap();
    deleting.settle_after(DELETE_DELAY_MS);
    deleting.settle_after(DELETE_DELAY_MS);
    deleting.stop();
    assert_eq!(original.uploaded(), [0, 4, 8, 12]);

    run(&["tier", "claim", word(&moved.data())]).unwrap();
    moved.produced.clone_from(&original.produced);
    moved.start_with(&store).unwrap();
    moved.produce(4);
    moved.settle();
    moved.assert_whole_from(0);
    assert_eq!(original.uploaded(), [0, 4, 8, 12, 16]);
    let refusal = run(&["tier", "claim", word(&original.data())]).unwrap_err();
    assert!(refusal.contains("has changed it later"), "{refusal}");
}

#[test]
fn recall_restores_the_segments_empties_the_store_and_removes_the_configs() {
    let mut node = Node::on_real_disk().offloaded();
    node.stop();
    run(&["tier", "recall", word(&node.data())]).unwrap();
    assert!(node.objects().is_empty());
    assert_local(&mut node);
    let topic = ConfigResource::Topic(TopicName::new("t").unwrap());
    let configs = node.broker().metadata.image().overrides(&topic);
    assert_eq!(Vec::from_iter(configs.keys()), ["internal.segment.bytes", "retention.ms"]);
    node.stop();

    let for_kafka = TempDir::new().unwrap();
    fs::rename(node.data(), for_kafka.path()).unwrap();
    DataDirectories::from(for_kafka).check();
}

#[test]
fn recall_of_a_damaged_object_fails_and_removes_nothing() {
    let mut node = Node::on_real_disk().offloaded();
    node.stop();
    let objects = node.objects();
    let intact = fs::read(&objects[1]).unwrap();
    fs::write(&objects[1], [&intact[..300], &[!intact[300]], &intact[301..]].concat()).unwrap();
    let error = run(&["tier", "recall", word(&node.data())]).unwrap_err();
    assert!(error.contains("No record was removed"), "{error}");

    fs::write(&objects[1], intact).unwrap();
    run(&["tier", "recall", word(&node.data())]).unwrap();
    assert_local(&mut node);
}

#[test]
fn check_names_the_tiered_topics_without_reading_the_store() {
    let mut node = Node::on_real_disk().offloaded();
    node.stop();
    node.begin_outage();
    let report = run(&["check", "--json", word(&node.data())]).unwrap();
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["metadata"]["tieredTopics"], json!(["t"]));
    assert_eq!(report["remoteBytes"], node.produced[..16].concat().len());
    assert!(run(&["check", word(&node.data())]).unwrap().contains("highwater tier recall"));
}

#[test]
fn store_check_names_a_postgres_server_that_does_not_listen() {
    let address = "127.0.0.1:1";
    let url = format!("postgres://me@{address}/wal?sslmode=disable");
    let error = run(&["store", "check", &url]).unwrap_err();
    assert!(error.contains(&format!("{address}: Connection refused")), "{error}");
}

#[test]
fn store_check_passes_on_a_directory_and_leaves_nothing_in_it() {
    let directory = TempDir::new().unwrap();
    let url = format!("file://{}", word(directory.path()));
    assert!(run(&["store", "check", &url]).unwrap().contains("can hold tiered topics"));
    let error = run(&["store", "check", &format!("{url}/missing")]).unwrap_err();
    assert!(error.contains("create or mount the directory"), "{error}");
    assert!(snapshot_directory(directory.path()).values().all(Option::is_none));
}
