use highwater_log::build_marker;
use highwater_records::batch::set_offset_and_epoch;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{
    LeaderEpoch, ProducerIdAndEpoch, TransactionMarker, TransactionResult, TransactionVersion,
};

use super::*;

const AT: i64 = 1_000_000;

const PRODUCER: ProducerIdAndEpoch =
    ProducerIdAndEpoch { id: ProducerId::new(7), epoch: ProducerEpoch::new(3) };

fn evidence() -> Evidence<'static> {
    Evidence {
        at: Timestamp::new(AT),
        is_coordinator_log: false,
        committed: Offset::ZERO,
        decided: None,
        ongoing: None,
        issued_epochs: const { &BTreeMap::new() },
    }
}

/// A batch of `records` records whose timestamp is `after` milliseconds after the restore point.
fn batch(records: usize, after: i64, template: BatchTemplate) -> Vec<u8> {
    let mut builder = BatchBuilder::new(template);
    for _ in 0..records {
        builder.append(Timestamp::new(AT + after), None, Some(b"v"));
    }
    builder.build().expect("memory")
}

fn plain(records: usize, after: i64) -> Vec<u8> {
    batch(records, after, BatchTemplate::default())
}

fn stamped(after: i64) -> Vec<u8> {
    let timestamp_type = TimestampType::LogAppendTime;
    batch(1, after, BatchTemplate { timestamp_type, ..BatchTemplate::default() })
}

fn transactional(after: i64) -> Vec<u8> {
    let template = BatchTemplate {
        transactional: true,
        producer_id: PRODUCER.id,
        producer_epoch: PRODUCER.epoch,
        ..BatchTemplate::default()
    };
    batch(1, after, template)
}

fn marker(after: i64) -> Vec<u8> {
    marker_of(1, after)
}

fn marker_of(coordinator_epoch: i32, after: i64) -> Vec<u8> {
    let marker = TransactionMarker {
        producer: PRODUCER,
        outcome: TransactionResult::Commit,
        coordinator_epoch,
        version: TransactionVersion::V1,
    };
    build_marker(&marker, Timestamp::new(AT + after)).expect("memory")
}

/// The number of batches that are kept, and the truncation.
fn end(evidence: Evidence<'_>, batches: &[Vec<u8>]) -> Result<(usize, Truncation), ClockSetBack> {
    let mut finder = TruncationFinder::new(evidence);
    let mut position = 0;
    let mut next = Offset::ZERO;
    let mut ends = Vec::new();
    for bytes in batches {
        let mut bytes = bytes.clone();
        set_offset_and_epoch(&mut bytes, next, LeaderEpoch::new(0));
        let batch = StoredBatch::first(&bytes).expect("whole");
        next = batch.last_offset().plus(1);
        position += bytes.len() as u64;
        let place = LogPosition { segment: 0, position };
        ends.push(place);
        finder.observe(place, &batch)?;
    }
    let end = finder.finish();
    let left =
        end.position.map_or(0, |place| ends.iter().position(|end| *end == place).expect("one") + 1);
    Ok((left, end))
}

#[track_caller]
fn assert_kept_batches(evidence: Evidence<'_>, batches: &[Vec<u8>], expected: usize) -> Truncation {
    let (left, end) = end(evidence, batches).expect("one clock");
    assert_eq!(left, expected, "{end:?}");
    end
}

#[test]
fn accurate_timestamps_truncate_exactly_at_the_restore_point() {
    let end =
        assert_kept_batches(evidence(), &[plain(2, -9), plain(1, 0), plain(3, 1), plain(1, 5)], 2);
    assert_eq!((end.discarded, end.discarded_earlier, end.kept_later), (4, 0, 0));
    assert_kept_batches(evidence(), &[plain(2, -9), plain(1, 0)], 2);
    assert_kept_batches(evidence(), &[plain(2, 9), plain(1, 10)], 0);
    assert_kept_batches(evidence(), &[], 0);
}

#[test]
fn a_future_timestamp_does_not_discard_the_records_after_it() {
    let end = assert_kept_batches(
        evidence(),
        &[plain(1, -9), plain(1, 99), plain(5, -8), plain(4, 1)],
        3,
    );
    assert_eq!((end.discarded, end.discarded_earlier, end.kept_later), (4, 0, 1));
}

#[test]
fn an_old_timestamp_appended_late_does_not_keep_the_records_before_it() {
    let end = assert_kept_batches(
        evidence(),
        &[plain(5, -9), plain(4, 1), plain(2, -999), plain(3, 2)],
        1,
    );
    assert_eq!((end.discarded, end.discarded_earlier, end.kept_later), (9, 2, 0));
}

#[test]
fn broker_timestamps_override_producer_timestamps() {
    // Everything before an earlier marker is kept, and nothing after a later one.
    assert_kept_batches(evidence(), &[plain(50, 99), marker(0), plain(1, 1)], 2);
    assert_kept_batches(evidence(), &[plain(1, -1), marker(1), plain(50, -99)], 1);
    assert_kept_batches(evidence(), &[plain(50, 99), stamped(0), stamped(1), plain(50, -99)], 2);
    let end =
        assert_kept_batches(evidence(), &[plain(50, 99), marker(0), marker(1), plain(50, -99)], 2);
    assert_eq!(
        (end.discarded_earlier, end.kept_later),
        (0, 0),
        "no timestamp is in conflict: {end:?}"
    );
}

#[test]
fn records_below_a_committed_offset_are_kept() {
    let committed = Offset::new(3);
    let batches = [plain(2, -9), plain(1, 5), plain(1, 6)];
    let end = assert_kept_batches(Evidence { committed, ..evidence() }, &batches, 2);
    assert_eq!(end.kept_later, 0, "the committed offset proves that the record existed");
}

#[test]
fn records_of_a_decided_transaction_are_kept() {
    let decision = Decision { epoch: PRODUCER.epoch, at: Timestamp::new(AT - 2) };
    let decided = BTreeMap::from([(PRODUCER.id, decision)]);
    let batches = [plain(1, -9), plain(1, 4), transactional(5), plain(1, 6), marker(1)];
    assert_kept_batches(Evidence { decided: Some(&decided), ..evidence() }, &batches, 3);
    assert_kept_batches(evidence(), &batches, 1);
    // The producer's next transaction follows the marker of the decided one.
    let batches = [transactional(-5), marker(1), transactional(2), marker(3)];
    assert_kept_batches(Evidence { decided: Some(&decided), ..evidence() }, &batches, 1);
    // The same with that marker before the restore point: the next transaction did not exist yet.
    let batches = [transactional(-5), marker(-1), transactional(2), marker(3)];
    assert_kept_batches(Evidence { decided: Some(&decided), ..evidence() }, &batches, 2);
}

#[test]
fn records_of_an_epoch_that_was_issued_later_are_discarded() {
    let current = BTreeMap::from([(PRODUCER.id, PRODUCER.epoch)]);
    let previous = BTreeMap::from([(PRODUCER.id, ProducerEpoch::new(PRODUCER.epoch.get() - 1))]);
    for committed in [Offset::ZERO, Offset::new(99)] {
        let with = |issued_epochs| Evidence { issued_epochs, committed, ..evidence() };
        let batches = [plain(1, -9), transactional(-8), plain(5, -7)];
        assert_kept_batches(with(&current), &batches, 3);
        assert_kept_batches(with(&previous), &batches, 1);
        // The coordinator has lost records, since a marker dates the batch before the point.
        let batches = [transactional(-8), marker(-7), plain(1, -6)];
        assert_kept_batches(with(&previous), &batches, 3);
    }
}

#[test]
fn records_without_a_timestamp_follow_the_previous_batch() {
    let none = -AT - 1;
    assert_kept_batches(evidence(), &[plain(3, none), plain(3, none)], 2);
    assert_kept_batches(
        evidence(),
        &[plain(3, -1), plain(3, none), plain(1, 1), plain(3, none)],
        2,
    );
}

#[test]
fn clock_set_back_across_the_restore_point_is_rejected() {
    let coordinators = || Evidence { is_coordinator_log: true, ..evidence() };
    let step = end(coordinators(), &[plain(1, -1), plain(1, 60_000), plain(1, -1)]);
    let before = Timestamp::new(AT + 60_000);
    let after = Timestamp::new(AT - 1);
    assert_eq!(step.expect_err("the restore point is ambiguous"), ClockSetBack { before, after });
    assert_kept_batches(coordinators(), &[plain(1, -1), plain(1, 5), plain(1, -1)], 1);
    assert_kept_batches(coordinators(), &[plain(1, 60_000), plain(1, 5)], 0);
}

#[test]
fn a_marker_without_a_time_is_kept_unless_it_ends_an_ongoing_transaction() {
    let undated = || marker(Timestamp::NONE.get() - AT);
    assert_kept_batches(evidence(), &[transactional(-9), undated(), plain(1, 1)], 2);
    assert_kept_batches(evidence(), &[plain(1, -9), transactional(1), undated()], 1);
    // Only in version 1 does the previous transaction have the same epoch.
    for (version, ambiguous) in [(TransactionVersion::V1, Some(1)), (TransactionVersion::V2, None)]
    {
        let all = BTreeMap::from([(PRODUCER.id, Ongoing { epoch: PRODUCER.epoch, version })]);
        let ambiguous_marker = |batches: &[Vec<u8>], kept| {
            let end =
                assert_kept_batches(Evidence { ongoing: Some(&all), ..evidence() }, batches, kept);
            end.ambiguous_marker.map(Offset::get)
        };
        assert_eq!(ambiguous_marker(&[transactional(-9), undated(), plain(1, 1)], 1), ambiguous);
        assert_eq!(ambiguous_marker(&[transactional(-9), undated(), transactional(-1)], 3), None);
        assert_eq!(ambiguous_marker(&[transactional(-9), plain(1, 1), undated()], 1), None);
    }
}

#[test]
fn a_marker_with_the_time_of_a_repair_is_refuted_by_a_later_batch() {
    let repaired = || marker_of(0, 60_000);
    for epoch in [0, 1] {
        let log = [transactional(-9), repaired(), transactional(-8), repaired(), plain(1, -7)];
        let with = |rest: &[Vec<u8>]| [&log[..], rest].concat();
        assert_kept_batches(evidence(), &with(&[marker_of(epoch, -6), plain(1, 1)]), 6);
        assert_kept_batches(evidence(), &with(&[marker_of(epoch, 1), plain(9, -1)]), 5);
        // Otherwise it may be a coordinator's, and the timestamps that disagree are reported.
        let end = assert_kept_batches(evidence(), &with(&[marker_of(epoch, 60_001)]), 1);
        assert_eq!(end.discarded_earlier, 2);
    }
}
