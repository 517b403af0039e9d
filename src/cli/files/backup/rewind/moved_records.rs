//! Finds the records that a rewind would lose because they have moved to another topic since: a
//! scheduled record that has fired, or a record whose waiting dead letter has been written. The
//! rewind discards the copy, so the original must still be there to be copied again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_log::schedule::firing_log::may_be_fired;
use highwater_log::schedule::headers::Provenance;
use highwater_log::schedule::reading::for_each_record;
use highwater_records::record::Record;
use highwater_types::{Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};

use super::waiting_letters::WaitingLetters;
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
