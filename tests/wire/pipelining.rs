//! Several requests in flight on one connection.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, FetchRequest, FetchResponse, ListOffsetsRequest,
    ListOffsetsResponse, MetadataResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::{Decodable, StrBytes};

use crate::broker::TestBroker;
use crate::calls::{FETCH, LIST_OFFSETS, OFFSET_FOR_LEADER_EPOCH, PRODUCE, Session};
use crate::peer::{Peer, api, body_of, encoded, framed, request};
use crate::records::batch;

const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;
const CREATE_TOPICS: i16 = 19;

pub(crate) fn topic_name(name: &str) -> TopicName {
    StrBytes::from_string(name.to_owned()).into()
}

pub(crate) async fn create_topic(peer: &mut Peer, name: &str) {
    create_topic_of(peer, name, 1).await;
}

pub(crate) async fn create_topic_of(peer: &mut Peer, name: &str, partitions: i32) {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(1);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let body =
        peer.round_trip(api(CREATE_TOPICS), 5, &encoded(&create, 5)).await.expect("a response");
    let response = CreateTopicsResponse::decode(&mut body.clone(), 5).expect("decodes");
    assert_eq!(response.topics[0].error_code, 0);
}

fn produce(topic: &str, acks: i16, value: &[u8]) -> Vec<u8> {
    let data = PartitionProduceData::default().with_records(Some(batch(&[value])));
    let topic =
        TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    encoded(&request, 7)
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_pipelined_after_api_versions_gets_the_second_response() {
    // kafka-python 2.0 sends both in one TCP segment to probe the broker version.
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    let versions = framed(&request(api(API_VERSIONS), 0, 1, &[]));
    let metadata = framed(&request(api(METADATA), 0, 2, &[0, 0, 0, 0]));
    peer.send(&[versions, metadata].concat()).await;
    let first = peer.frame().await.expect("a response");
    body_of(api(API_VERSIONS), 0, 1, &first);
    let second = peer.frame().await.expect("a response");
    let body = body_of(api(METADATA), 0, 2, &second);
    let response = MetadataResponse::decode(&mut body.clone(), 0).expect("decodes");
    assert_eq!(response.brokers.len(), 1);
    assert_eq!(response.brokers[0].port, i32::from(broker.address.port()));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn five_pipelined_produce_requests_are_appended_and_acknowledged_in_order() {
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    create_topic(&mut peer, "five").await;
    for acks in [-1, 1] {
        let requests: Vec<_> = (0..5)
            .flat_map(|id| {
                framed(&request(api(PRODUCE), 7, id, &produce("five", acks, &[id as u8])))
            })
            .collect();
        peer.send(&requests).await;
        let mut offsets = Vec::new();
        for id in 0..5 {
            let response = peer.frame().await.expect("a response");
            let body = body_of(api(PRODUCE), 7, id, &response);
            let response = ProduceResponse::decode(&mut body.clone(), 7).expect("decodes");
            let partition = &response.responses[0].partition_responses[0];
            assert_eq!(partition.error_code, 0);
            offsets.push(partition.base_offset);
        }
        let first = offsets[0];
        assert_eq!(offsets, (first..first + 5).collect::<Vec<_>>());
    }
    broker.stop().await;
}

/// Kafka starts a request only after responding to the previous one. If a Java consumer receives
/// records and then an end offset below them, it reports negative lag until more records arrive.
#[tokio::test(flavor = "multi_thread")]
async fn end_offsets_pipelined_after_a_delayed_fetch_include_its_records() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let mut consumer = Peer::connect(session.broker.address).await;
    consumer.send(&fetch_then_end_offset_requests("t")).await;
    while session.broker.broker().metrics.fetches_waiting.get() == 0 {
        tokio::task::yield_now().await;
    }
    session.produce("t", 0, batch(&[b"a", b"b"])).await;
    let mut body = async |key, id| {
        let response = consumer.frame().await.expect("a response");
        body_of(api(key), 4, id, &response)
    };
    let fetched = FetchResponse::decode(&mut body(FETCH, 1).await, 4).expect("decodes");
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, 2);
    let listed = ListOffsetsResponse::decode(&mut body(LIST_OFFSETS, 2).await, 4).expect("decodes");
    assert_eq!(listed.topics[0].partitions[0].offset, 2);
    let mut ended = body(OFFSET_FOR_LEADER_EPOCH, 3).await;
    let ended = OffsetForLeaderEpochResponse::decode(&mut ended, 4).expect("decodes");
    assert_eq!(ended.topics[0].partitions[0].end_offset, 2);
    session.broker.stop().await;
}

/// Encodes a Fetch that waits for the first record, followed by two requests for the end offset.
fn fetch_then_end_offset_requests(topic: &str) -> Vec<u8> {
    let partitions = vec![FetchPartition::default().with_partition_max_bytes(1 << 20)];
    let fetched = FetchTopic::default().with_topic(topic_name(topic)).with_partitions(partitions);
    let fetch = FetchRequest::default()
        .with_max_wait_ms(600_000)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_topics(vec![fetched]);
    let partitions = vec![ListOffsetsPartition::default().with_timestamp(-1)];
    let listed =
        ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(partitions);
    let list = ListOffsetsRequest::default().with_topics(vec![listed]);
    let partitions = vec![OffsetForLeaderPartition::default()];
    let ended =
        OffsetForLeaderTopic::default().with_topic(topic_name(topic)).with_partitions(partitions);
    let end = OffsetForLeaderEpochRequest::default().with_topics(vec![ended]);
    let requests = [
        request(api(FETCH), 4, 1, &encoded(&fetch, 4)),
        request(api(LIST_OFFSETS), 4, 2, &encoded(&list, 4)),
        request(api(OFFSET_FOR_LEADER_EPOCH), 4, 3, &encoded(&end, 4)),
    ];
    requests.iter().flat_map(|request| framed(request)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_produce_request_with_acks_0_gets_no_response() {
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    create_topic(&mut peer, "none").await;
    let silent = framed(&request(api(PRODUCE), 7, 1, &produce("none", 0, b"x")));
    let metadata = framed(&request(api(METADATA), 0, 2, &[0, 0, 0, 0]));
    peer.send(&[silent, metadata].concat()).await;
    let response = peer.frame().await.expect("a response");
    body_of(api(METADATA), 0, 2, &response);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_produce_error_with_acks_0_closes_the_connection() {
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    peer.send_frame(&request(api(PRODUCE), 7, 1, &produce("no-such-topic", 0, b"x"))).await;
    peer.closed().await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_beyond_the_in_flight_limit_get_responses_in_order() {
    const REQUESTS: i32 = 1000;
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    create_topic(&mut peer, "many").await;
    let requests: Vec<_> = (0..REQUESTS)
        .flat_map(|id| framed(&request(api(PRODUCE), 7, id, &produce("many", -1, b"x"))))
        .collect();
    let (mut reading, mut writing) = peer.stream.into_split();
    let sent = tokio::spawn(async move {
        tokio::io::AsyncWriteExt::write_all(&mut writing, &requests).await.expect("sent");
        writing
    });
    for id in 0..REQUESTS {
        let length = tokio::io::AsyncReadExt::read_i32(&mut reading).await.expect("a response");
        let mut response = vec![0; length as usize];
        tokio::io::AsyncReadExt::read_exact(&mut reading, &mut response)
            .await
            .expect("a full frame");
        let body = body_of(api(PRODUCE), 7, id, &response.into());
        let response = ProduceResponse::decode(&mut body.clone(), 7).expect("decodes");
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, i64::from(id)));
    }
    drop(sent.await.expect("sent"));
    broker.stop().await;
}
