//! The write-ahead log of a cluster in the object store (`docs/internals/decisions/27-cluster.md`).
//!
//! Each incarnation of a broker writes numbered objects, and from time to time a summary that
//! replaces all objects below a number. The logs that it adopts in between are in objects of their
//! own, which a log object names. A name has one writer and one content, so any PUT may be
//! repeated.
//!
//! - `format` defines the objects.
//! - `write` uploads them. `replay` chooses a summary, and reads it and the objects after it.
//! - `store_requests` runs the requests to a WAL store, and reads the objects that are there.
//! - `entry` is an object of the metadata log, which has the same format.

mod entry;
mod format;
mod replay;
mod store_requests;
#[cfg(test)]
#[cfg(feature = "store")]
mod tests;
mod write;

use highwater_env::Mistake;

pub use self::entry::Entry;
pub use self::format::{Adoption, Damage, LogId, LogState, Section};
pub use self::replay::{Cut, Extent, SourceWal, read_adopted, replay};
pub use self::write::{LogObject, PendingPut, Place, PutOutcome, SummaryWriter};
pub use super::wal_names::{AdoptedId, EntryId, IN_FLIGHT_MAX, SummaryId, WalId};
use super::{Store, StoreError, wal_names as names};

/// Returns the write-ahead logs in the store, oldest first. Blocks.
pub fn list(store: &Store) -> Result<Vec<WalId>, StoreError> {
    let folders = store.list(names::ROOT)?.folders;
    let mut found: Vec<_> = folders.iter().filter_map(|name| WalId::parse(name)).collect();
    found.sort_unstable();
    Ok(found)
}

/// Blocks.
pub fn has_summary(store: &Store, summary: SummaryId) -> Result<bool, StoreError> {
    Ok(summaries(store, summary.wal)?.any(|listed| listed == summary))
}

/// Blocks.
pub fn newest_summary(store: &Store, wal: WalId) -> Result<Option<SummaryId>, StoreError> {
    Ok(summaries(store, wal)?.max())
}

fn summaries(store: &Store, wal: WalId) -> Result<impl Iterator<Item = SummaryId>, StoreError> {
    let objects = store.list(&wal.to_string())?.objects;
    Ok(objects.into_iter().filter_map(|name| SummaryId::parse(&name)))
}

/// Deletes what a committed summary has replaced: the older summaries and adopted logs, and the log
/// objects below `next`. Blocks.
pub fn delete_replaced(store: &Store, summary: SummaryId, next: u64) -> Result<(), StoreError> {
    delete_if(store, summary.wal, |name| {
        SummaryId::parse(name).is_some_and(|other| other < summary)
            || AdoptedId::parse(name).is_some_and(|adopted| adopted.sequence < summary.sequence)
            || names::number_of(name).is_some_and(|number| number < next)
    })
}

/// False if the log's folder has only what no broker has written. Blocks.
pub fn has_objects(store: &Store, wal: WalId) -> Result<bool, StoreError> {
    Ok(store.list(&wal.to_string())?.objects.iter().any(|name| is_own(name)))
}

/// Deletes a log that no partition needs, and leaves other files in its folder. Blocks.
pub fn delete(store: &Store, wal: WalId) -> Result<(), StoreError> {
    store.remove_unfinished(&wal.to_string())?;
    delete_if(store, wal, is_own)
}

fn is_own(name: &str) -> bool {
    SummaryId::parse(name).is_some()
        || AdoptedId::parse(name).is_some()
        || names::number_of(name).is_some()
}

fn delete_if(store: &Store, wal: WalId, is_due: impl Fn(&str) -> bool) -> Result<(), StoreError> {
    let due = store.list(&wal.to_string())?.objects.into_iter().filter(|name| is_due(name));
    let (summaries, others): (Vec<_>, Vec<_>) =
        due.partition(|name| SummaryId::parse(name).is_some());
    // A summary goes first: without its objects it would look like a shorter log.
    let mut steps = [summaries, others];
    if Mistake::DeleteObjectsBeforeSummary.is_planted() {
        steps.reverse();
    }
    steps.iter().filter(|names| !names.is_empty()).try_for_each(|names| store.delete(names))
}
