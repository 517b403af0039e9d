//! What a share group was given from one partition, and what its members said about it.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct ShareLedger {
    /// The group's start offset has been set to 0.
    pub is_started: bool,
    /// How often each record was delivered.
    pub deliveries: BTreeMap<Acquired, usize>,
    /// Fetches that failed, each of which may have used up a delivery attempt of any record.
    pub lost_fetches: usize,
    /// The records that each member has acquired last.
    pub held: [BTreeSet<Acquired>; 2],
    /// Records that were accepted or rejected, whether or not the broker has confirmed it.
    pub finishing: BTreeSet<Acquired>,
    /// Those of them that it has confirmed.
    pub finished: BTreeSet<Acquired>,
}

/// An offset alone does not identify a record, because a log that is not synced may reuse it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acquired {
    pub offset: i64,
    /// `None` for an offset without a known record.
    pub id: Option<i64>,
}

impl ShareLedger {
    /// An upper bound on the delivery count of a record.
    pub fn attempts_max(&self, record: Acquired) -> usize {
        self.deliveries.get(&record).unwrap_or(&0) + self.lost_fetches
    }
}
