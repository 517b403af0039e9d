//! Consumer group lag across restarts, and the group coordinator's memory budget and read errors.

use std::sync::atomic::Ordering;

use highwater_broker::{Acks, CONSUMER_OFFSETS, CoordinatorError, GroupLags, Lookup, PartitionLag};
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_coordinator::runtime::CallError;
use highwater_types::Timestamp;

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, exempt_metadata};
use crate::support::group_requests::{call, commit_request, offset_of};

/// The timestamp of the record at `offset`.
fn time_of(offset: i64) -> Timestamp {
    Timestamp::new(1_700_000_000_000 + offset * 1_000)
}

/// Creates the single-partition topic `t` with offsets 0 to 4 in two batches.
async fn fill_topic(run: &BrokerRun) {
    run.create("t", 1, &[]);
    for offsets in [0..2, 2..5] {
        let records: Vec<(&[u8], i64)> =
            offsets.map(|offset| (b"value".as_slice(), time_of(offset).get())).collect();
        run.send("t", 0, Acks::All, &batch(&records, None)).await.expect("acknowledged");
    }
}

async fn commit(run: &BrokerRun, group: &str, topic: &str, offset: i64) {
    let GroupReply::CommitOffsets(response) = try_commit(run, group, topic, offset).await.unwrap()
    else {
        panic!("unexpected reply type");
    };
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

async fn try_commit(
    run: &BrokerRun,
    group: &str,
    topic: &str,
    offset: i64,
) -> Result<GroupReply, CoordinatorError> {
    let request = commit_request(group, topic, vec![offset_of(0, offset)]);
    run.group_call(group, GroupCommand::CommitOffsets(call(8, request))).await
}

async fn lags(run: &BrokerRun) -> GroupLags {
    let lags = run.broker.coordinators.group_lags().await;
    assert_eq!(lags.shards_failed, 0);
    lags
}

/// Returns the lag of the only committed offset, and the timestamp of the first unconsumed record.
async fn lag(run: &BrokerRun) -> (Option<i64>, Option<Timestamp>) {
    let lags = lags(run).await;
    let [group] = &lags.groups[..] else { panic!("{lags:?}") };
    let [PartitionLag { lag, waiting_since, .. }] = &group.partitions[..] else {
        panic!("{group:?}");
    };
    (*lag, *waiting_since)
}

#[tokio::test(flavor = "multi_thread")]
async fn time_lag_is_the_age_of_the_first_unconsumed_record() {
    let node = Node::new();
    let run = node.start();
    fill_topic(&run).await;
    for committed in 0..5 {
        commit(&run, "g", "t", committed).await;
        let expected = (Some(5 - committed), Some(time_of(committed)));
        assert_eq!(lag(&run).await, expected, "{committed}");
    }
    for committed in [5, 6, i64::MAX] {
        commit(&run, "g", "t", committed).await;
        assert_eq!(lag(&run).await, (Some(0), None), "{committed}");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_is_known_after_a_clean_shutdown_without_opening_logs() {
    let node = Node::new();
    let run = node.start();
    fill_topic(&run).await;
    run.create("untouched", 1, &[]);
    commit(&run, "g", "t", 3).await;
    run.stop().await;

    let run = node.start();
    assert_eq!(lag(&run).await, (Some(2), None), "no record is read");
    assert!(matches!(run.find("t", 0), Lookup::Closed(_)), "a lag query opens no log");
    assert_eq!(run.values("t", 0, 0).await.len(), 5);
    assert_eq!(lag(&run).await, (Some(2), Some(time_of(3))), "the log is open now");
    commit(&run, "g2", "untouched", 0).await;
    let lags = lags(&run).await;
    assert_eq!(lags.groups[1].partitions[0].lag, Some(0), "the partition is empty");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_crash_lag_is_that_of_the_recovered_log() {
    let node = Node::new();
    let run = node.start();
    fill_topic(&run).await;
    commit(&run, "g", "t", 3).await;
    run.crash().await;

    let run = node.start();
    let (lag_before, _) = lag(&run).await;
    assert!(lag_before.is_none_or(|lag| lag == 2), "a stale checkpoint was used");
    assert_eq!(run.values("t", 0, 0).await.len(), 5);
    assert_eq!(lag(&run).await, (Some(2), Some(time_of(3))));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_has_no_negative_lag() {
    let node = Node::new();
    let run = node.start();
    fill_topic(&run).await;
    commit(&run, "g", "t", 4).await;
    run.delete("t");
    let gone = lags(&run).await;
    let offsets = gone.groups.iter().flat_map(|group| &group.partitions);
    assert!(offsets.map(|entry| entry.lag).all(|lag| lag.is_none()), "{gone:?}");

    run.create("t", 1, &[]);
    commit(&run, "g", "t", 4).await;
    assert_eq!(lag(&run).await, (Some(0), None));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_groups_are_rejected_and_existing_ones_served_when_the_pool_is_full() {
    let node = Node { budget_bytes: 200_000, ..Node::new() };
    let run = node.start();
    exempt_metadata(&run.broker);
    run.create("t", 1, &[]);
    let mut groups = 0;
    let refused = loop {
        match try_commit(&run, &format!("group-{groups}"), "t", 1).await {
            Ok(_) => groups += 1,
            Err(error) => break error,
        }
        assert!(groups < 10_000, "nothing is refused");
    };
    assert!(matches!(refused, CoordinatorError::Call(CallError::NoMemory)), "{refused}");
    assert!(groups > 100, "only {groups}");
    let memory = &run.broker.coordinator_memory;
    // New groups get 7/8 of the pool, which has three quarters of 7/8 of the budget.
    assert!((105_000..116_000).contains(&memory.bytes()), "{}", memory.bytes());
    assert!(memory.counted_bytes() <= 131_250, "the rest is for requests and other state");
    commit(&run, "group-0", "t", 2).await;
    run.create("new", 1, &[]);
    commit(&run, "group-0", "new", 1).await;
    run.stop().await;

    // The existing state is loaded even if it exceeds the budget.
    let node = Node { budget_bytes: 20_000, ..node };
    let run = node.start();
    assert_eq!(lags(&run).await.groups.len(), groups);
    assert!((10_000..=17_500).contains(&run.broker.budget.used_bytes()));
    commit(&run, "group-1", "t", 2).await;
    for number in 0..groups {
        let group = format!("group-{number}");
        let delete = GroupCommand::DeleteGroup(group.as_str().into());
        run.group_call(&group, delete).await.unwrap();
    }
    assert_eq!(run.broker.coordinator_memory.bytes(), 0);
    commit(&run, "new", "t", 1).await;
    run.stop().await;
}

/// Fails a write to unload the shard, so that the next command reloads it from its log.
async fn unload_shard(run: &BrokerRun, node: &Node) {
    node.faults.full.store(true, Ordering::SeqCst);
    let refused = try_commit(run, "g", "t", 2).await;
    assert!(matches!(refused, Err(CoordinatorError::Call(CallError::NotAvailable))), "{refused:?}");
    node.faults.full.store(false, Ordering::SeqCst);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_offsets_topic_during_a_load_is_not_a_disk_failure() {
    // The budget is too small for a tail cache, so the files are read.
    let node = Node { budget_bytes: 20_000, ..Node::new() };
    let run = node.start();
    run.create("t", 1, &[]);
    commit(&run, "g", "t", 1).await;
    unload_shard(&run, &node).await;
    node.faults.fail_next_read(run.deletion(CONSUMER_OFFSETS));
    let refused = try_commit(&run, "g", "t", 3).await;
    assert!(matches!(refused, Err(CoordinatorError::Call(CallError::NotAvailable))), "{refused:?}");
    assert!(!run.is_offline(), "the log directory went offline");
    run.send("t", 0, Acks::All, &batch(&[(b"value".as_slice(), 0)], None)).await.unwrap();
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_error_during_a_load_takes_the_directory_offline() {
    let node = Node { budget_bytes: 20_000, ..Node::new() };
    let run = node.start();
    run.create("t", 1, &[]);
    commit(&run, "g", "t", 1).await;
    unload_shard(&run, &node).await;
    node.faults.fail_next_read(|| {});
    let refused = try_commit(&run, "g", "t", 3).await;
    assert!(matches!(refused, Err(CoordinatorError::Call(CallError::NotAvailable))), "{refused:?}");
    assert!(run.is_offline());
    run.crash().await;
}
