//! Finds out what has become of the records of a schedule partition, from its batches as a consumer
//! gets them. The broker logs each firing there, so this needs no right but Read.
//!
//! The rules are those of `replay`. Memory grows with the number of pending records, unless a
//! [`Window`] limits them.

use std::collections::{BTreeMap, HashMap};
use std::io;

use highwater_records::scan::StoredBatch;
use highwater_types::{
    Offset, PartitionIndex, ProducerId, Timestamp, TopicPartition, TransactionResult,
};

use super::firing_log::{Control, Event};
use super::headers::Instruction;
use super::reading::{for_each_record, whole_batches};

/// The memory of a record with its map entries and without its id and target.
const ENTRY_BYTES: usize = 320;

/// A record that asks to be delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scheduled {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub due: Timestamp,
    pub id: Option<Vec<u8>>,
    /// From `x-deliver-topic`; `None` for the topic's default target.
    pub target: Option<String>,
    pub state: State,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Its transaction is open.
    Uncommitted,
    Aborted,
    Pending,
    /// By the record at this offset.
    Replaced(Offset),
    /// By the record at this offset.
    Cancelled(Offset),
    Expired,
    /// The copy is at this offset of this partition.
    Fired(TopicPartition, Offset),
}

/// The records to return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    Pending,
    All,
    /// The unfinished records, and the last of the others.
    Latest,
    /// Only the log from this offset on is read.
    At(Offset),
}

/// The order in which records are listed: due time, partition, offset.
pub type DueOrder = (Timestamp, PartitionIndex, Offset);

/// Restricts a selection further.
#[derive(Clone, Debug, Default)]
pub struct Window {
    pub id: Option<Vec<u8>>,
    /// Exclusive.
    pub after: Option<DueOrder>,
    /// Inclusive.
    pub until: Option<DueOrder>,
    /// The limit on the memory of a [`History`], which lowers `until` to stay within it.
    pub bytes_max: Option<usize>,
}

impl Scheduled {
    pub fn due_order(&self) -> DueOrder {
        (self.due, self.partition, self.offset)
    }

    fn memory_bytes(&self) -> usize {
        let id_bytes = self.id.as_ref().map_or(0, Vec::len);
        ENTRY_BYTES + 2 * id_bytes + self.target.as_ref().map_or(0, String::len)
    }
}

impl Window {
    fn includes(&self, record: &Scheduled) -> bool {
        (self.id.is_none() || self.id == record.id)
            && self.after.is_none_or(|after| after < record.due_order())
            && self.until.is_none_or(|until| record.due_order() <= until)
    }
}

impl Selection {
    fn includes(self, record: &Scheduled) -> bool {
        match self {
            Self::Pending => record.state == State::Pending,
            Self::All | Self::Latest => true,
            Self::At(offset) => record.offset == offset,
        }
    }
}

/// The state of the records of one partition, as far as its log has been read.
#[derive(Debug)]
pub struct History {
    partition: PartitionIndex,
    next_offset: Offset,
    selection: Selection,
    window: Window,
    /// The records that are selected, or may still change others.
    records: BTreeMap<Offset, Scheduled>,
    /// The pending record of each id.
    ids: HashMap<Vec<u8>, Offset>,
    /// What each open transaction does if it commits.
    open: HashMap<ProducerId, Vec<(Offset, Change)>>,
    /// The finished record that [`Selection::Latest`] keeps.
    last_finished: Option<Offset>,
    /// An upper bound on the memory of the maps.
    bytes: usize,
}

#[derive(Debug)]
enum Change {
    Add,
    CancelId(Vec<u8>),
    CancelOffset(Offset),
}

impl History {
    /// Reading starts at `start`, and earlier records are not returned.
    pub fn new(partition: PartitionIndex, start: Offset, selection: Selection) -> Self {
        let next_offset = if let Selection::At(at) = selection { at.max(start) } else { start };
        Self {
            partition,
            next_offset,
            selection,
            window: Window::default(),
            records: BTreeMap::new(),
            ids: HashMap::default(),
            open: HashMap::default(),
            last_finished: None,
            bytes: 0,
        }
    }

    pub fn within(self, window: Window) -> Self {
        Self { window, ..self }
    }

    pub fn window(&self) -> &Window {
        &self.window
    }

    /// Where to fetch next.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Applies the result of a `read_uncommitted` fetch at [`Self::next_offset`]. Open transactions
    /// that do not fit the memory limit are an error of kind `OutOfMemory`.
    pub fn read(&mut self, batches: &[u8]) -> io::Result<()> {
        for (_, batch) in whole_batches(batches)? {
            self.read_batch(&batch)?;
            self.next_offset = batch.last_offset().plus(1);
        }
        Ok(())
    }

    /// The selected records in offset order, without cancellations and firing events.
    pub fn into_records(self) -> Vec<Scheduled> {
        let is_wanted =
            |record: &Scheduled| self.selection.includes(record) && self.window.includes(record);
        self.records.into_values().filter(is_wanted).collect()
    }

    fn read_batch(&mut self, batch: &StoredBatch<'_>) -> io::Result<()> {
        for_each_record(batch, |header, record| {
            let offset = record.offset(header);
            let change = match Instruction::of(record, record.timestamp(header)) {
                _ if offset < self.next_offset => return Ok(()),
                Err(_) => return Ok(()),
                Ok(Instruction::CancelId(id)) => Change::CancelId(id.to_vec()),
                Ok(Instruction::CancelOffset(cancelled)) => Change::CancelOffset(cancelled),
                Ok(Instruction::Deliver(deliver)) => {
                    let record = Scheduled {
                        partition: self.partition,
                        offset,
                        due: deliver.due,
                        id: deliver.id.map(<[u8]>::to_vec),
                        target: deliver.topic.map(str::to_owned),
                        state: State::Uncommitted,
                    };
                    if !self.matters(&record) {
                        return Ok(());
                    }
                    self.bytes += record.memory_bytes();
                    self.records.insert(offset, record);
                    Change::Add
                }
            };
            self.bytes += change.memory_bytes();
            match header.is_transactional() {
                true => self.open.entry(header.producer_id).or_default().push((offset, change)),
                false => self.apply(offset, change),
            }
            self.limit_memory()
        })?;
        if let Some(header) = batch.header().filter(|header| header.is_control()) {
            self.apply_control(header.producer_id, Control::of(&header, batch.bytes())?);
        }
        Ok(())
    }

    /// True if a new record may be returned, or may replace one that is.
    fn matters(&self, record: &Scheduled) -> bool {
        let is_selected = !matches!(self.selection, Selection::At(at) if at != record.offset);
        let may_replace = |id| self.ids.contains_key(id) || !self.open.is_empty();
        is_selected && self.window.includes(record) || record.id.as_ref().is_some_and(may_replace)
    }

    /// At the limit, narrows the window until half of the memory is free.
    fn limit_memory(&mut self) -> io::Result<()> {
        let Some(bytes_max) = self.window.bytes_max.filter(|max| self.bytes > *max) else {
            return Ok(());
        };
        loop {
            let changes = self.open.values().flatten().map(|(_, change)| change.memory_bytes());
            self.bytes = self.records.values().map(Scheduled::memory_bytes).chain(changes).sum();
            if self.bytes <= bytes_max / 2 {
                return Ok(());
            }
            let wanted = self.records.values().filter(|record| self.window.includes(record));
            let mut orders: Vec<_> = wanted.map(Scheduled::due_order).collect();
            let Some(last) = (orders.len() / 2).checked_sub(1) else {
                return Err(io::ErrorKind::OutOfMemory.into());
            };
            self.window.until = Some(*orders.select_nth_unstable(last).1);
            let Self { window, records, ids, open, .. } = self;
            // A record outside the window can still replace one whose transaction is open.
            records.retain(|_, record| {
                window.includes(record) || record.id.is_some() && !open.is_empty()
            });
            ids.retain(|_, offset| records.contains_key(offset));
        }
    }

    fn apply_control(&mut self, producer: ProducerId, control: Control) {
        match control {
            Control::Marker(outcome) => {
                for (offset, change) in self.open.remove(&producer).unwrap_or_default() {
                    match outcome {
                        TransactionResult::Commit => self.apply(offset, change),
                        TransactionResult::Abort => self.finish(offset, State::Aborted),
                    }
                }
            }
            Control::Event(Event::Outcome { target, fired }) => {
                let target = TopicPartition { topic: target.topic, partition: target.partition };
                // This overrides a cancellation that came while the record was being fired.
                for (offset, at) in fired {
                    self.finish(offset, State::Fired(target.clone(), at));
                }
            }
            Control::Event(Event::Expired(offsets)) => {
                offsets.into_iter().for_each(|offset| self.finish(offset, State::Expired));
            }
            Control::Event(Event::Intent(_)) | Control::Other => {}
        }
    }

    fn apply(&mut self, offset: Offset, change: Change) {
        let cancelled = match change {
            Change::Add => return self.add(offset),
            Change::CancelId(id) => self.ids.get(&id).copied(),
            Change::CancelOffset(cancelled) => Some(cancelled),
        };
        let is_pending = |offset: &Offset| {
            self.records.get(offset).is_some_and(|record| record.state == State::Pending)
        };
        if let Some(cancelled) = cancelled.filter(|target| *target < offset && is_pending(target)) {
            self.finish(cancelled, State::Cancelled(offset));
        }
    }

    fn add(&mut self, offset: Offset) {
        let Some(record) = self.records.get_mut(&offset) else { return };
        record.state = State::Pending;
        let Some(id) = record.id.clone() else { return };
        match self.ids.get(&id).copied() {
            Some(newer) if newer > offset => return self.finish(offset, State::Replaced(newer)),
            Some(older) => self.finish(older, State::Replaced(offset)),
            None => {}
        }
        self.ids.insert(id, offset);
    }

    fn finish(&mut self, offset: Offset, state: State) {
        let Some(record) = self.records.get_mut(&offset) else { return };
        record.state = state;
        if let Some(id) = record.id.as_ref().filter(|id| self.ids.get(*id) == Some(&offset)) {
            self.ids.remove(id);
        }
        if !self.selection.includes(record) || !self.window.includes(record) {
            self.records.remove(&offset);
        } else if self.selection == Selection::Latest
            && let Some(other) =
                self.last_finished.replace(offset).filter(|previous| *previous != offset)
        {
            self.records.remove(&other.min(offset));
            self.last_finished = Some(other.max(offset));
        }
    }
}

impl Change {
    fn memory_bytes(&self) -> usize {
        let id_bytes = if let Self::CancelId(id) = self { id.len() } else { 0 };
        2 * size_of::<(Offset, Self)>() + id_bytes
    }
}

impl State {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Uncommitted => "uncommitted",
            Self::Aborted => "aborted",
            Self::Pending => "pending",
            Self::Replaced(_) => "replaced",
            Self::Cancelled(_) => "cancelled",
            Self::Expired => "expired",
            Self::Fired(..) => "fired",
        }
    }
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.name();
        match self {
            Self::Replaced(by) | Self::Cancelled(by) => write!(f, "{name} by offset {by}"),
            Self::Fired(partition, offset) => write!(f, "{name} to {partition} at offset {offset}"),
            Self::Uncommitted | Self::Aborted | Self::Pending | Self::Expired => f.write_str(name),
        }
    }
}
