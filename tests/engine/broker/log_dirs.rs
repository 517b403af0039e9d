//! Multiple log directories: partition placement, and the effect of a failed directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_broker::cluster::LeaderState;
use highwater_broker::{Acks, FetchError, OpenPartitionError, ProduceError};
use highwater_storage::OpenDirectoryError;
use highwater_types::{BrokerId, DirectoryId};

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, NODE, Node, now};
use crate::support::data_directories::DataDirectories;

fn value(text: &str) -> Vec<u8> {
    batch(&[(text.as_bytes(), now())], None)
}

async fn write_all(run: &BrokerRun, topic: &str, partitions: i32) {
    for partition in 0..partitions {
        run.send(topic, partition, Acks::All, &value("kept")).await.expect("acknowledged");
    }
}

/// Lists the partitions of `topic` that exist on disk in each log directory.
fn partitions_on_disk(node: &Node, topic: &str) -> BTreeMap<PathBuf, Vec<i32>> {
    let prefix = format!("{topic}-");
    let partitions = |path: &Path| {
        let names = std::fs::read_dir(path).unwrap().map(|e| e.unwrap().file_name());
        let names = names.map(|name| name.into_string().unwrap());
        let mut partitions: Vec<i32> =
            names.filter_map(|name| name.strip_prefix(&prefix)?.parse().ok()).collect();
        partitions.sort_unstable();
        partitions
    };
    node.paths().into_iter().map(|path| (path.clone(), partitions(&path))).collect()
}

/// Returns the directory that the metadata assigns to each partition of `topic`.
fn assigned_directories(run: &BrokerRun, topic: &str) -> Vec<DirectoryId> {
    let image = run.broker.metadata.image();
    let states = &image.topic(topic).unwrap().partitions;
    states.iter().map(|state| state.directory_of(NODE).expect("a directory")).collect()
}

fn leader(run: &BrokerRun, topic: &str, partition: usize) -> (LeaderState, Vec<BrokerId>) {
    let image = run.broker.metadata.image();
    let leadership =
        run.broker.admin().leadership(&image.topic(topic).unwrap().partitions[partition]);
    (leadership.state, leadership.offline_replicas)
}

fn path_of(run: &BrokerRun, id: DirectoryId) -> PathBuf {
    let mut directories = run.broker.partitions.directories().iter();
    directories.find(|directory| directory.id() == id).unwrap().path().to_owned()
}

/// Returns the partitions of `t` that the metadata assigns to the directory `path`.
fn in_directory(run: &BrokerRun, path: &Path) -> Vec<i32> {
    let assigned_directories = assigned_directories(run, "t");
    (0..)
        .zip(assigned_directories)
        .filter(|(_, id)| path_of(run, *id) == path)
        .map(|(index, _)| index)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_partitions_go_to_the_least_loaded_directory_and_the_metadata_records_it() {
    let node = Node::with_directories(3);
    let run = node.start();
    run.create("t", 7, &[]);
    write_all(&run, "t", 7).await;
    let counts: Vec<usize> = partitions_on_disk(&node, "t").values().map(Vec::len).collect();
    assert_eq!(counts.iter().sum::<usize>(), 7);
    assert!(counts.iter().all(|count| (2..=3).contains(count)), "{counts:?}");
    for (path, partitions) in partitions_on_disk(&node, "t") {
        assert_eq!(in_directory(&run, &path), partitions, "{path:?}");
    }
    let registered = run.broker.metadata.image().broker(NODE).unwrap().log_dirs.clone();
    let directories = run.broker.partitions.directories();
    assert_eq!(registered, directories.iter().map(|d| d.id()).collect::<Vec<_>>());
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_found_elsewhere_than_the_metadata_says_is_served_from_there() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[]);
    write_all(&run, "t", 1).await;
    let from = path_of(&run, assigned_directories(&run, "t")[0]);
    run.stop().await;
    let to = node.paths().into_iter().find(|path| *path != from).unwrap();
    // Move the partition directory by hand, as an operator might.
    copy(&from.join("t-0"), &to.join("t-0"));
    std::fs::remove_dir_all(from.join("t-0")).unwrap();
    let run = node.start();
    assert_eq!(path_of(&run, assigned_directories(&run, "t")[0]), to);
    assert_eq!(run.values("t", 0, 0).await.len(), 1);
    run.stop().await;
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_copies_of_a_partition_the_one_in_the_metadata_is_used() {
    let node = Node::with_directories(2);
    node.directories.skip_verification();
    let run = node.start();
    run.create("t", 1, &[]);
    write_all(&run, "t", 1).await;
    let right = path_of(&run, assigned_directories(&run, "t")[0]);
    run.stop().await;
    let wrong = node.paths().into_iter().find(|path| *path != right).unwrap();
    copy(&right.join("t-0"), &wrong.join("t-0"));
    std::fs::write(wrong.join("t-0/00000000000000000000.log"), b"").unwrap();
    let run = node.start();
    assert_eq!(path_of(&run, assigned_directories(&run, "t")[0]), right);
    assert_eq!(run.values("t", 0, 0).await.len(), 1);
    assert!(!wrong.join("t-0").exists(), "the duplicate is renamed, as Kafka rejects both");
    run.stop().await;
}

/// Spreads `t` over two log directories and returns the partitions in the first and in the second.
async fn start_with_spread_topic(node: &Node) -> (BrokerRun, Vec<i32>, Vec<i32>) {
    let run = node.start();
    run.create("t", 4, &[]);
    write_all(&run, "t", 4).await;
    let paths = node.paths();
    let kept = in_directory(&run, &paths[0]);
    let lost = in_directory(&run, &paths[1]);
    assert_eq!((kept.len(), lost.len()), (2, 2));
    (run, kept, lost)
}

async fn assert_offline(run: &BrokerRun, partition: i32) {
    let sent = run.send("t", partition, Acks::All, &value("lost")).await;
    assert!(
        matches!(
            sent,
            Err(ProduceError::Open(
                OpenPartitionError::Offline | OpenPartitionError::NoSuchDirectory(_)
            ) | ProduceError::Append(_))
        ),
        "{sent:?}"
    );
    let read = run.read("t", partition, 0).await;
    assert!(matches!(read, Err(FetchError::Storage)), "{read:?}");
    assert_eq!(leader(run, "t", partition as usize), (LeaderState::NoLeader, vec![NODE]));
}

async fn assert_served(run: &BrokerRun, partition: i32, records: usize) {
    assert_eq!(run.values("t", partition, 0).await.len(), records);
    assert_eq!(leader(run, "t", partition as usize), (LeaderState::Led, vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_directory_takes_only_its_partitions_offline_until_a_restart() {
    let node = Node::with_directories(2);
    let (run, kept, lost) = start_with_spread_topic(&node).await;
    node.faults.fail_directory(Some(&node.paths()[1]));
    let sent = run.send("t", lost[0], Acks::All, &value("lost")).await;
    assert!(sent.is_err(), "{sent:?}");
    for &partition in &lost {
        assert_offline(&run, partition).await;
    }
    for &partition in &kept {
        run.send("t", partition, Acks::All, &value("more")).await.expect("acknowledged");
        assert_served(&run, partition, 2).await;
    }
    assert_eq!(run.broker.health.offline().len(), 1);
    assert!(!run.shutdown.is_requested(), "one directory is still online");
    // New partitions go to the remaining directory.
    run.create("later", 2, &[]);
    write_all(&run, "later", 2).await;
    run.stop().await;

    node.faults.fail_directory(None);
    let run = node.start();
    for &partition in &lost {
        assert_served(&run, partition, 1).await;
        run.send("t", partition, Acks::All, &value("more")).await.expect("acknowledged");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_unusable_at_startup_takes_only_its_partitions_offline() {
    let node = Node::with_directories(2);
    let (run, kept, lost) = start_with_spread_topic(&node).await;
    run.stop().await;
    node.faults.fail_directory(Some(&node.paths()[1]));
    let run = node.start();
    for &partition in &lost {
        assert_offline(&run, partition).await;
    }
    for &partition in &kept {
        assert_served(&run, partition, 1).await;
    }
    assert_eq!(run.broker.health.offline()[0].path, node.paths()[1]);
    assert_eq!(run.broker.partitions.placement().offline_count(), 1);
    run.stop().await;

    node.faults.fail_directory(None);
    let run = node.start();
    for &partition in &lost {
        assert_served(&run, partition, 1).await;
    }
    run.stop().await;
}

/// An unmounted disk looks like an empty directory, which must not be mistaken for one without
/// partitions.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_of_an_emptied_directory_are_offline_and_not_recreated() {
    let mut node = Node::with_directories(2);
    let (run, kept, lost) = start_with_spread_topic(&node).await;
    run.stop().await;
    let full = node.directories.replace_last(tempfile::TempDir::new().unwrap());
    let run = node.start();
    for &partition in &lost {
        assert_offline(&run, partition).await;
    }
    for &partition in &kept {
        assert_served(&run, partition, 1).await;
    }
    run.stop().await;
    drop(node.directories.replace_last(full));
    let run = node.start();
    for &partition in &lost {
        assert_served(&run, partition, 1).await;
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_of_the_metadata_directory_shuts_the_broker_down() {
    let node = Node::with_directories(2);
    let (run, kept, _) = start_with_spread_topic(&node).await;
    node.faults.fail_directory(Some(node.path()));
    assert!(run.send("t", kept[0], Acks::All, &value("lost")).await.is_err());
    run.shutdown.requested().await;
    node.faults.fail_directory(None);
    run.crash().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_or_duplicate_log_directories_fail_the_startup() {
    let node = Node::with_directories(2);
    node.start().stop().await;
    let meta = node.paths()[1].join("meta.properties");
    let right = std::fs::read_to_string(&meta).unwrap();

    std::fs::write(&meta, right.replace("node.id=1", "node.id=2")).unwrap();
    assert!(matches!(node.try_start(), Err(OpenDirectoryError::OtherNode { .. })));

    let cluster = right.lines().find(|line| line.starts_with("cluster.id=")).unwrap();
    std::fs::write(&meta, right.replace(cluster, "cluster.id=AAAAAAAAAAAAAAAAAAAAAA")).unwrap();
    assert!(matches!(node.try_start(), Err(OpenDirectoryError::OtherCluster { .. })));

    std::fs::copy(node.path().join("meta.properties"), &meta).unwrap();
    assert!(matches!(node.try_start(), Err(OpenDirectoryError::Twice { .. })));

    std::fs::write(&meta, &right).unwrap();
    node.start().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_meta_properties_are_fatal_only_in_the_metadata_directory() {
    let node = Node::with_directories(2);
    node.directories.skip_verification();
    node.start().stop().await;
    let [first, second] = [0, 1].map(|at: usize| node.paths()[at].join("meta.properties"));
    let right = std::fs::read(&second).unwrap();
    std::fs::write(&second, b"version=1\n").unwrap();
    let run = node.start();
    assert_eq!(run.broker.health.offline().len(), 1);
    run.stop().await;
    std::fs::write(&second, right).unwrap();
    std::fs::write(&first, b"version=1\n").unwrap();
    assert!(matches!(node.try_start(), Err(OpenDirectoryError::Damaged { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_metadata_directory_is_not_reformatted_while_another_directory_exists() {
    let node = Node::with_directories(2);
    node.directories.skip_verification();
    let run = node.start();
    run.create("t", 1, &[]);
    run.stop().await;
    let first = &node.paths()[0];
    std::fs::remove_dir_all(first).unwrap();
    assert!(matches!(node.try_start(), Err(OpenDirectoryError::CannotServe { .. })));
    assert!(!first.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_separate_metadata_log_dir_holds_no_partitions() {
    let node = Node { directories: DataDirectories::with_metadata_dir(2), ..Node::new() };
    let metadata = node.directories.metadata();
    for stop in ["clean", "crash", "clean"] {
        let run = node.start();
        if run.broker.metadata.image().topic("t").is_none() {
            run.create("t", 4, &[]);
        }
        write_all(&run, "t", 4).await;
        let image = run.broker.metadata.image();
        let registered = image.brokers[&NODE].log_dirs.clone();
        let ids = run.broker.partitions.directories().iter().map(|directory| directory.id());
        assert_eq!(registered, ids.collect::<Vec<_>>(), "the log directories and no other");
        assert!(assigned_directories(&run, "t").iter().all(|id| registered.contains(id)));
        let partitions_on_disk = partitions_on_disk(&node, "t");
        assert_eq!(partitions_on_disk.values().map(Vec::len).collect::<Vec<_>>(), [2, 2]);
        // The metadata directory is locked too.
        assert!(matches!(node.try_start(), Err(OpenDirectoryError::Lock { .. })));
        match stop {
            "clean" => {
                run.stop().await;
                node.check();
            }
            _ => run.crash().await,
        }
        let names = std::fs::read_dir(metadata).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
        names.sort();
        assert_eq!(names, [".lock", "__cluster_metadata-0", "meta.properties"]);
        assert!(node.paths().iter().all(|path| !path.join("__cluster_metadata-0").exists()));
    }
    // Its `meta.properties` is validated like that of a log directory.
    node.directories.skip_verification();
    let identity = metadata.join("meta.properties");
    let other = std::fs::read_to_string(&identity).unwrap().replace("node.id=1", "node.id=2");
    std::fs::write(&identity, other).unwrap();
    assert!(matches!(node.try_start(), Err(OpenDirectoryError::OtherNode { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_too_large_to_read_is_refused_by_name() {
    for name in ["recovery-point-offset-checkpoint", "meta.properties"] {
        let node = Node::new();
        let run = node.start();
        run.create("t", 1, &[]);
        run.send_value("t", "v").await;
        run.stop().await;
        let file = std::fs::File::options().write(true).open(node.path().join(name)).unwrap();
        let len = file.metadata().unwrap().len();
        file.set_len(2 << 30).unwrap();
        let error = node.try_open().err().expect("it does not start").to_string();
        assert!(error.contains(&format!("{name} has 2147483648 bytes")), "{error}");
        file.set_len(len).unwrap();
    }
}
