//! A broker that restarts on a full disk after a crash can still free space.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Acks, DeleteRecords};
use highwater_env::ManualClock;
use highwater_types::{Offset, Timestamp};

use crate::support::batches::{Sender, batch};
use crate::support::broker::{LONG_TIMEOUT, Node, now, only};
use crate::support::simulated_disk::SimulatedDisk;

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn deleting_all_records_succeeds_and_frees_the_only_segment() {
    let disk = SimulatedDisk::new();
    let node = Node::on_simulated_disk(&disk, &Arc::new(ManualClock::new(Timestamp::new(now()))));
    let run = node.start();
    run.create("t", 1, &[("file.delete.delay.ms", "0")]);
    for _ in 0..5 {
        run.send_value("t", &"v".repeat(5_000)).await;
    }
    run.crash().await;
    let run = node.start();
    let full = disk.used_bytes();
    disk.set_capacity(full);
    let delete = || async {
        let request = DeleteRecords { partition: run.find("t", 0), before: Offset::new(5) };
        only(run.broker.data_plane.delete_records(vec![request], LONG_TIMEOUT).finish().await)
    };
    assert_eq!(delete().await.unwrap(), Offset::new(5));
    // The clock is stopped, so no retention check runs. One step happens on the sync thread, so
    // poll.
    let freed = async {
        while disk.used_bytes() + 20_000 > full {
            run.broker.background.run_due_jobs();
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, freed).await.expect("the segment is removed");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_is_a_duplicate_after_a_deletion_on_a_full_disk_and_a_crash() {
    let disk = SimulatedDisk::new();
    let node = Node::on_simulated_disk(&disk, &Arc::new(ManualClock::new(Timestamp::new(now()))));
    let run = node.start();
    run.create("t", 1, &[("file.delete.delay.ms", "60000"), ("retention.bytes", "0")]);
    let sender = Sender { id: 7, epoch: 0, sequence: 0, transactional: false };
    let records = batch(&[(&[0; 5_000], now())], Some(sender));
    run.send("t", 0, Acks::All, &records).await.unwrap();
    disk.set_capacity(disk.used_bytes());
    let broker = Arc::clone(&run.broker);
    tokio::task::spawn_blocking(move || broker.run_expiration()).await.unwrap();
    let deleted = async {
        while run.read("t", 0, 0).await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, deleted).await.expect("the segment is deleted");
    run.crash().await;

    disk.set_capacity(usize::MAX);
    let run = node.start();
    assert_eq!(run.send("t", 0, Acks::All, &records).await.unwrap().base_offset, Offset::ZERO);
    run.stop().await;
}
