//! Finds the records that a new batch would replace or cancel, for the check of its producer's
//! rights. Everything here blocks.

use std::collections::{BTreeSet, HashSet};
use std::io;

use highwater_records::batch::BatchHeader;
use highwater_records::record::Record;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, ProducerId};

use super::headers::Instruction;
use super::index::ScheduleIndex;
use super::reading::{for_each_record, read_records, read_transaction};
use super::replay::id_hash;
use super::timer::Timer;
use crate::read::view::LogView;

/// The records of a batch are looked up this many at a time.
const CHUNK_RECORDS: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RemovedTarget {
    Default,
    Named(String),
    /// The record has not been appended yet.
    Unknown,
}

struct Search<'a> {
    index: &'a ScheduleIndex,
    view: &'a LogView,
    producer: Option<ProducerId>,
    ids: HashSet<u128>,
    offsets: BTreeSet<Offset>,
    targets: BTreeSet<RemovedTarget>,
}

impl ScheduleIndex {
    /// Returns the offset of the pending record with this id.
    pub fn find_id(&self, id: &[u8]) -> io::Result<Option<Offset>> {
        self.by_id.find(id_hash(id), &self.state.pending)
    }

    /// Returns the targets of the records that `batch` may remove if it is appended next. That
    /// includes the records of other producers' open transactions.
    pub fn targets_removed_by(
        &self,
        view: &LogView,
        batch: &StoredBatch<'_>,
    ) -> io::Result<BTreeSet<RemovedTarget>> {
        let mut search = Search {
            index: self,
            view,
            producer: batch.header().map(|header| header.producer_id),
            ids: HashSet::new(),
            offsets: BTreeSet::new(),
            targets: BTreeSet::new(),
        };
        for_each_record(batch, |header, record| search.add(header, record))?;
        search.look_up()?;
        Ok(search.targets)
    }
}

impl Search<'_> {
    fn add(&mut self, header: &BatchHeader, record: &Record<'_>) -> io::Result<()> {
        match Instruction::of(record, record.timestamp(header)) {
            Ok(Instruction::Deliver(deliver)) => self.ids.extend(deliver.id.map(id_hash)),
            Ok(Instruction::CancelId(id)) => _ = self.ids.insert(id_hash(id)),
            Ok(Instruction::CancelOffset(offset)) if offset >= self.view.log_end => {
                self.targets.insert(RemovedTarget::Unknown);
            }
            Ok(Instruction::CancelOffset(offset)) => _ = self.offsets.insert(offset),
            Err(_) => {}
        }
        if self.ids.len() + self.offsets.len() >= CHUNK_RECORDS { self.look_up() } else { Ok(()) }
    }

    fn look_up(&mut self) -> io::Result<()> {
        let ids = std::mem::take(&mut self.ids);
        let mut offsets = std::mem::take(&mut self.offsets);
        for id in &ids {
            offsets.extend(self.index.by_id.find(*id, &self.index.state.pending)?);
        }
        let timers: Vec<_> = offsets.into_iter().map(Timer::locating).collect();
        let targets = &mut self.targets;
        read_records(self.view, &timers, |header, record| {
            targets.extend(target_of(header, record, |_| true));
        })?;
        if ids.is_empty() { Ok(()) } else { self.search_open_transactions(&ids) }
    }

    fn search_open_transactions(&mut self, ids: &HashSet<u128>) -> io::Result<()> {
        let undecided = &self.index.undecided;
        let has_id = |id: Option<&[u8]>| id.is_some_and(|id| ids.contains(&id_hash(id)));
        for producer in undecided.producers().filter(|other| Some(*other) != self.producer) {
            let mut from = self.view.log_start;
            while let Some(offsets) = undecided.next(producer, from) {
                from = read_transaction(self.view, producer, offsets, |batch| {
                    for_each_record(batch, |header, record| {
                        self.targets.extend(target_of(header, record, has_id));
                        Ok(())
                    })
                })?;
            }
        }
        Ok(())
    }
}

fn target_of(
    header: &BatchHeader,
    record: &Record<'_>,
    is_wanted: impl Fn(Option<&[u8]>) -> bool,
) -> Option<RemovedTarget> {
    match Instruction::of(record, record.timestamp(header)) {
        Ok(Instruction::Deliver(deliver)) if is_wanted(deliver.id) => Some(
            deliver.topic.map_or(RemovedTarget::Default, |name| RemovedTarget::Named(name.into())),
        ),
        _ => None,
    }
}
