//! Client quotas.

use std::time::Duration;

use highwater::testing::TestBroker;
use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use serde_json::json;

use crate::client::base64;
use crate::raw::Connection;
use crate::start;

pub(crate) fn set_quota(broker: &TestBroker, key: &'static str, value: Option<f64>) {
    let user = EntityData::default().with_entity_type("user".into());
    let user = user.with_entity_name(Some("ANONYMOUS".into()));
    let change = OpData::default().with_key(key.into()).with_remove(value.is_none());
    let change = change.with_value(value.unwrap_or(0.0));
    let entry = EntryData::default().with_entity(vec![user]).with_ops(vec![change]);
    let mut admin = Connection::open(broker.bootstrap_servers(), Duration::from_secs(60)).unwrap();
    let altered = admin.call(0, &AlterClientQuotasRequest::default().with_entries(vec![entry]));
    assert_eq!(altered.unwrap().entries[0].error_code, 0);
}

#[test]
fn a_producer_over_its_quota_waits_for_its_response() {
    let (broker, client) = start(&[]);
    set_quota(&broker, "producer_byte_rate", Some(10.0));
    std::thread::scope(|scope| {
        let producer =
            scope.spawn(|| client.produce("t", json!([{ "value": base64([0; 50_000]) }])));
        assert_eq!(client.read("t", "offset=0&timeout=60000").ok()[0]["offset"], 0);
        assert!(!producer.is_finished());
        set_quota(&broker, "producer_byte_rate", None);
        assert_eq!(producer.join().unwrap().ok()["offsets"][0]["offset"], 0);
    });
}

#[test]
fn a_reader_over_its_quota_gets_429() {
    let (broker, client) = start(&[]);
    client.produce("t", json!([{ "value": base64([0; 50_000]) }])).ok();
    set_quota(&broker, "consumer_byte_rate", Some(10.0));
    client.read("t", "").ok();
    for _ in 0..2 {
        assert_eq!(client.read("t", "timeout=0").error(), (429, 42901));
    }
    set_quota(&broker, "consumer_byte_rate", None);
    assert_eq!(client.read("t", "").ok()[0]["offset"], 0);
}

#[test]
fn the_time_of_a_request_counts_against_request_percentage() {
    let (broker, client) = start(&[]);
    set_quota(&broker, "request_percentage", Some(0.000_001));
    // Far more than the quota allows is used, so the response waits for a whole window.
    let started = std::time::Instant::now();
    client.get("/topics").ok();
    assert!(started.elapsed() >= Duration::from_millis(900));
}
