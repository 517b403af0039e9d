//! Records of `_schemas` that are lost, and settings of the topic that would lose them.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use highwater::testing::{TestBroker, Topic};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, TopicName};
use serde_json::{Value, json};

use super::store::{append, dump, start_with_topic};
use super::texts::{SMALL_BUDGET, evict_texts, line};
use super::{SHARED_IDS, avro, connect, fixed, id_of, register, set_config, with};
use crate::client::Client;
use crate::process::{run_command, run_failing};
use crate::raw::Connection;
use crate::{builder, start};

const SKIPPED_IDS: &str = include_str!("../../golden/schema-registry/skipped-ids-v1.tsv");

pub(crate) const LOSS: &str = "records of _schemas are lost";
const LOST_SCHEMA: &str = "no longer has a readable record";

/// Repeats the probe, which a background task updates, until it has `text` or no longer has it.
#[track_caller]
pub(crate) fn await_probe(client: &Client, text: &str, is_expected: bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while probe(client).contains(text) != is_expected {
        assert!(Instant::now() < deadline, "{text}: {}", probe(client));
    }
}

/// The topic's policy must allow it.
pub(crate) fn delete_records(mut connection: Connection, offset: i64) {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
    let topic = DeleteRecordsTopic::default().with_name(TopicName("_schemas".into()));
    let topics = vec![topic.with_partitions(partitions)];
    let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(60_000);
    assert_eq!(connection.call(1, &request).unwrap().topics[0].partitions[0].error_code, 0);
}

pub(super) fn probe(client: &Client) -> String {
    client.get("/readyz").text().to_owned()
}

/// Deletes the records before `offset`, or all for -1.
pub(super) fn delete_before(broker: &TestBroker, offset: i64) {
    assert_eq!(set_config(broker, "_schemas", "cleanup.policy", "compact,delete"), 0);
    delete_records(connect(broker), offset);
    assert_eq!(set_config(broker, "_schemas", "cleanup.policy", "compact"), 0);
}

/// Changes a bit of the last occurrence of `text` in the first segment.
pub(super) fn flip_bit(data_dir: &Path, text: &str) {
    let path = data_dir.join("_schemas-0/00000000000000000000.log");
    let bytes = std::fs::read(&path).unwrap();
    let position = bytes.windows(text.len()).rposition(|window| window == text.as_bytes()).unwrap();
    // In place, because a running broker would notice that the file is shorter for a moment.
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[bytes[position] ^ 1], position as u64).unwrap();
}

fn check_notes(broker: &TestBroker) -> String {
    let report = run_command(&["check", broker.data_dir().to_str().unwrap(), "--json"], "");
    serde_json::from_str::<Value>(&report).unwrap()["notes"].to_string()
}

/// Restarts the broker without the batch that has the last occurrence of `text`.
pub(super) fn lose(broker: &TestBroker, client: &Client, text: &str) {
    lose_all(broker, client, &[text]);
}

/// Restarts the broker without the batches that have the last occurrences of `texts`.
pub(super) fn lose_all(broker: &TestBroker, client: &Client, texts: &[&str]) {
    append(client, "{\"keytype\":\"NOOP\",\"magic\":0}\tnull");
    broker.stop().unwrap();
    texts.iter().for_each(|text| flip_bit(broker.data_dir(), text));
    repair(broker);
}

/// Starts the stopped broker with empty batches in the place of the damaged ones.
pub(super) fn repair(broker: &TestBroker) {
    let directory = broker.data_dir().to_str().unwrap();
    run_command(&["repair", directory, "--drop-damaged", "--execute"], "");
    broker.restart().unwrap();
}

/// Registers the ids 1 to 3 at the offsets 0 to 2, and damages the last of them.
fn stopped_with_damage() -> (TestBroker, Client) {
    let (broker, client) = start(&[SHARED_IDS]);
    let ids = [("a", 1), ("b", 2), ("victim", 3)];
    assert_eq!(ids.map(|(subject, size)| id_of(&client, subject, &fixed(size))), [1, 2, 3]);
    append(&client, "{\"keytype\":\"NOOP\",\"magic\":0}\tnull");
    broker.stop().unwrap();
    flip_bit(broker.data_dir(), "victim");
    (broker, client)
}

/// Ids skip the lost one once, in every context, however often the broker restarts.
fn assert_id_3_is_skipped(broker: &TestBroker, client: &Client) {
    for id in 4..7 {
        broker.restart().unwrap();
        assert_eq!(id_of(client, &format!("s{id}"), &fixed(id)), id as i64);
        assert!(probe(client).contains(&format!("{LOSS} (offsets 2)")), "{}", probe(client));
    }
    assert_eq!(client.get("/schemas/ids/3").error(), (404, 40403));
    assert_eq!(id_of(client, ":.lab:s", &fixed(1)), 4);
}

#[test]
fn no_version_is_added_or_deleted_until_damage_is_repaired() {
    let (broker, client) = stopped_with_damage();
    broker.restart().unwrap();
    super::put(&client, "/mode/imported", json!({ "mode": "IMPORT" })).ok();
    for refused in [
        register(&client, "victim", &fixed(4)),
        register(&client, "victim", &fixed(1)),
        register(&client, "imported", &with(fixed(3), "id", 3)),
        super::remove(&client, "/subjects/a"),
        super::remove(&client, "/subjects/a/versions/1"),
    ] {
        assert_eq!(refused.error(), (422, 42205));
        assert!(refused.text().contains("highwater repair"), "{}", refused.text());
    }
    assert!(probe(&client).contains("highwater repair"), "{}", probe(&client));
    assert_eq!(id_of(&client, "a", &fixed(1)), 1);

    broker.stop().unwrap();
    repair(&broker);
    assert_eq!(id_of(&client, "victim", &fixed(4)), 4);
}

#[test]
fn the_id_of_a_record_that_a_repair_has_dropped_is_not_issued_again_but_can_be_imported() {
    let (broker, client) = stopped_with_damage();
    let directory = broker.data_dir().to_str().unwrap();
    run_command(&["repair", directory, "--drop-damaged", "--execute"], "");
    assert!(check_notes(&broker).contains(LOSS));
    assert_id_3_is_skipped(&broker, &client);
    assert!(dump(&client).contains(SKIPPED_IDS));

    broker.compact("_schemas").unwrap();
    broker.restart().unwrap();
    assert_eq!(id_of(&client, "next", &fixed(7)), 7);
    assert_eq!(id_of(&client, ":.other:s", &fixed(1)), 4);
    super::put(&client, "/mode/victim", json!({ "mode": "IMPORT" })).ok();
    assert_eq!(id_of(&client, "victim", &with(fixed(3), "id", 3)), 3);
}

#[test]
fn the_ids_of_deleted_records_are_not_issued_again() {
    let (broker, client) = start(&[]);
    let mut highest = 0;
    for (round, deleted_before) in [19, -1, -1].into_iter().enumerate() {
        for size in 20 * round..20 * (round + 1) {
            let id = id_of(&client, &format!("s{size}"), &fixed(size));
            assert!(id > highest, "{id} after {highest}");
            highest = id;
        }
        delete_before(&broker, deleted_before);
        broker.stop().unwrap();
        assert!(check_notes(&broker).contains(LOSS));
        broker.restart().unwrap();
    }
    assert!(id_of(&client, "last", &fixed(100)) > highest);
    assert!(probe(&client).contains(LOSS));
}

#[test]
fn compaction_is_no_loss() {
    let (broker, client) = start(&[("log.cleaner.delete.retention.ms", "0")]);
    id_of(&client, "doomed", &fixed(1));
    broker.compact("_schemas").unwrap();
    super::purge(&client, "/subjects/doomed");
    for _ in 0..2 {
        append(&client, "{\"keytype\":\"NOOP\",\"magic\":0}\tnull");
        broker.compact("_schemas").unwrap();
    }
    broker.restart().unwrap();
    assert_eq!(id_of(&client, "next", &fixed(2)), 2);
    assert!(!probe(&client).contains("schema registry"));
}

#[test]
fn settings_that_refuse_writes_are_reported_without_a_write() {
    let (broker, client) = start_with_topic(&[]);
    assert_eq!(set_config(&broker, "_schemas", "cleanup.policy", "delete"), 0);
    await_probe(&client, "set its cleanup.policy to compact", true);
    assert_eq!(set_config(&broker, "_schemas", "cleanup.policy", "compact"), 0);
    await_probe(&client, "schema registry", false);

    for (topic, text) in [
        (Topic::new("_schemas", 1), "set its cleanup.policy to compact"),
        (Topic::new("_schemas", 2).set("cleanup.policy", "compact"), "more than one partition"),
    ] {
        let broker = builder(&[]).topic_with(topic).start().unwrap();
        await_probe(&Client::of(&broker), text, true);
        broker.stop().unwrap();
        assert!(check_notes(&broker).contains(text));
        let directory = broker.data_dir().to_str().unwrap();
        let gateway = "highwater.gateway.listen=127.0.0.1:0";
        assert_eq!(run_failing(&["check", directory, "--set", gateway]).0, Some(1));
    }
}

#[test]
fn a_lost_schema_is_reported_until_its_text_is_registered_again() {
    let (broker, client) = start_with_topic(&[SMALL_BUDGET]);
    let references = json!([{ "name": "f", "subject": "target", "version": 1 }]);
    let referrer = with(avro(json!({ "type": "array", "items": "f" })), "references", references);
    let tagged = with(fixed(2), "metadata", json!({ "properties": { "owner": "me" } }));
    assert_eq!(id_of(&client, "target", &fixed(1)), 1);
    assert_eq!(id_of(&client, "copy", &fixed(1)), 1);
    assert_eq!(id_of(&client, "tagged", &tagged), 2);
    assert_eq!(id_of(&client, "shared", &fixed(3)), 3);
    assert_eq!(id_of(&client, "referrer", &referrer), 4);
    for subject in ["target", "copy", "tagged", "shared"] {
        append(&client, &line(subject, 1, json!("not a schema")));
    }
    broker.compact("_schemas").unwrap();
    evict_texts(&client, 100);

    assert_eq!(client.get("/schemas").status, 503);
    assert!(probe(&client).contains("these schemas: id 1;"), "{}", probe(&client));
    id_of(&client, "unrelated", &fixed(9));
    assert!(probe(&client).contains("these schemas: id 1;"), "{}", probe(&client));

    for (subject, size, id) in [("target", 1, 1), ("tagged", 2, 2), ("another", 3, 3)] {
        let repaired = register(&client, subject, &fixed(size)).ok();
        assert_eq!((&repaired["id"], &repaired["version"]), (&json!(id), &json!(1)), "{subject}");
    }
    assert!(!probe(&client).contains(LOST_SCHEMA), "{}", probe(&client));
    broker.restart().unwrap();
    for (subject, id) in [("target", 1), ("copy", 1), ("tagged", 2), ("shared", 3)] {
        assert_eq!(client.get(&format!("/subjects/{subject}/versions/1")).ok()["id"], id);
    }
    assert_eq!(super::post(&client, "/subjects/referrer?normalize=true", &referrer).ok()["id"], 4);
}

#[test]
fn a_registration_restores_a_deleted_record_whose_text_is_still_cached() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, "s", &fixed(1)), 1);
    delete_before(&broker, -1);
    id_of(&client, "unrelated", &fixed(2));
    assert!(probe(&client).contains(LOSS));
    assert_eq!(id_of(&client, "s", &fixed(1)), 1);
    broker.restart().unwrap();
    assert_eq!(client.get("/subjects/s/versions/1").ok()["id"], 1);
}

#[test]
fn the_number_of_a_lost_version_that_a_schema_refers_to_is_left_for_its_import() {
    let (broker, client) = start(&[]);
    let lost = avro(json!({ "type": "fixed", "name": "f", "size": 1, "doc": "victim" }));
    let references = json!([{ "name": "f", "subject": "target", "version": 1 }]);
    assert_eq!(id_of(&client, "target", &lost), 1);
    assert_eq!(id_of(&client, "referrer", &with(avro(json!(["f"])), "references", references)), 2);
    lose(&broker, &client, "victim");

    let resolved = || client.get("/subjects/referrer/versions/1/schema?format=resolved");
    assert_eq!(register(&client, "target", &with(fixed(2), "version", 1)).error(), (422, 42201));
    assert_eq!(register(&client, "target", &fixed(2)).ok()["version"], 2);
    assert_ne!(resolved().status, 200);
    super::put(&client, "/mode/target?force=true", json!({ "mode": "IMPORT" })).ok();
    assert_eq!(id_of(&client, "target", &with(with(lost, "id", 1), "version", 1)), 1);
    assert_eq!(resolved().json()[0]["size"], 1);
}

/// Confluent's registry deletes a schema with a tombstone and nothing else.
#[test]
fn a_lost_id_above_ids_that_compaction_has_removed_is_not_issued_again() {
    let (broker, client) = start_with_topic(&[("log.cleaner.delete.retention.ms", "0")]);
    for (subject, id) in [("kept", 1), ("b", 2), ("c", 3), ("victim", 4)] {
        append(&client, &line(subject, 1, json!({ "id": id, "schema": fixed(id)["schema"] })));
    }
    for subject in ["b", "c"] {
        append(&client, &line(subject, 1, json!(null)));
    }
    broker.compact("_schemas").unwrap();
    assert!(!dump(&client).contains(r#""id":3"#));
    lose(&broker, &client, "victim");
    assert_eq!(id_of(&client, "next", &fixed(5)), 5);
}

#[test]
fn damage_that_the_read_of_a_text_meets_stays_in_the_note() {
    let (broker, client) = start_with_topic(&[SMALL_BUDGET]);
    let subjects = ["first", "second", "third"];
    for (subject, size) in subjects.into_iter().zip(1..) {
        id_of(&client, subject, &fixed(size));
    }
    evict_texts(&client, 100);

    for (id, offsets) in [(3, "2"), (1, "0, 2"), (2, "0 to 2")] {
        flip_bit(broker.data_dir(), subjects[id - 1]);
        assert_eq!(client.get(&format!("/schemas/ids/{id}")).status, 503);
        assert_eq!(id_of(&client, subjects[id - 1], &fixed(id)), id as i64);
        let note = format!("{LOSS} (offsets {offsets}); schemas, configs and modes");
        assert!(probe(&client).contains(&note), "{}", probe(&client));
    }
}

/// The write-ahead journal has a copy of the record.
#[test]
fn a_damaged_last_record_is_no_torn_tail_whatever_durability_is_configured() {
    let existing = || Topic::new("_schemas", 1).set("cleanup.policy", "compact");
    for (default, topic) in [
        ("os", None),
        ("os", Some(existing())),
        ("interval", Some(existing())),
        ("fsync", Some(existing().set("highwater.durability", "os"))),
    ] {
        let empty = builder(&[("highwater.durability", default)]);
        let broker = topic.into_iter().fold(empty, |empty, topic| empty.topic_with(topic));
        let broker = broker.start().unwrap();
        let client = Client::of(&broker);
        assert_eq!(id_of(&client, "kept", &fixed(1)), 1);
        assert_eq!(id_of(&client, "victim", &fixed(2)), 2);
        broker.crash().unwrap();
        flip_bit(broker.data_dir(), "victim");
        broker.restart().unwrap();
        assert_eq!(id_of(&client, "next", &fixed(3)), 3, "{default}");
        assert_eq!(client.get("/schemas/ids/2").ok()["subject"], "victim");
    }
}

#[test]
fn a_last_record_that_is_cut_short_after_a_restore_is_no_torn_tail() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, "kept", &fixed(1)), 1);
    assert_eq!(id_of(&client, "victim", &fixed(2)), 2);
    broker.stop().unwrap();
    let archive = tempfile::TempDir::new().unwrap();
    let archive = archive.path().join("backup.tar.zst");
    let [archive, directory] = [&archive, broker.data_dir()].map(|path| path.to_str().unwrap());
    run_command(&["backup", archive, "--data-dir", directory], "");
    std::fs::remove_dir_all(directory).unwrap();
    run_command(&["restore", archive, "--data-dir", directory], "");
    let segment = broker.data_dir().join("_schemas-0/00000000000000000000.log");
    let segment = std::fs::File::options().write(true).open(segment).unwrap();
    segment.set_len(segment.metadata().unwrap().len() - 10).unwrap();
    repair(&broker);
    assert!(id_of(&client, "next", &fixed(3)) > 2);
}
