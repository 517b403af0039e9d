//! The log of the share coordinator is pruned, and its state survives that: after a kill, in a
//! backup, and at an earlier restore point.

use std::process::Command;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{MetadataRequest, ShareAcknowledgeRequest};
use uuid::Uuid;

use super::share_delivery::connect;
use crate::harness::{TIMEOUT, between_milliseconds, create_topic, free_address};
use crate::support::batches::batch;
use crate::support::data_directories::DataDirectories;
use crate::support::process::Process;
use crate::support::raw::Connection;
use crate::support::scheduling::fetch_at;
use crate::support::share::{ACCEPT, ShareMember, acquired, start_at};

const BATCH_RECORDS: i64 = 500;
/// With one acknowledgement each, enough for the coordinator to prune its log.
const BATCHES: i64 = 42;
const OFFSET_OUT_OF_RANGE: i16 = 1;

const SETTINGS: [&str; 2] =
    ["share.coordinator.state.topic.num.partitions=1", "highwater.durability=os"];

#[test]
fn the_state_survives_the_pruning_of_its_log() {
    let data = DataDirectories::one();
    let address = free_address();
    let mut broker = Process::launch(data.path(), &address, &SETTINGS.map(String::from));
    create_topic(&address, "jobs", 1);
    let mut connection = connect(&address);
    let metadata = connection.call(12, &MetadataRequest::default().with_topics(None)).unwrap();
    let topic_id = metadata.topics[0].topic_id;
    connection.call(0, &start_at("g", "jobs", 0, 0)).unwrap();
    // The timestamps lie after the restore point, so only the share state keeps the records there.
    let later = jiff::Timestamp::now().as_millisecond() + 1_800_000;
    let records = batch(&[(&b"job"[..], later); BATCH_RECORDS as usize], None);
    for _ in 0..=BATCHES {
        assert_eq!(connection.produce("jobs", records.clone()).unwrap().error_code, 0);
    }

    let mut member = ShareMember::new("g", "a", topic_id, 0);
    accept_one_by_one(&mut connection, &mut member, 1);
    let point = between_milliseconds();
    accept_one_by_one(&mut connection, &mut member, BATCHES - 1);
    let first = fetch_at("__share_group_state", 0, 0, Duration::ZERO);
    let started = Instant::now();
    while connection.call(12, &first).unwrap().responses[0].partitions[0].error_code
        != OFFSET_OUT_OF_RANGE
    {
        assert!(started.elapsed() < TIMEOUT, "the log is not pruned");
    }
    broker.kill();
    let mut broker = Process::launch(data.path(), &address, &SETTINGS.map(String::from));
    assert_eq!(next_offset(&address, topic_id), BATCHES * BATCH_RECORDS);
    broker.stop();

    let files = tempfile::tempdir().unwrap();
    let path = |name: &str| files.path().join(name).display().to_string();
    highwater(&["backup", &path("all.tar.zst"), "--data-dir", data.path().to_str().unwrap()]);
    highwater(&["restore", &path("all.tar.zst"), "--data-dir", &path("early"), "--at", &point]);
    let mut broker = Process::launch(path("early").as_ref(), &address, &SETTINGS.map(String::from));
    assert_eq!(connect(&address).produce("jobs", records).unwrap().base_offset, BATCH_RECORDS);
    assert_eq!(next_offset(&address, topic_id), BATCH_RECORDS);
    broker.stop();
}

#[test]
fn unwritten_dead_letters_are_resumed_after_a_kill_without_a_fetch() {
    let data = DataDirectories::one();
    let address = free_address();
    let run = |words: &str| {
        highwater(&Vec::from_iter(words.split(' ').chain(["--broker", &address])));
    };
    let mut broker = Process::launch(data.path(), &address, &[]);
    create_topic(&address, "jobs", 1);
    let records = batch(&[(&b"job"[..], 1_700_000_000_000)], None);
    assert_eq!(connect(&address).produce("jobs", records).unwrap().error_code, 0);
    run("queue alter g --set errors.deadletterqueue.topic.name=dlq.g");
    run("queue reset g --topic jobs --to-earliest --execute");
    run("queue receive g --topic jobs --max 1 --ack reject");
    broker.kill();

    let mut broker = Process::launch(data.path(), &address, &[]);
    let mut connection = connect(&address);
    run("topic create dlq.g --set errors.deadletterqueue.group.enable=true");
    let (letters, _) = connection.fetch(&fetch_at("dlq.g", 0, 0, TIMEOUT / 2)).unwrap();
    assert_eq!(letters[0].header("__dlq.errors.offset").as_deref(), Some("0"));
    broker.stop();
}

#[test]
fn a_restore_to_a_time_at_which_a_deleted_record_awaited_its_dead_letter_is_refused() {
    let data = DataDirectories::one();
    let address = free_address();
    let output = |words: &str| {
        Command::new(env!("CARGO_BIN_EXE_highwater")).args(words.split(' ')).output().unwrap()
    };
    let run = |words: &str| {
        highwater(&Vec::from_iter(words.split(' ').chain(["--broker", &address])));
    };
    let mut broker = Process::launch(data.path(), &address, &[]);
    create_topic(&address, "jobs", 1);
    let mut connection = connect(&address);
    let records = batch(&[(&b"job"[..], jiff::Timestamp::now().as_millisecond())], None);
    assert_eq!(connection.produce("jobs", records).unwrap().error_code, 0);
    run("queue alter g --set errors.deadletterqueue.topic.name=dlq.g");
    run("queue alter g --set errors.deadletterqueue.copy.record.enable=true");
    run("queue reset g --topic jobs --to-earliest --execute");
    run("queue receive g --topic jobs --max 1 --ack reject");
    let waiting = between_milliseconds();
    run("topic create dlq.g --set errors.deadletterqueue.group.enable=true");
    let (letters, _) = connection.fetch(&fetch_at("dlq.g", 0, 0, TIMEOUT / 2)).unwrap();
    assert_eq!(letters.len(), 1);
    let written = between_milliseconds();

    let files = tempfile::tempdir().unwrap();
    let path = |name: &str| files.path().join(name).display().to_string();
    let back_up =
        |name| highwater(&["backup", &path(name), "--data-dir", data.path().to_str().unwrap()]);
    back_up("before");
    // The dead letter holds its record until the share state says that it is written.
    let started = Instant::now();
    let trim = format!("topic trim jobs --before 1 --execute --broker {address}");
    while !output(&trim).status.success() {
        assert!(started.elapsed() < TIMEOUT, "the record cannot be deleted");
    }
    back_up("after");
    run("dlq redrive g");
    back_up("redriven");
    run("dlq purge g --redriven");
    broker.stop();
    back_up("purged");

    let restore = |archive: &str, target: &str, at: &str| {
        output(&format!("restore {} --data-dir {} --at {at}", path(archive), path(target)))
    };
    let refused = restore("after", "a", &waiting);
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success(), "{error}");
    assert!(error.contains("jobs-0: 1 records, from offset 0 on, were waiting"), "{error}");
    assert!(restore("after", "b", &written).status.success());
    assert!(restore("before", "c", &waiting).status.success());
    assert!(restore("redriven", "d", &written).status.success());
    let refused = restore("purged", "e", &written);
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && error.contains("waiting for a redrive"), "{error}");
}

fn accept_one_by_one(connection: &mut Connection, member: &mut ShareMember, batches: i64) {
    for _ in 0..batches {
        let response = connection.call(1, &member.fetch(1, &[])).unwrap();
        let (offsets, _) = acquired(&response.responses[0].partitions[0]).remove(0);
        for offset in offsets.clone() {
            connection.send(1, &member.acknowledge(&[(offset..=offset, ACCEPT)])).unwrap();
        }
        for _ in offsets {
            let response = connection.receive::<ShareAcknowledgeRequest>(1).unwrap();
            assert_eq!(response.responses[0].partitions[0].error_code, 0);
        }
    }
}

fn next_offset(address: &str, topic_id: Uuid) -> i64 {
    let request = ShareMember::new("g", "b", topic_id, 0).fetch(1, &[]);
    let response = connect(address).call(1, &request).unwrap();
    *acquired(&response.responses[0].partitions[0])[0].0.start()
}

pub(super) fn highwater(arguments: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_highwater")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
