//! Completed transactions whose markers are not yet below the high watermark (Kafka's
//! `ProducerStateManager.unreplicatedTxns`).
//!
//! When the high watermark follows fsync, it can be between a transaction's records and its marker.
//! The last stable offset must stay before those records until the marker is visible too.
//!
//! Owned by the log's appender. Not persisted: everything in a newly opened log is visible.

use std::collections::VecDeque;

use crate::types::Offset;

/// Ordered by marker offset. Only transactions that can hold back the last stable offset are kept,
/// so the first offsets increase as well.
#[derive(Debug, Default)]
pub(in crate::log) struct Unseen(VecDeque<Ended>);

#[derive(Debug)]
struct Ended {
    first: Offset,
    marker: Offset,
}

impl Unseen {
    /// Adds a transaction that began at `first_offset` and whose marker is after all others.
    pub(in crate::log) fn push(&mut self, first: Offset, marker: Offset) {
        // The new transaction holds the last stable offset lower, and for longer.
        while self.0.pop_back_if(|older| older.first >= first).is_some() {}
        self.0.push_back(Ended { first, marker });
    }

    /// Drops the transactions whose markers are below `high_watermark`, and returns the lowest
    /// first offset of the rest.
    pub(in crate::log) fn first(&mut self, visible_end: Offset) -> Option<Offset> {
        while self.0.pop_front_if(|oldest| oldest.marker < visible_end).is_some() {}
        self.0.front().map(|oldest| oldest.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unseen(ended: &[(i64, i64)]) -> Unseen {
        let mut unseen = Unseen::default();
        for (first, marker) in ended {
            unseen.push(Offset::new(*first), Offset::new(*marker));
        }
        unseen
    }

    fn firsts(unseen: &mut Unseen, ends: &[i64]) -> Vec<Option<i64>> {
        ends.iter().map(|end| unseen.first(Offset::new(*end)).map(Offset::get)).collect()
    }

    #[test]
    fn each_holds_back_until_its_marker_is_visible() {
        let mut one_by_one = unseen(&[(0, 2), (3, 5), (6, 8)]);
        assert_eq!(
            firsts(&mut one_by_one, &[0, 2, 3, 5, 6, 8, 9]),
            [Some(0), Some(0), Some(3), Some(3), Some(6), Some(6), None]
        );
    }

    #[test]
    fn a_long_one_holds_back_what_ended_within_it() {
        let mut nested = unseen(&[(2, 4), (5, 7), (0, 8)]);
        assert_eq!(nested.0.len(), 1, "the nested transactions are redundant");
        assert_eq!(firsts(&mut nested, &[5, 8, 9]), [Some(0), Some(0), None]);
    }
}
