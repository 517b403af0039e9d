use highwater_log::build_marker;
use highwater_records::batch::{HEADER_LEN, set_offset_and_epoch};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{
    LeaderEpoch, ProducerEpoch, ProducerIdAndEpoch, TransactionMarker, TransactionVersion,
};

use super::*;

const PRODUCER: ProducerIdAndEpoch =
    ProducerIdAndEpoch { id: ProducerId::new(7), epoch: ProducerEpoch::new(0) };

/// A record (`r`), a transactional one (`t`), an emptied batch (`e`), a commit (`C`) or an abort.
fn batch(kind: char, time: Timestamp) -> Vec<u8> {
    let (outcome, version) = match kind {
        'C' => (TransactionResult::Commit, TransactionVersion::V1),
        'A' => (TransactionResult::Abort, TransactionVersion::V1),
        _ => return data(kind, time),
    };
    let marker = TransactionMarker { producer: PRODUCER, outcome, coordinator_epoch: 0, version };
    build_marker(&marker, time).unwrap()
}

fn data(kind: char, time: Timestamp) -> Vec<u8> {
    let template = BatchTemplate {
        transactional: kind == 't',
        producer_id: PRODUCER.id,
        producer_epoch: PRODUCER.epoch,
        ..BatchTemplate::default()
    };
    let mut builder = BatchBuilder::new(template);
    builder.append(time, Some(b"k"), Some(b"v"));
    let mut bytes = builder.build().unwrap();
    if kind == 'e' {
        let mut empty = [0; HEADER_LEN];
        BatchHeader::parse(&bytes).unwrap().without_records().write(&mut empty);
        bytes = empty.to_vec();
    }
    bytes
}

/// Each character is an offset, which is also its time, and `.` is a removed one. Batches after
/// `|` are discarded.
fn is_refused(log: &str, at: i64, cleaned: i64, prepared_since: Option<i64>) -> bool {
    let prepared = prepared_since.map(|began| (PRODUCER.id, Timestamp::new(began)));
    let mut check =
        CompactionCheck::new(Timestamp::new(at), true, Offset::ZERO, prepared.into_iter());
    let kept = log.find('|').unwrap() as i64;
    for (offset, kind) in (0..).zip(log.replace('|', "").chars()).filter(|(_, kind)| *kind != '.') {
        let mut bytes = batch(kind, Timestamp::new(offset));
        set_offset_and_epoch(&mut bytes, Offset::new(offset), LeaderEpoch::new(0));
        let batch = StoredBatch::first(&bytes).unwrap();
        match offset < kept {
            true => check.keep(&batch),
            false => check.discard(&batch),
        }
    }
    check.may_have_removed_records(Offset::new(cleaned))
}

#[test]
fn a_log_is_complete_if_nothing_is_missing_or_the_cleaner_has_not_passed_the_restore_point() {
    assert!(!is_refused("rr|r.r", 1, 5, None));
    assert!(!is_refused(".r|r", 1, 2, None));
    assert!(!is_refused(".rt|C", 2, 2, None));
    assert!(!is_refused(".e|r", 1, 2, None));
}

#[test]
fn a_later_record_may_have_superseded_a_missing_one() {
    assert!(is_refused(".r|r", 1, 3, None));
    assert!(is_refused("r|.r", 1, 3, None));
}

#[test]
fn a_later_commit_may_have_superseded_a_missing_record() {
    assert!(is_refused(".t|C", 1, 2, None));
}

#[test]
fn a_later_tombstone_may_be_gone_with_the_record_that_it_deleted() {
    assert!(is_refused("r.e|", 1, 3, None));
    assert!(is_refused("r..|", 1, 3, None));
}

#[test]
fn a_later_abort_may_have_removed_records_of_a_prepared_transaction() {
    assert!(is_refused("r.r|A", 2, 3, Some(1)));
    assert!(!is_refused("r.r|A", 2, 3, None), "nobody can commit it");
    assert!(!is_refused(".rt|A", 2, 2, Some(2)), "it began after the cleaned part");
    assert!(!is_refused("r.rt|C", 3, 3, Some(1)), "its records have stayed");
}
