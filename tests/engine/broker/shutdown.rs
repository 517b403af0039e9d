//! A stop is the last thing that happens to a directory: the next owner, Kafka perhaps, may begin as soon as the lock is free.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use highwater::broker::{Lookup, OpenPartitionError};
use tokio::sync::oneshot;

use crate::support::broker::{Life, Node, PASS_MS};

/// A stop that waits for nothing is over by then. Where it is slower a test proves less, but does not fail.
const QUICK_STOP: Duration = Duration::from_millis(500);

/// Work in the background that is held in the midst of a change of the disk.
struct Held {
    begun: oneshot::Receiver<()>,
    release: mpsc::Sender<()>,
}

/// With what the disk is to call.
fn hold() -> (Held, impl FnOnce() + Send + 'static) {
    let ((begin, begun), (release, released)) = (oneshot::channel(), mpsc::channel());
    let wait = move || {
        begin.send(()).unwrap();
        let _ = released.recv();
    };
    (Held { begun, release }, wait)
}

impl Held {
    async fn holds_up_the_stop(self, node: &Node, life: Life) {
        self.begun.await.unwrap();
        let mut stop = tokio::spawn(life.stop());
        let early = tokio::time::timeout(QUICK_STOP, &mut stop).await;
        assert!(early.is_err(), "the directory is free while it is being changed");
        drop(self.release);
        stop.await.unwrap();
        assert_eq!(node.names(".kafka_cleanshutdown").len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_waits_for_housekeeping() {
    let (node, clock) = Node::in_frozen_time();
    let life = node.start();
    life.create("t", 1, &[("retention.ms", "1"), ("file.delete.delay.ms", "0")]);
    life.send_value("t", "expires").await;
    let (removal, wait) = hold();
    node.faults.before_removal(wait);
    clock.advance_ms(PASS_MS);
    let broker = Arc::clone(&life.broker);
    tokio::task::spawn_blocking(move || broker.run_due_jobs());
    removal.holds_up_the_stop(&node, life).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_waits_for_a_log_that_is_being_recovered_and_closes_it() {
    let node = Node::new();
    let life = node.start();
    life.create("t", 1, &[]);
    life.send_value("t", "acknowledged").await;
    life.crash().await;
    let (recovery, wait) = hold();
    node.faults.before_directory_sync("t-0", wait);
    recovery.holds_up_the_stop(&node, node.start()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_waits_for_a_deletion() {
    // No checkpoint comes, which would sync the directory too.
    let (node, _clock) = Node::in_frozen_time();
    let life = node.start();
    life.create("t", 1, &[]);
    life.send_value("t", "goes").await;
    let (deletion, wait) = hold();
    node.faults.before_directory_sync(node.path().to_str().unwrap(), wait);
    tokio::task::spawn_blocking(life.deletion("t"));
    deletion.holds_up_the_stop(&node, life).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_comes_too_late_changes_nothing() {
    let (node, clock) = Node::in_frozen_time();
    let life = node.start();
    life.create("t", 1, &[]);
    life.create("gone", 1, &[]);
    life.send_value("gone", "goes").await;
    life.delete("gone");
    let Lookup::Closed(closed) = life.find("t", 0) else { panic!("nobody has used it") };
    let broker = Arc::clone(&life.broker);
    life.stop().await;

    let left = node.names("");
    clock.advance_ms(PASS_MS);
    broker.run_due_jobs();
    assert_eq!(node.names(""), left);
    assert!(matches!(closed.open(), Err(OpenPartitionError::Stopped)));
}
