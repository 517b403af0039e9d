//! Every kind of state that the releases store is found again and can be used.
//! `fixtures/features.py` wrote it, with a clock so far ahead that nothing has expired.

use std::ops::RangeInclusive;
use std::path::Path;

use bytes::{Buf, BufMut};
use kafka_protocol::messages::{ApiKey, EndTxnRequest, TransactionalId};
use serde_json::{Value, json};

use crate::fixture;
use crate::http::Http;
use crate::stored_data::{
    TIMEOUT, array, read_expected, restore, stop, string, text, unpack, verify_contents,
};
use crate::support::process::{Process, command, run_command};
use crate::support::raw::Connection;

const RELEASES: [&str; 2] = ["01e01cd", "4bb4109"];

/// The fixtures have four schemas. A restore skips the ids that may have been issued since.
const NEXT_SCHEMA_ID: RangeInclusive<i64> = 5..=5;
const SKIPPED_SCHEMA_ID: RangeInclusive<i64> = 1_000_000..=18_000_000;

#[test]
fn a_cleanly_stopped_directory_opens() {
    for release in RELEASES {
        let data = unpack(release, "clean.tar.gz");
        assert_eq!(check(release, data.path())["batchesOnlyInJournal"], 0);
        verify(release, data.path(), unpack(release, "clean-store.tar.gz").path(), NEXT_SCHEMA_ID);
    }
}

#[test]
fn a_killed_directory_opens() {
    for release in RELEASES {
        let data = unpack(release, "killed.tar.gz");
        assert_eq!(check(release, data.path())["batchesOnlyInJournal"], 0);
        verify(release, data.path(), unpack(release, "killed-store.tar.gz").path(), NEXT_SCHEMA_ID);
    }
}

#[test]
fn batches_that_a_power_failure_left_only_in_the_journal_are_replayed() {
    for release in RELEASES {
        let data = unpack(release, "killed.tar.gz");
        let segment = data.path().join("journaled-0/00000000000000000000.log");
        std::fs::write(segment, "").expect("it is writable");
        assert_eq!(check(release, data.path())["batchesOnlyInJournal"], 3);
        verify(release, data.path(), unpack(release, "killed-store.tar.gz").path(), NEXT_SCHEMA_ID);
    }
}

#[test]
fn a_backup_is_restored_without_the_object_store() {
    for release in RELEASES {
        verify(
            release,
            restore(release).path(),
            tempfile::tempdir().expect("a directory").path(),
            SKIPPED_SCHEMA_ID,
        );
    }
}

fn check(release: &str, data: &Path) -> Value {
    let config = fixture(release, "server.properties");
    let report = run_command(&["check", text(data), "--config", text(&config), "--json"], "");
    serde_json::from_str(&report).expect("JSON")
}

/// The later startups read what this version wrote over the release's files.
fn verify(release: &str, data: &Path, store: &Path, next_schema_id: RangeInclusive<i64>) {
    let expected = read_expected(release);
    let broker = start(release, data, store, "PLAINTEXT");
    verify_state(release, &broker, &expected);
    stop(broker);

    let broker = start(release, data, store, "SASL_PLAINTEXT");
    verify_logins(&broker, &expected["features"]["token"]);
    stop(broker);

    let broker = start(release, data, store, "PLAINTEXT");
    verify_state(release, &broker, &expected);
    resume_work(&broker, next_schema_id);
    commit_prepared(&broker, string(&expected["features"]["prepared"]));
    stop(broker);
}

fn start(release: &str, data: &Path, store: &Path, protocol: &str) -> Process {
    let config = std::fs::read_to_string(fixture(release, "server.properties")).expect("a fixture");
    let config = format!(
        "{config}highwater.store=file://{}\nhighwater.gateway.listen=127.0.0.1:0\n\
         listener.security.protocol.map=PLAINTEXT:{protocol}",
        text(store),
    );
    let settings = config.lines().filter_map(|line| line.split_once('='));
    let variable =
        |key: &str| format!("HIGHWATER_DEFAULT_{}", key.replace('.', "_").to_uppercase());
    let settings: Vec<_> = settings.map(|(key, value)| (variable(key), value)).collect();
    let variables = settings.iter().map(|(name, value)| (name.as_str(), *value));
    Process::start(data, &Vec::from_iter(variables.chain([("RUST_LOG", "error")])))
}

fn verify_state(release: &str, broker: &Process, expected: &Value) {
    verify_contents(&broker.address().to_string(), expected);
    assert_eq!(run(broker, "consume fired"), "fired\n");
    assert_eq!(run(broker, "consume delayed"), "");
    assert_eq!(run(broker, "consume half --isolation read_committed"), "commit\n");
    assert_eq!(run(broker, "consume prepared --isolation read_committed"), "");
    let gateway = Http::of(broker, "gateway");
    let responses = std::fs::read(fixture(release, "responses.json")).expect("a fixture");
    let responses: Value = serde_json::from_slice(&responses).expect("JSON");
    for (path, wanted) in responses.as_object().expect("an object") {
        assert_includes(&gateway.get(path), wanted, path);
    }
    let acls = run(broker, "acl list");
    let acls = acls.lines().skip(1).map(|line| Vec::from_iter(line.split_whitespace()).join(" "));
    let created = [
        "Deny User:* * All Topic Literal fired",
        "Allow User:alice * Read Topic Literal fired",
        "Allow User:alice * Read Topic Prefixed job",
    ];
    assert_eq!(Vec::from_iter(acls), created);
}

/// Both the password and the token give the rights of alice, who may see one topic.
fn verify_logins(broker: &Process, token: &Value) {
    let list_topics = |login: &[&str], password: &str| {
        let mut command = command();
        command.args(["topic", "list", "--broker", &broker.address().to_string()]).args(login);
        let output = command.env("HIGHWATER_SASL_PASSWORD", password).output().expect("it runs");
        let topics = String::from_utf8_lossy(&output.stdout);
        assert!(topics.contains("jobs") && !topics.contains("fired"), "{output:?}");
    };
    list_topics(&["--sasl-user", "alice"], "secret");
    let user = format!("--sasl-user={}", string(&token["tokenId"]));
    list_topics(&[&user, "--sasl-delegation-token"], string(&token["hmac"]));
}

fn resume_work(broker: &Process, next_schema_id: RangeInclusive<i64>) {
    let gateway = Http::of(broker, "gateway");
    let post = |path: &str, body: Value, wanted: Value| {
        assert_includes(&gateway.request("POST", path, &body.to_string()).json(), &wanted, path);
    };
    post(
        "/api/v1/queues/workers/receive",
        json!({"topics": ["jobs"], "max_records": 4, "timeout": 60_000}),
        json!({"records": [{"value": {"data": "release"}, "delivery_count": 2}]}),
    );
    let schema = json!({"schema": "\"bytes\""}).to_string();
    let registered = gateway.request("POST", "/subjects/new/versions", &schema).json();
    assert!(
        registered["id"].as_i64().is_some_and(|id| next_schema_id.contains(&id)),
        "{registered}"
    );
    post(
        "/api/v1/half-messages/open/records",
        json!({"format": "text", "records": [{"topic": "half", "value": "more"}]}),
        json!({"records": 2}),
    );
    post("/api/v1/half-messages/open/commit", json!({}), json!({"state": "committed"}));
    let configs = run(broker, "topic configs __gateway_transactions");
    let is_set = |line: &str| line.split_whitespace().take(2).eq(["flush.messages", "1"]);
    assert!(configs.lines().any(is_set), "{configs}");
    let committed = run(broker, "consume half --isolation read_committed --follow --max 3");
    assert_eq!(committed, "commit\nopen\nmore\n");
}

/// `prepared` is the producer id and epoch that the application has stored in its database.
fn commit_prepared(broker: &Process, prepared: &str) {
    let address = broker.address().to_string();
    let mut connection = Connection::open(&address, TIMEOUT).expect("the port is open");
    // The codec library lacks version 6 of InitProducerId.
    let mut request = b"\x0atwo-phase".to_vec();
    request.put_i32(60_000);
    request.put_i64(-1);
    request.put_i16(-1);
    request.extend([1, 1, 0]); // Enable2Pc, KeepPreparedTxn and no tagged fields.
    let response = connection.call_raw(ApiKey::InitProducerId as i16, 6, &request);
    let mut response = response.expect("a response");
    let _throttle_time = response.get_i32();
    assert_eq!(response.get_i16(), 0, "the error code");
    let commit = EndTxnRequest::default()
        .with_transactional_id(TransactionalId("two-phase".into()))
        .with_producer_id(response.get_i64().into())
        .with_producer_epoch(response.get_i16())
        .with_committed(true);
    assert_eq!(format!("{}:{}", response.get_i64(), response.get_i16()), prepared);
    assert_eq!(connection.call(5, &commit).expect("a response").error_code, 0);
    let committed = run(broker, "consume prepared --isolation read_committed --follow --max 1");
    assert_eq!(committed, "prepared\n");
}

fn run(broker: &Process, line: &str) -> String {
    let address = broker.address().to_string();
    run_command(&Vec::from_iter(line.split(' ').chain(["--broker", &address])), "")
}

/// Like equality, except that the objects in `found` may have more fields.
fn assert_includes(found: &Value, wanted: &Value, place: &str) {
    match wanted {
        Value::Object(fields) => {
            for (name, field) in fields {
                assert_includes(&found[name], field, &format!("{place} {name}"));
            }
        }
        Value::Array(elements) => {
            assert_eq!(array(found).len(), elements.len(), "{place}: {found}");
            for (index, element) in elements.iter().enumerate() {
                assert_includes(&found[index], element, &format!("{place} {index}"));
            }
        }
        _ => assert_eq!(found, wanted, "{place}"),
    }
}
