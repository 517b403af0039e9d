//! Where a schedule partition fires, expires, cancels or replaces the records of transactions.
//!
//! None of that affects a record whose commit marker comes later. A repair must therefore not leave
//! such a record to the next marker of its producer. It adds no marker otherwise, because the
//! transaction may span the loss, and a point-in-time restore could then keep a part of it.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use highwater_records::batch::BatchHeader;
use highwater_types::{Offset, ProducerId};

use crate::schedule::firing_log::{Event, Intent};
use crate::schedule::headers::Instruction;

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
    pub(super) fn watch(&mut self, header: &BatchHeader, offset: Offset, id: Option<&[u8]>) {
        if !header.is_transactional() {
            return;
        }
        let producer = header.producer_id;
        self.records.insert(offset, Watched { producer, mentions: Vec::new() });
        if let Some(id) = id {
            self.ids.entry(id.to_vec()).or_default().insert(producer, offset);
        }
    }

    pub(super) fn add_event(&mut self, offset: Offset, event: &Event) {
        match event {
            Event::Intent(Intent { offsets, .. }) | Event::Expired(offsets) => {
                self.add(offsets.iter().copied(), offset)
            }
            Event::Outcome { fired, .. } => self.add(fired.iter().map(|copy| copy.0), offset),
        }
    }

    /// Adds the records of other producers that `instruction` cancels or replaces.
    pub(super) fn add_removal(
        &mut self,
        header: &BatchHeader,
        offset: Offset,
        instruction: Instruction<'_>,
    ) {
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

    pub(super) fn add_marker(&mut self, header: &BatchHeader) {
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
