//! The objects of a cluster's metadata log. Each names its predecessor, so the newest one
//! determines the whole log, and an entry that was never committed belongs to no chain.

use std::io;
use std::ops::Range;

use highwater_types::{LeaderEpoch, Offset};

use super::format::{self, Section};
use super::replay::read_object;
use crate::remote::wal_names::{EntryId, METADATA_ROOT};
use crate::remote::{Store, StoreError};

/// One group of changes. Its methods block.
#[derive(Debug, Default)]
pub struct Entry {
    /// The default for the first entry.
    pub previous: EntryId,
    /// Batches of the metadata log, with their offsets. The first entry has none.
    pub changes: Option<(Range<Offset>, Vec<u8>)>,
    /// The metadata after the changes, with its end offset.
    pub snapshot: Option<(Offset, Vec<u8>)>,
}

impl Entry {
    /// The leader epoch of all batches and snapshots.
    pub const EPOCH: LeaderEpoch = LeaderEpoch::new(1);

    pub fn write(&self, store: &Store, id: EntryId) -> Result<(), StoreError> {
        let name = id.to_string();
        let mut out = Vec::new();
        format::begin(&name, self.previous.random, &mut out);
        if let Some((offsets, bytes)) = &self.changes {
            Section::Metadata { offsets: offsets.clone(), bytes }.encode(&mut out);
        }
        if let Some((end, bytes)) = &self.snapshot {
            Section::MetadataSnapshot { end: *end, epoch: Self::EPOCH, bytes }.encode(&mut out);
        }
        format::end(&mut out);
        store.put(&name, out.into())
    }

    /// A missing or damaged entry is an error of the kind `InvalidData`.
    pub fn read(store: &Store, id: EntryId) -> io::Result<Self> {
        let name = id.to_string();
        let mut entry = Self::default();
        let random = read_object(store, name.clone(), &mut |section| {
            match section? {
                Section::Metadata { offsets, bytes } => {
                    entry.changes = Some((offsets, bytes.into()));
                }
                Section::MetadataSnapshot { end, bytes, .. } => {
                    entry.snapshot = Some((end, bytes.into()));
                }
                _ => return Err(format::damaged(&name, "it holds more than metadata").into()),
            }
            Ok(())
        })?;
        let random = random.expect("a damaged header is an error of the visitor");
        Ok(Self { previous: EntryId { sequence: id.sequence.saturating_sub(1), random }, ..entry })
    }

    /// Returns all entries in the store, committed or not, oldest first.
    pub fn list(store: &Store) -> Result<Vec<EntryId>, StoreError> {
        let objects = store.list(METADATA_ROOT)?.objects;
        let mut found: Vec<_> = objects.iter().filter_map(|name| EntryId::parse(name)).collect();
        found.sort_unstable();
        Ok(found)
    }

    pub fn delete_below(store: &Store, sequence: u64) -> Result<(), StoreError> {
        let old = Self::list(store)?.into_iter().filter(|id| id.sequence < sequence);
        let names: Vec<_> = old.map(|id| id.to_string()).collect();
        if names.is_empty() { Ok(()) } else { store.delete(&names) }
    }
}
