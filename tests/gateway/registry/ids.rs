//! No id stands for two schemas: in two contexts, across a restore, or in two clusters.

use std::collections::BTreeSet;
use std::path::Path;

use highwater::testing::TestBroker;
use serde_json::json;

use super::losses::lose;
use super::store::dump;
use super::{DELETABLE, avro, fixed, id_of, purge, put, register, with};
use crate::client::{Client, base64};
use crate::process::{run_command, run_failing, run_failing_with};
use crate::start;

fn import(client: &Client, subject: &str, size: usize, id: i32) {
    put(client, &format!("/mode/{subject}"), json!({ "mode": "IMPORT" })).ok();
    register(client, subject, &with(fixed(size), "id", id)).ok();
}

fn back_up(broker: &TestBroker, archive: &Path) {
    let [archive, directory] = [archive, broker.data_dir()].map(|path| path.to_str().unwrap());
    run_command(&["backup", archive, "--data-dir", directory], "");
}

fn restore(broker: &TestBroker, archive: &Path) {
    broker.stop().unwrap();
    let [archive, directory] = [archive, broker.data_dir()].map(|path| path.to_str().unwrap());
    std::fs::remove_dir_all(directory).unwrap();
    run_command(&["restore", archive, "--data-dir", directory], "");
    broker.restart().unwrap();
}

#[test]
fn no_context_gets_an_id_that_another_one_has_or_had() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, "a", &fixed(1)), 1);
    assert_eq!(id_of(&client, ":.lab:a", &fixed(2)), 2);
    purge(&client, "/subjects/:.lab:a");
    assert_eq!(id_of(&client, "b", &fixed(3)), 3);
    assert_eq!(id_of(&client, ":.lab:victim", &fixed(4)), 4);
    lose(&broker, &client, "victim");
    assert!(id_of(&client, "c", &fixed(5)) > 4);
}

#[test]
fn an_id_that_several_contexts_have_needs_something_that_selects_one() {
    let (_broker, client) = start(&[]);
    assert_eq!(id_of(&client, "own-value", &fixed(1)), 1);
    assert_eq!(id_of(&client, "alone-value", &fixed(2)), 2);
    import(&client, ":.lab:other-value", 3, 1);
    for (query, size) in [
        ("1", 1),
        ("1?subject=own-value", 1),
        ("1?subject=other-value", 3),
        ("2?subject=copy-value", 2),
    ] {
        let schema = client.get(&format!("/schemas/ids/{query}")).ok()["schema"].take();
        assert!(schema.as_str().unwrap().contains(&format!(r#""size":{size}"#)), "{query}");
    }
    assert_eq!(client.get("/schemas/ids/1?subject=copy-value").error(), (404, 40403));
    purge(&client, "/subjects/:.lab:other-value");
    assert_eq!(client.get("/schemas/ids/1?subject=other-value").error(), (404, 40403));
}

#[test]
fn each_restore_skips_the_ids_that_were_issued_after_the_backup() {
    for (defaults, has_schemas) in [("kafka", true), ("safe", true), ("safe", false)] {
        let (broker, client) = start(&[("highwater.defaults", defaults)]);
        let mut issued = BTreeSet::from_iter(has_schemas.then(|| id_of(&client, "a", &fixed(1))));
        let archive = tempfile::TempDir::new().unwrap();
        let archive = archive.path().join("backup.tar.zst");
        back_up(&broker, &archive);
        assert!(issued.insert(id_of(&client, "b", &fixed(2))));
        assert_eq!(id_of(&client, ":.lab:b", &fixed(3)) == 1, defaults == "kafka");
        for _ in 0..2 {
            restore(&broker, &archive);
            let first = id_of(&client, "b", &fixed(4));
            assert!(first > 1_000_000 && issued.insert(first), "{first} in {issued:?}");
            broker.restart().unwrap();
            assert_eq!(id_of(&client, "c", &fixed(5)), first + 1, "the gap is skipped once");
            assert!(id_of(&client, ":.lab:b", &fixed(6)) >= first);
        }
    }
}

#[test]
fn the_topic_is_deleted_only_if_that_is_allowed() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, "a", &fixed(1)), 1);
    let delete = ["topic", "delete", "_schemas", "-b", broker.bootstrap_servers()];
    let (code, error) = run_failing(&delete);
    assert!(code == Some(1) && error.contains("highwater.schema.topic.deletable"), "{error}");
    assert_eq!(id_of(&client, "b", &fixed(2)), 2);

    let (broker, client) = start(&[DELETABLE]);
    id_of(&client, "a", &fixed(1));
    run_command(&["topic", "delete", "_schemas", "-b", broker.bootstrap_servers()], "");
}

#[test]
fn the_commands_use_the_registry_of_another_cluster_only_if_it_is_given() {
    let (local, local_client) = start(&[]);
    let (remote, remote_client) = start(&[]);
    id_of(&local_client, "t-value", &avro(json!("int")));
    remote_client.produce("t", json!([{ "value": base64(b"\0\0\0\0\x01\x0e") }])).ok();
    let url = format!("http://{}", local.gateway_address().unwrap());
    let variables = [("HIGHWATER_GATEWAY_URL", url.as_str())];
    for command in [["consume", "t", "--decode"], ["schema", "get", "t-value"]] {
        let other = [&command[..], &["-b", remote.bootstrap_servers()]].concat();
        let (code, error) = run_failing_with(&other, &variables);
        assert!(code == Some(1) && error.contains("belongs to the cluster"), "{error}");
        run_command(&[&other[..], &["--registry", &url]].concat(), "");
        let own = [&command[..], &["-b", local.bootstrap_servers()]].concat();
        assert_eq!(run_failing_with(&own, &variables).0, Some(0));
    }
    assert_eq!(run_failing_with(&["schema", "list"], &variables).0, Some(0));
}

#[test]
fn a_gap_and_the_confirmation_of_a_level_keep_their_records() {
    let (broker, client) = start(&[("highwater.schema.id.gap", "500")]);
    put(&client, "/mode/victim", json!({ "mode": "READONLY" })).ok();
    lose(&broker, &client, "victim");
    assert_eq!(id_of(&client, "a", &fixed(1)), 502);
    put(&client, "/config/a", json!({ "compatibility": "NONE" })).ok();
    let stored = dump(&client);
    for line in include_str!("../../golden/schema-registry/id-gap-and-level-v1.tsv").lines() {
        assert!(stored.contains(line), "{line} in {stored}");
    }
}
