//! Partition directories that are symlinks, or that were removed or emptied while the broker was
//! down.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use highwater::broker::{Acks, FetchError, OffsetQuery};
use highwater::coordinator::groups::{GroupCommand, GroupReply};
use highwater::observe::Phase;
use highwater::types::{Offset, PartitionIndex, TopicName, TopicPartition};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use tempfile::TempDir;

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, now, only};
use crate::support::group_requests::{call, commit_request, offset_of, text};

const MANIFEST: &str = "highwater-partition-manifest";
const SEGMENT: &str = "00000000000000000000.log";

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Stop,
    Kill,
}

impl End {
    async fn apply(self, life: BrokerRun) {
        match self {
            Self::Stop => life.stop().await,
            Self::Kill => life.crash().await,
        }
    }
}

/// `t-0` has three records; `t-1` was never written to.
async fn fill(node: &Node, end: End) {
    let life = node.start();
    life.create("t", 2, &[]);
    for _ in 0..3 {
        life.send_value("t", "value").await;
    }
    end.apply(life).await;
}

fn not_ready(life: &BrokerRun) -> Option<String> {
    life.broker.health.enter(Phase::Ready);
    life.broker.health.why_not_ready()
}

async fn assert_offline(life: &BrokerRun, cause: &str) {
    let reason = not_ready(life).expect("reported before the first request");
    assert!(reason.starts_with("t-0 is offline") && reason.contains(cause), "{reason}");
    assert_eq!(reason.lines().count(), 1, "{reason}");
    assert_eq!(life.read("t", 0, 0).await.unwrap_err(), FetchError::Storage);
    let latest = only(life.list("t", OffsetQuery::Latest).finish().await);
    assert_eq!(latest.unwrap_err(), FetchError::Storage);
    assert!(life.send("t", 0, Acks::All, &batch(&[(b"v", now())], None)).await.is_err());
    assert_eq!(life.values("t", 1, 0).await, [], "a partition that was never written is served");
}

/// Moves `t-0` out of the log directory.
fn take_away(node: &Node) -> TempDir {
    let elsewhere = TempDir::new().unwrap();
    fs::rename(node.path().join("t-0"), elsewhere.path()).unwrap();
    elsewhere
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_or_emptied_partition_is_offline_at_every_start_until_its_topic_is_deleted() {
    let remove: fn(&Path) = |path| fs::remove_dir_all(path).unwrap();
    let empty: fn(&Path) = |path| fs::remove_file(path.join(SEGMENT)).unwrap();
    let dangle: fn(&Path) = |path| {
        fs::remove_dir_all(path).unwrap();
        symlink(path.with_file_name("nothing"), path).unwrap();
    };
    let harms = [(remove, "is missing"), (empty, "lost its segments"), (dangle, "is a link")];
    for (end, (harm, cause)) in
        [End::Stop, End::Kill].into_iter().flat_map(|e| harms.map(|h| (e, h)))
    {
        let (node, clock) = Node::with_manual_clock();
        fill(&node, end).await;
        harm(&node.path().join("t-0"));
        for (number, end) in [End::Stop, End::Kill].into_iter().enumerate() {
            let life = node.start();
            assert_offline(&life, cause).await;
            // Write to another topic, so that the checkpoints are rewritten.
            life.create(&format!("other{number}"), 1, &[]);
            life.send_value(&format!("other{number}"), "value").await;
            end.apply(life).await;
        }
        let life = node.start();
        assert_offline(&life, cause).await;
        life.delete("t");
        assert_eq!(not_ready(&life), None);
        life.create("t", 1, &[]);
        assert_eq!(life.send_value("t", "value").await, Offset::ZERO);
        clock.advance_ms(60_000);
        life.broker.run_due_jobs();
        assert_eq!(node.names("t-0"), ["t-0"]);
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_manifest_the_checkpoints_reveal_the_loss_and_the_directory_may_come_back() {
    let (node, clock) = Node::with_manual_clock();
    fill(&node, End::Stop).await;
    fs::remove_file(node.path().join(MANIFEST)).unwrap();
    let elsewhere = take_away(&node);
    let life = node.start();
    assert_offline(&life, "is missing").await;
    fs::rename(elsewhere.path(), node.path().join("t-0")).unwrap();
    clock.advance_ms(5_000);
    life.broker.run_due_jobs();
    // The directory could be an incomplete copy, so it is not opened automatically.
    assert_offline(&life, "restart the broker").await;
    life.stop().await;
    let life = node.start();
    assert_eq!(not_ready(&life), None);
    assert_eq!(life.send_value("t", "value").await, Offset::new(3));
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_removed_before_its_first_use_in_a_run_is_not_created_again() {
    let node = Node::new();
    fill(&node, End::Stop).await;
    let life = node.start();
    drop(take_away(&node));
    assert_eq!(life.read("t", 0, 0).await.unwrap_err(), FetchError::Storage);
    assert_offline(&life, "is missing").await;
    life.delete("t");
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_creation_that_is_killed_at_any_step_leaves_the_partition_online() {
    for changes in 0.. {
        let (node, _clock) = Node::with_manual_clock();
        let life = node.start();
        life.create("t", 1, &[]);
        node.faults.kill_after(Some(changes));
        let sent = life.send("t", 0, Acks::All, &batch(&[(b"v", now())], None)).await;
        life.crash().await;
        node.faults.kill_after(None);
        let life = node.start();
        assert_eq!(not_ready(&life), None, "killed after {changes} changes");
        assert_eq!(life.send_value("t", "value").await, Offset::new(sent.is_ok().into()));
        life.stop().await;
        if sent.is_ok() {
            return assert!(changes > 3, "{changes}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_linked_partition_is_served_recovered_and_deleted() {
    for end in [End::Stop, End::Kill] {
        let (node, clock) = Node::with_manual_clock();
        fill(&node, end).await;
        let target = take_away(&node);
        symlink(target.path(), node.path().join("t-0")).unwrap();
        fs::write(target.path().join("notes.txt"), "the operator's").unwrap();
        if end == End::Kill {
            let torn = [fs::read(target.path().join(SEGMENT)).unwrap(), vec![0; 9]].concat();
            fs::write(target.path().join(SEGMENT), torn).unwrap();
        }
        let life = node.start();
        assert_eq!(life.values("t", 0, 0).await.len(), 3);
        assert_eq!(life.send_value("t", "value").await, Offset::new(3));
        assert_eq!(not_ready(&life), None);
        life.delete("t");
        clock.advance_ms(60_000);
        life.broker.run_due_jobs();
        assert_eq!(node.names("t-0"), [""; 0]);
        assert!(!target.path().join(SEGMENT).exists() && target.path().join("notes.txt").exists());
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_link_spares_a_successor_at_its_target_however_that_is_spelled() {
    let (node, clock) = Node::with_manual_clock();
    fill(&node, End::Stop).await;
    let target = take_away(&node);
    symlink(target.path(), node.path().join(format!("t-0.{:032}-delete", 1))).unwrap();
    let detour = target.path().join("..").join(target.path().file_name().unwrap());
    symlink(detour, node.path().join("t-0")).unwrap();
    let life = node.start();
    clock.advance_ms(60_000);
    life.broker.run_due_jobs();
    assert_eq!(node.names("t-0"), ["t-0"]);
    assert_eq!(life.values("t", 0, 0).await.len(), 3);
    life.stop().await;
    // Dropping the node verifies its logs, which needs the symlink's target.
    drop(node);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_stopped_move_left_of_a_deleted_topic_is_no_lost_log_of_its_successor() {
    let node = Node::with_directories(2);
    fill(&node, End::Stop).await;
    let target = node.paths().into_iter().find(|path| !path.join("t-0").exists()).unwrap();
    let life = node.start();
    life.delete("t");
    life.create("t", 1, &[]);
    life.crash().await;
    fs::write(target.join("recovery-point-offset-checkpoint"), "0\n1\nt 0 3\n").unwrap();
    let life = node.start();
    assert_eq!(life.send_value("t", "value").await, Offset::ZERO);
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_linked_partition_moves_and_is_missed_in_its_new_place() {
    let node = Node::with_directories(2);
    fill(&node, End::Stop).await;
    let target = take_away(&node);
    symlink(target.path(), node.path().join("t-0")).unwrap();
    let life = node.start();
    let topic = TopicName::new("t").unwrap();
    let name = TopicPartition { topic, partition: PartitionIndex::new(0) };
    life.broker.move_partition(&name, node.paths()[1].to_str().unwrap()).unwrap();
    life.broker.moves.wait_for(&name);
    assert_eq!(life.values("t", 0, 0).await.len(), 3);
    life.crash().await;
    fs::remove_dir_all(node.paths()[1].join("t-0")).unwrap();
    let life = node.start();
    assert_offline(&life, "is missing").await;
    life.delete("t");
    life.stop().await;
}

/// Returns the number of topics with committed offsets, or `None` if the coordinator is
/// unavailable.
async fn fetch_offsets(life: &BrokerRun, group: &str) -> Option<usize> {
    let asked = OffsetFetchRequestGroup::default()
        .with_group_id(text(group).into())
        .with_member_epoch(-1)
        .with_topics(None);
    let command = GroupCommand::FetchOffsets { version: 9, group: asked, require_stable: false };
    match life.broker.group_call(group, command).await {
        Ok(GroupReply::FetchOffsets(reply)) if reply.error_code == 0 => Some(reply.topics.len()),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_offsets_whose_log_is_missing_or_unavailable_are_not_reported_as_absent() {
    let node = Node::with_directories(2);
    node.directories.skip_verification();
    let life = node.start();
    life.create("t", 1, &[]);
    // The hash codes of these names are consecutive, so their shards alternate between directories.
    for group in ["a", "b"] {
        let request = commit_request(group, "t", vec![offset_of(0, 2)]);
        life.broker.group_call(group, GroupCommand::CommitOffsets(call(8, request))).await.unwrap();
        assert_eq!(fetch_offsets(&life, group).await, Some(1));
    }
    life.stop().await;
    fs::remove_dir_all(node.path().join(only(node.names("__consumer_offsets-")))).unwrap();
    node.faults.fail_directory(Some(&node.paths()[1]));
    let life = node.start();
    for group in ["a", "b"] {
        assert_eq!(fetch_offsets(&life, group).await, None, "{group}");
    }
    life.stop().await;
}
