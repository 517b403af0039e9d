//! Retention beside delayed and scheduled records.

use crate::operations::Operation::{
    AdvanceClock, Audit, Delivery, MarkRestorePoint, RestoreToPoint,
};
use crate::runner::Case;
use crate::scheduling::DELAYS_MS;
use crate::scheduling::Step::{Cancel, ChangeDelay, CreateTopics, Fire, ProduceDelayed, Schedule};
use crate::settings::Profile;

pub fn all() -> [Case; 3] {
    let shorter_delay = [
        Delivery(CreateTopics),
        Delivery(ChangeDelay(DELAYS_MS[1])),
        Delivery(ProduceDelayed),
        AdvanceClock(2_000_000),
        Delivery(ChangeDelay(DELAYS_MS[0])),
        AdvanceClock(301_000),
        Audit,
    ];
    let pending_at_restore_point = [
        Delivery(CreateTopics),
        Delivery(Schedule(5_000, None)),
        MarkRestorePoint,
        Delivery(Fire(5_000)),
        RestoreToPoint,
        Delivery(Schedule(5_000, None)),
        MarkRestorePoint,
        Delivery(Fire(5_000)),
        Delivery(Fire(301_000)),
        Delivery(Fire(301_000)),
        Delivery(Fire(301_000)),
        RestoreToPoint,
    ];
    let cancelled_after_restore_point = [
        Delivery(CreateTopics),
        Delivery(Schedule(5_000, Some(0))),
        MarkRestorePoint,
        Delivery(Cancel(0)),
        RestoreToPoint,
        Delivery(Fire(5_000)),
        Delivery(Schedule(5_000, Some(0))),
        MarkRestorePoint,
        Delivery(Cancel(0)),
        Delivery(Fire(301_000)),
        Delivery(Fire(301_000)),
        Delivery(Fire(301_000)),
        RestoreToPoint,
        Audit,
    ];
    [
        ("records that a shorter delay releases get their retention time", &shorter_delay[..]),
        ("a restore loses no record that was pending at its point", &pending_at_restore_point),
        ("a restore undoes a cancellation, but no deletion", &cancelled_after_restore_point),
    ]
    .map(|(name, operations)| Case::scripted(name, Profile::DEFAULT, operations))
}
