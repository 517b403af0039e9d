//! Finds out what has become of the records of a schedule partition, by consuming it. The broker
//! journals each firing there, so this needs no right but Read and no API but Fetch.
//!
//! The rules are those of the broker's `log::schedule::replay`. Memory grows with the number of
//! pending records.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::time::Duration;

use crate::cli::CommandError;
use crate::kafka::client::{Cluster, FetchFrom, OffsetAt};
use crate::log::Isolation;
use crate::log::scan::StoredBatch;
use crate::log::schedule::headers::Instruction;
use crate::log::schedule::journal::{Control, Event};
use crate::log::schedule::reading::{for_each_record, whole_batches};
use crate::types::{
    Offset, PartitionIndex, ProducerId, Timestamp, TopicPartition, TransactionResult,
};

const FETCH_BYTES: i32 = 4 << 20;

/// A record that asks to be delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) struct Scheduled {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub due: Timestamp,
    pub id: Option<Vec<u8>>,
    /// From `x-deliver-topic`; `None` for the topic's default target.
    pub target: Option<String>,
    pub state: State,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) enum State {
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
pub(in crate::cli) enum Selection {
    Pending,
    All,
    /// Only the log from this offset on is read.
    At(Offset),
}

/// Returns the selected records of a schedule partition in offset order. Cancellations, journal
/// entries and deleted records are not among them.
pub(in crate::cli) async fn scheduled_records(
    cluster: &mut Cluster,
    topic: &str,
    partition: PartitionIndex,
    selection: Selection,
) -> Result<Vec<Scheduled>, CommandError> {
    let isolation = Isolation::ReadUncommitted;
    let start =
        cluster.offsets(topic, &[partition], OffsetAt::Earliest, isolation).await?[&partition];
    let end = cluster.offsets(topic, &[partition], OffsetAt::Latest, isolation).await?[&partition];
    let from = if let Selection::At(offset) = selection { offset.max(start) } else { start };
    let (records, ids, open) = Default::default();
    let mut history = History { partition, from, selection, records, ids, open };
    let mut offset = from;
    while offset < end {
        let (wait, bytes_max) = (Duration::ZERO, FETCH_BYTES);
        let (fetched, _) = cluster
            .fetch(FetchFrom { topic, partition, offset, wait, bytes_max, isolation })
            .await?;
        offset = end;
        for (_, batch) in whole_batches(&fetched.records)? {
            history.read(&batch)?;
            offset = batch.last_offset().plus(1);
        }
    }
    let records = history.records.into_values();
    Ok(records.filter(|record| selection.includes(record)).collect())
}

impl Selection {
    fn includes(self, record: &Scheduled) -> bool {
        match self {
            Self::Pending => record.state == State::Pending,
            Self::All => true,
            Self::At(offset) => record.offset == offset,
        }
    }
}

struct History {
    partition: PartitionIndex,
    from: Offset,
    selection: Selection,
    /// The records that are selected, or may still change others.
    records: BTreeMap<Offset, Scheduled>,
    /// The pending record of each id.
    ids: HashMap<Vec<u8>, Offset>,
    /// What each open transaction does if it commits.
    open: HashMap<ProducerId, Vec<(Offset, Change)>>,
}

enum Change {
    Add,
    CancelId(Vec<u8>),
    CancelOffset(Offset),
}

impl History {
    fn read(&mut self, batch: &StoredBatch<'_>) -> io::Result<()> {
        for_each_record(batch, |header, record| {
            let offset = record.offset(header);
            let change = match Instruction::of(record, record.timestamp(header)) {
                _ if offset < self.from => return Ok(()),
                Err(_) => return Ok(()),
                Ok(Instruction::CancelId(id)) => Change::CancelId(id.to_vec()),
                Ok(Instruction::CancelOffset(cancelled)) => Change::CancelOffset(cancelled),
                Ok(Instruction::Deliver(deliver)) => {
                    let (id, target) =
                        (deliver.id.map(<[u8]>::to_vec), deliver.topic.map(str::to_owned));
                    let (partition, due, state) = (self.partition, deliver.due, State::Uncommitted);
                    self.records
                        .insert(offset, Scheduled { partition, offset, due, id, target, state });
                    Change::Add
                }
            };
            match header.is_transactional() {
                true => self.open.entry(header.producer_id).or_default().push((offset, change)),
                false => self.apply(offset, change),
            }
            Ok(())
        })?;
        if let Some(header) = batch.header().filter(|header| header.is_control()) {
            self.apply_control(header.producer_id, Control::of(&header, batch.bytes())?);
        }
        Ok(())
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
                fired
                    .into_iter()
                    .for_each(|(offset, at)| self.finish(offset, State::Fired(target.clone(), at)));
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
        let is_pending =
            |it: &Offset| self.records.get(it).is_some_and(|it| it.state == State::Pending);
        if let Some(cancelled) = cancelled.filter(|it| *it < offset && is_pending(it)) {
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
        if !self.selection.includes(record) {
            self.records.remove(&offset);
        }
    }
}

impl State {
    pub(in crate::cli) fn name(&self) -> &'static str {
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
