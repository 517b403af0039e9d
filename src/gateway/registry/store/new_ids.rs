//! The id for a new schema, and the record of the ids that it skips. Pure.
//!
//! An id must be above all that may have been issued: those in the topic, those of its lost
//! records, and those that a restore or a failover has left no trace of. The last are covered by a
//! gap, which is pending until a record says that it has been skipped.

use std::collections::BTreeSet;

use highwater_broker::session::RegistrySettings;
use highwater_types::Offset;

use super::ids::Ids;
use super::names::ALL_CONTEXTS;
use super::record::Record;
use super::state::State;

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
