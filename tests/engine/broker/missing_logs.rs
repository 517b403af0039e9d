//! Partition directories that are symlinks, or that were removed or emptied while the broker was
//! down.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::atomic::Ordering;

use highwater_broker::{Acks, FetchError, OffsetQuery};
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_observe::Phase;
use highwater_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use tempfile::TempDir;

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, now, only};
use crate::support::group_requests::{call, commit_request, offset_of, text};

const MANIFEST: &str = "highwater-partition-manifest";
const SEGMENT: &str = "00000000000000000000.log";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Shutdown {
    Stop,
    Kill,
}

impl Shutdown {
    async fn apply(self, run: BrokerRun) {
        match self {
            Self::Stop => run.stop().await,
            Self::Kill => run.crash().await,
        }
    }
}

/// `t-0` has three records; `t-1` was never written to.
async fn fill(node: &Node, shutdown: Shutdown) {
    let run = node.start();
    run.create("t", 2, &[]);
    for _ in 0..3 {
        run.send_value("t", "value").await;
    }
    shutdown.apply(run).await;
}

fn not_ready(run: &BrokerRun) -> Option<String> {
    run.broker.health.enter(Phase::Ready);
    run.broker.health.why_not_ready()
}

async fn assert_offline(run: &BrokerRun, cause: &str) {
    let reason = not_ready(run).expect("reported before the first request");
    assert!(reason.starts_with("t-0 is offline") && reason.contains(cause), "{reason}");
    assert_eq!(reason.lines().count(), 1, "{reason}");
    assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::Storage);
    let latest = only(run.list("t", OffsetQuery::Latest).finish().await);
    assert_eq!(latest.unwrap_err(), FetchError::Storage);
    assert!(run.send("t", 0, Acks::All, &batch(&[(b"v", now())], None)).await.is_err());
    assert_eq!(run.values("t", 1, 0).await, [], "a partition that was never written is served");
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
    let damages = [(remove, "is missing"), (empty, "lost its segments"), (dangle, "is a link")];
    for (shutdown, (damage, cause)) in
        [Shutdown::Stop, Shutdown::Kill].into_iter().flat_map(|e| damages.map(|h| (e, h)))
    {
        let (node, clock) = Node::with_manual_clock();
        node.faults.has_boot_id.store(true, Ordering::SeqCst);
        fill(&node, shutdown).await;
        damage(&node.path().join("t-0"));
        for (number, shutdown) in [Shutdown::Stop, Shutdown::Kill].into_iter().enumerate() {
            let run = node.start();
            assert_offline(&run, cause).await;
            // Write to another topic, so that the checkpoints are rewritten.
            run.create(&format!("other{number}"), 1, &[]);
            run.send_value(&format!("other{number}"), "value").await;
            shutdown.apply(run).await;
        }
        let run = node.start();
        assert_offline(&run, cause).await;
        run.delete("t");
        assert_eq!(not_ready(&run), None);
        run.create("t", 1, &[]);
        assert_eq!(run.send_value("t", "value").await, Offset::ZERO);
        clock.advance_ms(60_000);
        run.broker.background.run_due_jobs();
        assert_eq!(node.names("t-0"), ["t-0"]);
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_manifest_the_checkpoints_reveal_the_loss_and_the_directory_may_come_back() {
    let (node, clock) = Node::with_manual_clock();
    fill(&node, Shutdown::Stop).await;
    fs::remove_file(node.path().join(MANIFEST)).unwrap();
    let elsewhere = take_away(&node);
    let run = node.start();
    assert_offline(&run, "is missing").await;
    fs::rename(elsewhere.path(), node.path().join("t-0")).unwrap();
    clock.advance_ms(5_000);
    run.broker.background.run_due_jobs();
    // The directory could be an incomplete copy, so it is not opened automatically.
    assert_offline(&run, "restart the broker").await;
    run.stop().await;
    let run = node.start();
    assert_eq!(not_ready(&run), None);
    assert_eq!(run.send_value("t", "value").await, Offset::new(3));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_removed_before_its_first_use_in_a_run_is_not_created_again() {
    let node = Node::new();
    fill(&node, Shutdown::Stop).await;
    let run = node.start();
    drop(take_away(&node));
    assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::Storage);
    assert_offline(&run, "is missing").await;
    run.delete("t");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_creation_that_is_killed_at_any_step_leaves_the_partition_online() {
    for changes in 0.. {
        let (node, _clock) = Node::with_manual_clock();
        let run = node.start();
        run.create("t", 1, &[]);
        node.faults.kill_after(Some(changes));
        let sent = run.send("t", 0, Acks::All, &batch(&[(b"v", now())], None)).await;
        run.crash().await;
        node.faults.kill_after(None);
        let run = node.start();
        assert_eq!(not_ready(&run), None, "killed after {changes} changes");
        // A record whose sync was interrupted is in the segment without being acknowledged.
        let stored = run.values("t", 0, 0).await.len() as i64;
        assert!((sent.is_ok().into()..=1).contains(&stored), "killed after {changes} changes");
        assert_eq!(run.send_value("t", "value").await, Offset::new(stored));
        run.stop().await;
        if sent.is_ok() {
            return assert!(changes > 3, "{changes}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_linked_partition_is_served_recovered_and_deleted() {
    for shutdown in [Shutdown::Stop, Shutdown::Kill] {
        let (node, clock) = Node::with_manual_clock();
        fill(&node, shutdown).await;
        let target = take_away(&node);
        symlink(target.path(), node.path().join("t-0")).unwrap();
        fs::write(target.path().join("notes.txt"), "the operator's").unwrap();
        if shutdown == Shutdown::Kill {
            let torn = [fs::read(target.path().join(SEGMENT)).unwrap(), vec![0; 9]].concat();
            fs::write(target.path().join(SEGMENT), torn).unwrap();
        }
        let run = node.start();
        assert_eq!(run.values("t", 0, 0).await.len(), 3);
        assert_eq!(run.send_value("t", "value").await, Offset::new(3));
        assert_eq!(not_ready(&run), None);
        run.delete("t");
        clock.advance_ms(60_000);
        run.broker.background.run_due_jobs();
        assert_eq!(node.names("t-0"), [""; 0]);
        assert!(!target.path().join(SEGMENT).exists() && target.path().join("notes.txt").exists());
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_symlink_spares_a_recreated_partition_at_the_same_target() {
    let (node, clock) = Node::with_manual_clock();
    fill(&node, Shutdown::Stop).await;
    let target = take_away(&node);
    symlink(target.path(), node.path().join(format!("t-0.{:032}-delete", 1))).unwrap();
    let detour = target.path().join("..").join(target.path().file_name().unwrap());
    symlink(detour, node.path().join("t-0")).unwrap();
    let run = node.start();
    clock.advance_ms(60_000);
    run.broker.background.run_due_jobs();
    assert_eq!(node.names("t-0"), ["t-0"]);
    assert_eq!(run.values("t", 0, 0).await.len(), 3);
    run.stop().await;
    // Dropping the node verifies its logs, which needs the symlink's target.
    drop(node);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_checkpoint_entry_of_a_deleted_topic_does_not_mark_its_successor_as_lost() {
    let node = Node::with_directories(2);
    fill(&node, Shutdown::Stop).await;
    let target = node.paths().into_iter().find(|path| !path.join("t-0").exists()).unwrap();
    let run = node.start();
    run.delete("t");
    run.create("t", 1, &[]);
    run.crash().await;
    fs::write(target.join("recovery-point-offset-checkpoint"), "0\n1\nt 0 3\n").unwrap();
    let run = node.start();
    assert_eq!(run.send_value("t", "value").await, Offset::ZERO);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_symlinked_partition_is_tracked_in_its_new_directory() {
    let node = Node::with_directories(2);
    fill(&node, Shutdown::Stop).await;
    let target = take_away(&node);
    symlink(target.path(), node.path().join("t-0")).unwrap();
    let run = node.start();
    let topic = TopicName::new("t").unwrap();
    let name = TopicPartition { topic, partition: PartitionIndex::new(0) };
    run.broker.admin().move_partition(&name, node.paths()[1].to_str().unwrap()).unwrap();
    run.broker.moves.wait_for(&name);
    assert_eq!(run.values("t", 0, 0).await.len(), 3);
    run.crash().await;
    fs::remove_dir_all(node.paths()[1].join("t-0")).unwrap();
    let run = node.start();
    assert_offline(&run, "is missing").await;
    run.delete("t");
    run.stop().await;
}

/// Returns the number of topics with committed offsets, or `None` if the coordinator is
/// unavailable.
async fn fetch_offsets(run: &BrokerRun, group: &str) -> Option<usize> {
    let request = OffsetFetchRequestGroup::default()
        .with_group_id(text(group).into())
        .with_member_epoch(-1)
        .with_topics(None);
    let command = GroupCommand::FetchOffsets { version: 9, group: request, require_stable: false };
    match run.group_call(group, command).await {
        Ok(GroupReply::FetchOffsets(reply)) if reply.error_code == 0 => Some(reply.topics.len()),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_offsets_whose_log_is_missing_or_unavailable_are_not_reported_as_absent() {
    let node = Node::with_directories(2);
    node.directories.skip_verification();
    let run = node.start();
    run.create("t", 1, &[]);
    // The hash codes of these names are consecutive, so their shards alternate between directories.
    for group in ["a", "b"] {
        let request = commit_request(group, "t", vec![offset_of(0, 2)]);
        run.group_call(group, GroupCommand::CommitOffsets(call(8, request))).await.unwrap();
        assert_eq!(fetch_offsets(&run, group).await, Some(1));
    }
    run.stop().await;
    fs::remove_dir_all(node.path().join(only(node.names("__consumer_offsets-")))).unwrap();
    node.faults.fail_directory(Some(&node.paths()[1]));
    let run = node.start();
    for group in ["a", "b"] {
        assert_eq!(fetch_offsets(&run, group).await, None, "{group}");
    }
    run.stop().await;
}
