//! The requests of a client for the topic `t`, which has one partition.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::Bytes;
use highwater_env::Clock;
use highwater_records::builder::BatchTemplate;
use highwater_records::scan::scan;
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    CreateTopicsRequest, IncrementalAlterConfigsRequest, ListOffsetsRequest, ListOffsetsResponse,
    ResponseHeader, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::{Decodable, Request};
use uuid::Uuid;

use super::node::{HANG_TIMEOUT, Node};
use crate::support::group_requests::text;
use crate::support::raw::{Connection, frame};
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, decode, encode, fetch_at};

pub type Configs<'a> = &'a [(&'a str, &'a str)];

/// Only the active segment stays local.
pub const TIERED: Configs<'static> =
    &[("remote.storage.enable", "true"), ("local.retention.bytes", "1")];
/// The time between two records.
pub const INTERVAL_MS: i64 = 10;

pub const EARLIEST: i64 = -2;
pub const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

impl Node {
    /// Creates the topic with 18 records: sealed segments at 0, 4, 8 and 12, and the active one
    /// at 16.
    pub fn filled(mut self, configs: Configs<'_>) -> Self {
        self.create(configs);
        self.produce(18);
        self.settle();
        self
    }

    /// As [`Node::filled`], with all sealed segments only in the store.
    pub fn offloaded(self) -> Self {
        let node = self.filled(TIERED);
        assert_eq!((node.uploaded(), node.local()), (vec![0, 4, 8, 12], vec![16]));
        node
    }

    pub fn connect(&self) -> Connection {
        Connection::open(&self.running().bootstrap_servers(), HANG_TIMEOUT).unwrap()
    }

    pub fn call<R: Request>(&self, version: i16, request: &R) -> R::Response {
        self.connect().call(version, request).unwrap()
    }

    /// By default, four records of [`Node::produce`] fill a segment.
    pub fn create(&mut self, configs: Configs<'_>) -> Uuid {
        let defaults = [("internal.segment.bytes", "700"), ("retention.ms", "-1")];
        let defaults =
            defaults.iter().filter(|(key, _)| configs.iter().all(|config| config.0 != *key));
        let config = |(key, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(text("t").into())
            .with_num_partitions(1)
            .with_replication_factor(1)
            .with_configs(defaults.chain(configs).map(config).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let created = self.call(7, &request).topics.remove(0);
        assert_eq!(created.error_code, 0, "{created:?}");
        self.produced.clear();
        created.topic_id
    }

    /// Returns the error code.
    pub fn try_alter(&self, configs: Configs<'_>) -> i16 {
        const TOPIC: i8 = 2;
        let config = |(key, value): &(&str, &str)| {
            AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text("t"))
            .with_configs(configs.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.call(1, &request).responses[0].error_code
    }

    pub fn alter(&self, configs: Configs<'_>) {
        assert_eq!(self.try_alter(configs), 0, "{configs:?}");
        self.settle();
    }

    /// Produces batches of one record, with three keys in turn and the offset as the value.
    pub fn produce(&mut self, count: usize) {
        (0..count).for_each(|_| self.send(self.next_message(), BatchTemplate::default()));
    }

    pub fn produce_in_transaction(&mut self, producer: i64, sequences: std::ops::Range<i32>) {
        for base_sequence in sequences {
            let template = BatchTemplate {
                transactional: true,
                producer_id: ProducerId::new(producer),
                producer_epoch: ProducerEpoch::new(0),
                base_sequence,
                ..BatchTemplate::default()
            };
            self.send(self.next_message(), template);
        }
    }

    pub fn end_transaction(&mut self, producer: i64, is_committed: bool) {
        let topic = WritableTxnMarkerTopic::default().with_name(text("t").into());
        let marker = WritableTxnMarker::default()
            .with_producer_id(producer.into())
            .with_transaction_result(is_committed)
            .with_topics(vec![topic.with_partition_indexes(vec![0])]);
        let response = self.call(1, &WriteTxnMarkersRequest::default().with_markers(vec![marker]));
        assert_eq!(response.markers[0].topics[0].partitions[0].error_code, 0);
        self.produced.extend(self.read(self.produced.len() as i64));
    }

    fn next_message(&self) -> Message {
        let offset = self.produced.len();
        let key = Some(format!("k{}", offset % 3).into_bytes());
        Message { key, ..Message::new(format!("{offset:0100}")) }
    }

    pub fn send(&mut self, message: Message, template: BatchTemplate) {
        let id = template.transactional.then(|| text("id").into());
        let mut batch =
            encode(&[Message { timestamp: self.clock.wall().get(), ..message }], template);
        let request = produce_batch("t", 0, batch.clone()).with_transactional_id(id);
        let response = self.call(11, &request).responses.remove(0).partition_responses.remove(0);
        assert_eq!((response.error_code, response.base_offset), (0, self.produced.len() as i64));
        batch[..8].copy_from_slice(&response.base_offset.to_be_bytes());
        batch[12..16]
            .copy_from_slice(&self.partition().unwrap().leader_epoch().get().to_be_bytes());
        self.produced.push(batch);
        self.clock.advance_ms(INTERVAL_MS);
    }

    /// Fetches with read_committed, and does not wait for new records.
    pub fn fetch(&self, offset: i64) -> PartitionData {
        let request = fetch_at("t", 0, offset, Duration::ZERO).with_isolation_level(1);
        self.call(12, &request).responses.remove(0).partitions.remove(0)
    }

    /// Fetches until the end of the log.
    pub fn fetch_all(&self, mut offset: i64) -> Vec<PartitionData> {
        let mut responses = Vec::new();
        loop {
            let fetched = self.fetch(offset);
            assert_eq!(fetched.error_code, 0, "fetch at {offset}");
            let Some((_, last)) = scan(records_of(&fetched)).last() else { return responses };
            offset = last.last_offset().get() + 1;
            responses.push(fetched);
        }
    }

    /// The batches from `offset` on.
    pub fn read(&self, offset: i64) -> Vec<Vec<u8>> {
        let responses = self.fetch_all(offset);
        let batches = responses.iter().flat_map(|fetched| scan(records_of(fetched)));
        batches.map(|(_, batch)| batch.bytes().to_vec()).collect()
    }

    pub fn messages(&self) -> Vec<Message> {
        decode(&self.read(0).concat()).0
    }

    /// Asserts that the log starts at `offset`, and has exactly the produced bytes from there on.
    #[track_caller]
    pub fn assert_whole_from(&self, offset: i64) {
        assert_eq!(self.list_offset(EARLIEST), offset);
        let read = self.read(offset);
        let produced = &self.produced[offset as usize..];
        assert_eq!(read.len(), produced.len());
        assert_eq!(read.iter().zip(produced).position(|(a, b)| a != b), None);
    }

    /// The earliest local, latest tiered and earliest pending upload offsets.
    pub fn boundaries(&self) -> [i64; 3] {
        [EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD]
            .map(|timestamp| self.list_offset(timestamp))
    }

    pub fn list_offset(&self, timestamp: i64) -> i64 {
        let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(text("t").into());
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        // The codec lacks version 11, which has the layout of version 10.
        let mut request = frame(10, &request);
        request[6..8].copy_from_slice(&11_i16.to_be_bytes());
        let mut stream = send(self.running().addresses()[0], &request);
        let mut len = [0; 4];
        stream.read_exact(&mut len).unwrap();
        let mut response = vec![0; u32::from_be_bytes(len) as usize];
        stream.read_exact(&mut response).unwrap();
        let mut response = Bytes::from(response);
        ResponseHeader::decode(&mut response, 1).unwrap();
        let response = ListOffsetsResponse::decode(&mut response, 10).unwrap();
        assert_eq!(response.topics[0].partitions[0].error_code, 0, "lookup of {timestamp}");
        response.topics[0].partitions[0].offset
    }

    /// The response to `GET /readyz`.
    pub fn readiness(&self) -> String {
        let request = b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        std::io::read_to_string(send(self.running().http_address().unwrap(), request)).unwrap()
    }
}

pub fn records_of(fetched: &PartitionData) -> &[u8] {
    fetched.records.as_deref().unwrap_or_default()
}

pub fn send(address: SocketAddr, request: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
    stream.write_all(request).unwrap();
    stream
}
