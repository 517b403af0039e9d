//! Deletes the write-ahead logs that are closed, and that no partition needs. The controller does
//! this.

use std::collections::BTreeSet;
use std::io;

use highwater_env::Mistake;
use highwater_metadata::etcd::{Incarnation, Kept};
use highwater_metadata::records::MetadataRecord;
use highwater_metadata::{Image, MetadataStore};
use highwater_storage::remote::wal::{self, WalId};
use highwater_storage::remote::{Store, WalStore};

#[derive(Clone, Copy, Debug)]
pub(super) enum Sweep {
    Done,
    /// An export is reading the logs.
    Postponed,
}

/// The order of the reads makes this safe. A log has its key before its first object, and is closed
/// before it becomes the source WAL of its broker's partitions. Blocks.
pub(super) fn delete_unused_wals(
    store: &Store,
    incarnation: &Incarnation,
    metadata: &MetadataStore,
) -> io::Result<Sweep> {
    let is_exporting = || {
        incarnation.kept_for_export().map(|kept| kept == Kept::Everything).map_err(io::Error::other)
    };
    if is_exporting()? {
        return Ok(Sweep::Postponed);
    }
    let stored = wal::list(store)?;
    let view = incarnation.view().map_err(io::Error::other)?;
    metadata.catch_up().map_err(io::Error::other)?;
    let mut unused: BTreeSet<WalId> = stored.into_iter().chain(view.wals.keys().copied()).collect();
    unused.retain(|id| !view.wal(*id).is_open);
    remove_needed(&mut unused, &metadata.image());
    // Such a folder stays listed, and must not cause an entry in every sweep.
    for id in unused.clone().into_iter().filter(|id| !view.wals.contains_key(id)) {
        if !wal::has_objects(store, id)? {
            store.remove_unfinished(&id.to_string())?;
            unused.remove(&id);
        }
    }
    if unused.is_empty() {
        return Ok(Sweep::Done);
    }
    // A registration that is still in flight can no longer be committed after this entry.
    if !Mistake::SweepWalsWithoutEntry.is_planted() {
        metadata.append(vec![MetadataRecord::NoOp]).map_err(io::Error::other)?;
    }
    if !Mistake::SweepWalsWithOldImage.is_planted() {
        remove_needed(&mut unused, &metadata.image());
    }
    // An export that has begun meanwhile may be from before the last adoption.
    if is_exporting()? {
        return Ok(Sweep::Postponed);
    }
    for id in unused {
        // The key goes first, which tells a broker that is still reading the log to start over.
        if let Some(key) = view.wals.get(&id) {
            incarnation.forget_wal(id, key).map_err(io::Error::other)?;
        }
        wal::delete(store, id)?;
    }
    Ok(Sweep::Done)
}

/// A log has its key before its first object, and its summary in the bucket until it is deleted.
/// Blocks.
pub(super) fn delete_unused_rows(
    store: &Store,
    wal_store: &WalStore,
    incarnation: &Incarnation,
) -> io::Result<()> {
    let stored = wal_store.wals(store)?;
    let view = incarnation.view().map_err(io::Error::other)?;
    for id in stored.into_iter().filter(|id| !view.wals.contains_key(id)) {
        if !wal::has_objects(store, id)? {
            wal_store.delete_below(store, id, u64::MAX)?;
        }
    }
    Ok(())
}

fn remove_needed(wals: &mut BTreeSet<WalId>, image: &Image) {
    let registered =
        image.brokers.values().filter(|broker| !broker.fenced).map(|broker| broker.wal());
    let source_wals = image
        .topics
        .values()
        .flat_map(|topic| &topic.partitions)
        .filter_map(|partition| partition.source_wal())
        .filter(|_| !Mistake::SweepSourceWals.is_planted());
    registered.chain(source_wals).for_each(|needed| _ = wals.remove(&needed));
}
