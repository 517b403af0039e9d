//! The names of a write-ahead log and of its objects, and of the entries of the metadata log.
//!
//! | object | name, with numbers of 16 hexadecimal digits |
//! |---|---|
//! | log object | `wal/TERM-RANDOM/NUMBER` |
//! | summary | `wal/TERM-RANDOM/summary-SEQUENCE` |
//! | adopted logs | `wal/TERM-RANDOM/adopted-SEQUENCE` |
//! | metadata entry | `meta/SEQUENCE-RANDOM` |

use std::fmt;

use highwater_types::Uuid;

/// An object is started only when the one this far before it is confirmed. A replay relies on that
/// to tell a lost object from the end of the log.
pub const IN_FLIGHT_MAX: u64 = 8;

pub(super) const ROOT: &str = "wal";
pub(super) const METADATA_ROOT: &str = "meta";
const SUMMARY: &str = "summary-";
const ADOPTED: &str = "adopted-";

/// Identifies a write-ahead log, and so one incarnation of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WalId {
    /// Above 0. It only makes later incarnations sort later.
    pub term: u64,
    pub random: u64,
}

/// Identifies one attempt to append to the metadata log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// One more than that of the previous entry.
    pub sequence: u64,
    pub random: u64,
}

/// Identifies one attempt to write a summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SummaryId {
    pub wal: WalId,
    pub sequence: u64,
}

/// Identifies the object with the logs of one attempt to adopt partitions. Its sequence is that of
/// the summaries, so a later summary replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdoptedId {
    pub wal: WalId,
    pub sequence: u64,
}

impl WalId {
    pub fn parse(folder: &str) -> Option<Self> {
        let (term, random) = folder.strip_prefix(ROOT)?.strip_prefix('/')?.split_once('-')?;
        Some(Self { term: number(term)?, random: number(random)? })
    }

    pub(super) fn object(self, number: u64) -> String {
        format!("{self}/{number:016x}")
    }
}

impl From<Uuid> for WalId {
    fn from(id: Uuid) -> Self {
        let bits = u128::from_be_bytes(id.to_bytes());
        Self { term: (bits >> 64) as u64, random: bits as u64 }
    }
}

impl From<WalId> for Uuid {
    fn from(wal: WalId) -> Self {
        Self::from_bytes((u128::from(wal.term) << 64 | u128::from(wal.random)).to_be_bytes())
    }
}

impl fmt::Display for WalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ROOT}/{:016x}-{:016x}", self.term, self.random)
    }
}

impl SummaryId {
    pub fn parse(name: &str) -> Option<Self> {
        let (folder, file) = name.rsplit_once('/')?;
        Some(Self { wal: WalId::parse(folder)?, sequence: number(file.strip_prefix(SUMMARY)?)? })
    }
}

impl fmt::Display for SummaryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{SUMMARY}{:016x}", self.wal, self.sequence)
    }
}

impl AdoptedId {
    pub fn parse(name: &str) -> Option<Self> {
        let (folder, file) = name.rsplit_once('/')?;
        Some(Self { wal: WalId::parse(folder)?, sequence: number(file.strip_prefix(ADOPTED)?)? })
    }
}

impl fmt::Display for AdoptedId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{ADOPTED}{:016x}", self.wal, self.sequence)
    }
}

impl EntryId {
    pub fn parse(name: &str) -> Option<Self> {
        let name = name.strip_prefix(METADATA_ROOT)?.strip_prefix('/')?;
        let (sequence, random) = name.split_once('-')?;
        Some(Self { sequence: number(sequence)?, random: number(random)? })
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{METADATA_ROOT}/{:016x}-{:016x}", self.sequence, self.random)
    }
}

/// Returns the number of a log object.
pub(super) fn number_of(name: &str) -> Option<u64> {
    number(name.rsplit_once('/')?.1)
}

fn number(digits: &str) -> Option<u64> {
    u64::from_str_radix(digits, 16).ok().filter(|number| format!("{number:016x}") == digits)
}
