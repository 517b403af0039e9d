//! A log that no longer continues what the registry has read.

use std::time::{Duration, Instant};

use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};
use serde_json::json;

use super::losses::delete_before;
use super::store::{EAGER_CLEANER, append, compact_away, start_with_topic};
use super::texts::line;
use super::{DELETABLE, connect, fixed, id_of, purge};

#[test]
fn a_tombstone_that_compaction_has_removed_before_it_was_read_takes_effect() {
    let (_broker, client) = start_with_topic(&EAGER_CLEANER);
    assert_eq!([id_of(&client, "doomed", &fixed(1)), id_of(&client, "kept", &fixed(2))], [1, 2]);
    append(&client, &line("doomed", 1, json!(null)));
    compact_away(&client, "doomed");
    assert_eq!(client.get("/subjects?deleted=true").ok(), json!(["kept"]));
}

/// A reload would drop the schema whose record is lost.
#[test]
fn the_removal_of_tombstones_that_were_read_causes_no_reload() {
    let (broker, client) = start_with_topic(&[("log.cleaner.delete.retention.ms", "0")]);
    assert_eq!(id_of(&client, "kept", &fixed(1)), 1);
    delete_before(&broker, -1);
    id_of(&client, "doomed", &fixed(2));
    purge(&client, "/subjects/doomed");
    let deadline = Instant::now() + Duration::from_secs(60);
    while client.read("_schemas", "offset=1").text().contains(r#""value":null"#) {
        assert!(Instant::now() < deadline, "not compacted");
        broker.compact("_schemas").unwrap();
    }
    id_of(&client, "next", &fixed(3));
    assert_eq!(id_of(&client, "kept", &fixed(1)), 1);
}

/// The new records follow without a gap, as after a truncation.
#[test]
fn a_log_without_the_last_record_that_was_read_is_loaded_again() {
    let (broker, client) = start_with_topic(&[]);
    assert_eq!([id_of(&client, "kept", &fixed(1)), id_of(&client, "gone", &fixed(2))], [1, 2]);
    append(&client, &line("gone", 1, json!({ "id": 1, "schemaType": "XML" })));
    broker.compact("_schemas").unwrap();
    assert_eq!(client.get("/subjects").ok(), json!(["kept"]));
    assert_eq!(id_of(&client, "next", &fixed(3)), 3);
}

#[test]
fn a_topic_that_has_replaced_the_old_one_is_read_from_its_start() {
    let (broker, client) = start_with_topic(&[DELETABLE]);
    id_of(&client, "old", &fixed(1));
    let request =
        DeleteTopicsRequest::default().with_topic_names(vec![TopicName("_schemas".into())]);
    let deleted = connect(&broker).call(5, &request.with_timeout_ms(60_000)).unwrap();
    assert_eq!(deleted.responses[0].error_code, 0);
    for (subject, id, schema) in [("a", 1, "\"int\""), ("b", 2, "\"long\"")] {
        append(&client, &line(subject, 1, json!({ "id": id, "schema": schema })));
    }
    assert_eq!(client.get("/subjects").ok(), json!(["a", "b"]));
    assert_eq!(client.get("/schemas/ids/1").ok()["schema"], "\"int\"");
}
