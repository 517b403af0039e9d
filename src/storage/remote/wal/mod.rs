//! The write-ahead log of a cluster in the object store (`docs/decisions/27-cluster.md`).
//!
//! The leader of each term writes numbered objects, and from time to time a summary that replaces
//! all objects below a number. A name has one writer and one content, so any PUT may be repeated.
//!
//! - `names` and `format` define the objects.
//! - `write` uploads them, and `replay` reads a summary and the objects after it.

mod format;
mod names;
mod replay;
mod write;

pub(crate) use self::format::{LogId, LogState, Section};
pub(crate) use self::names::{SummaryId, WalId};
pub(crate) use self::replay::replay;
pub(crate) use self::write::{LogObject, PendingPut, SummaryWriter};
use super::{Store, StoreError};

/// An object is started only when the one this far before it is confirmed. A replay relies on that
/// to tell a lost object from the end of the log.
pub(crate) const IN_FLIGHT_MAX: u64 = 8;

/// Returns the write-ahead logs in the store, oldest first. Blocks.
pub(crate) fn list(store: &Store) -> Result<Vec<WalId>, StoreError> {
    let folders = store.list(names::ROOT)?.folders;
    let mut found: Vec<_> = folders.iter().filter_map(|name| WalId::parse(name)).collect();
    found.sort_unstable();
    Ok(found)
}

/// Returns the newest summary in the store, whether or not it was committed. Blocks.
pub(crate) fn newest_summary(store: &Store) -> Result<Option<SummaryId>, StoreError> {
    for wal in list(store)?.into_iter().rev() {
        let objects = store.list(&wal.to_string())?.objects;
        if let Some(newest) = objects.iter().filter_map(|name| SummaryId::parse(name)).max() {
            return Ok(Some(newest));
        }
    }
    Ok(None)
}

/// Blocks.
#[cfg(feature = "cli")]
pub(crate) fn has_summary(store: &Store, summary: SummaryId) -> Result<bool, StoreError> {
    let objects = store.list(&summary.wal.to_string())?.objects;
    Ok(objects.iter().any(|name| SummaryId::parse(name) == Some(summary)))
}

/// Deletes what a committed summary has replaced: older summaries, the objects below `next`, and
/// the logs of earlier terms. Blocks.
pub(crate) fn delete_replaced(
    store: &Store,
    summary: SummaryId,
    next: u64,
) -> Result<(), StoreError> {
    for wal in list(store)?.into_iter().filter(|wal| *wal <= summary.wal) {
        let objects = store.list(&wal.to_string())?.objects;
        let is_old_summary = |name: &String| SummaryId::parse(name).is_some_and(|it| it < summary);
        let (summaries, mut others): (Vec<_>, Vec<_>) =
            objects.into_iter().partition(is_old_summary);
        if wal == summary.wal {
            others.retain(|name| names::number_of(name).is_some_and(|number| number < next));
        } else {
            store.remove_unfinished(&wal.to_string())?;
        }
        // A summary goes first: without its objects it would look like a shorter log.
        for names in [summaries, others].iter().filter(|names| !names.is_empty()) {
            store.delete(names)?;
        }
    }
    Ok(())
}
