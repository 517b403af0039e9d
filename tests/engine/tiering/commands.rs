//! The commands that read the object store or report on it.

use std::fs;
use std::path::Path;

use highwater_cli::CommandLine;
use highwater_metadata::ConfigResource;
use highwater_types::TopicName;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::node::Node;
use crate::support::contents::snapshot_directory;
use crate::support::data_directories::DataDirectories;

pub fn run(words: &[&str]) -> Result<String, String> {
    let line = CommandLine::try_parse_from(&[&["highwater"], words].concat()).unwrap();
    let mut output = Vec::new();
    line.command.unwrap().run(&mut output).map_err(|error| error.to_string())?;
    Ok(String::from_utf8(output).unwrap())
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
