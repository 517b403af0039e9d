use highwater_config::CleanupPolicy;
use highwater_types::LeaderEpoch;

use super::*;

const KIB: u32 = 1 << 10;
const HOUR_MS: i64 = 3_600_000;

/// It has the offset `number`, and is that many seconds younger than the first.
fn segment(number: i64, bytes: u32) -> RemoteSegment {
    RemoteSegment {
        id: 0,
        leader_epoch: LeaderEpoch::new(0),
        base_offset: Offset::new(number),
        end_offset: Offset::new(number + 1),
        lens: [bytes, 0, 0, 0],
        checksum: 0,
        txn_index_checksum: 0,
        first_timestamp: Timestamp::NONE,
        largest_timestamp: Timestamp::new(number * 1_000),
        modified: Timestamp::new(0),
        offset_of_largest: Offset::NONE,
        last_abort_marker: Offset::NONE,
    }
}

fn default_limits() -> Limits {
    Limits::of(&TopicSettings::default(), None)
}

fn run_in(segments: &[RemoteSegment], limits: Limits) -> Option<Range<usize>> {
    find_run(&Vec::from_iter(segments), limits)
}

/// Merges after each upload. Returns the number of segments, and how often a byte was copied at
/// most, which `id` counts.
fn upload_all(sizes: impl Iterator<Item = u32>) -> (usize, u64) {
    let limits = default_limits();
    let mut segments = Vec::new();
    for (number, bytes) in (0..).zip(sizes) {
        segments.push(segment(number, bytes));
        while let Some(run) = run_in(&segments, limits) {
            let parts = &segments[run.clone()];
            let merged = RemoteSegment {
                id: 1 + parts.iter().map(|part| part.id).max().unwrap(),
                base_offset: parts[0].base_offset,
                lens: [parts.iter().map(|part| part.lens[0]).sum(), 0, 0, 0],
                ..*parts.last().unwrap()
            };
            segments.splice(run, [merged]);
        }
    }
    (segments.len(), segments.iter().map(|segment| segment.id).max().unwrap())
}

#[test]
fn many_uploads_leave_few_segments_and_no_byte_is_copied_often() {
    let patterns: [&[u32]; 4] = [&[50], &[60, 70], &[50, 50, 50, 200], &[33, 90, 41, 150, 64, 35]];
    for pattern in patterns {
        let (count, copies) = upload_all(pattern.iter().map(|kib| kib * KIB).cycle().take(4_000));
        assert!(count <= 50 && copies <= 3, "{pattern:?}: {count} segments, {copies} copies");
    }
}

#[test]
fn small_segments_between_larger_ones_are_merged_too() {
    let sizes = (0..4_000).map(|number| if number % 10 == 0 { 1_000 * KIB } else { 100 });
    let (count, _) = upload_all(sizes);
    assert!(count <= 100, "{count} segments");
}

#[test]
fn a_merged_segment_keeps_the_limits_of_its_topic() {
    let segments = Vec::from_iter((0..16).map(|number| segment(number, 100)));
    let defaults = TopicSettings::default();
    let compact = CleanupPolicy { compact: true, delete: false };
    let compacted = TopicSettings { cleanup_policy: compact, ..defaults };
    for (less, expected) in [(0, Some(0..16)), (1, None)] {
        for settings in [
            TopicSettings { segment_bytes: 1_600 - less as i32, ..defaults },
            TopicSettings { retention_bytes: 16_000 - less, ..defaults },
            TopicSettings { segment_ms: 15_000 - less, ..defaults },
            TopicSettings { retention_ms: 150_000 - less, ..defaults },
            TopicSettings { max_compaction_lag_ms: 15_000 - less, retention_ms: 1, ..compacted },
        ] {
            assert_eq!(run_in(&segments, Limits::of(&settings, None)), expected, "{settings:?}");
        }
    }
}

#[test]
fn a_run_ends_before_a_segment_that_cannot_join_it() {
    let small = segment(10, 100);
    for obstacle in [
        segment(10, 16 << 20),
        RemoteSegment { largest_timestamp: Timestamp::NONE, ..small },
        RemoteSegment { largest_timestamp: Timestamp::new(24 * HOUR_MS), ..small },
        RemoteSegment { end_offset: Offset::new(1 << 32), ..small },
    ] {
        let mut segments = Vec::from_iter((0..40).map(|number| segment(number, 100)));
        segments[10] = obstacle;
        assert_eq!(run_in(&segments, default_limits()), Some(11..27), "{obstacle:?}");
    }
}

#[test]
fn clean_and_dirty_segments_stay_apart() {
    let segments = Vec::from_iter((0..40).map(|number| segment(number, 100)));
    let limits = Limits { boundary: Offset::new(10), ..default_limits() };
    assert_eq!(run_in(&segments, limits), Some(10..26));
}
