//! The ids of one context, what they stand for, and the id for a new schema. Pure.
//!
//! A new id must be above all that may have been issued: those in the topic, those of its lost
//! records, and those that a restore or a failover has left no trace of. The last are covered by a
//! gap, which is pending until a record says that it has been skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_broker::session::RegistrySettings;
use highwater_log::Guid;
use highwater_types::Offset;

use super::doubts::Losses;
use super::model::{Definition, Digest, SchemaVersion};
use super::names::ALL_CONTEXTS;
use super::record::Record;
use super::state::State;

/// Estimates of the memory for an item in the indexes, besides its texts. The nodes of a B-tree are
/// about half full.
const SCHEMA_BYTES: usize = size_of::<Definition>() + 96;
pub(super) const ENTRY_BYTES: usize = 160;

#[derive(Debug, Default)]
pub struct Ids {
    /// Each has at least one user.
    schemas: BTreeMap<i32, Arc<Definition>>,
    /// An id, and the subject and the number of a version that has it.
    users: BTreeSet<(i32, Arc<str>, i32)>,
    /// The texts that compaction may remove from the topic, because a later record has given their
    /// id another text.
    pinned: BTreeMap<i32, Arc<str>>,
    /// An import can give one definition several ids, and different definitions can share a GUID.
    guids: BTreeSet<(Guid, i32)>,
    /// What the ids of removed schemas stood for.
    reserved: BTreeMap<i32, Digest>,
    /// Reserved ids without a record, because another registry removed their schemas.
    unrecorded: BTreeSet<i32>,
    max_id: i32,
    /// The offset of the last record that has skipped ids. `max_id` covers any loss before it.
    skipped_at: i64,
    /// The topic has a `CONTEXT` record.
    pub(crate) is_recorded: bool,
    bytes: usize,
}

impl Ids {
    pub(super) const NONE: Self = Self {
        schemas: BTreeMap::new(),
        users: BTreeSet::new(),
        pinned: BTreeMap::new(),
        guids: BTreeSet::new(),
        reserved: BTreeMap::new(),
        unrecorded: BTreeSet::new(),
        max_id: 0,
        skipped_at: 0,
        is_recorded: false,
        bytes: 0,
    };

    pub(crate) fn definition(&self, id: i32) -> Option<&Arc<Definition>> {
        self.schemas.get(&id)
    }

    pub(crate) fn with_guid(&self, guid: Guid) -> impl Iterator<Item = i32> {
        self.guids.range((guid, 0)..=(guid, i32::MAX)).map(|(_, id)| *id)
    }

    /// The ids that stand for exactly `wanted`.
    pub fn of(&self, wanted: &Definition) -> impl Iterator<Item = i32> {
        let is_same = |id: &i32| self.schemas[id].digest == wanted.digest;
        self.with_guid(wanted.guid).filter(is_same)
    }

    pub fn reservation(&self, id: i32) -> Option<Digest> {
        self.reserved.get(&id).copied()
    }

    /// The highest id that the topic has mentioned.
    pub fn max_id(&self) -> i32 {
        self.max_id
    }

    /// The first id above all that may have been issued; `None` if there is none. `all` are the
    /// ids of every context, which have all skipped to `floor`.
    fn next_id<'a>(
        &self,
        floor: i32,
        losses: &Losses,
        all: impl Iterator<Item = &'a Self>,
    ) -> Option<i32> {
        let others = || all.flat_map(|ids| ids.schemas.keys()).copied().collect();
        let highest = losses.highest_possible_id(self.max_id.max(floor), self.skipped_at, others);
        (highest + 1).try_into().ok()
    }

    pub(crate) fn has_schemas(&self) -> bool {
        !self.schemas.is_empty()
    }

    /// The subjects and versions that have `id`, in order, starting with the subject `first`.
    pub(super) fn users(&self, id: i32, first: Arc<str>) -> impl Iterator<Item = (&str, i32)> {
        let users = self.users.range((id, first, 0)..).take_while(move |(of, ..)| *of == id);
        users.map(|(_, subject, version)| (&**subject, *version))
    }

    pub(super) fn pinned_text(&self, id: i32) -> Option<Arc<str>> {
        self.pinned.get(&id).cloned()
    }

    /// Keeps the text of `id` for as long as the id is in use.
    pub(super) fn pin(&mut self, id: i32, text: Arc<str>) {
        self.bytes += pinned_bytes(&text);
        self.bytes -= self.pinned.insert(id, text).as_deref().map_or(0, pinned_bytes);
    }

    /// Highest first.
    pub(super) fn unrecorded_reservations(&self) -> impl Iterator<Item = i32> {
        self.unrecorded.iter().rev().copied()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn note_id(&mut self, id: i32) {
        self.max_id = self.max_id.max(id);
    }

    /// Applies a record.
    pub(super) fn skip_to(&mut self, last_id: i32, offset: Offset) {
        self.note_id(last_id);
        self.skipped_at = offset.get();
    }

    /// Returns the definition of the id, which is that of `new` unless the id is in use.
    pub(super) fn add(&mut self, new: &SchemaVersion) -> Arc<Definition> {
        self.note_id(new.id);
        self.users.insert((new.id, Arc::clone(&new.subject), new.version));
        Arc::clone(self.schemas.entry(new.id).or_insert_with(|| {
            self.bytes += schema_bytes(&new.definition);
            self.guids.insert((new.definition.guid, new.id));
            Arc::new(new.definition.without_text())
        }))
    }

    /// Reserves the id if no other version has it.
    pub(super) fn remove(&mut self, old: &SchemaVersion) {
        self.users.remove(&(old.id, Arc::clone(&old.subject), old.version));
        if self.users(old.id, Arc::default()).next().is_some() {
            return;
        }
        self.schemas.remove(&old.id);
        self.bytes -= schema_bytes(&old.definition);
        self.bytes -= self.pinned.remove(&old.id).as_deref().map_or(0, pinned_bytes);
        self.guids.remove(&(old.definition.guid, old.id));
        if self.reservation(old.id) != Some(old.definition.digest) {
            self.reserve(old.id, Some(old.definition.digest));
            self.unrecorded.insert(old.id);
        }
    }

    /// Applies a record.
    pub(super) fn reserve(&mut self, id: i32, digest: Option<Digest>) {
        self.unrecorded.remove(&id);
        self.bytes -= self.reserved.remove(&id).map_or(0, |_| ENTRY_BYTES);
        if let Some(digest) = digest {
            self.reserved.insert(id, digest);
            self.bytes += ENTRY_BYTES;
            self.note_id(id);
        }
    }
}

/// References are also in an index, with both contexts.
fn schema_bytes(definition: &Definition) -> usize {
    let entry_bytes = ENTRY_BYTES + 2 * definition.context.len();
    let indexed =
        definition.references.iter().map(|reference| entry_bytes + reference.subject.len());
    SCHEMA_BYTES + definition.resident_bytes() + indexed.sum::<usize>()
}

fn pinned_bytes(text: &str) -> usize {
    ENTRY_BYTES + text.len()
}

/// The last record of ids that every context has skipped.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SharedSkip {
    pub(super) last_id: i32,
    pub(super) gap: i32,
    /// `last_id` covers any loss before it.
    pub(super) offset: i64,
}

impl State {
    /// `None` if the highest possible id may have been used.
    pub(crate) fn next_id(&self, context: &str, settings: RegistrySettings) -> Option<i32> {
        let gap = self.pending_gap(settings);
        if !settings.has_distinct_ids && gap == 0 {
            let floor = self.shared_skip.last_id;
            return self.ids(context).next_id(floor, &self.losses, self.contexts.values());
        }
        let covered_end = self.shared_skip.offset;
        let highest = self.losses.highest_possible_id(self.max_id(), covered_end, BTreeSet::new);
        (highest + i64::from(gap) + 1).try_into().ok()
    }

    /// Records the ids below the assigned `id` that were skipped, so that a loss or a gap is
    /// accounted for only once.
    pub(crate) fn skip_before(
        &self,
        context: &str,
        id: i32,
        settings: RegistrySettings,
    ) -> Option<Record> {
        let last_id = id - 1;
        let offset = Offset::NONE;
        if settings.has_distinct_ids || self.pending_gap(settings) != 0 {
            let gap = if settings.id_gap == 0 { self.shared_skip.gap } else { settings.id_gap };
            let skip = Record::SkipIds { context: ALL_CONTEXTS.to_owned(), last_id, gap, offset };
            return (last_id > self.max_id()).then_some(skip);
        }
        let skip = Record::SkipIds { context: context.to_owned(), last_id, gap: 0, offset };
        (last_id > self.ids(context).max_id()).then_some(skip)
    }

    fn pending_gap(&self, settings: RegistrySettings) -> i32 {
        if settings.id_gap == self.shared_skip.gap { 0 } else { settings.id_gap }
    }

    /// The highest id that the topic has mentioned in any context.
    fn max_id(&self) -> i32 {
        self.contexts.values().map(Ids::max_id).fold(self.shared_skip.last_id, i32::max)
    }
}
