//! Tests on a real full file system, without the floor that would keep it from filling.

use std::path::{Path, PathBuf};

use highwater_broker::{Acks, PartitionAppendError, ProduceError};
use highwater_log::AppendError;
use tempfile::TempDir;

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, now};
use crate::support::small_volume::{VOLUME_BYTES, on_small_volumes};

#[test]
fn a_broker_on_a_full_volume_recovers_when_space_is_freed() {
    on_small_volumes(run_on_volume);
}

/// The part of the test that runs in the child process, where `volume` is mounted.
#[tokio::main]
async fn run_on_volume(volume: PathBuf) {
    let mut node = Node { directories: TempDir::new_in(&volume).unwrap().into(), ..Node::new() };
    node.set(&[("highwater.disk.floor.bytes", "0")]);
    let broker_run = node.start();
    broker_run.create("t", 1, &[]);
    let kept = broker_run.send_value("t", "kept").await;
    fill(&broker_run, "ballast").await;
    assert_eq!(
        broker_run.values("t", 0, 0).await,
        [(kept.get(), "kept".into())],
        "reads still work"
    );
    assert!(!broker_run.is_offline() && !broker_run.shutdown.is_requested());
    // Freeing space takes a metadata change, which must succeed on a full disk too.
    broker_run.delete("ballast");
    broker_run.broker.background.run_due_jobs();
    let next = send_when_space_is_free(&broker_run).await;
    assert_eq!(next, kept.plus(1), "rejected records consume no offset");
    broker_run.stop().await;

    let broker_run = node.start();
    assert_eq!(broker_run.values("t", 0, 0).await.len(), 2);
    fill(&broker_run, "more").await;
    broker_run.crash().await;
    start_on_full_volume(&node, &volume).await;
}

/// Fills the space that a killed broker left free, then restarts the broker.
async fn start_on_full_volume(node: &Node, volume: &Path) {
    let filler = volume.join("filler");
    let full = std::fs::write(&filler, vec![1; VOLUME_BYTES]);
    assert!(full.is_err(), "the volume is smaller than that");
    match node.try_open() {
        Ok(broker_run) => {
            assert_eq!(broker_run.values("t", 0, 0).await.len(), 2);
            broker_run.crash().await;
        }
        Err(error) => println!("refused: {error}"),
    }
    std::fs::remove_file(filler).unwrap();
    let broker_run = node.start();
    broker_run.delete("more");
    broker_run.broker.background.run_due_jobs();
    send_when_space_is_free(&broker_run).await;
    assert_eq!(broker_run.values("t", 0, 0).await.len(), 3);
    broker_run.stop().await;
    node.check();
}

/// Produces until even a small record is rejected for lack of space.
async fn fill(broker_run: &BrokerRun, topic: &str) {
    broker_run.create(topic, 1, &[("segment.bytes", "2000000"), ("file.delete.delay.ms", "0")]);
    for bytes in [500_000, 20_000, 500] {
        let records = batch(&[(&vec![b'v'; bytes], now())], None);
        let mut sent = 0;
        while is_accepted(broker_run, topic, &records).await {
            sent += bytes;
            assert!(sent < 2 * VOLUME_BYTES, "the volume never fills up");
        }
    }
}

async fn is_accepted(broker_run: &BrokerRun, topic: &str, records: &[u8]) -> bool {
    match broker_run.send(topic, 0, Acks::All, records).await {
        Ok(_) => true,
        Err(ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_)))) => false,
        Err(other) => panic!("{other:?}"),
    }
}

/// Retries a produce until the deleted topic's files have been removed in the background.
async fn send_when_space_is_free(broker_run: &BrokerRun) -> highwater_types::Offset {
    let records = batch(&[(b"again", now())], None);
    loop {
        match broker_run.send("t", 0, Acks::All, &records).await {
            Ok(appended) => return appended.base_offset,
            Err(ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_)))) => {
                broker_run.broker.background.run_due_jobs();
            }
            Err(other) => panic!("{other:?}"),
        }
    }
}
