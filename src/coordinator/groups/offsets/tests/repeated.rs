//! Commits that change nothing, where they are written only once an hour.

use super::*;

fn shard_with_commit() -> TestGroups {
    let mut shard = shard();
    shard.machine.expiry.commit_refresh_ms = HOUR_MS as i64;
    shard.topic("t", 2);
    commit_simple(&mut shard, "g", "t", 0, 5);
    shard
}

/// Commits a millisecond later, and returns whether the offset of partition 0 has been written.
fn is_written(shard: &mut TestGroups, request: OffsetCommitRequest) -> bool {
    let timestamp = |shard: &TestGroups| {
        shard.hard.offsets.of_group("g").next().map(|stored| stored.commit_timestamp)
    };
    let before = timestamp(shard);
    shard.advance_ms(1);
    assert!(commit(shard, 4, request).iter().all(|code| *code == 0));
    timestamp(shard) != before
}

#[test]
fn a_commit_is_written_only_if_it_changes_something() {
    for (partitions, retention_ms, expected) in [
        (vec![at(0, 5)], -1, false),
        (vec![at(0, 5).with_committed_metadata(None)], -1, false),
        (vec![at(0, 5)], 1_000, true),
        (vec![at(0, 4)], -1, true),
        (vec![at(0, 5).with_committed_leader_epoch(1)], -1, true),
        (vec![at(0, 5).with_committed_metadata(Some(text("m")))], -1, true),
        (vec![at(0, 5), at(1, 5)], -1, true),
    ] {
        let mut shard = shard_with_commit();
        let request = simple(&shard, "g", "t", partitions).with_retention_time_ms(retention_ms);
        assert_eq!(is_written(&mut shard, request.clone()), expected, "{request:?}");
    }
}

#[test]
fn a_repeated_commit_of_an_unknown_member_is_refused() {
    let mut shard = shard_with_commit();
    let request = simple(&shard, "g", "t", vec![at(0, 5)]).with_generation_id_or_member_epoch(1);
    assert_eq!(commit(&mut shard, 9, request), [25], "UNKNOWN_MEMBER_ID");
}

#[test]
fn a_repeated_commit_keeps_its_offset_for_the_whole_retention() {
    for pause_ms in [HOUR_MS - 1, HOUR_MS, 20 * HOUR_MS] {
        let mut shard = shard_with_commit();
        shard.advance_ms(pause_ms);
        commit_simple(&mut shard, "g", "t", 0, 5);
        shard.restart();
        shard.advance_ms(24 * HOUR_MS - 1);
        assert_eq!(offset(&mut shard, "g", "t", 0), 5);
        shard.advance_ms(2 * HOUR_MS);
        assert_eq!(offset(&mut shard, "g", "t", 0), -1);
    }
}
