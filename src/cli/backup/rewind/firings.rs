//! Finds the scheduled records that a rewind would lose: those that were pending at the restore
//! point, have fired since, and are no longer in their schedule partition to fire again.

use std::collections::BTreeMap;
use std::io;

use highwater_config::Delivery;
use highwater_log::schedule::firing_log::may_be_fired;
use highwater_log::schedule::headers::Provenance;
use highwater_log::schedule::reading::for_each_record;
use highwater_metadata::{ConfigResource, Image};
use highwater_types::{Offset, Timestamp, TopicPartition};

use crate::backup::stored_log::{LogPosition, RestoredLog};

/// By schedule partition.
#[derive(Debug, Default)]
pub(super) struct LostFirings(BTreeMap<TopicPartition, Source>);

#[derive(Debug)]
struct Source {
    log_start_offset: Offset,
    lost_records: u64,
}

pub(super) fn is_schedule(image: &Image, partition: &TopicPartition) -> bool {
    let overrides = image.overrides(&ConfigResource::Topic(partition.topic.clone()));
    Delivery::of(&overrides).schedule().is_some()
}

impl LostFirings {
    pub(super) fn watch(&mut self, partition: &TopicPartition, log_start_offset: Offset) {
        if log_start_offset > Offset::ZERO {
            self.0.insert(partition.clone(), Source { log_start_offset, lost_records: 0 });
        }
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
        let mut is_past_end = end.is_none();
        log.for_each_batch(|position, batch| {
            if is_past_end && batch.header().is_some_and(|header| may_be_fired(&header)) {
                // The archive's manifest already reports a damaged batch.
                let _ = for_each_record(batch, |_, record| {
                    Provenance::of(record).iter().for_each(|origin| self.count(origin, at));
                    Ok(())
                });
            }
            is_past_end |= Some(position) == end;
            Ok(())
        })
    }

    pub(super) fn messages(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter(|(_, source)| source.lost_records > 0).map(|(name, source)| {
            let count = source.lost_records;
            format!("{name}: {count} records were pending, and were deleted after they had fired")
        })
    }

    fn count(&mut self, origin: &Provenance<'_>, at: Timestamp) {
        let source = origin.source().and_then(|name| self.0.get_mut(&name));
        if let Some(source) = source
            && origin.offset < source.log_start_offset
            && origin.created_at <= at
        {
            source.lost_records += 1;
        }
    }
}
