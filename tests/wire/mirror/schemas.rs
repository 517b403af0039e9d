//! The schema registry on a mirrored `_schemas`.

use highwater_cli::CommandError;
use serde_json::Value;

use super::node::{Node, Settings, run, wait_for};

const GATEWAY: Settings = &[("highwater.gateway.listen", "127.0.0.1:0")];

fn schema(node: &Node, words: &str) -> Result<String, CommandError> {
    run(&format!("schema {words} --registry {}", node.gateway_url().unwrap()))
}

/// Registers a primitive Avro type under its own name, and returns the id.
fn register(node: &Node, kind: &str) -> Result<Value, CommandError> {
    let path = node.files.path().join("schema.avsc");
    std::fs::write(&path, format!("\"{kind}\"")).unwrap();
    let output = schema(node, &format!("register {kind} {} --output json", path.display()))?;
    Ok(output.parse::<Value>().unwrap()["id"].take())
}

fn await_subjects_of(mirror: &Node, source: &Node) {
    let listed = schema(source, "list").unwrap();
    wait_for(|| schema(mirror, "list").ok(), |found| found.as_ref() == Some(&listed));
}

#[test]
fn schemas_keep_their_ids_and_the_registry_is_read_only_with_their_topic() {
    let source = Node::start(GATEWAY);
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", GATEWAY);
    let assert_read_only = || {
        let refusal = register(&mirror, "long").unwrap_err().to_string();
        assert!(refusal.contains("highwater mirror stop"), "{refusal}");
    };
    assert_read_only();
    register(&source, "int").unwrap();
    await_subjects_of(&mirror, &source);
    assert_read_only();
    register(&source, "string").unwrap();
    mirror.run("mirror stop");
    assert_eq!(register(&mirror, "string").unwrap(), 2);
    assert_eq!(register(&mirror, "long").unwrap(), 3);
}

#[test]
fn the_registry_forgets_a_schema_that_a_truncation_has_removed() {
    // The log ends before the registry's position afterwards, at it, or beyond it.
    for later in [&[][..], &["bytes"], &["bytes", "float"]] {
        let source = Node::start(GATEWAY);
        register(&source, "int").unwrap();
        let mirror = Node::mirror_of(source.bootstrap_servers(), "", GATEWAY);
        mirror.run("mirror stop");
        assert_eq!(register(&mirror, "long").unwrap(), 2);
        for kind in later {
            register(&source, kind).unwrap();
        }
        mirror.run("mirror start --truncate");
        mirror.await_copy_of(&source);
        await_subjects_of(&mirror, &source);
        mirror.run("mirror stop");
        mirror.crash_and_restart();
        let id = register(&mirror, "long").unwrap().as_u64().unwrap();
        assert!(id > 1 + later.len().max(1) as u64, "an id that has been issued is not used again");
    }
}

#[test]
fn a_failover_skips_the_ids_that_the_mirror_has_not_copied() {
    for copied in [&[][..], &["int"]] {
        let source = Node::start(GATEWAY);
        let mirror = Node::mirror_of(source.bootstrap_servers(), "", GATEWAY);
        for kind in copied {
            register(&source, kind).unwrap();
        }
        await_subjects_of(&mirror, &source);
        mirror.stop().unwrap();
        let missing = register(&source, "string").unwrap();
        source.crash().unwrap();
        mirror.restart().unwrap();
        mirror.run("mirror stop --force");
        assert!(register(&mirror, "long").unwrap().as_i64() > missing.as_i64());
    }
}
