//! Moving partitions between log directories under concurrent produce and fetch, and with a crash
//! at every step.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_broker::{Acks, Lookup, MoveRequestError, Partition};
use highwater_env::{Random, SeededRandom};
use highwater_types::{PartitionIndex, TopicName, TopicPartition};

use crate::support::batches::{Sender, batch};
use crate::support::broker::{BrokerRun, NODE, Node, now};
use crate::support::tier;

fn sequenced(text: &str, sequence: i32) -> Vec<u8> {
    let sender = Sender { id: 7, epoch: 0, sequence, transactional: false };
    batch(&[(text.as_bytes(), now())], Some(sender))
}

fn name(topic: &str) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).unwrap(), partition: PartitionIndex::new(0) }
}

fn open(run: &BrokerRun, topic: &str) -> Arc<Partition> {
    match run.find(topic, 0) {
        Lookup::Open(partition) => partition,
        Lookup::Closed(closed) => closed.ensure_open().unwrap(),
        Lookup::Unknown => panic!("{topic} does not exist"),
    }
}

fn current_directory(run: &BrokerRun, topic: &str) -> PathBuf {
    open(run, topic).directory().path().to_owned()
}

fn begin_move(run: &BrokerRun, topic: &str, to: &std::path::Path) -> Result<(), MoveRequestError> {
    run.broker.admin().move_partition(&name(topic), &to.to_string_lossy())
}

/// Waits until a move has completed, failed or been cancelled.
async fn wait_for_move(run: &BrokerRun, topic: &str) {
    let broker = Arc::clone(&run.broker);
    let name = name(topic);
    tokio::task::spawn_blocking(move || broker.moves.wait_for(&name)).await.unwrap();
}

fn other_directory(node: &Node, run: &BrokerRun, topic: &str) -> PathBuf {
    let here = current_directory(run, topic);
    node.paths().into_iter().find(|path| *path != here).unwrap()
}

/// Returns the log directories that hold the partition, and the suffixes of its other directories
/// (`future`, `delete`).
fn directories(node: &Node, topic: &str) -> (Vec<PathBuf>, Vec<String>) {
    let mut current = Vec::new();
    let mut others = Vec::new();
    for path in node.paths() {
        for entry in std::fs::read_dir(&path).unwrap() {
            let found = entry.unwrap().file_name().into_string().unwrap();
            if found == format!("{topic}-0") {
                current.push(path.clone());
            } else if found.starts_with(&format!("{topic}-0.")) {
                others.push(found.rsplit('-').next().unwrap().to_owned());
            }
        }
    }
    (current, others)
}

fn assigned_directory(run: &BrokerRun, topic: &str) -> PathBuf {
    let image = run.broker.metadata.image();
    let id = image.topic(topic).unwrap().partitions[0].directory_of(NODE).unwrap();
    let mut all = run.broker.partitions.directories().iter();
    all.find(|directory| directory.id() == id).unwrap().path().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_partition_keeps_its_records_and_producer_state_across_a_restart() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[("segment.bytes", "1000"), ("file.delete.delay.ms", "0")]);
    for sequence in 0..40 {
        run.send("t", 0, Acks::All, &sequenced(&format!("{sequence}"), sequence)).await.unwrap();
    }
    let from = current_directory(&run, "t");
    let to = other_directory(&node, &run, "t");
    let before = run.values("t", 0, 0).await;
    begin_move(&run, "t", &to).unwrap();
    wait_for_move(&run, "t").await;
    assert_eq!(current_directory(&run, "t"), to);
    assert_eq!(assigned_directory(&run, "t"), to);
    assert_eq!(run.values("t", 0, 0).await, before);
    assert_eq!(run.broker.metrics.moves_made.get(), 1);
    // The producer state moved too: the last batch is a duplicate, and the next one is accepted.
    assert!(run.send("t", 0, Acks::All, &sequenced("39", 39)).await.unwrap().duplicate);
    run.send("t", 0, Acks::All, &sequenced("40", 40)).await.unwrap();
    assert_eq!(directories(&node, "t").0, std::slice::from_ref(&to));
    run.broker.background.run_due_jobs();
    while !directories(&node, "t").1.is_empty() {
        // The housekeeping thread took the job and is still running it.
        tokio::task::yield_now().await;
    }
    // Move the partition back.
    begin_move(&run, "t", &from).unwrap();
    wait_for_move(&run, "t").await;
    assert_eq!(current_directory(&run, "t"), from);
    run.stop().await;

    let run = node.start();
    assert_eq!(current_directory(&run, "t"), from);
    assert_eq!(run.values("t", 0, 0).await.len(), 41);
    assert!(run.send("t", 0, Acks::All, &sequenced("40", 40)).await.unwrap().duplicate);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_after_a_move_loses_nothing_and_deleted_records_stay_deleted() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[("segment.bytes", "1000")]);
    for sequence in 0..40 {
        run.send("t", 0, Acks::All, &sequenced(&format!("{sequence}"), sequence)).await.unwrap();
    }
    let before = highwater_types::Offset::new(17);
    let request = highwater_broker::DeleteRecords { partition: run.find("t", 0), before };
    let deleted = run
        .broker
        .data_plane
        .delete_records(vec![request], crate::support::broker::LONG_TIMEOUT)
        .finish()
        .await;
    assert_eq!(deleted[0].as_ref().unwrap(), &before);
    let to = other_directory(&node, &run, "t");
    begin_move(&run, "t", &to).unwrap();
    wait_for_move(&run, "t").await;
    run.send("t", 0, Acks::All, &sequenced("40", 40)).await.unwrap();
    run.crash().await;
    let run = node.start();
    assert_eq!(current_directory(&run, "t"), to);
    let values = run.values("t", 0, 17).await;
    assert_eq!((values.len(), values[0].0), (24, 17));
    assert!(run.read("t", 0, 16).await.is_err(), "deleted");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_moves_are_transparent_to_producers_and_consumers() {
    const MOVES: usize = 12;
    let seed = 20_261_130;
    println!("seed {seed}");
    let random = SeededRandom::new(seed);
    let node = Node::with_directories(3);
    let run = Arc::new(node.start());
    run.create("t", 1, &[("segment.bytes", "4000"), ("file.delete.delay.ms", "0")]);
    let done = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let producer = tokio::spawn({
        let run = Arc::clone(&run);
        let done = Arc::clone(&done);
        async move {
            let mut sequence = 0;
            while !done.load(Ordering::Acquire) {
                let sent = run
                    .send("t", 0, Acks::All, &sequenced(&format!("{sequence}"), sequence))
                    .await
                    .expect("acknowledged");
                assert!(!sent.duplicate);
                assert_eq!(sent.base_offset.get(), i64::from(sequence));
                sequence += 1;
            }
            sequence
        }
    });
    let consumer = tokio::spawn({
        let run = Arc::clone(&run);
        let done = Arc::clone(&done);
        async move {
            let mut next = 0;
            while !done.load(Ordering::Acquire) {
                // Repeatedly re-read the second half of the log.
                let from = next / 2;
                let values = run.values("t", 0, from).await;
                for (at, (offset, value)) in values.iter().enumerate() {
                    assert_eq!(*offset, from + at as i64);
                    assert_eq!(*value, offset.to_string());
                }
                next = values.last().map_or(next, |(offset, _)| offset + 1);
                tokio::task::yield_now().await;
            }
        }
    });
    for _ in 0..MOVES {
        let to = node.paths().swap_remove((random.next_u64() % 3) as usize);
        begin_move(&run, "t", &to).unwrap();
        if !random.next_u64().is_multiple_of(4) {
            wait_for_move(&run, "t").await;
            assert_eq!(current_directory(&run, "t"), to);
        }
        run.broker.background.run_due_jobs();
    }
    wait_for_move(&run, "t").await;
    done.store(true, Ordering::Release);
    let sent = producer.await.unwrap();
    consumer.await.unwrap();
    assert_eq!(run.values("t", 0, 0).await.len(), sent as usize);
    assert_eq!(directories(&node, "t").0.len(), 1);
    let run = Arc::into_inner(run).expect("no other reference remains");
    run.crash().await;
    let run = node.start();
    assert_eq!(run.values("t", 0, 0).await.len(), sent as usize);
    run.stop().await;
}

/// The disk ignores all changes after `steps` steps, as if the process had been killed there.
#[tokio::test(flavor = "multi_thread")]
async fn a_kill_at_any_step_of_a_move_leaves_one_whole_partition() {
    let mut finished = 0;
    for steps in (0..).step_by(tier::sweep_stride()) {
        let node = Node::with_directories(2);
        let run = node.start();
        run.create("t", 1, &[("segment.bytes", "400")]);
        for sequence in 0..6 {
            let record = sequenced(&format!("{sequence}"), sequence);
            run.send("t", 0, Acks::All, &record).await.unwrap();
        }
        let to = other_directory(&node, &run, "t");
        node.faults.kill_after(Some(steps));
        let begun = begin_move(&run, "t", &to);
        wait_for_move(&run, "t").await;
        let alive = node.faults.is_alive();
        assert!(begun.is_ok() || !alive);
        run.crash().await;
        node.faults.kill_after(None);

        let run = node.start();
        let values = run.values("t", 0, 0).await;
        assert_eq!(values.len(), 6, "after {steps} steps");
        wait_for_move(&run, "t").await;
        assert_eq!(run.values("t", 0, 0).await.len(), 6, "after {steps} steps");
        run.send("t", 0, Acks::All, &sequenced("6", 6)).await.unwrap();
        let (current, others) = directories(&node, "t");
        assert_eq!(current, [current_directory(&run, "t")], "after {steps} steps");
        assert_eq!(assigned_directory(&run, "t"), current[0]);
        assert!(others.iter().all(|kind| kind == "delete"), "after {steps} steps: {others:?}");
        finished += usize::from(current[0] == to);
        run.stop().await;
        if alive {
            assert_eq!(current, [to]);
            println!(
                "{steps} steps; {finished} of the kills left the partition in the new directory"
            );
            return;
        }
        assert!(steps < 500, "the move never completes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn moving_back_cancels_a_move_and_removes_the_future_log() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send("t", 0, Acks::All, &sequenced("0", 0)).await.unwrap();
    let from = current_directory(&run, "t");
    let to = other_directory(&node, &run, "t");
    // Block the move at the sync of the future log.
    node.faults.hold_syncs();
    begin_move(&run, "t", &to).unwrap();
    let described = run.broker.admin().directory_usage();
    let futures = described.iter().flat_map(|usage| &usage.partitions).filter(|p| p.is_future);
    assert_eq!(futures.count(), 1);
    let broker = Arc::clone(&run.broker);
    let name = name("t");
    let back = from.to_string_lossy().into_owned();
    let cancellation =
        tokio::task::spawn_blocking(move || broker.admin().move_partition(&name, &back));
    node.faults.release_syncs();
    cancellation.await.unwrap().unwrap();
    wait_for_move(&run, "t").await;
    assert_eq!(current_directory(&run, "t"), from);
    run.broker.moves.close();
    let (current, others) = directories(&node, "t");
    assert_eq!((current, others.iter().filter(|kind| *kind == "future").count()), (vec![from], 0));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_topic_ends_its_move() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[("file.delete.delay.ms", "0")]);
    run.send("t", 0, Acks::All, &sequenced("0", 0)).await.unwrap();
    let to = other_directory(&node, &run, "t");
    node.faults.hold_syncs();
    begin_move(&run, "t", &to).unwrap();
    let run = Arc::new(run);
    let deleting = tokio::task::spawn_blocking({
        let run = Arc::clone(&run);
        move || run.delete("t")
    });
    node.faults.release_syncs();
    deleting.await.unwrap();
    wait_for_move(&run, "t").await;
    run.broker.background.run_due_jobs();
    run.broker.moves.close();
    // The housekeeping thread may be removing the directory concurrently.
    while !directories(&node, "t").1.is_empty() {
        run.broker.background.run_due_jobs();
        tokio::task::yield_now().await;
    }
    assert_eq!(directories(&node, "t").0, Vec::<PathBuf>::new());
    Arc::into_inner(run).expect("no other reference remains").stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_that_fails_or_is_full_leaves_the_partition_where_it_is() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send("t", 0, Acks::All, &sequenced("0", 0)).await.unwrap();
    let from = current_directory(&run, "t");
    let to = other_directory(&node, &run, "t");
    node.faults.full_when_cleaning.store(true, Ordering::SeqCst);
    begin_move(&run, "t", &to).unwrap();
    wait_for_move(&run, "t").await;
    node.faults.full_when_cleaning.store(false, Ordering::SeqCst);
    assert_eq!(current_directory(&run, "t"), from);
    assert_eq!(run.broker.metrics.moves_failed.get(), 1);
    assert_eq!(directories(&node, "t").1, Vec::<String>::new(), "no future log remains");
    assert!(run.broker.health.offline().is_empty(), "a full disk stays online");

    if to != node.path() {
        node.faults.fail_directory(Some(&to));
        let failed = begin_move(&run, "t", &to);
        assert!(matches!(failed, Err(MoveRequestError::Failed(_))), "{failed:?}");
        assert_eq!(run.broker.health.offline().len(), 1);
        assert_eq!(current_directory(&run, "t"), from);
        run.send("t", 0, Acks::All, &sequenced("1", 1)).await.unwrap();
        let refused = begin_move(&run, "t", &to);
        assert!(matches!(refused, Err(MoveRequestError::Offline)), "{refused:?}");
    }
    node.faults.fail_directory(None);
    run.crash().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_interrupted_by_shutdown_resumes_at_startup() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send("t", 0, Acks::All, &sequenced("0", 0)).await.unwrap();
    let to = other_directory(&node, &run, "t");
    node.faults.hold_syncs();
    begin_move(&run, "t", &to).unwrap();
    let broker = Arc::clone(&run.broker);
    let stopping = tokio::task::spawn_blocking(move || broker.close());
    // Shutdown signals the mover to stop before waiting for it.
    run.shutdown.requested().await;
    node.faults.release_syncs();
    stopping.await.unwrap().unwrap();
    run.crash().await;
    let run = node.start();
    wait_for_move(&run, "t").await;
    assert_eq!(current_directory(&run, "t"), to);
    assert_eq!(run.values("t", 0, 0).await.len(), 1);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_move_requests_are_rejected() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[]);
    let here = current_directory(&run, "t");
    assert!(begin_move(&run, "t", &here).is_ok(), "a move to the same directory succeeds");
    let refused = begin_move(&run, "t", std::path::Path::new("/nowhere"));
    assert!(matches!(refused, Err(MoveRequestError::NoSuchDirectory)), "{refused:?}");
    let refused = begin_move(&run, "missing", &here);
    assert!(matches!(refused, Err(MoveRequestError::UnknownPartition)), "{refused:?}");
    let refused = begin_move(&run, &"x".repeat(240), &here);
    assert!(matches!(refused, Err(MoveRequestError::NameTooLong)), "{refused:?}");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_created_in_its_preferred_directory_is_described_and_checkpointed() {
    let node = Node::with_directories(2);
    let run = node.start();
    let preferred = node.paths().remove(1);
    let refused = begin_move(&run, "t", &preferred);
    assert!(matches!(refused, Err(MoveRequestError::UnknownPartition)), "{refused:?}");
    run.create("t", 1, &[]);
    assert_eq!(assigned_directory(&run, "t"), preferred);
    run.send("t", 0, Acks::All, &sequenced("0", 0)).await.unwrap();

    let usage = run.broker.admin().directory_usage().remove(1);
    assert_eq!(Vec::from_iter(usage.partitions.into_iter().map(|log| log.name)), [name("t")]);
    run.stop().await;
    let checkpoint = preferred.join("replication-offset-checkpoint");
    assert_eq!(std::fs::read_to_string(checkpoint).unwrap(), "0\n1\nt 0 1\n");
}

/// The mover changes the metadata on its own thread, which wakes the group coordinator.
#[tokio::test(flavor = "multi_thread")]
async fn a_move_completes_while_a_group_coordinator_is_loaded() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 2, &[]);
    run.send_value("t", "kept").await;
    run.committed("group", "t", false).await;
    let target = other_directory(&node, &run, "t");
    begin_move(&run, "t", &target).unwrap();
    wait_for_move(&run, "t").await;
    assert_eq!(current_directory(&run, "t"), target);
    assert_eq!(run.values("t", 0, 0).await, [(0, "kept".to_owned())]);
    run.stop().await;
}
