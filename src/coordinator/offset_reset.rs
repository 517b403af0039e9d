//! Computes the new offset of a partition in an offset reset. This module does no I/O.

use highwater_types::{Offset, PartitionIndex};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The log start offset.
    Earliest,
    /// The end offset.
    Latest,
    Offset(i64),
    /// The committed offset plus a positive or negative amount.
    Shift(i64),
    /// The committed offset, or the end offset if there is none.
    Current,
    /// The offset of the first record at or after a time; `None` if there is no such record.
    FirstSince(Option<Offset>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOffsets {
    pub topic: String,
    pub partition: PartitionIndex,
    pub log_start_offset: Offset,
    /// The high watermark.
    pub end_offset: Offset,
    pub committed: Option<Offset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedReset {
    pub current: PartitionOffsets,
    /// The new offset, within the log.
    pub offset: Offset,
    pub warning: Option<Warning>,
}

/// Why the new offset differs from the requested one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Warning {
    /// The log start offset is used instead.
    #[error("{0} is below the log start offset")]
    BelowLogStart(i64),
    /// The end offset is used instead.
    #[error("{0} is beyond the end offset")]
    BeyondEnd(i64),
    #[error("no record at or after that time; using the end offset")]
    NoRecordSince,
    #[error("no committed offset; using the end offset")]
    NoCommittedOffset,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{topic}-{partition} cannot be shifted: the group has no committed offset for it")]
pub struct NothingToShift {
    topic: String,
    partition: PartitionIndex,
}

/// Resolves `target` to an offset within the log.
pub fn plan(current: PartitionOffsets, target: Target) -> Result<PlannedReset, NothingToShift> {
    let end = |warning| (current.end_offset.get(), Some(warning));
    let (wanted, warning) = match target {
        Target::Earliest => (current.log_start_offset.get(), None),
        Target::Latest => (current.end_offset.get(), None),
        Target::Offset(offset) => (offset, None),
        Target::Shift(by) => match current.committed {
            Some(committed) => (committed.get().saturating_add(by), None),
            None => {
                let PartitionOffsets { topic, partition, .. } = current;
                return Err(NothingToShift { topic, partition });
            }
        },
        Target::Current => match current.committed {
            Some(committed) => (committed.get(), None),
            None => end(Warning::NoCommittedOffset),
        },
        Target::FirstSince(Some(offset)) => (offset.get(), None),
        Target::FirstSince(None) => end(Warning::NoRecordSince),
    };
    let (offset, clamped) = clamp(&current, wanted);
    Ok(PlannedReset { current, offset, warning: warning.or(clamped) })
}

fn clamp(current: &PartitionOffsets, wanted: i64) -> (Offset, Option<Warning>) {
    if wanted < current.log_start_offset.get() {
        return (current.log_start_offset, Some(Warning::BelowLogStart(wanted)));
    }
    if wanted > current.end_offset.get() {
        return (current.end_offset, Some(Warning::BeyondEnd(wanted)));
    }
    (Offset::new(wanted), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A partition with the offsets 10 to 19.
    fn place(committed: Option<i64>) -> PartitionOffsets {
        PartitionOffsets {
            topic: "t".to_owned(),
            partition: PartitionIndex::new(3),
            log_start_offset: Offset::new(10),
            end_offset: Offset::new(20),
            committed: committed.map(Offset::new),
        }
    }

    fn planned(committed: Option<i64>, target: Target) -> (i64, Option<Warning>) {
        let planned = plan(place(committed), target).unwrap();
        assert_eq!(planned.current, place(committed));
        (planned.offset.get(), planned.warning)
    }

    #[test]
    fn earliest_and_latest_ignore_the_committed_offset() {
        for committed in [None, Some(0), Some(15), Some(99)] {
            assert_eq!(planned(committed, Target::Earliest), (10, None));
            assert_eq!(planned(committed, Target::Latest), (20, None));
        }
    }

    #[test]
    fn an_offset_within_the_log_is_taken_as_it_is() {
        for offset in 10..=20 {
            assert_eq!(planned(None, Target::Offset(offset)), (offset, None));
        }
    }

    #[test]
    fn out_of_range_offset_is_clamped_with_a_warning() {
        for (offset, expected, warning) in [
            (9, 10, Warning::BelowLogStart(9)),
            (-1, 10, Warning::BelowLogStart(-1)),
            (i64::MIN, 10, Warning::BelowLogStart(i64::MIN)),
            (21, 20, Warning::BeyondEnd(21)),
            (i64::MAX, 20, Warning::BeyondEnd(i64::MAX)),
        ] {
            assert_eq!(planned(None, Target::Offset(offset)), (expected, Some(warning)));
        }
    }

    #[test]
    fn shift_is_relative_to_the_committed_offset() {
        assert_eq!(planned(Some(15), Target::Shift(3)), (18, None));
        assert_eq!(planned(Some(15), Target::Shift(-5)), (10, None));
        assert_eq!(planned(Some(15), Target::Shift(0)), (15, None));
        let before = Warning::BelowLogStart(9);
        assert_eq!(planned(Some(15), Target::Shift(-6)), (10, Some(before)));
        assert_eq!(planned(Some(15), Target::Shift(6)), (20, Some(Warning::BeyondEnd(21))));
        let beyond = Warning::BeyondEnd(i64::MAX);
        assert_eq!(planned(Some(15), Target::Shift(i64::MAX)), (20, Some(beyond)));
        let before = Warning::BelowLogStart(i64::MIN + 15);
        assert_eq!(planned(Some(15), Target::Shift(i64::MIN)), (10, Some(before)));
    }

    #[test]
    fn shift_requires_a_committed_offset() {
        let error = plan(place(None), Target::Shift(1)).unwrap_err();
        assert_eq!(
            error.to_string(),
            "t-3 cannot be shifted: the group has no committed offset for it"
        );
    }

    #[test]
    fn current_offset_is_kept_unless_out_of_range() {
        assert_eq!(planned(Some(15), Target::Current), (15, None));
        assert_eq!(planned(Some(5), Target::Current), (10, Some(Warning::BelowLogStart(5))));
        assert_eq!(planned(Some(25), Target::Current), (20, Some(Warning::BeyondEnd(25))));
        assert_eq!(planned(None, Target::Current), (20, Some(Warning::NoCommittedOffset)));
    }

    #[test]
    fn a_time_after_the_last_record_means_the_end() {
        let at = |offset| Target::FirstSince(Some(Offset::new(offset)));
        assert_eq!(planned(Some(15), at(12)), (12, None));
        assert_eq!(planned(Some(15), Target::FirstSince(None)), (20, Some(Warning::NoRecordSince)));
    }

    #[test]
    fn every_target_in_an_empty_log_is_its_end_offset() {
        let empty = PartitionOffsets {
            log_start_offset: Offset::new(7),
            end_offset: Offset::new(7),
            ..place(Some(7))
        };
        for target in [Target::Earliest, Target::Latest, Target::Current, Target::Shift(-1)] {
            assert_eq!(plan(empty.clone(), target).unwrap().offset, Offset::new(7), "{target:?}");
        }
    }
}
