//! Half messages, and the operator's view of all transactions.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Message, Offset, TopicPartitionList};
use serde_json::{Value, json};

use super::*;
use crate::client::column;
use crate::process::Process;

const JOURNAL: &str = "__gateway_transactions";

fn records(values: &[&str]) -> Value {
    values.iter().map(|value| json!({ "topic": "t", "value": value })).collect()
}

fn begin(client: &Client, id: &str, values: &[&str]) -> Reply {
    post(client, "half-messages", json!({ "id": id, "format": "text", "records": records(values) }))
}

fn send(client: &Client, id: &str, values: &[&str]) -> Reply {
    let body = json!({ "format": "text", "records": records(values) });
    post(client, &format!("half-messages/{id}/records"), body)
}

pub(super) fn end(client: &Client, id: &str, how: &str) -> Reply {
    post(client, &format!("half-messages/{id}/{how}"), json!({}))
}

pub(super) fn status(client: &Client, id: &str) -> Reply {
    client.get(&format!("/api/v1/half-messages/{id}"))
}

/// The values of `t` that a read_committed consumer sees.
fn committed(client: &Client) -> Value {
    column(&client.read("t", "timeout=0").ok(), "value")
}

fn encoded(values: &[&str]) -> Value {
    values.iter().map(base64).collect()
}

fn native_producer(broker: &TestBroker, id: &str) -> BaseProducer {
    let producer: BaseProducer = native(broker).set("transactional.id", id).create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), _>::to("t").payload("native")).unwrap();
    producer.flush(TIMEOUT).unwrap();
    producer
}

#[test]
fn records_in_several_topics_and_sends_appear_together_on_commit() {
    let (broker, client) = start(&[]);
    begin(&client, "undone", &["never"]).ok();
    let headers = json!([{ "key": "h", "value": "v" }]);
    let first = json!([
        { "topic": "t", "value": { "n": 1 } },
        { "topic": "p", "partition": 2, "key": "k", "headers": headers, "timestamp": 5 },
        { "topic": "t", "value": 2 },
    ]);
    let begun = post(&client, "half-messages", json!({ "records": first })).ok();
    assert_eq!(column(&begun["offsets"], "offset"), json!([1, 0, 2]));
    let id = begun["id"].as_str().unwrap();
    assert_eq!(send(&client, id, &["3"]).ok()["records"], 4);
    end(&client, "undone", "rollback").ok();
    assert_eq!(
        (committed(&client), &status(&client, id).ok()["state"]),
        (json!([]), &json!("open"))
    );

    assert_eq!(end(&client, id, "commit").ok(), json!({ "id": id, "state": "committed" }));
    let other = client.get("/topics/p/partitions/2/records?timeout=0").ok();
    assert_eq!((&other[0]["key"], &other[0]["value"]), (&json!(base64("\"k\"")), &Value::Null));
    assert_eq!(other[0]["headers"], json!([{ "key": "h", "value": base64("v") }]));
    let consumer: BaseConsumer = native(&broker).set("group.id", "g").create().unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset("t", 0, Offset::Beginning).unwrap();
    consumer.assign(&partitions).unwrap();
    for expected in [r#"{"n":1}"#, "2", "3"] {
        assert_eq!(consumer.poll(TIMEOUT).unwrap().unwrap().payload(), Some(expected.as_bytes()));
    }
}

#[test]
fn an_outcome_is_final_and_repeatable_with_or_without_records() {
    let (broker, client) = start(&[]);
    for (id, values, how) in [
        ("a", &["a"][..], "commit"),
        ("b", &["b"], "rollback"),
        ("c", &[], "commit"),
        ("d", &[], "rollback"),
    ] {
        begin(&client, id, values).ok();
        assert_eq!(begin(&client, id, values).error(), (409, 40901));
        end(&client, id, how).ok();
    }
    for _ in 0..2 {
        for (ids, how, other, state, code) in [
            (["a", "c"], "commit", "rollback", "committed", 40903),
            (["b", "d"], "rollback", "commit", "rolled_back", 40902),
        ] {
            for id in ids {
                assert_eq!(end(&client, id, other).error(), (409, code));
                assert_eq!(send(&client, id, &["late"]).error(), (409, code));
                assert_eq!(begin(&client, id, &[]).error(), (409, 40901));
                assert_eq!(end(&client, id, how).ok()["state"], state);
            }
        }
        assert_eq!(committed(&client), encoded(&["a"]));
        assert_eq!(end(&client, "never", "commit").error(), (404, 40410));
        broker.crash().unwrap();
        broker.restart().unwrap();
    }
}

/// Runs the binary with a gateway.
fn run(directory: &Path) -> (Process, Client) {
    let variables = [("HIGHWATER_GATEWAY_LISTEN", "127.0.0.1:0"), ("RUST_LOG", "error")];
    let process = Process::start(directory, &variables);
    let (_, rest) = process.first_line().split_once("gateway on ").unwrap();
    let client = Client::new(rest.split(',').next().unwrap().parse().unwrap());
    (process, client)
}

/// Runs `highwater backup` or `highwater restore`.
fn archive(verb: &str, archive: &Path, directory: &Path) {
    let mut command = crate::process::command();
    let output = command.arg(verb).arg(archive).arg("--data-dir").arg(directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn open_transactions_survive_kill_9_and_a_backup_and_restore() {
    let root = tempfile::tempdir().unwrap();
    let [original, backup, restored] =
        ["data", "a.tar.zst", "new"].map(|name| root.path().join(name));
    let (mut process, client) = run(&original);
    for id in ["a", "b", "done", "undone", "late"] {
        let body =
            json!({ "id": id, "format": "text", "timeout_ms": 900_000, "records": records(&[id]) });
        post(&client, "half-messages", body).ok();
    }
    post(&client, "half-messages", json!({ "id": "empty", "timeout_ms": 900_000 })).ok();
    end(&client, "done", "commit").ok();
    end(&client, "undone", "rollback").ok();
    archive("backup", &backup, &original);
    end(&client, "late", "commit").ok();
    process.signal(libc::SIGKILL);
    process.wait();
    archive("restore", &backup, &restored);

    for (directory, late) in [(original, "committed"), (restored, "open")] {
        let (_process, client) = run(&directory);
        let states = ["a", "b", "empty", "done", "undone", "late"]
            .map(|id| status(&client, id).ok()["state"].take());
        assert_eq!(states, ["open", "open", "open", "committed", "rolled_back", late]);
        assert_eq!(committed(&client), json!([]));
        assert_eq!(send(&client, "a", &["a2"]).ok()["records"], 2);
        send(&client, "empty", &["filled"]).ok();
        end(&client, "b", "rollback").ok();
        for id in ["a", "empty", "late"] {
            end(&client, id, "commit").ok();
        }
        assert_eq!(committed(&client), encoded(&["a", "done", "late", "a2", "filled"]));
    }
}

#[test]
fn a_send_that_a_crash_interrupted_is_never_committed() {
    let (broker, client) = start(&[]);
    begin(&client, "a", &["first"]).ok();
    let journal = client.read(JOURNAL, "").ok();
    let before = journal.as_array().unwrap().last().unwrap()["value"].as_str().unwrap();
    send(&client, "a", &["half"]).ok();
    // Restores the state that a crash between the records and the journal leaves.
    let tool: BaseProducer = native(&broker).set("client.id", "__admin_client").create().unwrap();
    tool.send(BaseRecord::to(JOURNAL).key("a").payload(&STANDARD.decode(before).unwrap())).unwrap();
    tool.flush(TIMEOUT).unwrap();
    broker.crash().unwrap();
    broker.restart().unwrap();
    assert_eq!(end(&client, "a", "commit").error(), (409, 40902));
    assert_eq!(committed(&client), json!([]));
    assert_eq!(client.produce(JOURNAL, json!([{ "key": "" }])).error(), (403, 40301));
}

#[test]
fn a_refused_send_keeps_the_transaction_and_a_failed_one_rolls_it_back() {
    let (_broker, client) =
        start(&[("auto.create.topics.enable", "false"), ("message.max.bytes", "1000")]);
    begin(&client, "a", &["a"]).ok();
    let to_a = |body| post(&client, "half-messages/a/records", body).error();
    assert_eq!(
        to_a(json!({ "records": [{ "topic": "t" }, { "topic": "missing" }] })),
        (404, 40401)
    );
    for partition in [1, i32::MAX] {
        let records = json!([{ "topic": "t" }, { "topic": "t", "partition": partition }]);
        assert_eq!(to_a(json!({ "records": records })), (404, 40402));
    }
    assert_eq!(to_a(json!({ "format": "base64", "records": records(&["!"]) })), (422, 422));
    assert_eq!(status(&client, "a").ok()["records"], 1);
    assert_eq!(send(&client, "a", &["fits", &"x".repeat(2000)]).error(), (413, 413));
    assert_eq!(end(&client, "a", "commit").error(), (409, 40902));
    produce_values(&client, ["after"]);
    assert_eq!(committed(&client), encoded(&["after"]));
}

#[test]
fn open_transactions_are_limited_in_number_and_time() {
    let (broker, client) = start(&[("highwater.gateway.transactions.max", "1")]);
    for bad in [
        json!({ "id": "a/b" }),
        json!({ "timeout_ms": 0 }),
        json!({ "timeout_ms": 900_001 }),
        json!({ "max_checks": 1 }),
    ] {
        assert_eq!(post(&client, "half-messages", bad).error(), (422, 422));
    }
    begin(&client, "a", &["a"]).ok();
    assert_eq!(begin(&client, "b", &[]).error(), (429, 42903));
    broker.advance_clock(Duration::from_secs(61));
    assert_eq!(end(&client, "a", "commit").error(), (409, 40902));
    begin(&client, "b", &[]).ok();
}

#[test]
fn a_later_commit_by_a_kafka_producer_is_not_taken_for_that_of_the_half_message() {
    let (broker, client) = start(&[]);
    for (id, values) in [("a", &["a"][..]), ("b", &[])] {
        begin(&client, id, values).ok();
        native_producer(&broker, id).commit_transaction(TIMEOUT).unwrap();
        for _ in 0..2 {
            assert_eq!(end(&client, id, "commit").error(), (409, 40904));
        }
    }
}

#[test]
fn operators_see_and_abort_the_transactions_of_all_producers() {
    let (broker, client) = start(&[]);
    let list = |query: &str| client.get(&format!("/api/v1/transactions?{query}")).ok();
    assert_eq!(list(""), json!({ "transactions": [], "total": 0 }));
    assert_eq!(client.get("/api/v1/transactions/a").error(), (404, 40410));
    begin(&client, "a", &[]).ok();
    end(&client, "a", "commit").ok();
    begin(&client, "half", &[]).ok();
    send(&client, "half", &["half"]).ok();
    let producer = native_producer(&broker, "native");
    let all = list("")["transactions"].clone();
    assert_eq!(column(&all, "id"), json!(["half", "native", "a"]));
    assert_eq!(column(&all, "state"), json!(["Ongoing", "Ongoing", "CompleteCommit"]));
    assert_eq!(column(&all, "owner"), json!(["User:ANONYMOUS", null, null]));
    assert_eq!(all[0]["partitions"], json!([{ "topic": "t", "partition": 0 }]));
    assert_eq!(client.get("/api/v1/transactions/native").ok(), all[1]);
    assert_eq!(list("state=Ongoing&limit=1"), json!({ "transactions": [all[0]], "total": 2 }));
    assert_eq!(list("prefix=n")["total"], 1);
    assert_eq!(list("truncate=0")["transactions"][0]["omitted_partitions"], 1);
    assert_eq!(begin(&client, "native", &[]).error(), (409, 40901));
    assert_eq!(end(&client, "native", "commit").error(), (404, 40410));

    let abort = |id: &str| post(&client, &format!("transactions/{id}/abort"), json!({}));
    for id in ["native", "half"] {
        assert_eq!(abort(id).ok()["state"], "CompleteAbort");
        assert_eq!(abort(id).error(), (409, 409));
    }
    assert!(producer.commit_transaction(TIMEOUT).is_err());
    assert_eq!(end(&client, "half", "commit").error(), (409, 40902));
    produce_values(&client, ["after"]);
    assert_eq!(committed(&client), encoded(&["after"]));
}

#[test]
fn only_the_owner_acts_on_a_transaction_and_only_within_its_rights() {
    let (broker, client) = start(&SECURED);
    let [admin, pat, sam] = ["admin", "pat", "sam"].map(|user| client.basic(user, "secret"));
    let acts = |client: &Client| {
        [
            send(client, "a", &["x"]),
            end(client, "a", "commit"),
            end(client, "a", "rollback"),
            status(client, "a"),
        ]
        .map(|reply| reply.error())
    };
    let abort = |client| post(client, "transactions/a/abort", json!({}));
    assert_eq!(begin(&pat, "a", &[]).error(), (403, 40301));
    add_acl(&broker, "pat", ALLOW, WRITE, (TRANSACTIONAL_ID, "a"));
    assert_eq!(begin(&pat, "a", &["x"]).error(), (403, 40301));
    add_acl(&broker, "pat", ALLOW, WRITE, (TOPIC, "t"));
    begin(&pat, "a", &["x"]).ok();
    broker.restart().unwrap();

    assert_eq!(acts(&sam), [(403, 40301); 4]);
    assert_eq!(sam.get("/api/v1/transactions").ok()["total"], 0);
    assert_eq!([sam.get("/api/v1/transactions/a").status, abort(&sam).status], [403; 2]);
    add_acl(&broker, "sam", ALLOW, WRITE, (TRANSACTIONAL_ID, "a"));
    assert_eq!([acts(&sam), acts(&admin)], [[(404, 40410); 4]; 2]);
    assert_eq!(sam.get("/api/v1/transactions").ok()["transactions"][0]["partitions"], json!([]));
    assert_eq!(abort(&sam).error(), (403, 40301));
    assert_eq!(status(&pat, "a").ok()["state"], "open");
    abort(&admin).ok();
}

#[test]
fn a_half_message_in_a_topic_that_is_mirrored_again_is_rolled_back() {
    let source = TestBroker::builder().topic("m", 1).start().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("bootstrap.servers={}", source.bootstrap_servers())).unwrap();
    let (broker, client) = start(&[("highwater.mirror.config", file.path().to_str().unwrap())]);
    let mirror = |words: &[&str]| {
        let broker = ["--broker", broker.bootstrap_servers()];
        crate::process::run_command(&[&["mirror"], words, &broker].concat(), "")
    };
    mirror(&["stop"]);
    let records = json!([{ "topic": "m", "value": 1 }, { "topic": "t", "value": 2 }]);
    post(&client, "half-messages", json!({ "id": "h", "records": records })).ok();
    mirror(&["start", "--truncate"]);
    assert_eq!(status(&client, "h").ok()["state"], "rolled_back");
    assert_eq!(committed(&client), json!([]));
}
