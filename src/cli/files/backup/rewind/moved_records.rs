//! Finds the records that a rewind would lose because they have moved to another topic since: a
//! scheduled record that has fired, a record whose waiting dead letter has been written, or a dead
//! letter that has been redriven. The rewind discards the copy, so the original must still be there
//! to be copied again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use highwater_log::schedule::firing_log::may_be_fired;
use highwater_log::schedule::headers::Provenance;
use highwater_log::schedule::reading::for_each_record;
use highwater_records::record::Record;
use highwater_types::{Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};

use super::coordinators::RedrivePositions;
use crate::backup::stored_log::{LogPosition, RestoredLog};

/// By source partition.
#[derive(Debug, Default)]
pub(super) struct MovedRecords(BTreeMap<TopicPartition, Source>);

#[derive(Debug, Default)]
struct Source {
    /// The log start offset of a schedule partition.
    fired_below: Offset,
    lost_firings: u64,
    /// Only those whose records are gone.
    waiting_letters: WaitingLetters,
    lost_letters: BTreeSet<Offset>,
}

impl MovedRecords {
    pub(super) fn watch_firings(&mut self, partition: &TopicPartition, log_start_offset: Offset) {
        if log_start_offset > Offset::ZERO {
            self.0.entry(partition.clone()).or_default().fired_below = log_start_offset;
        }
    }

    /// Watches those of `waiting` whose records have been deleted or compacted from `log`.
    pub(super) fn watch_dead_letters(
        &mut self,
        partition: &TopicPartition,
        log: &RestoredLog<'_>,
        log_start_offset: Offset,
        mut waiting: WaitingLetters,
    ) -> io::Result<()> {
        log.for_each_batch(|_, batch| {
            if waiting.overlaps(batch.offset_field(), batch.last_offset()) {
                // The records of a damaged batch count as gone.
                let _ = for_each_record(batch, |header, record| {
                    let offset = record.offset(header);
                    if offset >= log_start_offset {
                        waiting.remove(offset);
                    }
                    Ok(())
                });
            }
            io::Result::Ok(())
        })?;
        if !waiting.is_empty() {
            self.0.entry(partition.clone()).or_default().waiting_letters = waiting;
        }
        Ok(())
    }

    /// Looks at the records of a log after `end`, which a rewind to `at` discards.
    pub(super) fn discard(
        &mut self,
        log: &RestoredLog<'_>,
        end: Option<LogPosition>,
        at: Timestamp,
    ) -> io::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let watches_letters = self.0.values().any(|source| !source.waiting_letters.is_empty());
        let mut is_past_end = end.is_none();
        log.for_each_batch(|position, batch| {
            let is_fired = batch.header().is_some_and(|header| may_be_fired(&header));
            if is_past_end && (is_fired || watches_letters) {
                // The archive's manifest already reports a damaged batch.
                let _ = for_each_record(batch, |_, record| {
                    if let Some(origin) = Provenance::of(record)
                        && is_fired
                    {
                        self.count_firing(&origin, at);
                    }
                    if let Some(origin) = LetterOrigin::of_copy(record) {
                        self.count_letter(&origin);
                    }
                    Ok(())
                });
            }
            is_past_end |= Some(position) == end;
            Ok(())
        })
    }

    pub(super) fn messages(&self) -> Vec<String> {
        let mut messages = Vec::new();
        for (name, source) in &self.0 {
            if let count @ 1.. = source.lost_firings {
                messages.push(format!(
                    "{name}: {count} records were pending, and were deleted after they had fired"
                ));
            }
            if let Some(first) = source.lost_letters.first() {
                messages.push(format!(
                    "{name}: {} records, from offset {first} on, were waiting for their dead \
                     letters, and were deleted after those were written",
                    source.lost_letters.len()
                ));
            }
        }
        messages
    }

    fn count_firing(&mut self, origin: &Provenance<'_>, at: Timestamp) {
        let source = origin.source().and_then(|name| self.0.get_mut(&name));
        if let Some(source) = source
            && origin.offset < source.fired_below
            && origin.created_at <= at
        {
            source.lost_firings += 1;
        }
    }

    fn count_letter(&mut self, origin: &LetterOrigin<'_>) {
        if let Some(source) = self.0.get_mut(&origin.partition)
            && source.waiting_letters.contains(origin.group, origin.offset)
        {
            source.lost_letters.insert(origin.offset);
        }
    }
}

/// The record that a dead letter has copied, from the headers of KIP-1191.
struct LetterOrigin<'a> {
    partition: TopicPartition,
    offset: Offset,
    group: &'a str,
}

impl<'a> LetterOrigin<'a> {
    /// Returns `None` for a pointer too, which can be written again without its record.
    fn of_copy(record: &Record<'a>) -> Option<Self> {
        record.key.or(record.value)?;
        let text = |name: &str| {
            let named = record.headers.iter().filter(|(key, _)| *key == name.as_bytes());
            let (_, value) = named.last()?;
            str::from_utf8(value?).ok()
        };
        let topic = TopicName::new(text("__dlq.errors.topic")?).ok()?;
        let partition = PartitionIndex::new(text("__dlq.errors.partition")?.parse().ok()?);
        Some(Self {
            partition: TopicPartition { topic, partition },
            offset: Offset::new(text("__dlq.errors.offset")?.parse().ok()?),
            group: text("__dlq.errors.group")?,
        })
    }
}

/// The last offset of each range by its first. The ranges are disjoint.
type Ranges = BTreeMap<Offset, Offset>;

/// The records of one partition whose dead letters were not written at the restore point, by share
/// group. They are kept as ranges, because one stored range can have any number of offsets. No
/// group is without ranges.
#[derive(Debug, Default)]
pub(super) struct WaitingLetters(BTreeMap<Arc<str>, Ranges>);

impl WaitingLetters {
    pub(super) fn insert(&mut self, group: &Arc<str>, first: Offset, last: Offset) {
        self.0.entry(Arc::clone(group)).or_default().insert(first, last);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, group: &str, offset: Offset) -> bool {
        self.0.get(group).is_some_and(|ranges| last_overlap(ranges, offset, offset).is_some())
    }

    /// True if any group waits for an offset from `first` to `last`.
    pub(super) fn overlaps(&self, first: Offset, last: Offset) -> bool {
        self.0.values().any(|ranges| last_overlap(ranges, first, last).is_some())
    }

    /// Removes `offset` for all groups.
    pub(super) fn remove(&mut self, offset: Offset) {
        self.0.retain(|_, ranges| {
            let Some((first, last)) = last_overlap(ranges, offset, offset) else { return true };
            ranges.remove(&first);
            if first < offset {
                ranges.insert(first, offset.plus(-1));
            }
            if offset < last {
                ranges.insert(offset.plus(1), last);
            }
            !ranges.is_empty()
        });
    }
}

fn last_overlap(ranges: &Ranges, first: Offset, last: Offset) -> Option<(Offset, Offset)> {
    let (its_first, its_last) = ranges.range(..=last).next_back()?;
    (first <= *its_last).then_some((*its_first, *its_last))
}

/// Describes the dead letters that may have been redriven and purged. An archive does not tell when
/// a deleted one was written or deleted, so each counts that a redrive has passed after the restore
/// point.
///
/// `then` are the positions at the restore point, and `latest` those at the end of the archive.
pub(super) fn purged_letters(
    then: &RedrivePositions,
    latest: &RedrivePositions,
    log_starts: &BTreeMap<&TopicPartition, Offset>,
) -> BTreeSet<String> {
    let mut messages = BTreeSet::new();
    for (key @ (_, partition), position) in latest {
        let Some(log_start) = log_starts.get(partition) else { continue };
        let first = then.get(key).copied().unwrap_or(Offset::ZERO);
        let end = *position.min(log_start);
        if first < end {
            messages.insert(format!(
                "{partition}: the dead letters at the offsets {first} to {} may have been \
                 waiting for a redrive, and were deleted",
                end.plus(-1)
            ));
        }
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_any_size_loses_exactly_the_removed_offsets() {
        let at = Offset::new;
        let mut waiting = WaitingLetters::default();
        waiting.insert(&"large".into(), at(2), at(i64::MAX - 1));
        waiting.insert(&"small".into(), at(4), at(4));
        waiting.remove(at(2));
        waiting.remove(at(4));
        let left =
            [1, 2, 3, 4, 5, i64::MAX - 1].map(|offset| waiting.contains("large", at(offset)));
        assert_eq!(left, [false, false, true, false, true, true]);
        assert!(!waiting.contains("small", at(4)) && !waiting.contains("small", at(3)));
        assert!(!waiting.overlaps(at(0), at(2)) && waiting.overlaps(at(0), at(3)));
    }
}
