//! Topics that reject records without a registered schema id.

use std::time::Duration;

use highwater::testing::{TestBroker, Topic};
use rdkafka::ClientConfig;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{FutureProducer, FutureRecord};
use serde_json::{Value, json};

use super::{SHARED_IDS, avro, fixed, id_of, purge, put, remove, set_config, start_in};
use crate::client::{Client, base64};
use crate::{builder, start};

const KEY: &str = "highwater.schema.validation.key";
const VALUE: &str = "highwater.schema.validation.value";
const INVALID_CONFIG: i16 = 40;

fn framed(id: i32) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), b"x"].concat()
}

/// Produces one compressed record to `t` with librdkafka, and returns the error.
fn send(broker: &TestBroker, value: &[u8]) -> Option<RDKafkaErrorCode> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap_servers()).set("compression.type", "lz4");
    let producer: FutureProducer = config.create().unwrap();
    let value = [value, &[0; 1000]].concat();
    let sent = producer.send(FutureRecord::<(), _>::to("t").payload(&value), Duration::MAX);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(sent).err().map(|(error, _)| error.rdkafka_error_code().unwrap())
}

/// The error message of one record, which is empty if it was written.
fn error_of(client: &Client, topic: &str, record: Value) -> String {
    let results = client.produce(topic, json!([record])).ok();
    results["offsets"][0]["error"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn a_native_producer_needs_a_registered_id_also_right_after_a_restart() {
    let (broker, client) = start(&[("highwater.validation", "fast")]);
    assert_eq!(send(&broker, b"plain"), None);
    assert_eq!(set_config(&broker, "t", VALUE, "id"), 0);
    assert_eq!(send(&broker, b"plain"), Some(RDKafkaErrorCode::InvalidRecord));
    assert_eq!(send(&broker, &framed(1)), Some(RDKafkaErrorCode::InvalidRecord));
    id_of(&client, "any", &fixed(1));
    assert_eq!(send(&broker, &framed(1)), None);
    broker.restart().unwrap();
    assert_eq!(send(&broker, &framed(1)), None);
    assert_eq!(send(&broker, &framed(2)), Some(RDKafkaErrorCode::InvalidRecord));
    assert_eq!(client.read("t", "").ok().as_array().unwrap().len(), 3);
}

#[test]
fn keys_and_values_are_checked_separately_and_null_passes() {
    let (broker, client) = start(&[]);
    assert_eq!([id_of(&client, "t-key", &fixed(1)), id_of(&client, "other", &fixed(2))], [1, 2]);
    assert_eq!(
        [set_config(&broker, "t", KEY, "subject"), set_config(&broker, "t", VALUE, "id")],
        [0, 0]
    );
    let send = |key: Option<&[u8]>, value: Option<&[u8]>| {
        error_of(&client, "t", json!({ "key": key.map(base64), "value": value.map(base64) }))
    };
    assert_eq!(send(Some(&framed(1)), Some(&framed(2))), "");
    assert_eq!(send(None, None), "");
    assert!(send(Some(&framed(2)), None).contains("not registered under the subject t-key"));
    assert!(send(None, Some(b"")).contains("The value has no schema id"));
    assert!(send(None, Some(&[0, 0, 0, 0])).contains("The value has no schema id"));
    let mixed = json!([{ "value": base64(framed(2)) }, { "value": base64(framed(3)) }]);
    assert!(client.produce("t", mixed).ok()["offsets"][0]["offset"].is_null());
    remove(&client, "/subjects/t-key").ok();
    assert_eq!(send(Some(&framed(1)), None), "");
    purge(&client, "/subjects/other");
    assert!(
        send(None, Some(&framed(2))).contains("The schema id 2 of the value is not registered")
    );
}

#[test]
fn an_alias_in_a_context_counts_for_validation_and_decoding() {
    let (broker, client) = start(&[SHARED_IDS]);
    assert_eq!(set_config(&broker, "t", VALUE, "subject"), 0);
    assert_eq!(id_of(&client, "unrelated", &avro(json!("string"))), 1);
    assert_eq!(id_of(&client, ":.lab:real", &avro(json!("int"))), 1);
    // Avro's 7.
    let send = || error_of(&client, "t", json!({ "value": base64([0, 0, 0, 0, 1, 14]) }));
    for (alias, target) in [(":.lab:t-value", "real"), (":.empty:t-value", ":.lab:real")] {
        assert!(send().contains("not registered under the subject t-value"));
        put(&client, &format!("/config/{alias}"), json!({ "alias": target })).ok();
        assert_eq!(send(), "");
        let found = client.get("/api/v1/topics/t/search").ok();
        assert_eq!(found["records"][0]["value"]["data"], 7, "{found}");
        assert_eq!(client.get("/schemas/ids/1?subject=t-value").ok()["schema"], "\"int\"");
        remove(&client, &format!("/config/{alias}")).ok();
    }
}

#[test]
fn a_scheduled_record_is_checked_against_its_target() {
    let timers = Topic::new("timers", 1).set("highwater.delivery.mode", "schedule");
    let broker = builder(&[]).topic_with(timers).start().unwrap();
    let client = Client::of(&broker);
    assert_eq!(set_config(&broker, "t", VALUE, "subject"), 0);
    let headers = [("x-deliver-topic", "t"), ("x-deliver-after", "0")];
    let headers = headers.map(|(key, value)| json!({ "key": key, "value": base64(value) }));
    let record = json!({ "value": base64(framed(1)), "headers": headers });
    assert!(
        error_of(&client, "timers", record.clone()).starts_with("Cannot deliver to t: The schema")
    );
    id_of(&client, "t-value", &fixed(1));
    assert_eq!(error_of(&client, "timers", record), "");
}

#[test]
fn without_the_gateway_the_config_is_refused_and_an_existing_one_rejects_everything() {
    let directory = tempfile::tempdir().unwrap();
    let start = |gateway| start_in(directory.path().to_str().unwrap(), gateway);
    let broker = start("127.0.0.1:0");
    id_of(&Client::of(&broker), "t-value", &fixed(1));
    assert_eq!(send(&broker, b"creates the topic"), None);
    assert_eq!(set_config(&broker, "t", VALUE, "id"), 0);
    drop(broker);

    let broker = start("");
    assert_eq!(set_config(&broker, "_schemas", VALUE, "id"), INVALID_CONFIG);
    assert_eq!(send(&broker, &framed(1)), Some(RDKafkaErrorCode::InvalidRecord));
    assert_eq!(set_config(&broker, "t", VALUE, "none"), 0);
    assert_eq!(send(&broker, b"plain"), None);
}
