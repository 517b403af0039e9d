//! The log of requests.

use highwater::testing::{ErrorCode, Fault, RequestFilter, TestBroker};
use highwater_env::{Random, SeededRandom};
use kafka_protocol::messages::ApiVersionsRequest;
use rdkafka::consumer::{CommitMode, Consumer, StreamConsumer};
use rdkafka::producer::FutureProducer;

use super::{TIMEOUT, config, send, with_orders};
use crate::peer::Peer;
use crate::support::raw::Connection;
use crate::synthetic;

#[tokio::test]
async fn it_has_what_librdkafka_was_configured_with_and_no_contents() {
    let broker = TestBroker::builder().user("alice", "hunter2").topic("orders", 1).start().unwrap();
    let mut config = config(broker.bootstrap_servers());
    config.extend(broker.client_settings().librdkafka().clone());
    let mut writer = config.clone();
    writer.set("client.id", "writer").set("acks", "1").set("compression.type", "lz4");
    let producer: FutureProducer = writer.create().unwrap();
    broker.inject(Fault::error(ErrorCode::NotEnoughReplicas).api("Produce")).unwrap();
    send(&producer, "orders", &"secret".repeat(100)).await.unwrap();
    config.set("group.id", "billing").set("auto.offset.reset", "earliest");
    let consumer: StreamConsumer = config.set("enable.auto.commit", "false").create().unwrap();
    consumer.subscribe(&["orders"]).unwrap();
    consumer.commit_message(&consumer.recv().await.unwrap(), CommitMode::Sync).unwrap();

    let writes = broker.requests(&RequestFilter::api("Produce"));
    let errors = Vec::from_iter(writes.iter().map(|write| (write.error, write.fault.is_some())));
    assert_eq!(errors, [(Some("NOT_ENOUGH_REPLICAS"), true), (None, false)]);
    let write = &writes[1];
    assert_eq!(
        (write.acks, write.compression, write.idempotent),
        (Some(1), Some("lz4"), Some(false))
    );
    assert_eq!((write.client_id.as_str(), write.partitions[0].records), ("writer", Some(1)));
    let orders = Some("orders".to_owned());
    let fetches = broker.requests(&RequestFilter { topic: orders, ..RequestFilter::api("Fetch") });
    assert_eq!(fetches[0].isolation_level, Some("read_committed"));
    let of_group =
        broker.requests(&RequestFilter { group: Some("billing".into()), ..Default::default() });
    assert_eq!(of_group[0].api, "FindCoordinator");
    let commit = of_group.iter().find(|request| request.api == "OffsetCommit").unwrap();
    assert_eq!(commit.partitions[0].offset, Some(1));
    let all = serde_json::to_string(&broker.requests(&RequestFilter::default())).unwrap();
    assert!(!all.contains("secret") && !all.contains("hunter2"));
}

#[tokio::test]
async fn a_flood_of_one_api_pushes_out_only_its_own_oldest_requests() {
    const FLOOD: usize = 5000;
    let broker = with_orders();
    send(&config(broker.bootstrap_servers()).create().unwrap(), "orders", "v").await.unwrap();
    let mut connection = Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    (0..FLOOD).for_each(|_| drop(connection.call(0, &ApiVersionsRequest::default()).unwrap()));
    let kept = broker.requests(&RequestFilter::api("ApiVersions"));
    assert!((2000..FLOOD).contains(&kept.len()), "{}", kept.len());
    assert!(kept[kept.len() - 1].sequence > FLOOD as u64);
    assert_eq!(broker.requests(&RequestFilter::api("Produce")).len(), 1);
}

/// A panic in the history would close the connection without an entry.
#[tokio::test]
async fn every_request_is_logged_with_its_outcome_unless_it_is_malformed() {
    let random = SeededRandom::new(1);
    let broker = with_orders();
    for (api, version) in synthetic::versions() {
        let whole = synthetic::body(api, version).to_vec();
        let mut damaged = whole.clone();
        if let Some(byte) = damaged.get_mut(random.next_u64() as usize % (whole.len() + 1)) {
            *byte = random.next_u64() as u8 % 4;
        }
        for body in [whole, damaged] {
            // These would wait for as long as their body says, or get no response.
            if api.is_long_poll() || ["JoinGroup", "Produce"].contains(&api.name) {
                broker.inject(Fault::disconnect().api(api.name)).unwrap();
            }
            let before = broker.requests(&RequestFilter::api(api.name)).len();
            let mut peer = Peer::connect(broker.addresses()[0]).await;
            let is_answered = peer.round_trip(api, version, &body).await.is_some();
            let flexible = api.is_flexible(version);
            let checked = highwater_kafka::guard::check(api.layout, version, flexible, &body);
            let logged = broker.requests(&RequestFilter::api(api.name)).split_off(before);
            let outcomes = Vec::from_iter(logged.iter().map(|request| !request.disconnected));
            let expected = Vec::from_iter(checked.ok().and(Some(is_answered)));
            assert_eq!(outcomes, expected, "{} v{version}: {body:?}", api.name);
            broker.clear_faults();
        }
    }
}
