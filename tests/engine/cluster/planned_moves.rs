//! What a hand-over costs, what a planned stop does, and damage to adopted logs.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use highwater_metadata::Image;
use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::ProduceRequest;
use parking_lot::Mutex;

use super::handover::{NOT_LEADER, assert_has_numbers, numbers};
use super::{files_below, is_adopted, is_summary};
use crate::support::cluster::TestCluster;
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, encode};
use crate::tiering::commands::run;

/// The images that a broker publishes from now on.
fn record_images(cluster: &TestCluster, id: i32) -> Arc<Mutex<Vec<Arc<Image>>>> {
    let images = Arc::<Mutex<Vec<_>>>::default();
    let recorded = Arc::clone(&images);
    let record = move |_: &Arc<Image>, new: &Arc<Image>| recorded.lock().push(Arc::clone(new));
    cluster.running(id).broker().metadata.subscribe(Box::new(record));
    images
}

fn leaders(image: &Image) -> Vec<i32> {
    image.topic("t").unwrap().partitions.iter().map(|state| state.leader.get()).collect()
}

fn objects(cluster: &TestCluster, id: i32, is_wanted: fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut objects = files_below(cluster.store().join(cluster.wal_of(id)));
    objects.retain(|path| is_wanted(path));
    objects
}

fn total_bytes(objects: &[PathBuf]) -> u64 {
    objects.iter().map(|path| path.metadata().unwrap().len()).sum()
}

#[test]
fn an_adoption_uploads_only_the_adopted_logs() {
    let changes: [fn(&mut TestCluster); 2] =
        [|cluster| cluster.reassign("t", 0, 1), |cluster| cluster.crash(2)];
    for change in changes {
        let mut cluster = TestCluster::start(2, &[]);
        cluster.create_topic("t", &[2, 1], &[]);
        (0..2).for_each(|partition| _ = cluster.produce("t", partition, &numbers(0..500)));
        let summaries = objects(&cluster, 1, is_summary);
        change(&mut cluster);
        assert_eq!(objects(&cluster, 1, is_summary), summaries);
        // The values alone have 100,000 bytes.
        let uploaded = total_bytes(&objects(&cluster, 1, is_adopted));
        assert!((100_000..110_000).contains(&uploaded), "{uploaded}");
        cluster.crash_all();
        cluster.start_broker(3);
        (0..2).for_each(|partition| assert_has_numbers(&cluster, partition, 500));
    }
}

#[test]
fn a_large_log_is_tiered_before_its_hand_over() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[2], &[]);
    (0..10).for_each(|_| _ = cluster.produce("t", 0, &[Message::new("x".repeat(900_000))]));
    cluster.reassign("t", 0, 1);
    assert!(total_bytes(&objects(&cluster, 1, is_adopted)) < 10_000);
    assert_eq!(cluster.read_all("t", 0).len(), 10);
}

#[test]
fn a_broker_that_stops_hands_over_in_rounds_and_leaves_no_partition_without_a_leader() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[2; 600], &[]);
    [0, 599].into_iter().for_each(|partition| _ = cluster.produce("t", partition, &numbers(0..3)));
    let images = record_images(&cluster, 1);
    cluster.stop(2);
    let count_moved = |image: &Arc<Image>| {
        assert!(!leaders(image).contains(&-1));
        leaders(image).iter().filter(|leader| **leader == 1).count()
    };
    let mut moved = Vec::from_iter(images.lock().iter().map(count_moved));
    moved.dedup();
    assert_eq!(moved, [0, 256, 512, 600]);
    [0, 599].into_iter().for_each(|partition| assert_has_numbers(&cluster, partition, 3));
}

#[test]
fn without_a_controlled_shutdown_the_partitions_are_adopted_after_the_stop() {
    let mut cluster = TestCluster::start(2, &[("controlled.shutdown.enable", "false")]);
    cluster.create_topic("t", &[2], &[]);
    let images = record_images(&cluster, 1);
    cluster.stop(2);
    assert!(images.lock().iter().any(|image| leaders(image) == [-1]));
}

#[test]
fn two_brokers_exchange_partitions() {
    let mut cluster = TestCluster::start(3, &[]);
    cluster.create_topic("t", &[2, 3], &[]);
    (0..2).for_each(|partition| _ = cluster.produce("t", partition, &numbers(0..3)));
    // The summary thread of broker 3 is in its adoption when broker 2 requests a partition from it.
    cluster.hold_adoption("t", 0, 3);
    cluster.begin_reassignment("t", 1, 2);
    cluster.wait_until("the second one has moved", || cluster.leader("t", 1) == 2);
    cluster.etcd.release();
    cluster.settle();
    (0..2).for_each(|partition| assert_has_numbers(&cluster, partition, 3));
}

#[test]
fn a_request_for_a_moving_partition_gets_the_new_leader_or_waits_only_briefly() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[1], &[]);
    let request = produce_batch("t", 0, encode(&numbers(0..1), BatchTemplate::default()));
    let mut connection = cluster.connect(1);
    let began = Instant::now();
    cluster.hold_adoption("t", 0, 2);
    let response = connection.call(11, &request).unwrap();
    let result = &response.responses[0].partition_responses[0];
    // On a slow machine, the leader may have taken the partition back.
    assert!(result.error_code == NOT_LEADER || began.elapsed().as_secs() >= 5, "{result:?}");
    cluster.etcd.release();
    cluster.settle();

    cluster.create_topic("u", &[2], &[]);
    let request = produce_batch("u", 0, encode(&numbers(0..1), BatchTemplate::default()));
    let mut connection = cluster.connect(2);
    let began = Instant::now();
    cluster.hold_adoption("u", 0, 1);
    connection.send(11, &request).unwrap();
    cluster.etcd.release();
    let response = connection.receive::<ProduceRequest>(11).unwrap();
    let leader = response.responses[0].partition_responses[0].current_leader.leader_id.0;
    assert!(leader == 1 || began.elapsed().as_secs() >= 1, "{response:?}");
}

#[test]
fn a_leader_takes_back_what_is_not_adopted_and_the_late_adopter_loses() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[1], &[]);
    cluster.produce("t", 0, &numbers(0..3));
    cluster.hold_adoption("t", 0, 2);
    cluster.wait_until("it is taken back", || cluster.serves(1, "t", 0));
    assert_eq!(cluster.image().topic("t").unwrap().partitions[0].leader_epoch.get(), 1);
    assert_eq!(cluster.produce("t", 0, &numbers(3..6)), 3);
    cluster.etcd.release();
    cluster.settle();
    assert_has_numbers(&cluster, 0, 6);
    cluster.crash(2);
    assert_has_numbers(&cluster, 0, 6);
}

#[test]
fn the_loss_of_adopted_logs_or_of_their_reference_is_noticed() {
    let reference: fn(&Path) -> bool = |path| !is_adopted(path) && !is_summary(path);
    for (is_lost, damaged) in [(is_adopted as fn(&Path) -> bool, 1), (reference, 2)] {
        let mut cluster = TestCluster::start(2, &[]);
        cluster.create_topic("t", &[1, 2], &[]);
        (0..2).for_each(|partition| _ = cluster.produce("t", partition, &numbers(0..3)));
        cluster.reassign("t", 0, 2);
        fs::remove_file(objects(&cluster, 2, is_lost).pop().unwrap()).unwrap();
        let settings = cluster.location().map(|(key, value)| format!("--set={key}={value}"));
        let report = run(&["cluster", "repair", &settings[0], &settings[1]]).unwrap();
        assert!(report.contains("t-0: any records from offset 0 on are lost"), "{report}");
        assert!(report.contains(&format!("Damaged partitions: {damaged}.")), "{report}");
    }
}
