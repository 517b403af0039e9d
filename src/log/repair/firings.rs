//! Writes the lost outcomes of a schedule partition's firings again, from the copies in their
//! targets. Without an outcome or an intent, the scheduler would fire those records again.
//!
//! A new outcome has the time of its newest copy. On a single node it takes an offset of the loss
//! that covers that time, so a point-in-time restore never keeps it without its copies. A restore
//! can keep copies without their outcome, so the lost intent of a remaining outcome is written too.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::ops::Range;

use highwater_env::FileSystem;
use highwater_records::batch::BatchHeader;
use highwater_records::record::Record;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, ProducerId, Timestamp, TopicPartition};

use super::{Finding, Survey};
use crate::schedule::firing_log::{
    Control, Event, Intent, ROUND_RECORDS_MAX, Target, may_be_fired, settle_intent,
};
use crate::schedule::headers::{Instruction, Provenance};
use crate::schedule::reading::for_each_record;

/// The search for records that have fired although the repaired log would not say so.
#[derive(Debug)]
pub struct LostFirings {
    source: TopicPartition,
    losses: Vec<Loss>,
    /// The append times of the records that no remaining outcome accounts for.
    unfired: BTreeMap<Offset, Timestamp>,
    in_doubt: Vec<Intent>,
    mentions: Mentions,
    /// The target topics that the records and the remaining outcomes name.
    topics: BTreeSet<String>,
    /// The targets in which copies were found.
    targets: Vec<Target>,
}

#[derive(Debug)]
struct Loss {
    offsets: Range<Offset>,
    /// The newest timestamp before it.
    began: Timestamp,
    /// The records that were fired since, and before the next loss began.
    copies: Vec<FiredCopy>,
    /// The lost intents of the outcomes that follow it.
    intents: Vec<Intent>,
}

#[derive(Clone, Copy, Debug)]
struct FiredCopy {
    /// An index into `targets`.
    target: usize,
    offset: Offset,
    time: Timestamp,
    origin: Offset,
}

impl LostFirings {
    /// Begins a search for the schedule partition `source`, whose `lost` offsets are ascending.
    pub fn new(source: TopicPartition, lost: Vec<Range<Offset>>) -> Self {
        let began = Timestamp::NONE;
        let loss = |offsets| Loss { offsets, began, copies: Vec::new(), intents: Vec::new() };
        Self {
            source,
            losses: lost.into_iter().map(loss).collect(),
            unfired: BTreeMap::new(),
            in_doubt: Vec::new(),
            mentions: Mentions::default(),
            topics: BTreeSet::new(),
            targets: Vec::new(),
        }
    }

    /// Reads what `plan` keeps of the schedule partition `source`. Blocks.
    pub fn read(files: &dyn FileSystem, source: TopicPartition, plan: &Survey) -> io::Result<Self> {
        let mut search = Self::new(source, plan.lost_offsets());
        plan.for_each_kept_batch(files, |header, batch| search.add_source_batch(header, batch))?;
        Ok(search)
    }

    /// Takes the next batch of the schedule partition. All of them must precede those of targets.
    pub fn add_source_batch(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
    ) -> io::Result<()> {
        let next = self.losses.partition_point(|loss| loss.offsets.end <= header.base_offset);
        let precedes_loss = next < self.losses.len();
        if let Some(loss) = self.losses.get_mut(next) {
            if loss.offsets.start <= header.base_offset {
                // It takes the place of what is lost.
                return Ok(());
            }
            loss.began = loss.began.max(header.max_timestamp);
        }
        for_each_record(batch, |header, record| {
            self.add_record(header, record, precedes_loss);
            Ok(())
        })?;
        if !header.is_control() {
            return Ok(());
        }
        match Control::of(header, batch.bytes())? {
            Control::Event(event) => {
                self.mentions.add_event(header.base_offset, &event);
                self.apply(event, next.checked_sub(1));
            }
            Control::Marker(_) => self.mentions.add_marker(header),
            Control::Other => {}
        }
        Ok(())
    }

    /// Whether `topic` must be searched. Records that name no target go to `default_target`.
    pub fn may_have_fired_into(&self, topic: &str, default_target: Option<&str>) -> bool {
        !self.unfired.is_empty() && (self.topics.contains(topic) || default_target == Some(topic))
    }

    /// Looks for copies in the intact batches of `log`, which is that of `target`. Blocks.
    pub fn search(
        &mut self,
        files: &dyn FileSystem,
        target: &Target,
        log: &Survey,
    ) -> io::Result<()> {
        log.for_each_kept_batch(files, |header, batch| self.add_target_batch(target, header, batch))
    }

    pub fn add_target_batch(
        &mut self,
        target: &Target,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
    ) -> io::Result<()> {
        if !may_be_fired(header) {
            return Ok(());
        }
        let mut found = Vec::new();
        for_each_record(batch, |header, record| {
            found.extend(self.take_origin(record).map(|origin| (origin, record.offset(header))));
            Ok(())
        })?;
        if found.is_empty() {
            return Ok(());
        }
        // The scheduler searches for these itself.
        let intents = self.in_doubt.iter().filter(|intent| intent.target == *target);
        let in_doubt: HashSet<Offset> = intents.flat_map(|intent| intent.offsets.clone()).collect();
        let target = self.targets.iter().rposition(|known| known == target).unwrap_or_else(|| {
            self.targets.push(target.clone());
            self.targets.len() - 1
        });
        for (origin, offset) in found.into_iter().filter(|(origin, _)| !in_doubt.contains(origin)) {
            self.add_copy(FiredCopy { target, offset, time: header.max_timestamp, origin });
        }
        Ok(())
    }

    /// The number of records whose copies were found.
    pub fn found(&self) -> usize {
        self.losses.iter().map(|loss| loss.copies.len()).sum()
    }

    /// Returns the outcomes as batches for the end of the log, where a cluster puts them.
    pub fn to_batches(&self) -> io::Result<Vec<Vec<u8>>> {
        let mut copies: Vec<FiredCopy> =
            self.losses.iter().flat_map(|loss| &loss.copies).copied().collect();
        copies.sort_by_key(|copy| (copy.target, copy.offset));
        let outcomes = self.outcomes(copies.chunk_by(|a, b| a.target == b.target).collect());
        outcomes.into_iter().map(|(outcome, time)| outcome.to_batch(time)).collect()
    }

    /// Adds the events to the plan that was read. Must follow [`Survey::decide`].
    pub fn add_to(&self, plan: &mut Survey) -> io::Result<()> {
        let mut unplaced = Vec::new();
        let mut mentions = self.mentions.clone();
        let findings = plan.findings.iter_mut().filter(|finding| finding.loses_records());
        for (finding, loss) in findings.zip(&self.losses) {
            unplaced.extend(&loss.copies);
            unplaced.sort_by_key(|copy: &FiredCopy| (copy.target, copy.offset));
            // One outcome for each append, or else as few as possible.
            let appends = unplaced.chunk_by(|a, b| (a.target, a.time) == (b.target, b.time));
            let targets = unplaced.chunk_by(|a, b| a.target == b.target);
            let outcomes = self.place(appends.collect(), finding);
            let Some(outcomes) = outcomes.or_else(|| self.place(targets.collect(), finding)) else {
                continue;
            };
            for (offset, outcome, time) in outcomes {
                mentions.add_event(offset, &outcome);
                finding.events.insert(offset, outcome.to_batch(time)?);
            }
            unplaced.clear();
        }
        if !unplaced.is_empty() {
            return Err(io::Error::other(format!(
                "it has lost more offsets than its files show: pass --next-offset {} or higher, to \
                 make room for the records that have fired",
                plan.end.plus(unplaced.len() as i64)
            )));
        }
        plan.commit_early(&mentions);
        let findings = plan.findings.iter_mut().filter(|finding| finding.loses_records());
        for (finding, loss) in findings.zip(&self.losses) {
            let free = last_free_offsets(finding, loss.intents.len());
            for (intent, offset) in loss.intents.iter().zip(free) {
                let batch = Event::Intent(intent.clone()).to_batch(Timestamp::NONE)?;
                finding.events.insert(offset, batch);
            }
        }
        Ok(())
    }

    /// The outcomes for `groups`, at the last free offsets. Returns `None` if there are too few.
    fn place(
        &self,
        groups: Vec<&[FiredCopy]>,
        finding: &Finding,
    ) -> Option<Vec<(Offset, Event, Timestamp)>> {
        let outcomes = self.outcomes(groups);
        let free = last_free_offsets(finding, outcomes.len());
        if free.len() < outcomes.len() {
            return None;
        }
        let placed = outcomes.into_iter().rev().zip(free);
        Some(placed.map(|((outcome, time), offset)| (offset, outcome, time)).collect())
    }

    /// The outcomes for `groups` of copies with one target each, with their times, oldest first.
    fn outcomes(&self, groups: Vec<&[FiredCopy]>) -> Vec<(Event, Timestamp)> {
        let outcome = |copies: &[FiredCopy]| {
            let target = self.targets[copies[0].target].clone();
            let fired = copies.iter().map(|copy| (copy.origin, copy.offset)).collect();
            let newest = copies.iter().map(|copy| copy.time).fold(Timestamp::NONE, Timestamp::max);
            (Event::Outcome { target, fired }, newest)
        };
        // No round is larger, so the new outcomes need no more offsets than the lost ones had.
        let rounds = groups.into_iter().flat_map(|group| group.chunks(ROUND_RECORDS_MAX));
        let mut outcomes: Vec<_> = rounds.map(outcome).collect();
        outcomes.sort_by_key(|(_, time)| *time);
        outcomes
    }

    fn add_record(&mut self, header: &BatchHeader, record: &Record<'_>, precedes_loss: bool) {
        let appended = record.timestamp(header);
        let offset = record.offset(header);
        let Ok(instruction) = Instruction::of(record, appended) else { return };
        self.mentions.add_removal(header, offset, instruction);
        if let Instruction::Deliver(deliver) = instruction
            && precedes_loss
        {
            self.unfired.insert(offset, appended);
            self.mentions.watch(header, offset, deliver.id);
            self.topics.extend(deliver.topic.map(str::to_owned));
        }
    }

    /// `last_loss` is the index of the loss before the event.
    fn apply(&mut self, event: Event, last_loss: Option<usize>) {
        match event {
            Event::Intent(intent) => self.in_doubt.push(intent),
            Event::Outcome { target, fired } => {
                self.topics.insert(target.topic.to_string());
                fired.iter().for_each(|(offset, _)| _ = self.unfired.remove(offset));
                if !settle_intent(&mut self.in_doubt, &target, &fired)
                    && let Some(search_from) = fired.iter().map(|(_, copy)| *copy).min()
                    && let Some(loss) = last_loss
                {
                    let offsets = fired.iter().map(|(origin, _)| *origin).collect();
                    self.losses[loss].intents.push(Intent { target, search_from, offsets });
                }
            }
            Event::Expired(offsets) => {
                offsets.iter().for_each(|offset| _ = self.unfired.remove(offset))
            }
        }
    }

    /// The offset of the unfired record that `copy` comes from, which now counts as fired.
    fn take_origin(&mut self, copy: &Record<'_>) -> Option<Offset> {
        let origin = Provenance::of(copy)?;
        // A deleted topic of the same name may have fired a record with the same offset.
        let is_own = origin.topic == self.source.topic.as_str()
            && origin.partition == self.source.partition
            && self.unfired.get(&origin.offset) == Some(&origin.created_at);
        is_own.then(|| self.unfired.remove(&origin.offset))?;
        Some(origin.offset)
    }

    fn add_copy(&mut self, copy: FiredCopy) {
        let first = self.losses.partition_point(|loss| loss.offsets.start <= copy.origin);
        let later = &mut self.losses[first..];
        // A loss that directly follows another has no time, and takes what does not fit into that.
        let covers = |loss: &Loss| loss.began != Timestamp::NONE && loss.began <= copy.time;
        let position = later.iter().rposition(covers).unwrap_or(0);
        later.get_mut(position).expect("every unfired record precedes a loss").copies.push(copy);
    }
}

/// At most `count` of them, the highest first.
fn last_free_offsets(finding: &Finding, count: usize) -> Vec<Offset> {
    let lost = (finding.offsets.start.get()..finding.offsets.end.get()).map(Offset::new);
    lost.rev().filter(|offset| finding.is_free(*offset)).take(count).collect()
}

/// Where a schedule partition fires, expires, cancels or replaces the records of transactions.
///
/// None of that affects a record whose commit marker comes later. A repair must therefore not leave
/// such a record to the next marker of its producer. It adds no marker otherwise, because the
/// transaction may span the loss, and a point-in-time restore could then keep a part of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Mentions {
    records: BTreeMap<Offset, Watched>,
    /// The newest watched record of each producer, by id.
    ids: HashMap<Vec<u8>, BTreeMap<ProducerId, Offset>>,
    /// The records that each open transaction removes at its marker.
    removals: HashMap<ProducerId, Vec<Offset>>,
}

#[derive(Clone, Debug)]
struct Watched {
    producer: ProducerId,
    mentions: Vec<Offset>,
}

impl Mentions {
    /// Records the later mentions of a scheduled record, if it is in a transaction.
    fn watch(&mut self, header: &BatchHeader, offset: Offset, id: Option<&[u8]>) {
        if !header.is_transactional() {
            return;
        }
        let producer = header.producer_id;
        self.records.insert(offset, Watched { producer, mentions: Vec::new() });
        if let Some(id) = id {
            self.ids.entry(id.to_vec()).or_default().insert(producer, offset);
        }
    }

    fn add_event(&mut self, offset: Offset, event: &Event) {
        match event {
            Event::Intent(Intent { offsets, .. }) | Event::Expired(offsets) => {
                self.add(offsets.iter().copied(), offset)
            }
            Event::Outcome { fired, .. } => self.add(fired.iter().map(|copy| copy.0), offset),
        }
    }

    /// Adds the records of other producers that `instruction` cancels or replaces.
    fn add_removal(&mut self, header: &BatchHeader, offset: Offset, instruction: Instruction<'_>) {
        let with_id = |id: Option<&[u8]>| {
            let by_producer = id.and_then(|id| self.ids.get(id));
            by_producer.into_iter().flat_map(BTreeMap::values).copied().collect()
        };
        let mut removed: Vec<Offset> = match instruction {
            Instruction::Deliver(deliver) => with_id(deliver.id),
            Instruction::CancelId(id) => with_id(Some(id)),
            Instruction::CancelOffset(record) => vec![record],
        };
        removed.retain(|record| {
            self.records.get(record).is_some_and(|record| record.producer != header.producer_id)
        });
        if header.is_transactional() {
            self.removals.entry(header.producer_id).or_default().extend(&removed);
        }
        self.add(removed, offset);
    }

    fn add_marker(&mut self, header: &BatchHeader) {
        let removed = self.removals.remove(&header.producer_id);
        self.add(removed.unwrap_or_default(), header.base_offset);
    }

    /// Whether one of the producer's `records` is mentioned at one of `offsets`.
    pub(super) fn has_any(
        &self,
        producer: ProducerId,
        records: Range<Offset>,
        offsets: Range<Offset>,
    ) -> bool {
        let watched = self.records.range(records).map(|(_, record)| record);
        let own = watched.filter(|record| record.producer == producer);
        own.flat_map(|record| &record.mentions).any(|mention| offsets.contains(mention))
    }

    fn add(&mut self, records: impl IntoIterator<Item = Offset>, mention: Offset) {
        for record in records {
            if let Some(record) = self.records.get_mut(&record) {
                record.mentions.push(mention);
            }
        }
    }
}
