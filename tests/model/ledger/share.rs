//! What a share group was given from one partition, and what its members said about it.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct ShareLedger {
    /// The group's start offset has been set to 0.
    pub is_started: bool,
    /// How often each offset was delivered.
    pub deliveries: BTreeMap<i64, usize>,
    /// Fetches that failed, each of which may have used up a delivery attempt of any record.
    pub lost_fetches: usize,
    /// The offsets that each member has acquired last.
    pub held: [BTreeSet<i64>; 2],
    /// Offsets that were accepted or rejected, whether or not the broker has confirmed it.
    pub finishing: BTreeSet<i64>,
    /// Those of them that it has confirmed.
    pub finished: BTreeSet<i64>,
}
