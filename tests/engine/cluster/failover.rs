//! What a successor on an empty disk finds.

use std::{fs, thread};

use highwater_records::builder::BatchTemplate;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{Damage, Section, SummaryId, WalId, replay};
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, MetadataRequest};

use super::handover::{NOT_LEADER, send_batch};
use super::{Cluster, SHORT_LOG};
use crate::captured_log::CapturedLog;
use crate::support::golden;
use crate::support::group_requests::text;
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, encode};
use crate::tiering::client::{EARLIEST, send};
use crate::tiering::node::{BEGIN_MS, HOUR_MS, Node};
use crate::tiering::reads::assert_committed_records;

const LARGE_SEGMENTS: [(&str, &str); 1] = [("internal.segment.bytes", "1000000000")];

#[test]
fn acknowledged_records_survive_any_number_of_successors() {
    for settings in [&[][..], &[SHORT_LOG]] {
        let cluster = Cluster::new(settings);
        let mut leader = cluster.start();
        leader.create(&[]);
        for count in [30, 0, 1, 45] {
            leader.produce(count);
            leader = cluster.replace(&leader);
            leader.assert_whole_from(0);
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs a second loopback address")]
fn liveness_probes_pass_while_a_broker_joins() {
    // The kernel assigns the port to no other test while it is bound on another address.
    let reserved = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("127.0.0.2:{}", reserved.local_addr().unwrap().port());
    let address: &str = address.leak();
    let cluster = Cluster::new(&[("highwater.http.listen", address)]);
    let status = |path: &str| {
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        let response = send(address.parse().unwrap(), request.as_bytes());
        std::io::read_to_string(response).unwrap()[9..12].to_owned()
    };
    cluster.etcd.hold_next_write("wal/");
    thread::scope(|scope| {
        let leader = scope.spawn(|| cluster.start());
        // The first write opens the write-ahead log, and the second commits a summary.
        for is_last in [false, true] {
            cluster.etcd.wait_until_holding();
            assert_eq!([status("/healthz"), status("/readyz")], ["200", "503"]);
            if !is_last {
                cluster.etcd.hold_next_write("wal/");
            }
            cluster.etcd.release();
        }
        let _leader = leader.join().unwrap();
        assert_eq!(status("/readyz"), "200");
    });
}

#[test]
fn summaries_and_objects_of_several_parts_are_replayed() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[LARGE_SEGMENTS[0], ("max.message.bytes", "20000000")]);
    for bytes in [10 << 20, 100, 9 << 20] {
        leader.send(Message::new("x".repeat(bytes)), BatchTemplate::default());
    }
    // The first successor reads log objects, and the second one a summary.
    let first = cluster.replace(&leader);
    cluster.replace(&first).assert_whole_from(0);
}

/// Writes the records of `tiering::reads::produce_transactions`, and calls `between` twice.
pub fn produce_transactions(mut node: Node, between: impl Fn(Node) -> Node) -> Node {
    node.create(&[]);
    node.produce(2);
    node.produce_in_transaction(7, 0..4);
    node.produce_in_transaction(8, 0..2);
    node.settle();
    node = between(node);
    node.produce_in_transaction(7, 4..6);
    node = between(node);
    assert_eq!(node.fetch(0).last_stable_offset, 2);
    node.end_transaction(8, true);
    node.end_transaction(7, false);
    node.produce(8);
    node
}

#[test]
fn transactions_that_began_in_uploaded_segments_stay_open() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let replace = |node: Node| cluster.replace_after_uploads(node);
    let node = replace(produce_transactions(cluster.start(), replace));
    assert!(node.boundaries()[0] >= 8, "the first segments are only in the store");
    assert_committed_records(&node);
}

#[test]
fn delayed_records_stay_hidden_when_they_are_only_in_the_store() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[
        ("highwater.delivery.delay.ms", "3600000"),
        ("message.timestamp.type", "LogAppendTime"),
    ]);
    leader.produce(18);
    let successor = cluster.replace_after_uploads(leader);
    let has_records = || successor.fetch(0).records.is_some_and(|records| !records.is_empty());
    assert!(!has_records());
    successor.clock.advance_ms(HOUR_MS);
    assert!(has_records());
}

#[test]
fn due_records_appear_once_the_store_has_their_append_times_again() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[
        ("highwater.delivery.delay.ms", "3600000"),
        ("message.timestamp.type", "LogAppendTime"),
    ]);
    leader.produce(2);
    leader.clock.advance_ms(HOUR_MS);
    leader.produce(16);
    leader.settle();
    assert!(super::force_summary(&leader));
    let topic_id = leader.broker().metadata.image().topic("t").unwrap().id;
    let segments = cluster.store().join(format!("log/{topic_id}"));
    let away = cluster.root.path().join("away");
    fs::rename(&segments, &away).unwrap();
    cluster.etcd.expire_leases();
    let mut successor = super::empty_node();
    successor.clock.advance_ms(HOUR_MS + 60_000);
    let log = CapturedLog::from_now();
    cluster.try_start(&mut successor).unwrap();
    assert_eq!(successor.read(0).len(), 0);
    let warning = "cannot read the append times of a delay topic";
    successor.wait_until("the cause is logged", || !log.lines_with(&[warning]).is_empty());
    fs::rename(away, segments).unwrap();
    successor.wait_until("the due records are served", || !successor.read(0).is_empty());
    assert_eq!(successor.read(0).len(), 2);
}

#[test]
fn a_broker_takes_the_id_of_its_directory_or_else_the_lowest_free_one() {
    let cluster = Cluster::new(&[]);
    let id = |node: &Node| node.broker().settings.node_id.get();
    let [mut first, mut second, third] = [(); 3].map(|()| cluster.start());
    assert_eq!([&first, &second, &third].map(id), [1, 2, 3]);
    first.stop();
    second.stop();
    cluster.try_start(&mut second).unwrap();
    assert_eq!([id(&second), id(&cluster.start())], [2, 1]);
}

#[test]
fn a_broker_with_another_id_takes_over() {
    let mut cluster = Cluster::new(&[("node.id", "3")]);
    let leader = cluster.start().filled(&[]);
    cluster.settings = vec![("node.id", "7")];
    let successor = cluster.replace(&leader);
    let brokers = successor.call(12, &MetadataRequest::default()).brokers;
    assert_eq!(Vec::from_iter(brokers.iter().map(|broker| broker.node_id.0)), [7]);
    successor.assert_whole_from(0);
}

#[test]
fn a_retry_of_any_of_five_batches_is_recognized_wherever_the_segment_ends() {
    for count in [5, 7, 9] {
        let cluster = Cluster::new(&[SHORT_LOG]);
        let mut leader = cluster.start();
        leader.create(&[]);
        for base_sequence in 0..count {
            let template = BatchTemplate {
                producer_id: ProducerId::new(7),
                producer_epoch: ProducerEpoch::new(0),
                base_sequence,
                ..Default::default()
            };
            leader.send(Message::new("x".repeat(100)), template);
        }
        for _ in 0..3 {
            leader = cluster.replace_after_uploads(leader);
        }
        assert!(leader.boundaries()[0] >= 4, "the first batches are only in the store");
        for offset in count - 5..count {
            let batch = [&[0; 8], &leader.produced[offset as usize][8..]].concat();
            let response = leader.connect().produce("t", batch).unwrap();
            assert_eq!(
                (response.error_code, response.base_offset),
                (0, offset.into()),
                "of {count}"
            );
        }
        leader.assert_whole_from(0);
    }
}

#[test]
fn a_retry_is_recognized_although_its_timestamp_is_older_than_the_producer_expiry() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&LARGE_SEGMENTS);
    let template = BatchTemplate {
        producer_id: ProducerId::new(7),
        producer_epoch: ProducerEpoch::new(0),
        base_sequence: 0,
        ..Default::default()
    };
    let timestamp = BEGIN_MS - 48 * HOUR_MS;
    let batch = encode(&[Message { timestamp, ..Message::new("x".repeat(5_000)) }], template);
    for _ in 0..3 {
        let response = leader.connect().produce("t", batch.clone()).unwrap();
        assert_eq!((response.error_code, response.base_offset), (0, 0));
        leader = cluster.replace_after_uploads(leader);
    }
}

pub fn delete_records(node: &Node, offset: i64) -> std::io::Result<i16> {
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default().with_name(text("t").into());
    let request =
        DeleteRecordsRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
    Ok(node.connect().call(2, &request)?.topics[0].partitions[0].error_code)
}

#[test]
fn deleted_records_do_not_come_back() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.replace_after_uploads(cluster.start().filled(&[]));
    for offset in [3, 9, 17, 18] {
        assert_eq!(delete_records(&leader, offset).unwrap(), 0);
        leader = cluster.replace(&leader);
        assert_eq!(leader.list_offset(EARLIEST), offset);
        leader = cluster.replace_after_uploads(leader);
        leader.assert_whole_from(offset);
    }
}

#[test]
fn acks_0_is_written_by_a_clean_shutdown() {
    let cluster = Cluster::new(&[("highwater.wal.interval.ms", "200")]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(1);
    let mut connection = leader.connect();
    connection.send(11, &produce_batch("t", 0, leader.produced[0].clone()).with_acks(0)).unwrap();
    // Requests of a connection take effect in order.
    connection.call(3, &kafka_protocol::messages::ApiVersionsRequest::default()).unwrap();
    leader.stop();
    assert_eq!(cluster.replace(&leader).messages().len(), 2);
}

#[test]
fn the_log_stays_short_and_earlier_incarnations_are_deleted() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut first = cluster.start();
    first.create(&LARGE_SEGMENTS);
    first.produce(3);
    let old = cluster.objects("wal/");
    let mut second = cluster.replace(&first);
    second.produce(400);
    second.wait_until("the old log is deleted", || old.iter().all(|path| !path.exists()));
    second.stop();
    // A producer waits at four times the limit, and a batch has more than 170 bytes.
    assert!(cluster.log_objects().len() <= 2 * 4 * 4096 / 170, "{:?}", cluster.objects("wal/"));
    assert_eq!(cluster.etcd.backup().keys().filter(|key| key.starts_with("wal/")).count(), 1);
    assert!(!cluster.objects("log/").is_empty());
    cluster.replace(&second).assert_whole_from(0);
}

#[test]
fn a_broker_stands_in_for_a_controller_that_has_ended_before_that_is_fenced() {
    let cluster = Cluster::new(&[]);
    let mut first = cluster.start();
    let second = cluster.start();
    let request = kafka_protocol::messages::MetadataRequest::default();
    let controller = || second.call(12, &request).controller_id.0;
    assert_eq!(controller(), 1);
    cluster.etcd.hold_next_write("state");
    first.stop_without_summary();
    cluster.etcd.wait_until_holding();
    second.wait_until("it names itself", || controller() == 2);
    assert_eq!(second.broker().metadata.image().controller().unwrap().get(), 1);
    cluster.etcd.release();
}

#[test]
fn other_files_outlast_the_log_in_whose_folder_they_are() {
    let cluster = Cluster::new(&[]);
    let mut first = cluster.start();
    first.create(&[]);
    first.produce(3);
    let old = cluster.objects("wal/");
    let notes = old[0].with_file_name("notes.txt");
    std::fs::write(&notes, "mine").unwrap();
    let second = cluster.replace(&first);
    second.wait_until("the old log is deleted", || old.iter().all(|path| !path.exists()));
    let old = Vec::from_iter(cluster.objects("wal/").into_iter().filter(|path| *path != notes));
    let third = cluster.replace(&second);
    third.wait_until("the next log is deleted", || old.iter().all(|path| !path.exists()));
    assert!(notes.exists());
}

/// The fixture was written from the documented layout. Its object 1 is lost, which only the header
/// of object 2 shows.
#[test]
fn version_1_of_the_confirmed_end_proves_a_loss() {
    let root = golden::unpack("confirmed-end-v1", "data.tar.gz");
    let store = Store::open(&format!("file://{}", root.path().display()).parse().unwrap()).unwrap();
    let wal = WalId { term: 1, random: 2 };
    let mut losses = Vec::new();
    let mut visit = |section: Result<Section<'_>, Damage<'_>>| {
        losses.extend(section.err().map(|damage| damage.to_string()));
        Ok(())
    };
    replay(&store, SummaryId { wal, sequence: 1 }, 0, 0, &mut visit).unwrap();
    let reason = "it is lost, and its records were acknowledged";
    assert_eq!(losses, [format!("cannot read the object {wal}/0000000000000001: {reason}")]);
}

/// The fixture is the store and the etcd key after [`produce_transactions`].
#[test]
fn version_1_is_taken_over_and_extended() {
    let cluster = Cluster::at(golden::unpack("cluster-v1", "data.tar.gz"), &[]);
    let state = std::fs::read_to_string(cluster.root.path().join("etcd-state.json")).unwrap();
    cluster.etcd.restore(&[("state".to_owned(), state)].into());
    assert_taken_over_and_extended(&cluster);
}

/// The fixtures are the store and the etcd keys after [`produce_transactions`]. Version 2 has 70
/// more topics. In version 3, a second broker has then adopted the log.
#[test]
fn versions_2_and_3_are_taken_over_and_extended() {
    for fixture in ["cluster-v2", "cluster-v3"] {
        let cluster = Cluster::at(golden::unpack(fixture, "data.tar.gz"), &[]);
        let keys = std::fs::read(cluster.root.path().join("etcd-keys.json")).unwrap();
        cluster.etcd.restore(&serde_json::from_slice(&keys).unwrap());
        assert_taken_over_and_extended(&cluster);
        let state = cluster.etcd.get("state").unwrap();
        assert_eq!(serde_json::from_str::<serde_json::Value>(&state).unwrap()["format"], 3);
    }
}

/// As those of versions 2 and 3. The log objects are in the WAL store `fast`.
#[test]
fn a_log_in_a_wal_store_of_version_1_is_taken_over_and_extended() {
    let root = golden::unpack("wal-store-v1", "data.tar.gz");
    let url = format!("file://{}/fast", root.path().display());
    let cluster = Cluster::at(root, &[("highwater.wal.store", url.leak())]);
    let keys = std::fs::read(cluster.root.path().join("etcd-keys.json")).unwrap();
    cluster.etcd.restore(&serde_json::from_slice(&keys).unwrap());
    assert_taken_over_and_extended(&cluster);
}

fn assert_taken_over_and_extended(cluster: &Cluster) {
    let mut leader = cluster.start();
    assert_committed_records(&leader);
    leader.produced = leader.read(0);
    leader.produce(2);
    cluster.replace(&leader).assert_whole_from(0);
}

#[test]
fn a_new_leader_lets_no_batch_overtake_the_first_one_of_its_producer() {
    // A producer whose state has expired begins with any number, and is accepted at its retry.
    for first in [0, 1] {
        let cluster = Cluster::new(&[]);
        let mut leader = cluster.start();
        leader.create(&[]);
        leader.produce(1);
        let successor = cluster.replace(&leader);
        let mut connection = successor.connect();
        assert_eq!([1, 2].map(|number| send_batch(&mut connection, number)), [NOT_LEADER; 2]);
        (first..3)
            .for_each(|number| assert_eq!(send_batch(&mut connection, number), 0, "{number}"));
        assert_eq!(successor.messages().len(), 1 + 3 - first);
    }
}
