//! A segment whose object is damaged loses only the batches that are.

use std::fs;
use std::ops::Range;

use super::repair::{
    aborted, age_first_segment, copies_of_segment, damage_summaries, exported, exported_offsets,
    offsets, remove_segment, tiered_cluster,
};
use super::{Cluster, SHORT_LOG};
use crate::support::tier;

/// Changes a segment of four batches, given the bytes of its batch at `offset`.
fn damage(cluster: &Cluster, offset: i64, change: impl Fn(&mut Vec<u8>, Range<usize>)) {
    let base = offset / 4 * 4;
    for copy in copies_of_segment(cluster, base) {
        let mut bytes = fs::read(&copy).unwrap();
        let mut batch = 0..0;
        for _ in base..=offset {
            let length = u32::from_be_bytes(bytes[batch.end + 8..][..4].try_into().unwrap());
            batch = batch.end..batch.end + 12 + length as usize;
        }
        change(&mut bytes, batch);
        fs::write(copy, bytes).unwrap();
    }
}

#[test]
fn a_changed_batch_is_found_by_reading_it_and_takes_no_other() {
    for lost in [4, 5, 7] {
        let cluster = tiered_cluster();
        damage(&cluster, lost, |bytes, batch| bytes[batch.end - 9] ^= 1);
        let kept = Vec::from_iter((0..18).filter(|offset| *offset != lost));
        cluster.run(&["check", "--read-segments"]).unwrap_err();
        assert_eq!(exported_offsets(&cluster, &["--skip-damaged"]), kept);
        let report = cluster.run(&["repair", "--read-segments", "--execute"]).unwrap();
        assert!(report.contains(&format!("t-0: offsets {lost} to {lost} are missing")), "{report}");
        cluster.run(&["check", "--read-segments"]).unwrap();
        assert_eq!(exported_offsets(&cluster, &[]), kept);
        assert_eq!(offsets(&cluster.start()), kept);
    }
}

/// librdkafka takes a response with only an empty batch for a record that is too large.
#[test]
fn a_fetch_continues_after_lost_offsets() {
    let cluster = tiered_cluster();
    damage(&cluster, 7, |bytes, batch| bytes[batch.end - 9] ^= 1);
    remove_segment(&cluster, 8);
    cluster.run(&["repair", "--read-segments", "--execute"]).unwrap();
    for node in [exported(&cluster, &[]), cluster.start()] {
        assert_eq!(node.fetch(7).records.unwrap()[..8], 12_i64.to_be_bytes());
    }
}

#[test]
fn a_changed_batch_that_decides_outcomes_is_found_without_reading_all_segments() {
    for (commits, expected) in [(true, &[9][..]), (false, &[0, 9])] {
        for changed in [5, 6] {
            let cluster = with_transactions(commits);
            damage(&cluster, changed, |bytes, batch| bytes[batch.end - 9] ^= 1);
            remove_segment(&cluster, 12);
            let report = cluster.run(&["recover", "--brokers-are-stopped"]).unwrap();
            assert!(report.contains("Damaged partitions: 1."), "{report}");
            let report = cluster.run(&["repair", "--execute"]).unwrap();
            let finding = format!("t-0: offsets {changed} to {changed} are missing");
            assert!(report.contains(&finding), "{report}");
            cluster.run(&["check", "--read-segments"]).unwrap();
            assert_eq!(aborted(&cluster.start()), expected, "{changed}");
        }
    }
}

#[test]
fn a_changed_index_or_trailer_loses_no_record() {
    for is_trailer in [false, true] {
        let cluster = tiered_cluster();
        damage(&cluster, 7, |bytes, batch| {
            let position = if is_trailer { bytes.len() - 20 } else { batch.end };
            bytes[position] ^= 1;
        });
        let report = cluster.run(&["repair", "--read-segments", "--execute"]).unwrap();
        assert!(report.contains("t-0: offsets 4 to 7 are in valid batches"), "{report}");
        cluster.run(&["check", "--read-segments"]).unwrap();
        assert_eq!(offsets(&cluster.start()), Vec::from_iter(0..18));
    }
}

#[test]
fn a_changed_base_offset_is_restored() {
    for changed in [4, 5, 7] {
        let cluster = tiered_cluster();
        damage(&cluster, changed, |bytes, batch| bytes[batch.start + 7] ^= 64);
        let report = cluster.run(&["repair", "--read-segments", "--execute"]).unwrap();
        assert!(report.contains("t-0: offsets 4 to 7 are in valid batches"), "{report}");
        cluster.run(&["check", "--read-segments"]).unwrap();
        assert_eq!(offsets(&cluster.start()), Vec::from_iter(0..18));
    }
}

#[test]
fn a_rebuilt_list_of_segments_keeps_the_records_of_those_without_a_trailer() {
    for changed in [&[0][..], &[4], &[12], &[0, 4, 8, 12]] {
        let cluster = tiered_cluster();
        damage_summaries(&cluster);
        for base in changed {
            damage(&cluster, *base, |bytes, _| *bytes.iter_mut().nth_back(20).unwrap() ^= 1);
        }
        let report = cluster.run(&["repair", "--execute", "--leave-undecided"]).unwrap();
        assert!(report.contains("has no valid trailer"), "{report}");
        cluster.run(&["check", "--read-segments"]).unwrap();
        // The last two records may have been in the summary.
        assert!(offsets(&cluster.start()).starts_with(&Vec::from_iter(0..16)), "{report}");
    }
}

#[test]
fn nothing_is_kept_of_another_segment_in_its_place() {
    let cluster = tiered_cluster();
    let mut other = fs::read(&copies_of_segment(&cluster, 8)[0]).unwrap();
    other[..8].copy_from_slice(&4_i64.to_be_bytes());
    damage(&cluster, 4, |bytes, _| bytes.clone_from(&other));
    let report = cluster.run(&["repair", "--read-segments"]).unwrap();
    assert!(report.contains("t-0: offsets 4 to 7 are missing"), "{report}");
}

/// One producer has a transaction at the offsets 0 to 6, and aborts another at 9 and 10.
fn with_transactions(commits: bool) -> Cluster {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce_in_transaction(7, 0..4);
    // A segment is written for longer than a transaction lasts.
    age_first_segment(&leader);
    leader.produce_in_transaction(7, 4..6);
    leader.end_transaction(7, commits);
    leader.produce(2);
    leader.produce_in_transaction(7, 6..7);
    leader.end_transaction(7, false);
    leader.produce(7);
    cluster.replace_after_uploads(leader).stop();
    cluster
}

#[test]
fn a_transaction_keeps_its_outcome_if_a_record_or_its_marker_is_changed() {
    let outcomes = [(true, &[9][..]), (false, &[0, 9])];
    for ((commits, expected), lost) in tier::pairs(&outcomes, &[4, 5, 6]) {
        let cluster = with_transactions(commits);
        damage(&cluster, lost, |bytes, batch| bytes[batch.end - 9] ^= 1);
        cluster.run(&["repair", "--read-segments", "--execute"]).unwrap();
        assert_eq!(aborted(&exported(&cluster, &[])), expected, "{lost}");
        assert_eq!(aborted(&cluster.start()), expected, "{lost}");
    }
}

#[test]
fn a_truncated_segment_keeps_its_first_batches_and_their_aborts() {
    let cluster = with_transactions(false);
    damage(&cluster, 7, |bytes, batch| bytes.truncate(batch.end - 1));
    let report = cluster.run(&["repair"]).unwrap();
    assert!(report.contains("t-0: offsets 7 to 7 are missing, perhaps with markers"), "{report}");
    cluster.run(&["repair", "--execute"]).unwrap_err();
    cluster.run(&["repair", "--execute", "--leave-undecided"]).unwrap();
    assert_eq!(aborted(&exported(&cluster, &[])), [0, 9]);
    assert_eq!(aborted(&cluster.start()), [0, 9]);
}

#[test]
fn a_transaction_is_named_if_only_a_lost_index_had_its_outcome() {
    let cluster = with_transactions(true);
    damage(&cluster, 6, |bytes, batch| bytes[batch.end - 9] ^= 1);
    damage(&cluster, 11, |bytes, batch| bytes.truncate(batch.end));
    let report = cluster.run(&["repair", "--read-segments"]).unwrap();
    let finding =
        "t-0: offsets 6 to 6 are missing, perhaps with a transaction marker of producer 7";
    assert!(report.contains(finding), "{report}");
    cluster.run(&["repair", "--read-segments", "--execute"]).unwrap_err();
}
