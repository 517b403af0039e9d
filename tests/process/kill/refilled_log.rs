//! The positions of groups and consumers, after a crash has shortened a log.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Instant;

use bytes::Bytes;
use rdkafka::consumer::Consumer;
use rdkafka::producer::{BaseProducer, Producer};
use rdkafka::{Offset, TopicPartitionList};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::share_delivery::connect;
use crate::harness::{TIMEOUT, config, create_topic, free_address, group_client};
use crate::support::data_directories::DataDirectories;
use crate::support::group_requests::{commit_request, offset_of};
use crate::support::process::Process;
use crate::support::requests::produce_request;
use crate::support::share::start_at;

const OS: &str = "highwater.durability=os";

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

/// A broker whose topic `t` has ten records.
struct Node {
    data: DataDirectories,
    address: String,
    settings: Vec<String>,
    broker: Process,
}

impl Node {
    fn start(setting: &str) -> Self {
        let data = DataDirectories::one();
        let address = free_address();
        let settings = vec![setting.to_owned()];
        let broker = Process::launch(data.path(), &address, &settings);
        create_topic(&address, "t", 1);
        produce(&address, 10);
        Self { data, address, settings, broker }
    }

    fn segment(&self) -> PathBuf {
        self.data.path().join("t-0/00000000000000000000.log")
    }

    fn start_again(&mut self) {
        self.broker = Process::launch(self.data.path(), &self.address, &self.settings);
    }

    /// Loses the later half of the records, and then writes 20 records.
    fn cut_power_and_refill(&mut self) {
        self.broker.kill();
        let bytes = std::fs::read(self.segment()).unwrap();
        std::fs::write(self.segment(), &bytes[..bytes.len() / 2]).unwrap();
        // Without the id of this boot, the machine has restarted.
        std::fs::write(self.data.path().join(".lock"), "").unwrap();
        self.start_again();
        produce(&self.address, 20);
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_highwater"));
        command.args(words.split(' ')).args(["--broker", &self.address]);
        command
    }
}

#[test]
fn a_group_does_not_skip_the_records_that_refill_a_log_after_a_power_failure() {
    let mut node = Node::start(OS);
    let address = node.address.clone();
    commit(&address, "ahead", 10);
    commit(&address, "behind", 3);
    node.cut_power_and_refill();
    assert_eq!(committed(&address, "ahead"), Offset::Offset(5));
    assert_eq!(committed(&address, "behind"), Offset::Offset(3));
    commit(&address, "behind", 25);
    node.broker.kill();
    node.start_again();
    assert_eq!(committed(&address, "ahead"), Offset::Offset(5));
    assert_eq!(committed(&address, "behind"), Offset::Offset(25));
    node.broker.stop();
}

#[test]
fn the_offset_of_an_open_transaction_is_lowered_too() {
    let mut node = Node::start(OS);
    let mut config = config(&node.address);
    let producer: BaseProducer = config.set("transactional.id", "p").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("t", 0, Offset::Offset(10)).unwrap();
    let group = group_client(&node.address, "g").group_metadata().unwrap();
    producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT).unwrap();
    node.cut_power_and_refill();
    producer.commit_transaction(TIMEOUT).unwrap();
    assert_eq!(committed(&node.address, "g"), Offset::Offset(5));
    node.broker.stop();
}

#[test]
fn a_running_consume_command_continues_where_the_log_was_shortened() {
    let mut node = Node::start(OS);
    let mut command = node.command("consume t --follow --max 32");
    let mut consumer = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    assert_eq!(lines.by_ref().take(10).count(), 10);
    // The command has caught up, and follows the log.
    produce(&node.address, 2);
    assert_eq!(lines.by_ref().take(2).count(), 2);
    kill_process(Pid::from_child(&consumer), Signal::STOP).unwrap();
    node.cut_power_and_refill();
    kill_process(Pid::from_child(&consumer), Signal::CONT).unwrap();
    // These end the command even if it has skipped records.
    produce(&node.address, 6);
    assert_eq!(lines.count(), 20);
    let notes = String::from_utf8(consumer.wait_with_output().unwrap().stderr).unwrap();
    assert!(notes.contains("t-0 has lost the records from offset 6 on"), "{notes}");
    node.broker.stop();
}

#[test]
fn the_lag_of_an_idle_queue_has_the_records_that_refill_a_log() {
    let mut node = Node::start(OS);
    connect(&node.address).call(0, &start_at("q", "t", 0, 10)).unwrap();
    node.cut_power_and_refill();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let listed = node.command("queue list --output json").output().unwrap().stdout;
        let listed: Value = serde_json::from_slice(&listed).unwrap_or_default();
        if listed[0]["lag"] == 20 {
            break;
        }
        assert!(Instant::now() < deadline, "{listed}");
    }
    node.broker.stop();
}

#[test]
fn a_repair_of_the_last_batch_neither_reuses_nor_skips_an_offset() {
    // In a record, in `last_offset_delta` and in `records_count`.
    for (position, bit) in [(70, 1), (23, 0x40), (23, 0x80), (57, 0x40), (60, 1)] {
        let mut node = Node::start("highwater.journal.bytes=0");
        node.broker.kill();
        let mut bytes = std::fs::read(node.segment()).unwrap();
        let last_batch = bytes.len() / 10 * 9;
        bytes[last_batch + position] ^= bit;
        std::fs::write(node.segment(), bytes).unwrap();
        let mut repair = Command::new(env!("CARGO_BIN_EXE_highwater"));
        repair.args(["repair", "--drop-damaged", "--execute", "--data-dir"]).arg(node.data.path());
        let report = String::from_utf8(repair.output().unwrap().stdout).unwrap();
        assert!(report.contains("offsets 9 to 9"), "{report}");
        node.start_again();
        let response =
            connect(&node.address).call(9, &produce_request("t", 0, Bytes::from("next")));
        assert_eq!(response.unwrap().responses[0].partition_responses[0].base_offset, 10);
        node.broker.stop();
    }
}
