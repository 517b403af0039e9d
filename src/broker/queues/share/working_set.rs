//! The partitions of a session that a fetch visits.
//!
//! In a wide session, a partition without records is *parked*: it is watched instead of visited,
//! and its share-partition may be unloaded. The set is kept from one fetch to the next. Concurrent
//! fetches of one session each have their own.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use highwater_broker_partitions::partition::{
    DelayedFetch, FetchPurgatory, SessionChanges, Watch, Watcher,
};
use highwater_broker_partitions::registry::Lookup;
use highwater_env::BytePermit;
use highwater_metadata::Image;
use highwater_types::LeaderEpoch;

use super::group::{Group, GroupSettings};
use super::partition::{Attachment, SharePartition};
use super::{Resolver, SharePartitionError, TopicIdPartition};

/// Visiting this many partitions costs less than watching them.
const NARROW_PARTITIONS_MAX: usize = 8;

/// The memory of a parked partition with its watches.
const PARKED_BYTES: usize = 256;

#[derive(Debug)]
pub(super) struct WorkingSet {
    /// The version of the session's partitions that this set has.
    pub(super) version: u64,
    visited: BTreeMap<TopicIdPartition, Option<Attachment>>,
    /// By the position that their watches report.
    parked: HashMap<u32, Parked>,
    next_position: u32,
    changes: Arc<SessionChanges>,
    /// What the parked partitions were last checked against.
    basis: Option<Basis>,
    memory: BytePermit,
}

#[derive(Debug)]
pub(super) struct Parked {
    position: u32,
    id: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    /// On the log and on the share-partition.
    _watches: [Watch; 2],
}

#[derive(Debug)]
struct Basis {
    image: Weak<Image>,
    settings: Arc<GroupSettings>,
    resets: u64,
}

/// A partition as a fetch visits it.
pub(super) type Resolved =
    Result<(Arc<SharePartition>, Lookup), (TopicIdPartition, SharePartitionError)>;

impl WorkingSet {
    pub(super) fn new(
        version: u64,
        partitions: impl Iterator<Item = TopicIdPartition>,
        memory: BytePermit,
    ) -> Self {
        Self {
            version,
            visited: partitions.map(|id| (id, None)).collect(),
            parked: HashMap::new(),
            next_position: 0,
            changes: Arc::default(),
            basis: None,
            memory,
        }
    }

    pub(super) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Returns the partitions that a new fetch must visit, and starts loading them.
    pub(super) fn begin_fetch(
        &mut self,
        group: &Arc<Group>,
        settings: &Arc<GroupSettings>,
        resolver: &Resolver<'_>,
    ) -> Vec<Resolved> {
        if self.is_wide() {
            self.unpark_outdated(group, settings, resolver);
            self.unpark_changed();
        }
        let visited = self.visited.iter_mut();
        visited.map(|(id, attachment)| resolve(*id, attachment, group, resolver)).collect()
    }

    /// Visits the parked partitions that have changed from now on, and returns them.
    pub(super) fn unpark_changed(&mut self) -> Vec<TopicIdPartition> {
        let positions = self.changes.take().into_iter();
        let ids: Vec<_> = positions.filter_map(|at| Some(self.parked.remove(&at)?.id)).collect();
        if !ids.is_empty() {
            self.visited.extend(ids.iter().map(|id| (*id, None)));
            // A waiting fetch must register with them.
            self.changes.wake();
            self.charge();
        }
        ids
    }

    pub(super) fn resolve(
        &mut self,
        id: TopicIdPartition,
        group: &Arc<Group>,
        resolver: &Resolver<'_>,
    ) -> Resolved {
        resolve(id, self.visited.entry(id).or_default(), group, resolver)
    }

    pub(super) fn wake_on_change(&self, fetch: &Arc<DelayedFetch>) {
        if self.has_parked() {
            self.changes.wake_on_change(fetch);
        }
    }

    /// Starts to watch a partition. Park it only if it has nothing to acquire afterwards.
    pub(super) fn watch(&mut self, share: &SharePartition, log: &FetchPurgatory) -> Parked {
        let position = self.next_position;
        self.next_position = position.wrapping_add(1);
        let watcher = Watcher { changes: Arc::clone(&self.changes), position };
        let _watches = [log.watch(watcher.clone()), share.waiters.watch(watcher)];
        Parked { position, id: share.id, leader_epoch: share.leader_epoch, _watches }
    }

    pub(super) fn park(&mut self, watched: Parked) {
        self.visited.remove(&watched.id);
        self.parked.insert(watched.position, watched);
        self.charge();
    }

    /// This may overdraw the pool, since it lets a much larger share-partition be unloaded.
    fn charge(&mut self) {
        self.memory.resize(self.parked.len() * PARKED_BYTES);
    }

    pub(super) fn is_wide(&self) -> bool {
        self.visited.len() + self.parked.len() > NARROW_PARTITIONS_MAX
    }

    /// Finds the changes that no watch reports: those of the metadata, and resets.
    fn unpark_outdated(
        &mut self,
        group: &Group,
        settings: &Arc<GroupSettings>,
        resolver: &Resolver<'_>,
    ) {
        let image = Arc::downgrade(&resolver.image);
        let now = Basis { image, settings: Arc::clone(settings), resets: group.resets() };
        let before = self.basis.take().filter(|before| {
            before.resets == now.resets && before.settings.configured == now.settings.configured
        });
        if before.as_ref().is_none_or(|before| !before.image.ptr_eq(&now.image)) {
            let is_current = |parked: &Parked| {
                let resolved = resolver.resolve(parked.id);
                resolved.is_ok_and(|(_, leader_epoch)| leader_epoch == parked.leader_epoch)
            };
            let outdated =
                self.parked.extract_if(|_, parked| before.is_none() || !is_current(parked));
            self.visited.extend(outdated.map(|(_, parked)| (parked.id, None)));
            self.charge();
        }
        self.basis = Some(now);
    }
}

fn resolve(
    id: TopicIdPartition,
    attachment: &mut Option<Attachment>,
    group: &Arc<Group>,
    resolver: &Resolver<'_>,
) -> Resolved {
    let previous = attachment.take();
    let target = resolver.resolve(id).and_then(|(log, leader_epoch)| {
        let current = match previous.filter(|previous| previous.is_current(leader_epoch)) {
            Some(current) => current,
            None => group.attach(id, leader_epoch)?,
        };
        Ok((Arc::clone(attachment.insert(current).partition()), log))
    });
    target.map_err(|error| (id, error))
}
