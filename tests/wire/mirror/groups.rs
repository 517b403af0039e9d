//! The offsets of consumer groups and share groups.

use std::time::Duration;

use highwater::testing::{ErrorCode, Fault};

use super::contents::Commit;
use super::node::{Node, wait_for};
use crate::support::group_requests::join_request;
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

#[test]
fn a_group_with_local_members_is_left_alone() {
    let source = source_with_records();
    source.commit("g", "t", (1, 0, ""));
    let mirror = source.mirror();
    mirror.await_commit("g", "t", 1);
    let join =
        join_request("g", 0).with_session_timeout_ms(600_000).with_rebalance_timeout_ms(600_000);
    let mut member = mirror.connect();
    assert_eq!(member.call(3, &join).unwrap().error_code, 0);
    source.commit("g", "t", (2, 0, ""));
    await_refresh(&source, &mirror);
    assert_eq!(mirror.committed("g", "t").unwrap().offset, 1);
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
    let reads = source.inject(Fault::count().api("OffsetFetch").always()).unwrap();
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
    source.find_coordinator(0, "q");
    let start = || source.connect().call(0, &start_at("q", "t", 0, 1)).unwrap();
    wait_for(start, |altered| {
        altered.error_code == 0 && altered.responses[0].partitions[0].error_code == 0
    });
    let mirror = source.mirror();
    mirror.run("mirror stop");
    assert_eq!(mirror.run("queue configs q --set-only"), source.run("queue configs q --set-only"));
    assert_eq!(mirror.run("queue receive q --topic t --max 2"), "b\nc\n");
}
