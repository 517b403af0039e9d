//! Recovery after a crash runs in the background and reports its progress. Partitions are served as
//! soon as they are recovered.

use std::sync::mpsc;
use std::time::Duration;

use highwater_broker::Acks;
use highwater_config::BrokerSettings;
use highwater_log::Isolation;
use tokio::time::timeout;

use crate::support::batches::{Sender, batch, one};
use crate::support::broker::{BrokerRun, Node, now};
use crate::support::gate::Gate;

/// The numbers of logs, segments and bytes that are still to be recovered.
fn remaining(run: &BrokerRun) -> [i64; 3] {
    let metrics = &run.broker.metrics;
    let gauges = [
        &metrics.recovery_logs_left,
        &metrics.recovery_segments_left,
        &metrics.recovery_bytes_left,
    ];
    gauges.map(|gauge| gauge.get())
}

fn with_one_recovery_thread() -> Node {
    let settings =
        BrokerSettings { num_recovery_threads_per_data_dir: 1, ..BrokerSettings::default() };
    Node { settings, ..Node::new() }
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_partitions_are_served_while_others_are_recovered() {
    let node = with_one_recovery_thread();
    node.create_synced_logs(&["slow", "quick"], 1).await;
    let run = node.start();
    run.send_value("slow", "acknowledged").await;
    run.send_value("quick", "acknowledged too").await;
    run.crash().await;

    // What recovery wrote is synced before consumers see the log.
    let (recovery, wait) = Gate::closed();
    node.faults.before_directory_sync("slow-0", wait);
    let run = node.start();
    let quick = run.values("quick", 0, 0).await;
    assert_eq!(quick, [(0, "acknowledged too".to_owned())], "served while `slow` is blocked");
    assert!(remaining(&run)[0] >= 1, "`slow` is still counted: {:?}", remaining(&run));
    let mut exposed = String::new();
    run.broker.metrics.expose(&mut exposed);
    for name in ["remaininglogstorecover", "remainingsegmentstorecover"] {
        assert!(exposed.contains(&format!("kafka_log_logmanager_{name} ")), "{exposed}");
    }
    recovery.release();
    assert_eq!(run.values("slow", 0, 0).await, [(0, "acknowledged".to_owned())]);
    while remaining(&run) != [0; 3] {
        // The recovery thread may not have counted the log yet.
        tokio::task::yield_now().await;
    }
    run.stop().await;
    node.check();
}

/// Recovered sequentially, the thousands of partitions in one fetch would each wait for their own
/// sync.
#[tokio::test(flavor = "multi_thread")]
async fn the_logs_of_one_fetch_are_recovered_concurrently() {
    const PARTITIONS: i32 = 4;
    let node = with_one_recovery_thread();
    node.create_synced_logs(&["t"], PARTITIONS).await;
    let run = node.start();
    for partition in 0..PARTITIONS {
        run.send("t", partition, Acks::All, &one(10, now())).await.unwrap();
    }
    run.crash().await;

    let (sender, mut in_a_sync) = tokio::sync::mpsc::unbounded_channel();
    let hold = |partition| {
        let sender = sender.clone();
        let (release, held) = mpsc::channel::<()>();
        node.faults.before_directory_sync(&format!("t-{partition}"), move || {
            let _ = (sender.send(()), held.recv());
        });
        release
    };
    let releases: Vec<_> = (0..PARTITIONS).map(hold).collect();
    let run = node.start();
    let partitions = (0..PARTITIONS).map(|partition| run.fetch_of("t", partition, 0)).collect();
    let fetch = run.fetch_many(Isolation::ReadUncommitted, partitions, None);
    let fetched = tokio::spawn(fetch.finish());
    for _ in 0..PARTITIONS {
        timeout(Duration::from_secs(60), in_a_sync.recv())
            .await
            .expect("recoveries run concurrently");
    }
    drop(releases);
    assert!(fetched.await.unwrap().into_iter().all(|result| result.unwrap().records.len > 0));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_shutdown_needs_no_recovery() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 3, &[]);
    run.send_value("t", "acknowledged").await;
    run.stop().await;
    let run = node.start();
    assert_eq!(remaining(&run), [0; 3]);
    assert_eq!(run.values("t", 0, 0).await, [(0, "acknowledged".to_owned())]);
    assert_eq!(remaining(&run), [0; 3]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_after_a_crash_is_recognized_although_its_timestamp_is_two_days_old() {
    let node = Node::new();
    let mut run = node.start();
    run.create("t", 1, &[]);
    let sender = Sender { id: 7, epoch: 0, sequence: 0, transactional: false };
    let old = batch(&[(b"a", now() - 48 * 3_600_000)], Some(sender));
    run.send("t", 0, Acks::All, &old).await.expect("the first attempt");
    run.crash().await;
    run = node.start();
    run.send("t", 0, Acks::All, &old).await.expect("the retry");
    assert_eq!(run.send_value("t", "next").await.get(), 1);
    run.stop().await;
}
