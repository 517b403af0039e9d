//! The committed offsets of a consumer group, after a crash has shortened a log.

use bytes::Bytes;
use rdkafka::consumer::Consumer;
use rdkafka::{Offset, TopicPartitionList};

use super::share_delivery::connect;
use crate::harness::{BrokerProcess, TIMEOUT, create_topic, free_address, group_client};
use crate::support::data_directories::DataDirectories;
use crate::support::group_requests::{commit_request, offset_of};
use crate::support::requests::produce_request;

fn produce(address: &str, records: usize) {
    let mut connection = connect(address);
    for _ in 0..records {
        let response = connection.call(9, &produce_request("t", 0, Bytes::from("value")));
        assert_eq!(response.unwrap().responses[0].partition_responses[0].error_code, 0);
    }
}

fn commit(address: &str, group: &str, offset: i64) {
    let response =
        connect(address).call(8, &commit_request(group, "t", vec![offset_of(0, offset)]));
    assert_eq!(response.unwrap().topics[0].partitions[0].error_code, 0);
}

fn committed(address: &str, group: &str) -> Offset {
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition("t", 0);
    let committed = group_client(address, group).committed_offsets(partitions, TIMEOUT).unwrap();
    committed.elements()[0].offset()
}

#[test]
fn a_group_does_not_skip_the_records_that_refill_a_log_after_a_power_failure() {
    let data = DataDirectories::one();
    let address = free_address();
    let start = || BrokerProcess::start(data.path(), &address, &["highwater.durability=os".into()]);
    let mut broker = start();
    create_topic(&address, "t", 1);
    produce(&address, 10);
    commit(&address, "ahead", 10);
    commit(&address, "behind", 3);
    broker.kill();
    let segment = data.path().join("t-0/00000000000000000000.log");
    let bytes = std::fs::read(&segment).unwrap();
    std::fs::write(&segment, &bytes[..bytes.len() / 2]).unwrap();
    // Without the id of this boot, the machine has restarted.
    std::fs::write(data.path().join(".lock"), "").unwrap();

    broker = start();
    produce(&address, 20);
    assert_eq!(committed(&address, "ahead"), Offset::Offset(5));
    assert_eq!(committed(&address, "behind"), Offset::Offset(3));
    commit(&address, "behind", 25);
    broker.kill();
    broker = start();
    assert_eq!(committed(&address, "ahead"), Offset::Offset(5));
    assert_eq!(committed(&address, "behind"), Offset::Offset(25));
    broker.stop();
}
