//! Finds the marker that precedes a producer's open transaction. In transaction version 1 all
//! transactions of a producer share an epoch, so only that marker tells which of them is open.

use std::collections::HashMap;
use std::io;
use std::ops::RangeInclusive;

use highwater_records::batch::BatchHeader;
use highwater_types::{Offset, ProducerId, Timestamp};

use super::view::LogView;

/// How far the steps of a search go back. Without a limit, it could download a whole tiered log.
const EARLIER_SEGMENTS: [usize; 4] = [0, 2, 8, 32];

/// The time of each producer's last marker, as far as consecutive batches show it.
#[derive(Debug)]
pub(crate) struct LastMarkers {
    times: HashMap<ProducerId, Timestamp>,
    next_offset: Offset,
    /// No batch since offset 0 is missing.
    is_complete: bool,
}

impl LastMarkers {
    pub(crate) fn new() -> Self {
        Self { times: HashMap::new(), next_offset: Offset::ZERO, is_complete: true }
    }

    pub(crate) fn visit(&mut self, header: &BatchHeader) {
        // Compaction and repair leave gaps and empty batches, where a marker may have been.
        // A marker that a repair has written has no time.
        let is_undated = header.is_control() && header.max_timestamp == Timestamp::NONE;
        if header.base_offset != self.next_offset || header.records_count == 0 || is_undated {
            self.times.clear();
            self.is_complete = false;
        } else if header.is_control() {
            self.times.insert(header.producer_id, header.max_timestamp);
        }
        self.next_offset = header.last_offset().plus(1);
    }

    /// Returns [`Timestamp::NONE`] if the producer has no marker, and `None` if that is unknown.
    pub(crate) fn time_of(&self, producer: ProducerId) -> Option<Timestamp> {
        self.times.get(&producer).copied().or(self.is_complete.then_some(Timestamp::NONE))
    }
}

impl LogView {
    /// Returns the time of the producer's last marker before the batch at `offset`:
    /// [`Timestamp::NONE`] if it has none, and `None` if that is unknown. Reads the batch headers
    /// of up to two segments. Blocks.
    pub fn previous_marker_time(
        &self,
        producer: ProducerId,
        offset: Offset,
    ) -> io::Result<Option<Timestamp>> {
        let last = self.segments.number_of(offset);
        let first = last.saturating_sub(1).max(self.segments.remote_count);
        self.marker_time_in(first..=last, producer, offset)
    }

    /// As [`Self::previous_marker_time`], but goes back further while the result is unknown, also
    /// into remote segments. Blocks.
    pub fn search_previous_marker(
        &self,
        producer: ProducerId,
        offset: Offset,
    ) -> io::Result<Option<Timestamp>> {
        let last = self.segments.number_of(offset);
        for earlier in EARLIER_SEGMENTS {
            let time =
                self.marker_time_in(last.saturating_sub(earlier)..=last, producer, offset)?;
            if time.is_some() || earlier >= last {
                return Ok(time);
            }
        }
        Ok(None)
    }

    fn marker_time_in(
        &self,
        segments: RangeInclusive<usize>,
        producer: ProducerId,
        offset: Offset,
    ) -> io::Result<Option<Timestamp>> {
        let mut markers = LastMarkers::new();
        for number in segments {
            let len = self.segment_len(number);
            if len == 0 {
                continue;
            }
            let segment = &self.segments[number];
            let mut scan = segment.scan_once(segment.base_offset, len)?;
            while let Some(batch) = scan.next()? {
                batch.header.iter().for_each(|header| markers.visit(header));
                if batch.base_offset >= offset {
                    let time = markers.time_of(producer);
                    return Ok(if batch.base_offset == offset { time } else { None });
                }
            }
        }
        Ok(None)
    }
}
