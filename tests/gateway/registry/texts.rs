//! The texts of schemas, which are read back from `_schemas` unless they are in use.

use std::sync::Barrier;

use serde_json::{Value, json};

use super::store::{append, dump, start_with_topic};
use super::{avro, id_of, post, purge, put, register, remove};
use crate::allocations::{allocated_bytes, live_bytes};
use crate::client::{Client, base64, column};
use crate::support::isolation::is_isolated;
use crate::support::tier::short_or_long;

/// A sixteenth of the default. Texts get at most 2.5 MiB of it.
pub(crate) const SMALL_BUDGET: (&str, &str) = ("highwater.memory.bytes", "16MiB");

/// A record of 4 KB in canonical form. Any two with other numbers are fully compatible.
pub(crate) fn table(number: usize) -> String {
    let column = |index| {
        format!(
            r#"{{"name":"column_{index}_of_{number}","type":["null","string"],"default":null}}"#
        )
    };
    let columns: Vec<_> = (0..62).map(column).collect();
    format!(r#"{{"type":"record","name":"Row","fields":[{}]}}"#, columns.join(","))
}

pub(super) fn line(subject: &str, version: usize, value: Value) -> String {
    let key =
        format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#);
    format!("{key}\t{value}\n")
}

/// Stores `table(id)` for each id, in a subject of its own.
pub(crate) fn store_tables(client: &Client, ids: impl Iterator<Item = usize>) {
    let of = |id| {
        line(
            &format!("warehouse.public.table_{id:05}-value"),
            1,
            json!({ "id": id, "schema": table(id) }),
        )
    };
    Vec::from_iter(ids)
        .chunks(20)
        .for_each(|ids| append(client, &String::from_iter(ids.iter().copied().map(of))));
}

/// Stores more than the cache holds, under ids from `first` on.
pub(crate) fn evict_texts(client: &Client, first: usize) {
    for id in first..first + 30 {
        let schema = format!(r#"{{"type":"int","id":{id},"doc":"{}"}}"#, "d".repeat(200_000));
        append(client, &line("filler", id, json!({ "id": id, "schema": schema })));
    }
    client.get("/subjects").ok();
}

fn text_of(client: &Client, id: usize) -> String {
    client.get(&format!("/schemas/ids/{id}")).ok()["schema"].as_str().unwrap().to_owned()
}

fn metric(client: &Client, name: &str) -> usize {
    let page = client.get("/metrics");
    page.text().lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap()
}

fn log_reads(client: &Client) -> usize {
    metric(client, "kafka_server_brokertopicmetrics_totalfetchrequests_total ")
}

#[test]
fn fifty_thousand_schemas_of_4_kb_fit_the_default_budget() {
    if !is_isolated() {
        return;
    }
    let settings = short_or_long(&[SMALL_BUDGET][..], &[]);
    let count = 50_000 / short_or_long(16, 1);
    let (broker, client) = start_with_topic(settings);
    let before = live_bytes();
    store_tables(&client, 1..=count);
    broker.restart().unwrap();
    assert_eq!(id_of(&client, "new", &json!({ "schema": table(0) })), count as i64 + 1);
    let charged = metric(&client, r#"highwater_memory_pool_used_bytes{pool="schemas"}"#);
    let allocated = live_bytes() - before;
    println!("{count} schemas: {charged} bytes charged, {allocated} allocated");
    // The rest of the broker has grown too.
    assert!(charged < count * table(0).len() / 4 && allocated < charged + (2 << 20));

    let in_use = || (1..=count).step_by(count / 100);
    let reads_of_look_ups = || {
        let before = log_reads(&client);
        in_use().for_each(|id| assert_eq!(text_of(&client, id), table(id)));
        log_reads(&client) - before
    };
    assert!((75..=101).contains(&reads_of_look_ups()));
    assert_eq!(reads_of_look_ups(), 0);

    let listed = client.get("/schemas?subjectPrefix=warehouse").ok();
    assert!(column(&listed, "schema") == Value::from_iter((1..=count).map(table)));
    assert_eq!(reads_of_look_ups(), 0);
}

#[test]
fn every_operation_finds_a_text_that_is_not_cached() {
    let (_broker, client) = start_with_topic(&[SMALL_BUDGET]);
    let schema = |subject: &str| avro(json!({ "type": "fixed", "name": subject, "size": 1 }));
    let subjects = ["bare", "found", "deleted", "tagged", "compared", "referenced"];
    let texts =
        subjects.map(|subject| register(&client, subject, &schema(subject)).ok()["schema"].take());
    evict_texts(&client, 100);
    let before = log_reads(&client);
    assert_eq!(client.get("/schemas/ids/1/schema").text(), texts[0]);
    assert_eq!(log_reads(&client), before + 1);
    assert_eq!(post(&client, "/subjects/found?normalize=true", &schema("found")).ok()["id"], 2);
    remove(&client, "/subjects/deleted/versions/1").ok();
    let metadata = json!({ "metadata": { "properties": { "owner": "me" } } });
    assert_eq!(register(&client, "tagged", &metadata).ok()["schema"], texts[3]);
    let refused = register(&client, "compared", &schema("other")).json();
    assert!(refused["message"].as_str().unwrap().contains(texts[4].as_str().unwrap()), "{refused}");
    let references = json!([{ "name": "referenced", "subject": "referenced", "version": 1 }]);
    let array = json!({ "type": "array", "items": "referenced" }).to_string();
    id_of(&client, "referrer", &json!({ "schema": array, "references": references }));
    evict_texts(&client, 200);
    assert_eq!(text_of(&client, 3), texts[2]);
}

#[test]
fn a_text_survives_the_compaction_of_its_first_record() {
    let (broker, client) = start_with_topic(&[SMALL_BUDGET]);
    let stored =
        |subject, id, text| line(subject, 1, json!({ "id": id, "schema": text, "mark": subject }));
    let lines = [
        stored("rewritten", 1, r#""int""#),
        stored("doomed-a", 2, r#""long""#),
        stored("copy", 2, r#""long""#),
        stored("doomed-b", 3, r#""float""#),
        stored("respelled", 3, r#"{"type": "float"}"#),
        stored("replaced", 4, r#""double""#),
    ];
    append(&client, &lines.concat());
    remove(&client, "/subjects/rewritten/versions/1").ok();
    ["/subjects/doomed-a", "/subjects/doomed-b"].iter().for_each(|path| purge(&client, path));
    append(&client, &line("replaced", 1, json!("not a schema")));
    broker.compact("_schemas").unwrap();
    for gone in [r#""mark":"doomed"#, r#""mark":"rewritten""#, "double"] {
        assert!(!dump(&client).contains(gone), "{gone}");
    }
    evict_texts(&client, 100);
    assert_eq!([1, 2, 3].map(|id| text_of(&client, id)), [r#""int""#, r#""long""#, r#""float""#]);
    let lost = client.get("/schemas/ids/4");
    assert!(lost.status == 503 && lost.text().contains("id 4"), "{}", lost.text());
    // A search must not take a record that it cannot decode now for one that does not match.
    client.produce("t", json!([{ "value": base64([0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0]) }])).ok();
    assert_eq!(client.get("/api/v1/topics/t/search?format=readable&where=$=0").status, 503);
    assert!(client.get("/readyz").text().contains("id 4"));
    remove(&client, "/subjects/replaced/versions/1").ok();
    assert_eq!(client.get("/schemas/ids/4").error(), (404, 40403));
}

/// Only the registry's routes make it read the records that others have appended.
#[test]
fn compaction_may_overtake_the_registry() {
    let (broker, client) = start_with_topic(&[SMALL_BUDGET]);
    let stored = |subject, id, text| line(subject, 1, json!({ "id": id, "schema": text }));
    let old =
        |subject, id, text| line(subject, 1, json!({ "id": id, "schema": text, "outdated": 1 }));
    append(&client, &[old("moved", 1, r#""int""#), old("respelled", 2, r#""long""#)].concat());
    evict_texts(&client, 100);
    let lines = [
        stored("thief", 1, r#""string""#),
        stored("moved", 1, r#""int""#),
        stored("respelled", 2, r#"{"type": "long"}"#),
    ];
    append(&client, &lines.concat());
    broker.compact("_schemas").unwrap();
    assert!(!dump(&client).contains("outdated"));
    assert_eq!([1, 2].map(|id| text_of(&client, id)), [r#""int""#, r#"{"type": "long"}"#]);
    assert_eq!(client.get("/subjects").ok(), json!(["filler", "moved", "respelled"]));
}

/// The small budget has about ten blocking threads, which decode and which read the log.
#[test]
fn more_decoders_than_threads_may_wait_for_texts() {
    let searches = ("highwater.gateway.searches.max", "64");
    let (_broker, client) = start_with_topic(&[SMALL_BUDGET, searches]);
    store_tables(&client, 1..=64);
    evict_texts(&client, 100);
    let record = |id: u8| json!({ "value": base64([&[0, 0, 0, 0, id][..], &[0; 62]].concat()) });
    (1..=30).for_each(|id| _ = client.produce(&format!("t{id}"), json!([record(id)])).ok());
    let start = Barrier::new(30);
    let decode = |id: u8| {
        start.wait();
        let page = client.get(&format!("/api/v1/topics/t{id}/search")).ok();
        assert_eq!(page["records"][0]["value"]["schema_id"], id, "{page}");
    };
    std::thread::scope(|scope| (1..=30).for_each(|id| _ = scope.spawn(move || decode(id))));
}

/// Work is counted in allocated bytes. Neither subject fits into the cache of parsed schemas.
#[test]
fn a_transitive_check_is_linear_in_the_versions_and_evicts_no_schema_in_use() {
    if !is_isolated() {
        return;
    }
    let (_broker, client) = start_with_topic(&[SMALL_BUDGET]);
    put(&client, "/config", json!({ "compatibility": "FULL_TRANSITIVE" })).ok();
    let [few, many] = [50, 500].map(|versions| {
        let subject = format!("s{versions}");
        let of = |id| line(&subject, id, json!({ "id": id, "schema": table(id) }));
        (versions..2 * versions).for_each(|id| append(&client, &of(id)));
        let add = |number| _ = id_of(&client, &subject, &json!({ "schema": table(number) }));
        add(0);
        let before = allocated_bytes();
        add(1);
        allocated_bytes() - before
    });
    println!("{few} bytes beside 50 versions, and {many} beside 500");
    assert!((8 * few..12 * few).contains(&many));

    let id = id_of(&client, "t-value", &avro(json!("int")));
    let records = json!({ "value_schema_id": id, "records": [{ "value": 1 }] });
    let check = json!({ "schema": table(3) });
    let verdict = post(&client, "/compatibility/subjects/s500/versions", &check).ok();
    assert_eq!(verdict["is_compatible"], true);
    // Parsing it again would need its text.
    evict_texts(&client, 2_000);
    let before = log_reads(&client);
    client.post("/topics/t", "application/vnd.kafka.avro.v2+json", &records).ok();
    assert_eq!(log_reads(&client), before);
}
