//! Injected errors, delays and disconnects.

use std::time::Duration;

use highwater::testing::{ErrorCode, Fault, FaultId, RequestFilter, TestBroker, TestCluster};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsRequest, FetchRequest, FindCoordinatorRequest, MetadataRequest, TopicName,
};
use rdkafka::error::KafkaError;
use rdkafka::producer::FutureProducer;
use rdkafka::types::RDKafkaErrorCode;

use super::{TIMEOUT, config, producer, send, values, with_orders};
use crate::calls::produce_request;
use crate::member::text;
use crate::peer::Peer;
use crate::records::{batch, with_producer};
use crate::support::raw::Connection;
use crate::{messages, synthetic};

fn fired(broker: &TestBroker, id: FaultId) -> u64 {
    broker.fault(id).unwrap().fired
}

fn connect(broker: &TestBroker) -> Connection {
    Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap()
}

fn with_two_topics() -> TestBroker {
    TestBroker::builder().topic("orders", 1).topic("other", 1).start().unwrap()
}

/// Produces one record to each topic in one request. Returns the error code of each.
fn produce_to_both(broker: &TestBroker) -> [i16; 2] {
    let mut request = produce_request("other", 0, Some(batch(&[b"v"])));
    request.topic_data.extend(produce_request("orders", 0, Some(batch(&[b"v"]))).topic_data);
    let topics = connect(broker).call(12, &request).unwrap().responses;
    let find = |name| topics.iter().find(|topic| topic.name.as_str() == name).unwrap();
    ["orders", "other"].map(|name| find(name).partition_responses[0].error_code)
}

fn fetch_both(session_id: i32, session_epoch: i32) -> FetchRequest {
    let partitions = vec![FetchPartition::default().with_partition_max_bytes(1 << 20)];
    let topic = |name| {
        FetchTopic::default().with_topic(TopicName(text(name))).with_partitions(partitions.clone())
    };
    let request = FetchRequest::default().with_topics(vec![topic("orders"), topic("other")]);
    request.with_session_id(session_id).with_session_epoch(session_epoch)
}

#[tokio::test]
async fn every_version_of_every_api_carries_the_error_in_a_valid_response() {
    let broker = TestBroker::start();
    let mut peer = Peer::connect(broker.addresses()[0]).await;
    for (api, version) in synthetic::versions() {
        if api.name.starts_with("Sasl") {
            continue;
        }
        let what = format!("{} v{version}", api.name);
        let id = broker.inject(Fault::error(ErrorCode::PolicyViolation).api(api.name)).unwrap();
        let mut body = synthetic::body(api, version).to_vec();
        if api.name == "Produce" {
            // acks follows the transactional id, and 0 would get no response.
            body[if api.is_flexible(version) { 4 } else { 5 }] = 1;
        }
        let response = peer.round_trip(api, version, &body).await.expect(&what);
        let decoded = messages::response(api.key, version, response).expect(&what);
        assert_eq!((decoded.rest, fired(&broker, id)), (0, 1), "{what}");
        assert!(decoded.text.contains(" 44"), "{what}: {}", decoded.text);
        let logged = broker.requests(&RequestFilter::api(api.name)).pop().unwrap();
        assert_eq!(logged.error, Some("POLICY_VIOLATION"), "{what}");
    }
}

#[tokio::test]
async fn every_response_with_a_throttle_time_gets_the_injected_one() {
    let broker = TestBroker::start();
    for (api, version) in synthetic::versions() {
        let what = format!("{} v{version}", api.name);
        let throttle = Fault::throttle(Duration::from_millis(4321)).api(api.name);
        let body = synthetic::empty(api, version);
        if api.name == "Produce" || broker.inject(throttle).is_err() {
            continue;
        }
        let mut peer = Peer::connect(broker.addresses()[0]).await;
        let Some(response) = peer.round_trip(api, version, &body).await else { continue };
        let decoded = messages::response(api.key, version, response).expect(&what);
        let is_newest = version == *api.versions.end();
        assert_eq!(decoded.rest, 0, "{what}");
        assert!(!is_newest || decoded.text.contains(": 4321"), "{what}: {}", decoded.text);
    }
}

#[test]
fn an_error_for_one_partition_shares_the_entry_of_its_topic_with_the_others() {
    let broker = TestBroker::builder().topic("orders", 3).start().unwrap();
    let mut request = produce_request("orders", 0, Some(batch(&[b"v"])));
    let first = request.topic_data[0].partition_data[0].clone();
    request.topic_data[0]
        .partition_data
        .extend([1, 2].map(|index| first.clone().with_index(index)));
    broker.inject(Fault::error(ErrorCode::KafkaStorageError).topic("orders").partition(1)).unwrap();
    let elsewhere = produce_request("orders", 0, Some(batch(&[b"v"])));
    connect(&broker).call(12, &elsewhere).unwrap();

    let topics = connect(&broker).call(12, &request).unwrap().responses;
    let results = topics[0].partition_responses.iter().map(|one| (one.index, one.error_code));
    assert_eq!((topics.len(), Vec::from_iter(results)), (1, vec![(0, 0), (2, 0), (1, 56)]));
    let stored = broker.records("orders", 0, TIMEOUT).unwrap().into_iter();
    assert_eq!(Vec::from_iter(stored.map(|record| record.partition)), [0, 0, 2]);
}

#[test]
fn a_fault_selects_a_group_or_a_transaction_and_lets_requests_pass_first() {
    let broker = TestBroker::start();
    let failure = Fault::error(ErrorCode::CoordinatorNotAvailable).after(1).times(2);
    broker.inject(failure.clone().group("g")).unwrap();
    broker.inject(failure.transactional_id("t")).unwrap();
    for (key_type, selected, other) in [(0, "g", "t"), (1, "t", "g")] {
        let codes = [selected, other, selected, selected, selected].map(|key| {
            let request = FindCoordinatorRequest::default().with_key_type(key_type);
            let request = request.with_coordinator_keys(vec![text(key)]);
            connect(&broker).call(4, &request).unwrap().coordinators[0].error_code
        });
        assert_eq!(codes, [0, 0, 15, 15, 0]);
    }
}

#[tokio::test]
async fn a_fault_moves_the_leader_of_the_partition_that_a_request_names() {
    let cluster = TestCluster::builder().topic("orders", 1).start_cluster(2).unwrap();
    let before = cluster.leader("orders", 0).unwrap();
    cluster.inject(Fault::move_leader().api("Produce")).unwrap();
    assert_eq!(send(&producer(cluster.bootstrap_servers()), "orders", "v").await, Ok(0));
    assert_ne!(cluster.leader("orders", 0).unwrap(), before);
}

#[tokio::test]
async fn an_idempotent_producer_writes_no_duplicate_when_responses_are_lost() {
    let broker = with_orders();
    let producer = producer(broker.bootstrap_servers());
    let faults = [Fault::error(ErrorCode::RequestTimedOut), Fault::disconnect()];
    for (offset, fault) in (0..).zip(faults) {
        let id =
            broker.inject(fault.api("Produce").topic("orders").times(2).after_effect()).unwrap();
        assert_eq!(send(&producer, "orders", &offset.to_string()).await, Ok(offset));
        assert_eq!(fired(&broker, id), 2);
    }
    assert_eq!(values(broker.bootstrap_servers(), "orders"), ["0", "1"]);
}

#[tokio::test]
async fn a_plain_producer_writes_a_duplicate_only_if_the_error_follows_the_effect() {
    let broker = with_orders();
    let producer: FutureProducer = config(broker.bootstrap_servers()).create().unwrap();
    let fault = Fault::error(ErrorCode::RequestTimedOut).api("Produce");
    for (value, fault) in [("before", fault.clone()), ("after", fault.after_effect())] {
        broker.inject(fault).unwrap();
        send(&producer, "orders", value).await.unwrap();
    }
    assert_eq!(values(broker.bootstrap_servers(), "orders"), ["before", "after", "after"]);
}

#[tokio::test]
async fn a_fault_for_one_client_spares_the_others_until_it_is_cleared() {
    let broker = with_orders();
    let client = |id| config(broker.bootstrap_servers()).set("client.id", id).create().unwrap();
    let victim: FutureProducer = client("victim");
    let bystander: FutureProducer = client("bystander");
    let fault = Fault::error(ErrorCode::MessageTooLarge).api("Produce").client_id("victim");
    broker.inject(fault.always()).unwrap();

    assert_eq!(send(&bystander, "orders", "v").await, Ok(0));
    let too_large = KafkaError::MessageProduction(RDKafkaErrorCode::MessageSizeTooLarge);
    for _ in 0..2 {
        assert_eq!(send(&victim, "orders", "v").await, Err(too_large.clone()));
    }
    assert_eq!(broker.clear_faults()[0].fired, 2);
    assert_eq!(send(&victim, "orders", "v").await, Ok(1));
}

#[test]
fn no_batch_overtakes_one_that_a_fault_has_refused() {
    let broker = with_orders();
    broker.inject(Fault::error(ErrorCode::NotEnoughReplicas).api("Produce")).unwrap();
    let mut connection = connect(&broker);
    let accepted = [0, 1, 0, 1].map(|sequence: i32| {
        let records = with_producer(&batch(&[sequence.to_string().as_bytes()]), 7, 0, sequence);
        let response = connection.call(12, &produce_request("orders", 0, Some(records))).unwrap();
        response.responses[0].partition_responses[0].error_code == 0
    });
    assert_eq!(accepted, [false, false, true, true]);
    assert_eq!(values(broker.bootstrap_servers(), "orders"), ["0", "1"]);
}

#[test]
fn an_error_for_one_topic_spares_the_rest_of_the_request() {
    let broker = with_two_topics();
    let fault = Fault::error(ErrorCode::KafkaStorageError).api("Produce").topic("orders");
    for fault in [fault.clone(), fault.after_effect()] {
        broker.inject(fault).unwrap();
        assert_eq!(produce_to_both(&broker), [56, 0]);
    }
    assert_eq!(values(broker.bootstrap_servers(), "orders"), ["v"]);
    assert_eq!(values(broker.bootstrap_servers(), "other"), ["v", "v"]);
}

#[test]
fn a_metadata_error_keeps_the_brokers_and_other_topics() {
    let broker = with_two_topics();
    broker.inject(Fault::error(ErrorCode::LeaderNotAvailable).topic("orders").always()).unwrap();
    let topic = |name| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic("orders"), topic("other")]));
    for version in 0..=13 {
        let response = connect(&broker).call(version, &request).unwrap();
        let topics: Vec<_> = response
            .topics
            .iter()
            .map(|topic| (topic.error_code, topic.partitions.len()))
            .collect();
        assert_eq!((response.brokers.len(), topics), (1, vec![(5, 0), (0, 1)]), "v{version}");
    }
}

#[test]
fn a_fetch_error_reaches_a_client_that_has_a_fetch_session() {
    let broker = with_two_topics();
    produce_to_both(&broker);
    let mut connection = connect(&broker);
    let session = connection.call(12, &fetch_both(0, 0)).unwrap().session_id;
    let id = broker.inject(Fault::error(ErrorCode::NotLeaderOrFollower).topic("orders")).unwrap();

    let incremental = connection.call(12, &fetch_both(session, 1).with_topics(Vec::new())).unwrap();
    assert_eq!(incremental.error_code, ErrorCode::FetchSessionIdNotFound.number());
    assert_eq!(fired(&broker, id), 0);

    let full = connection.call(12, &fetch_both(session, 0)).unwrap();
    let partitions = full.responses.iter().map(|topic| &topic.partitions[0]);
    let results: Vec<_> = partitions
        .map(|partition| (partition.error_code, partition.records.as_ref().unwrap().len()))
        .collect();
    assert_eq!((full.session_id, results), (0, vec![(6, 0), (0, batch(&[b"v"]).len())]));
}

#[test]
fn a_delay_holds_the_effect_or_only_the_response_until_it_is_removed() {
    let broker = with_orders();
    let delay = Fault::hold().api("Produce");
    for (fault, stored) in [(delay.clone(), 0), (delay.after_effect(), 2)] {
        let id = broker.inject(fault).unwrap();
        let mut connection = connect(&broker);
        connection.send(12, &produce_request("orders", 0, Some(batch(&[b"v"])))).unwrap();
        broker.wait_until_fired(id, 1, TIMEOUT).unwrap();
        broker.records("orders", stored, TIMEOUT).unwrap();
        assert_eq!(values(broker.bootstrap_servers(), "orders").len(), stored);
        broker.remove_fault(id).unwrap();
        let response = connection.receive::<kafka_protocol::messages::ProduceRequest>(12).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}

#[test]
fn a_delay_ends_by_itself_and_faults_survive_a_restart() {
    let broker = TestBroker::start();
    broker.inject(Fault::delay(Duration::from_millis(1))).unwrap();
    broker.inject(Fault::disconnect()).unwrap();
    broker.restart().unwrap();
    let answered =
        [(); 3].map(|()| connect(&broker).call(3, &ApiVersionsRequest::default()).is_ok());
    assert_eq!(answered, [true, false, true]);
}

#[test]
fn faults_that_cannot_fire_are_rejected() {
    let broker = TestBroker::start();
    for (fault, expected) in [
        (Fault::disconnect().api("produce"), "unknown API \"produce\""),
        (Fault::disconnect().topic("a b"), "invalid topic name"),
        (Fault::disconnect().times(0), "a fault must fire at least once"),
        (Fault::error(ErrorCode::None), "NONE is not an error"),
        (Fault::disconnect().partition(0), "a partition needs a topic"),
        (Fault::disconnect().api("JoinGroup").topic("t"), "JoinGroup has no result for each topic"),
        (Fault::disconnect().api("Metadata").topic("t").partition(0), "for each partition"),
        (Fault::disconnect().api("Fetch").group("g"), "Fetch has no group id"),
        (Fault::disconnect().api("Heartbeat").transactional_id("t"), "no transactional id"),
        (Fault::expire_member().api("Produce"), "Produce has no member id"),
        (Fault::throttle(Duration::ZERO).api("SaslHandshake"), "no throttle time"),
        (Fault::disconnect().api("SaslAuthenticate"), "logins are not disturbed"),
        (Fault::move_leader(), "only a cluster"),
    ] {
        let error = broker.inject(fault).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(broker.faults().is_empty());
}
