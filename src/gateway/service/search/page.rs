//! Merges the matches of all lanes, and keeps the first ones.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap};

use highwater_env::BytePermit;
use highwater_log::OwnedRecord;
use highwater_types::{LeaderEpoch, TopicId};

use super::lane::{Lane, Rank, Stretch};
use super::{Effort, Found, StoppedBy};
use crate::cursor::Cursor;
use crate::read::Skipped;

pub(super) struct Page {
    pub(super) lanes: Vec<Lane>,
    /// The lanes that may have more, each with the rank that it had when it was last looked at.
    queue: BinaryHeap<Reverse<(Rank, usize)>>,
    /// With the index of their lane, like `records`.
    pub(super) skipped: Vec<(usize, Skipped)>,
    records: BTreeMap<Rank, (usize, OwnedRecord)>,
    records_max: usize,
    bytes: usize,
    /// A larger first record is alone on its page.
    bytes_max: usize,
    memory: BytePermit,
    /// No higher rank gets a place. It only falls.
    cutoff: Option<Rank>,
}

impl Page {
    pub(super) fn new(
        lanes: Vec<Lane>,
        records_max: usize,
        bytes_max: usize,
        memory: BytePermit,
    ) -> Self {
        let ranks = lanes.iter().map(Lane::next_rank).zip(0..);
        Self {
            queue: ranks.map(Reverse).collect(),
            lanes,
            skipped: Vec::new(),
            records: BTreeMap::new(),
            records_max,
            bytes: 0,
            bytes_max,
            memory,
            cutoff: None,
        }
    }

    /// The index of the lane that is furthest behind, unless no lane can change the page.
    pub(super) fn next_lane(&mut self) -> Result<usize, StoppedBy> {
        while let Some(mut first) = self.queue.peek_mut() {
            let Reverse((rank, index)) = *first;
            let lane = &self.lanes[index];
            if lane.remaining.is_empty() {
                // If it is rewound later, then to a rank beyond the cutoff.
                PeekMut::pop(first);
            } else if rank != lane.next_rank() {
                *first = Reverse((lane.next_rank(), index));
            } else if self.cutoff.is_none_or(|cutoff| rank <= cutoff) {
                return Ok(index);
            } else {
                break;
            }
        }
        if self.lanes.iter().all(|lane| lane.remaining.is_empty()) {
            Err(StoppedBy::End)
        } else if self.records.len() == self.records_max {
            Err(StoppedBy::Limit)
        } else {
            Err(StoppedBy::ResponseSize)
        }
    }

    pub(super) fn add(&mut self, lane: usize, stretch: Stretch) {
        self.skipped.extend(stretch.skipped.into_iter().map(|skipped| (lane, skipped)));
        for (rank, record) in stretch.matches {
            self.bytes += record.memory_bytes();
            self.records.insert(rank, (lane, record));
        }
        while self.overflows()
            && let Some((rank, (lane, record))) = self.records.pop_last()
        {
            self.bytes -= record.memory_bytes();
            self.lanes[lane].rewind(record.offset);
            self.cutoff = Some(self.cutoff.map_or(rank, |cutoff| cutoff.min(rank)));
        }
        if self.records.len() == self.records_max {
            self.cutoff = self.last_rank();
        }
        self.memory.resize(self.bytes);
    }

    pub(super) fn finish(self, topic_id: TopicId, stop: StoppedBy, scanned: Effort) -> Found {
        let Self { lanes, skipped, records, memory, .. } = self;
        let open = lanes.iter().filter(|lane| !lane.remaining.is_empty());
        let offsets = open.map(|lane| {
            (lane.partition, ([lane.remaining.start, lane.remaining.end], LeaderEpoch::NONE))
        });
        // A later page reports what a lane was rewound over.
        let passed = skipped.into_iter().filter_map(|(lane, skipped)| {
            (!lanes[lane].remaining.contains(&skipped.offsets.start)).then_some(skipped)
        });
        let records = records.into_values().map(|(lane, record)| (lanes[lane].partition, record));
        let cursor = Cursor { topic_id, offsets: offsets.collect() };
        Found {
            records: records.collect(),
            memory,
            skipped: passed.collect(),
            cursor,
            stop,
            scanned,
        }
    }

    fn overflows(&self) -> bool {
        self.records.len() > self.records_max
            || self.records.len() > 1 && self.bytes > self.bytes_max
            || self.cutoff.is_some_and(|cutoff| self.last_rank() > Some(cutoff))
    }

    fn last_rank(&self) -> Option<Rank> {
        self.records.last_key_value().map(|(rank, _)| *rank)
    }
}
