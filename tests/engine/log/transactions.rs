//! Transaction verification on append, and the effect of transaction markers on a log.

use highwater_config::TopicSettings;
use highwater_log::{Admission, AppendError, Appended, Log, StaleEpoch, VerificationGuard};
use highwater_types::{
    LeaderEpoch, Offset, ProducerIdAndEpoch, TransactionMarker, TransactionResult,
    TransactionVersion,
};
use tempfile::TempDir;

use TransactionVersion::{V1, V2};

use crate::support::batches::{Sender, admitted, batch, identity};
use crate::support::logs::{NOW, append_marker, env, open, open_args};

const EPOCH: LeaderEpoch = LeaderEpoch::new(3);
const OPEN: Admission = Admission::Open;

struct Fixture {
    log: Log,
    _directory: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
        Self { log: open(&args), _directory: directory }
    }

    /// Starts transaction verification for producer 7.
    fn begin_verification(
        &mut self,
        epoch: i16,
        sequence: i32,
        version: TransactionVersion,
    ) -> Option<VerificationGuard> {
        self.log
            .start_verification(producer(epoch), sequence, version, NOW)
            .expect("no newer epoch")
    }

    fn send(
        &mut self,
        epoch: i16,
        sequence: i32,
        transactional: bool,
        admission: Admission,
    ) -> Result<Appended, AppendError> {
        let sender = Sender { id: 7, epoch, sequence, transactional };
        let bytes = batch(&[(b"a", NOW.get()), (b"b", NOW.get())], Some(sender));
        self.log.append(&admitted(&bytes, admission), EPOCH, NOW)
    }

    /// Begins a transaction with two records.
    fn begin_transaction(&mut self, epoch: i16, sequence: i32, version: TransactionVersion) {
        let guard = self
            .begin_verification(epoch, sequence, version)
            .expect("the transaction is not open yet");
        self.send(epoch, sequence, true, Admission::Joined(guard)).unwrap();
    }

    fn end(&mut self, marker: TransactionMarker) -> Result<Appended, AppendError> {
        append_marker(&mut self.log, &marker, EPOCH)
    }

    fn first_unstable(&self) -> Option<i64> {
        self.log.view().first_open.map(Offset::get)
    }
}

fn producer(epoch: i16) -> ProducerIdAndEpoch {
    identity(7, epoch)
}

fn abort(epoch: i16, coordinator_epoch: i32, version: TransactionVersion) -> TransactionMarker {
    TransactionMarker {
        producer: producer(epoch),
        outcome: TransactionResult::Abort,
        coordinator_epoch,
        version,
    }
}

macro_rules! refused {
    ($result:expr, $variant:ident) => {
        let result = $result;
        assert!(matches!(result, Err(AppendError::$variant(_))), "{result:?}");
    };
}

#[test]
fn only_the_first_batch_of_a_transaction_needs_verification() {
    let mut fixture = Fixture::new();
    refused!(fixture.send(0, 0, true, OPEN), InvalidTransactionState);
    let guard = fixture.begin_verification(0, 0, V1).unwrap();
    refused!(fixture.send(0, 0, true, OPEN), InvalidTransactionState);
    fixture.send(0, 0, true, Admission::Joined(guard)).unwrap();
    assert_eq!(fixture.begin_verification(0, 2, V1), None, "the transaction is already open");
    fixture.send(0, 2, true, OPEN).unwrap();
    assert_eq!(fixture.first_unstable(), Some(0));
}

#[test]
fn a_marker_invalidates_a_pending_verification() {
    let mut fixture = Fixture::new();
    let late = fixture.begin_verification(0, 0, V1).unwrap();
    fixture.end(abort(0, 1, V1)).unwrap();
    refused!(fixture.send(0, 0, true, Admission::Joined(late)), InvalidTransactionState);
    let next = fixture.begin_verification(0, 0, V1).unwrap();
    refused!(fixture.send(0, 0, true, Admission::Joined(late)), InvalidTransactionState);
    fixture.send(0, 0, true, Admission::Joined(next)).unwrap();
    fixture.end(abort(0, 1, V1)).unwrap();
    refused!(fixture.send(0, 2, true, OPEN), InvalidTransactionState);
    assert_eq!(fixture.first_unstable(), None);
}

#[test]
fn a_transaction_opens_on_append_if_verification_is_disabled() {
    let mut fixture = Fixture::new();
    fixture.send(0, 0, true, Admission::Unverified).unwrap();
    assert_eq!(fixture.first_unstable(), Some(0));
}

#[test]
fn a_fenced_producer_gets_invalid_producer_epoch() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(5, 0, V1);
    fixture.end(abort(6, 1, V1)).unwrap();
    refused!(fixture.send(5, 2, true, OPEN), InvalidProducerEpoch);
    assert_eq!(fixture.log.start_verification(producer(5), 2, V1, NOW), Err(StaleEpoch));
    let guard = fixture.begin_verification(6, 0, V1).unwrap();
    refused!(fixture.send(5, 2, true, Admission::Joined(guard)), InvalidProducerEpoch);
    refused!(fixture.send(5, 2, false, OPEN), InvalidProducerEpoch);
}

#[test]
fn an_open_transaction_rejects_plain_batches_and_other_epochs() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(5, 0, V1);
    refused!(fixture.send(5, 2, false, OPEN), InvalidTransactionState);
    refused!(fixture.send(6, 0, true, OPEN), InvalidTransactionState);
    assert!(
        fixture.begin_verification(6, 0, V1).is_some(),
        "the coordinator decides about a newer epoch"
    );
}

#[test]
fn a_duplicate_batch_needs_no_open_transaction() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(0, 0, V1);
    fixture.end(abort(0, 1, V1)).unwrap();
    assert!(fixture.send(0, 0, true, OPEN).unwrap().duplicate);
}

#[test]
fn version_2_sequences_restart_with_each_transaction() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(0, 0, V2);
    fixture.end(abort(1, 1, V2)).unwrap();
    let guard = fixture.begin_verification(1, 2, V2).unwrap();
    refused!(fixture.send(1, 2, true, Admission::Joined(guard)), OutOfOrderSequence);
    let guard = fixture.begin_verification(1, 0, V2).unwrap();
    fixture.send(1, 0, true, Admission::Joined(guard)).unwrap();
}

#[test]
fn version_1_sequences_continue_after_a_marker() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(0, 0, V1);
    fixture.end(abort(0, 1, V1)).unwrap();
    let guard = fixture.begin_verification(0, 9, V1).unwrap();
    refused!(fixture.send(0, 9, true, Admission::Joined(guard)), OutOfOrderSequence);
    fixture.begin_transaction(0, 2, V1);
}

#[test]
fn batches_sharing_a_verification_are_appended_in_sequence_order() {
    let mut fixture = Fixture::new();
    let guard = fixture.begin_verification(0, 2, V1).unwrap();
    assert_eq!(fixture.begin_verification(0, 0, V1), Some(guard));
    refused!(fixture.send(0, 2, true, Admission::Joined(guard)), OutOfOrderSequence);
    fixture.send(0, 0, true, Admission::Joined(guard)).unwrap();
    fixture.send(0, 2, true, OPEN).unwrap();
}

#[test]
fn a_version_2_transaction_begins_with_sequence_0() {
    let mut fixture = Fixture::new();
    let guard = fixture.begin_verification(0, 4, V2).unwrap();
    refused!(fixture.send(0, 4, true, Admission::Joined(guard)), OutOfOrderSequence);
    let guard = fixture.begin_verification(0, 4, V1).unwrap();
    refused!(fixture.send(0, 4, true, Admission::Joined(guard)), OutOfOrderSequence);
    let mut fixture = Fixture::new();
    fixture.begin_transaction(0, 4, V1);
}

#[test]
fn a_marker_with_a_stale_coordinator_epoch_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.end(abort(0, 4, V1)).unwrap();
    fixture.begin_transaction(0, 0, V1);
    refused!(fixture.end(abort(0, 3, V1)), CoordinatorFenced);
    assert_eq!(fixture.first_unstable(), Some(1));
    fixture.end(abort(0, 4, V1)).unwrap();
    assert_eq!(fixture.first_unstable(), None);
}

#[test]
fn markers_of_version_1_have_the_epoch_of_the_records_or_a_higher_one() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(5, 0, V1);
    refused!(fixture.end(abort(4, 1, V1)), InvalidProducerEpoch);
    fixture.end(abort(5, 1, V1)).unwrap();
    fixture.end(abort(5, 1, V1)).expect("written again after a crash");
    assert_eq!(fixture.log.view().aborted_between(Offset::ZERO, Offset::new(9)).unwrap().len(), 1);
}

#[test]
fn a_late_marker_of_version_2_does_not_end_the_next_transaction() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(5, 0, V2);
    refused!(fixture.end(abort(5, 1, V2)), InvalidProducerEpoch);
    fixture.end(abort(6, 1, V2)).unwrap();
    fixture.end(abort(6, 1, V2)).expect("written again after a crash");
    fixture.begin_transaction(6, 0, V2);
    refused!(fixture.end(abort(6, 1, V2)), InvalidProducerEpoch);
    assert_eq!(fixture.first_unstable(), Some(4));
    fixture.end(abort(7, 1, V2)).unwrap();
    assert_eq!(fixture.first_unstable(), None);
}

#[test]
fn a_transaction_at_the_maximum_epoch_can_be_ended() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(i16::MAX, 0, V2);
    fixture.end(abort(i16::MAX, 1, V2)).unwrap();
    assert_eq!(fixture.first_unstable(), None);
}

#[test]
fn the_last_stable_offset_waits_until_the_marker_is_below_the_high_watermark() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(0, 0, V1);
    fixture.end(abort(0, 1, V1)).unwrap();
    assert_eq!(fixture.log.view().first_open, None);
    assert_eq!(fixture.log.first_unstable_offset(Offset::new(2)), Some(Offset::ZERO));
    assert_eq!(fixture.log.first_unstable_offset(Offset::new(3)), None);
}

#[test]
fn deleting_its_first_records_does_not_release_an_open_transaction() {
    let mut fixture = Fixture::new();
    fixture.begin_transaction(0, 0, V1);
    fixture.send(0, 2, true, OPEN).unwrap();
    assert!(fixture.log.raise_log_start_offset(Offset::new(2)));
    assert_eq!(fixture.first_unstable(), Some(2));
    assert_eq!(fixture.log.first_unstable_offset(Offset::new(4)), Some(Offset::new(2)));
    fixture.end(abort(0, 1, V1)).unwrap();
    assert_eq!(fixture.first_unstable(), None);
    let aborted = fixture.log.view().aborted_between(Offset::new(2), Offset::new(5)).unwrap();
    assert_eq!(aborted.len(), 1, "its remaining records are listed as aborted");
}

#[test]
fn repeated_aborts_queue_the_transaction_index_for_one_sync() {
    let mut fixture = Fixture::new();
    fixture.log.take_sync_work();
    for number in 0..50 {
        fixture.begin_transaction(0, 2 * number, V1);
        fixture.end(abort(0, 1, V1)).unwrap();
    }
    let work = fixture.log.take_sync_work().unwrap();
    assert_eq!(work.files.len(), 2, "the log and its transaction index");
    assert!(fixture.log.take_sync_work().is_none());
    let aborted = fixture.log.view().aborted_between(Offset::ZERO, Offset::new(200)).unwrap();
    assert_eq!(aborted.len(), 50);
}
