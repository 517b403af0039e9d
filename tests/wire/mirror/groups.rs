//! The offsets of consumer groups and share groups.

use std::time::Duration;

use highwater::testing::{ErrorCode, Fault};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, LeaveGroupRequest, ShareGroupHeartbeatRequest,
};

use super::contents::Commit;
use super::node::{Node, wait_for};
use crate::support::group_requests::{commit_request, join_request, offsets_with, text};
use crate::support::share::start_at;

fn source_with_records() -> Node {
    let source = Node::with_topic();
    source.produce("t", &["a", "b", "c"]);
    source
}

/// Returns once the mirror has applied offsets that it read after this call began.
fn await_refresh(source: &Node, mirror: &Node) {
    let next = source.committed("witness", "t").map_or(1, |commit| commit.offset % 2 + 1);
    for offset in [3, next] {
        source.commit("witness", "t", (offset, -1, ""));
        mirror.await_commit("witness", "t", offset);
    }
}

#[test]
fn offsets_are_copied_also_when_they_move_back_or_are_deleted() {
    let source = source_with_records();
    let mirror = source.mirror();
    for offset in [3, 1] {
        source.commit("g", "t", (offset, 0, "metadata"));
        let expected = Commit { offset, epoch: 0, metadata: "metadata".to_owned() };
        assert_eq!(mirror.await_commit("g", "t", offset), expected);
    }
    source.commit("g", "t", (100, 0, ""));
    assert_eq!(mirror.await_commit("g", "t", 3).epoch, -1);
    source.run("group delete g");
    wait_for(|| mirror.committed("g", "t"), Option::is_none);
}

#[test]
fn an_offset_that_a_local_consumer_has_committed_stays_also_after_a_restart() {
    let source = source_with_records();
    source.commit("g", "t", (1, 0, ""));
    let mirror = source.mirror();
    mirror.await_commit("g", "t", 1);
    mirror.commit("g", "t", (3, 0, "local"));
    source.commit("g", "t", (2, 0, ""));
    await_refresh(&source, &mirror);
    mirror.crash_and_restart();
    await_refresh(&source, &mirror);
    mirror.run("mirror stop");
    assert_eq!(mirror.committed("g", "t").unwrap().metadata, "local");
}

fn consumer_of(group: &str, topic: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(600_000)
        .with_subscribed_topic_names(Some(vec![text(topic).into()]))
        .with_topic_partitions(Some(Vec::new()))
}

fn worker_of(group: &str, topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text("member"))
        .with_subscribed_topic_names(Some(vec![text(topic).into()]))
}

#[test]
fn stop_refuses_while_local_members_keep_the_offsets_of_the_source_out() {
    let source = source_with_records();
    source.commit("g", "t", (1, 0, ""));
    start_queue_at(&source, 1);
    let mirror = source.mirror();
    await_refresh(&source, &mirror);
    let mut members = mirror.connect();
    assert_eq!(members.call(1, &consumer_of("g", "t")).unwrap().error_code, 0);
    assert_eq!(members.call(1, &worker_of("q", "other")).unwrap().error_code, 0);
    source.commit("g", "t", (2, 0, ""));
    start_queue_at(&source, 2);
    mirror.assert_refuses("mirror stop --wait 0", &["group g: it lacks", "group q: it lacks"]);
    assert_eq!(mirror.committed("g", "t").unwrap().offset, 1);

    members.call(1, &consumer_of("g", "t").with_member_epoch(-1)).unwrap();
    members.call(1, &worker_of("q", "other").with_member_epoch(-1)).unwrap();
    mirror.run("mirror stop");
    assert_eq!(mirror.committed("g", "t").unwrap().offset, 2);
    assert_eq!(mirror.run("queue receive q --topic t --max 1"), "c\n");
}

#[test]
fn a_local_member_does_not_keep_out_the_offsets_of_other_topics() {
    let source = source_with_records();
    source.commit("g", "t", (1, 0, ""));
    let mirror = source.mirror();
    mirror.await_commit("g", "t", 1);
    assert_eq!(mirror.connect().call(1, &consumer_of("g", "other")).unwrap().error_code, 0);
    source.commit("g", "t", (2, 0, ""));
    mirror.run("mirror stop");
    assert_eq!(mirror.committed("g", "t").unwrap().offset, 2);
}

#[test]
fn a_group_that_has_moved_keeps_its_copied_offsets_when_the_source_deletes_it() {
    let source = source_with_records();
    source.run("topic create idle");
    source.commit("g", "idle", (0, -1, ""));
    let mirror = source.mirror();
    mirror.await_commit("g", "idle", 0);
    mirror.commit("g", "t", (3, 0, ""));
    source.run("group delete g");
    mirror.run("mirror stop");
    assert_eq!(mirror.committed("g", "idle").unwrap().offset, 0);
}

#[test]
fn a_group_that_has_had_members_here_keeps_its_offsets_without_a_commit() {
    let source = source_with_records();
    source.commit("g", "t", (3, 0, ""));
    let mirror = source.mirror();
    mirror.await_commit("g", "t", 3);
    let mut member = mirror.connect();
    let join =
        join_request("g", 0).with_session_timeout_ms(600_000).with_rebalance_timeout_ms(600_000);
    let joined = member.call(3, &join).unwrap();
    assert_eq!(joined.error_code, 0);
    let leave = LeaveGroupRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(joined.member_id);
    assert_eq!(member.call(1, &leave).unwrap().error_code, 0);
    source.run("group delete g");
    mirror.run("mirror stop");
    assert_eq!(mirror.committed("g", "t").unwrap().offset, 3);
}

#[test]
fn a_group_that_has_gone_back_to_the_source_is_named_until_it_is_deleted_here() {
    let source = source_with_records();
    let mirror = source.mirror();
    mirror.await_end("t", 3);
    mirror.commit("g", "t", (1, 0, ""));
    source.commit("other", "t", (1, 0, ""));
    source.commit("g", "t", (2, 0, ""));
    await_refresh(&source, &mirror);
    assert!(mirror.run("mirror describe").contains("offsets are not copied: g\n"));
    mirror.assert_refuses("mirror stop --wait 0", &["group g: it lacks", "delete it here"]);
    mirror.run("group delete g");
    assert!(!mirror.run("mirror stop").contains("not copied"));
    assert_eq!(mirror.committed("g", "t").unwrap().offset, 2);
}

#[test]
fn a_group_config_that_is_invalid_here_is_skipped_and_a_removed_one_goes() {
    let source = Node::start(&[("group.share.min.record.lock.duration.ms", "1000")]);
    source.run("topic create t");
    source.run("queue alter q --set share.record.lock.duration.ms=2000 --set share.auto.offset.reset=earliest");
    let mirror = source.mirror();
    let configs = || mirror.run("queue configs q --set-only");
    wait_for(configs, |text| text.contains("earliest"));
    source
        .run("queue alter q --unset share.record.lock.duration.ms --unset share.auto.offset.reset");
    wait_for(configs, |text| !text.contains("earliest"));
    assert!(mirror.run("mirror stop").contains("lock.duration.ms of group q is not copied"));
}

#[test]
fn an_offset_waits_for_the_output_that_was_produced_before_it() {
    let source = source_with_records();
    source.run("topic create output");
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    let failure = Fault::error(ErrorCode::KafkaStorageError).api("Fetch").topic("output").always();
    let failure = source.inject(failure).unwrap();
    mirror.await_error("output", "MIRRORING", "");
    source.produce("output", &["result"]);
    source.commit("g", "t", (3, 0, ""));
    // Each refresh of the groups ends with this request.
    let reads = source.inject(Fault::count().api("DescribeClientQuotas").always()).unwrap();
    wait_for(|| source.fault(reads).unwrap().fired, |count| *count > 5);
    assert_eq!(mirror.committed("g", "t"), None);
    source.remove_fault(failure);
    mirror.await_commit("g", "t", 3);
    assert_eq!(mirror.values("output"), ["result"]);
}

#[test]
fn copied_offsets_do_not_expire_while_the_source_has_them() {
    let source = source_with_records();
    source.commit("g", "t", (1, 0, ""));
    let mirror = source.mirror();
    mirror.await_commit("g", "t", 1);
    source.stop().unwrap();
    mirror.advance_clock(Duration::from_secs(30 * 86_400));
    mirror.commit("other", "t", (1, 0, ""));
    mirror.run("mirror stop --force");
    mirror.restart().unwrap();
    mirror.advance_clock(Duration::from_secs(86_400));
    mirror.commit("other", "t", (2, 0, ""));
    assert_eq!(mirror.committed("g", "t").unwrap().offset, 1);
}

#[test]
fn the_file_selects_groups() {
    let source = source_with_records();
    source.commit("test-1", "t", (1, 0, ""));
    let mirror = Node::mirror_of(source.bootstrap_servers(), "groups.exclude=test-.*", &[]);
    await_refresh(&source, &mirror);
    assert_eq!(mirror.committed("test-1", "t"), None);
}

#[test]
fn a_queue_keeps_its_backlog_and_its_configs() {
    let source = source_with_records();
    source.run("queue alter q --set share.record.lock.duration.ms=45000");
    start_queue_at(&source, 1);
    let mirror = source.mirror();
    mirror.run("mirror stop");
    assert_eq!(mirror.run("queue configs q --set-only"), source.run("queue configs q --set-only"));
    assert_eq!(mirror.run("queue receive q --topic t --max 2"), "b\nc\n");
}

#[test]
fn offsets_that_do_not_fit_in_the_memory_do_not_hold_up_the_records() {
    let source = Node::start(&[("highwater.durability", "os")]);
    source.run("topic create t --partitions 100");
    source.find_coordinator(0, "any");
    for group in 0..12 {
        let request =
            commit_request(&group.to_string(), "t", offsets_with(100, &"x".repeat(4_000)));
        let commit =
            || source.connect().call(8, &request).unwrap().topics[0].partitions[0].error_code;
        wait_for(commit, |code| *code == 0);
    }
    let mirror =
        Node::mirror_of(source.bootstrap_servers(), "", &[("highwater.memory.bytes", "16MiB")]);
    wait_for(
        || mirror.describe()["errors"].to_string(),
        |text| text.contains("too many committed offsets"),
    );
    source.produce("t", &[&"x".repeat(1_000_000)]);
    mirror.await_end("t", 1);
}

pub(super) fn start_queue_at(node: &Node, offset: i64) {
    node.find_coordinator(0, "q");
    let alter = || node.connect().call(0, &start_at("q", "t", 0, offset)).unwrap();
    wait_for(alter, |response| {
        response.error_code == 0 && response.responses[0].partitions[0].error_code == 0
    });
}

#[test]
fn a_queue_follows_its_source_backwards_after_a_restart_and_after_a_start() {
    let source = source_with_records();
    start_queue_at(&source, 2);
    let mirror = source.mirror();
    await_refresh(&source, &mirror);
    mirror.restart().unwrap();
    await_refresh(&source, &mirror);
    start_queue_at(&source, 1);
    mirror.run("mirror stop");
    assert_eq!(mirror.run("queue describe q"), source.run("queue describe q"));
    start_queue_at(&mirror, 3);
    mirror.run("mirror start");
    mirror.run("mirror stop");
    assert_eq!(mirror.run("queue receive q --topic t --max 2"), "b\nc\n");
}

#[test]
fn a_queue_that_is_rewound_while_the_mirror_is_down_follows_unless_it_was_consumed_here() {
    for is_consumed in [false, true] {
        let source = source_with_records();
        start_queue_at(&source, 1);
        let mirror = source.mirror();
        await_refresh(&source, &mirror);
        if is_consumed {
            assert_eq!(mirror.run("queue receive q --topic t --max 1"), "b\n");
        }
        mirror.stop().unwrap();
        start_queue_at(&source, 0);
        mirror.restart().unwrap();
        assert_eq!(mirror.run("mirror stop").contains("are not copied: q"), is_consumed);
        let next = if is_consumed { "c\n" } else { "a\n" };
        assert_eq!(mirror.run("queue receive q --topic t --max 1"), next);
    }
}

#[test]
fn groups_that_only_this_broker_has_keep_their_place_in_a_log_that_is_copied_anew() {
    let source = source_with_records();
    source.commit("of the source", "t", (0, 0, ""));
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.run("topic trim t --before 1 --execute");
    mirror.commit("local", "t", (2, 0, ""));
    start_queue_at(&mirror, 2);
    mirror.run("mirror start --truncate");
    await_refresh(&source, &mirror);
    assert_eq!(mirror.committed("local", "t").unwrap().offset, 2);
    assert_eq!(mirror.run("queue receive q --topic t --max 1"), "c\n");
}

#[test]
fn a_local_group_skips_nothing_if_retention_has_removed_the_point_of_divergence() {
    for before in ["4", "end"] {
        let source = source_with_records();
        let mirror = source.mirror();
        mirror.run("mirror stop");
        mirror.produce("t", &["own", "own too"]);
        mirror.commit("local", "t", (5, -1, ""));
        mirror.run(&format!("topic trim t --before {before} --execute"));
        source.produce("t", &["d", "e", "f"]);
        source.run("topic trim t --before 1 --execute");
        mirror.run("mirror start --truncate");
        assert_eq!(mirror.committed("local", "t").unwrap().offset, 1);
    }
}

#[test]
fn a_group_that_the_source_deletes_after_a_start_is_deleted_too() {
    let source = source_with_records();
    source.commit("g", "t", (1, 0, ""));
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.run("mirror start");
    await_refresh(&source, &mirror);
    source.run("group delete g");
    wait_for(|| mirror.committed("g", "t"), Option::is_none);
}

#[test]
fn local_groups_go_back_in_an_empty_log_only_on_request() {
    let source = source_with_records();
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.commit("local", "t", (3, -1, ""));
    mirror.run("topic trim t --before end --execute");
    let rewind = "local groups go back to offset 0";
    mirror.assert_refuses("mirror start", &[rewind, "--truncate"]);
    assert_eq!(mirror.committed("local", "t").unwrap().offset, 3);
    assert!(mirror.run("mirror start --truncate").contains(rewind));
}

/// The standby's epoch 0 ends at offset 5. The trimmed log no longer shows that its own ended at 3.
#[test]
fn local_groups_of_a_restored_and_trimmed_primary_skip_no_record_of_its_standby() {
    for start in [4, 5] {
        let primary = source_with_records();
        let archive = primary.back_up();
        primary.produce("t", &["d", "e"]);
        let standby = primary.mirror();
        standby.run("mirror stop");
        primary.replace_directory(Some(&archive));
        primary.produce("t", &["x", "y"]);
        primary.commit("local", "t", (5, -1, ""));
        primary.run(&format!("topic trim t --before {start} --execute"));
        let primary = primary.restart_as_mirror_of(Some(&standby));
        primary.assert_refuses("mirror start", &["local groups go back", "--truncate"]);
        assert!(primary.run("mirror start --truncate").contains("local groups go back"));
        assert!(primary.committed("local", "t").unwrap().offset <= 3);
    }
}

#[test]
fn start_refuses_while_consumers_run_that_would_skip_records() {
    let source = source_with_records();
    let mirror = source.mirror();
    mirror.run("mirror stop");
    start_queue_at(&mirror, 3);
    let mut members = mirror.connect();
    let mut queue_member = worker_of("q", "t");
    assert_eq!(members.call(1, &queue_member).unwrap().error_code, 0);
    for (group, topic) in [("g", "t"), ("unrelated", "other")] {
        assert_eq!(members.call(1, &consumer_of(group, topic)).unwrap().error_code, 0);
    }
    let refused = || {
        let error = mirror.try_run("mirror start --truncate").unwrap_err().to_string();
        ["g", "q", "unrelated"]
            .map(|group| error.contains(&format!("group {group}: it would skip")))
    };
    mirror.run("mirror start");
    mirror.run("mirror stop");
    mirror.produce("t", &["own"]);
    assert_eq!(refused(), [true, true, false]);
    mirror.run("topic add-partitions t --total 2");
    assert_eq!(refused(), [true, true, false]);
    assert_eq!(mirror.row("t")["state"], "STOPPED");
    queue_member.member_epoch = -1;
    assert_eq!(members.call(1, &queue_member).unwrap().error_code, 0);
    assert_eq!(
        members.call(1, &consumer_of("g", "t").with_member_epoch(-1)).unwrap().error_code,
        0
    );
    mirror.run("mirror start --truncate");
    mirror.await_end("t", 3);
}
