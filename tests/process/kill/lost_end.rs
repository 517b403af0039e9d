//! The next offset after a repair of a log that was not closed, and whose last batches are lost.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use bytes::Bytes;
use highwater::testing::{TestBroker, Topic};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Message, Offset, TopicPartitionList};

use super::share_delivery::connect;
use crate::harness::{TIMEOUT, between_milliseconds, config};
use crate::support::group_requests::{commit_request, offset_of};
use crate::support::requests::produce_request;

/// Three segments of four batches.
const RECORDS: i64 = 12;

fn produce(broker: &TestBroker) -> i64 {
    let request = produce_request("t", 0, Bytes::from("value 00"));
    let response = connect(broker.bootstrap_servers()).call(9, &request).unwrap();
    let partition = &response.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, 0);
    partition.base_offset
}

fn segment(log: &Path, base: i64) -> PathBuf {
    log.join(format!("{base:020}.log"))
}

fn remove_segments_from(log: &Path, first: i64) {
    (first..RECORDS).step_by(4).for_each(|base| fs::remove_file(segment(log, base)).unwrap());
}

/// The recovery point is within the newest segment.
fn crashed() -> TestBroker {
    let topic = Topic::new("t", 1).set("internal.segment.bytes", "320");
    let builder = TestBroker::builder().set("highwater.journal.bytes", 0);
    let broker = builder.topic_with(topic).start().unwrap();
    for offset in 0..RECORDS {
        if offset == RECORDS - 2 {
            broker.restart().unwrap();
        }
        assert_eq!(produce(&broker), offset);
    }
    broker.crash().unwrap();
    broker
}

fn highwater(words: &[&str], data: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_highwater")).args(words).arg(data).output().unwrap()
}

fn replace_by_restore(broker: &TestBroker, flags: &[&str]) {
    let scratch = tempfile::tempdir().unwrap();
    let archive = scratch.path().join("a.tar.zst");
    let archive = archive.to_str().unwrap();
    let backup = highwater(&["backup", archive, "--incomplete", "--data-dir"], broker.data_dir());
    assert!(backup.status.success(), "{backup:?}");
    fs::remove_dir_all(broker.data_dir()).unwrap();
    let words = [&["restore", archive, "--incomplete"], flags, &["--data-dir"]].concat();
    let restore = highwater(&words, broker.data_dir());
    assert!(restore.status.success(), "{restore:?}");
}

/// With the default `auto.offset.reset`, a position that is out of range would skip all records.
fn first_offset_from(broker: &TestBroker, position: i64) -> i64 {
    let mut config = config(broker.bootstrap_servers());
    let consumer: BaseConsumer =
        config.set("group.id", "reader").set("auto.offset.reset", "error").create().unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset("t", 0, Offset::Offset(position)).unwrap();
    consumer.assign(&partitions).unwrap();
    consumer.poll(TIMEOUT).unwrap().unwrap().offset()
}

/// Returns the offset of the next record, which the report must have announced.
fn repair(broker: &TestBroker, flags: &[&str]) -> i64 {
    let words = [&["repair", "--drop-damaged", "--recreate", "--execute"], flags].concat();
    let report = String::from_utf8(highwater(&words, broker.data_dir()).stdout).unwrap();
    broker.restart().unwrap();
    let next = produce(broker);
    assert!(report.contains(&format!("the next record gets offset {next}\n")), "{next}: {report}");
    assert_eq!(first_offset_from(broker, RECORDS - 1), next, "{report}");
    next
}

const LOSSES: [fn(&Path); 6] = [
    |log| remove_segments_from(log, 8),
    |log| remove_segments_from(log, 4),
    |log| remove_segments_from(log, 0),
    |log| fs::remove_dir_all(log).unwrap(),
    |log| fs::write(segment(log, 8), []).unwrap(),
    |log| fs::write(segment(log, 8), [0xaa; 300]).unwrap(),
];

#[test]
fn no_offset_is_assigned_twice() {
    for (number, lose) in LOSSES.into_iter().enumerate() {
        // An operator usually learns of the loss from a broker, and then stops it.
        for (was_started, is_restored) in
            [(false, false), (true, false), (false, true), (true, true)]
        {
            let broker = crashed();
            lose(&broker.data_dir().join("t-0"));
            if is_restored {
                replace_by_restore(&broker, &[]);
            }
            if was_started {
                broker.restart().unwrap();
                broker.stop().unwrap();
            }
            let next = repair(&broker, &[]);
            assert!(next >= RECORDS, "loss {number}, {was_started}, {is_restored}: {next}");
        }
    }
}

#[test]
fn an_operator_who_knows_the_end_can_avoid_the_gap() {
    for lose in LOSSES {
        let broker = crashed();
        lose(&broker.data_dir().join("t-0"));
        assert_eq!(repair(&broker, &["-p", "t-0", "--next-offset", "12"]), RECORDS);
    }
}

#[test]
fn a_restored_topic_without_its_records_continues_above_the_positions_of_its_groups() {
    let broker = crashed();
    broker.restart().unwrap();
    let commit = commit_request("g", "t", vec![offset_of(0, RECORDS)]);
    let response = connect(broker.bootstrap_servers()).call(8, &commit).unwrap();
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    let at = between_milliseconds();
    let delete = ["topic", "delete", "t", "--broker"];
    let deleted = highwater(&delete, Path::new(broker.bootstrap_servers()));
    assert!(deleted.status.success(), "{deleted:?}");
    broker.stop().unwrap();
    replace_by_restore(&broker, &["--at", &at]);
    assert!(repair(&broker, &[]) >= RECORDS);
}
