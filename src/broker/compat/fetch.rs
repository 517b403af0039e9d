//! The released fetch request, whose reader cannot be a mirror, and its response without epochs.

use std::time::Duration;

use highwater_log::{AbortedTransaction, Isolation, Slice};
use highwater_types::Offset;

use crate::{EpochEnd, FetchPartition};

/// The kind of client that a fetch claims to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    Consumer,
    /// A follower replica on another broker.
    Replica,
}

/// A Fetch request whose session is resolved and whose partitions have been looked up.
#[derive(Debug)]
pub struct Fetch {
    pub wait: Duration,
    pub bytes_min: usize,
    pub bytes_max: usize,
    pub reader: Reader,
    pub isolation: Isolation,
    pub partitions: Vec<FetchPartition>,
}

/// The response for one partition.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    /// The exclusive upper bound for read_uncommitted consumers.
    pub high_watermark: Offset,
    /// The exclusive upper bound for read_committed consumers.
    pub last_stable_offset: Offset,
    pub log_start: Offset,
    /// Set, instead of records, if the consumer's log has diverged.
    pub diverging: Option<EpochEnd>,
    /// The aborted transactions that a read_committed consumer must skip; `None` for
    /// read_uncommitted.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// The records, possibly empty.
    pub records: Slice,
}

impl From<Fetch> for crate::Fetch {
    fn from(Fetch { wait, bytes_min, bytes_max, reader, isolation, partitions }: Fetch) -> Self {
        let reader = match reader {
            Reader::Consumer => crate::Reader::Consumer,
            Reader::Replica => crate::Reader::Replica,
        };
        Self { wait, bytes_min, bytes_max, reader, isolation, partitions }
    }
}

impl From<crate::Fetched> for Fetched {
    fn from(fetched: crate::Fetched) -> Self {
        Self {
            high_watermark: fetched.high_watermark,
            last_stable_offset: fetched.last_stable_offset,
            log_start: fetched.log_start,
            diverging: fetched.diverging,
            aborted: fetched.aborted,
            records: fetched.records,
        }
    }
}
