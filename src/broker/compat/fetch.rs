//! The released fetch request, whose reader cannot be a mirror.

use std::time::Duration;

use highwater_log::Isolation;

use crate::FetchPartition;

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

impl From<Fetch> for crate::Fetch {
    fn from(Fetch { wait, bytes_min, bytes_max, reader, isolation, partitions }: Fetch) -> Self {
        let reader = match reader {
            Reader::Consumer => crate::Reader::Consumer,
            Reader::Replica => crate::Reader::Replica,
        };
        Self { wait, bytes_min, bytes_max, reader, isolation, partitions }
    }
}
