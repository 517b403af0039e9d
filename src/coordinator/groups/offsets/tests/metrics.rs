//! The metrics of committed offsets.

use super::*;

/// The numbers of commits, deletions and expirations.
fn counts(shard: &TestGroups) -> (u64, u64, u64) {
    let metrics = &shard.machine.metrics;
    let commits = &metrics.group_offset_commits;
    let deletions = &metrics.group_offset_deletions;
    (commits.get(), deletions.get(), metrics.group_offset_expirations.get())
}

#[test]
fn commits_deletions_and_expirations_are_counted() {
    let mut shard = shard();
    shard.topic("t", 3);
    shard.topic("gone", 1);
    let request = simple(&shard, "g", "t", vec![at(0, 1), at(1, 1), at(2, 1)]);
    assert_eq!(commit(&mut shard, 9, request), [0, 0, 0]);
    commit_simple(&mut shard, "g", "gone", 0, 1);
    assert_eq!(counts(&shard), (4, 0, 0));

    delete(&mut shard, "g", "t", &[0, 0, 7]);
    assert_eq!(counts(&shard), (4, 1, 0), "only the existing offset is counted, once");
    shard.delete_topic("gone");
    assert_eq!(counts(&shard), (4, 2, 0));
    shard.restart();
    assert_eq!(counts(&shard), (4, 2, 0), "replay is not counted");
    shard.advance_ms(25 * HOUR_MS);
    assert_eq!(counts(&shard), (4, 2, 2));

    commit_simple(&mut shard, "h", "t", 0, 1);
    assert_eq!(delete_group(&mut shard, "h"), 0);
    assert_eq!(counts(&shard), (5, 3, 2));
}

#[test]
fn rejected_commit_is_not_counted() {
    let mut shard = shard();
    shard.topic("t", 1);
    let partition = at(0, 1).with_committed_metadata(Some(text(&"x".repeat(4_097))));
    let request = simple(&shard, "g", "t", vec![partition]);
    assert_ne!(commit(&mut shard, 9, request), [0]);
    assert_eq!(counts(&shard), (0, 0, 0));
}
