//! Produce and fetch requests for tests and benchmarks that use a raw connection.

use bytes::Bytes;
use highwater_kafka::api_table::Api;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use kafka_protocol::protocol::StrBytes;

use super::batches::batch;
use super::raw::peer::HasApiKey;

pub fn produce_request(topic: &str, partition: i32, value: Bytes) -> ProduceRequest {
    produce_batch(topic, partition, batch(&[(&value, 1_700_000_000_000)], None))
}

pub fn produce_batch(topic: &str, partition: i32, records: Vec<u8>) -> ProduceRequest {
    let data =
        PartitionProduceData::default().with_index(partition).with_records(Some(records.into()));
    let topic = TopicProduceData::default()
        .with_name(StrBytes::from_string(topic.to_owned()).into())
        .with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![topic])
}

/// Fetches up to 50 MiB from offset 0 of every partition.
pub fn fetch_request(topic: &str, partitions: i32) -> FetchRequest {
    let partition = |index| {
        FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(0)
            .with_partition_max_bytes(8 << 20)
    };
    let asked = FetchTopic::default()
        .with_topic(StrBytes::from_string(topic.to_owned()).into())
        .with_partitions((0..partitions).map(partition).collect());
    FetchRequest::default()
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_topics(vec![asked])
}

impl HasApiKey for Api {
    fn api_key(&self) -> i16 {
        self.key
    }
}
