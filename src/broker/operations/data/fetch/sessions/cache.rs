//! The bounded cache of fetch sessions, and its eviction policy (Kafka's `FetchSessionCache`).
//!
//! The map is sharded, so the fetches of different sessions share no lock. Nothing here waits for a
//! session's lock, so a caller may hold one.

use std::sync::Arc;
use std::time::Duration;

use dashmap::DashMap;
use highwater_env::{BytePermit, Random};
use parking_lot::Mutex;

use super::NO_SESSION;
use super::session::FetchSession;

/// A session unused for this long can be evicted by any new session, and a session older than this
/// by a larger one (Kafka's `min.incremental.fetch.session.eviction.ms`).
const EVICTION_AGE: Duration = Duration::from_secs(120);

/// A session unused for this long is evicted when memory is needed.
const IDLE_AGE: Duration = Duration::from_secs(10);

/// Holds at most `slots` sessions, by id.
#[derive(Debug)]
pub(super) struct SessionCache {
    slots: usize,
    sessions: DashMap<i32, Arc<Mutex<FetchSession>>>,
    /// Held while a session is inserted, so that the last slot is taken only once.
    inserting: Mutex<()>,
}

impl SessionCache {
    pub(super) fn new(slots: usize) -> Self {
        Self { slots, sessions: DashMap::new(), inserting: Mutex::new(()) }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(super) fn get(&self, id: i32) -> Option<Arc<Mutex<FetchSession>>> {
        self.sessions.get(&id).map(|session| Arc::clone(&session))
    }

    pub(super) fn remove(&self, id: i32) {
        self.sessions.remove(&id);
    }

    /// Returns true if a slot is available for a session with this many partitions, evicting
    /// another session if allowed.
    pub(super) fn has_slot_for(&self, partitions: usize, now: Duration) -> bool {
        self.sessions.len() < self.slots || self.evict_for(partitions, now)
    }

    /// Inserts a session and returns its id, or 0 if the slot has been taken in the meantime.
    pub(super) fn insert(&self, mut session: FetchSession, random: &dyn Random) -> i32 {
        let _inserting = self.inserting.lock();
        if self.sessions.len() >= self.slots {
            return NO_SESSION;
        }
        session.id = self.new_id(random);
        let id = session.id;
        self.sessions.insert(id, Arc::new(Mutex::new(session)));
        id
    }

    /// Grows `memory` to `bytes`, evicting idle sessions as needed, least recently used first.
    pub(super) fn grow(&self, memory: &mut BytePermit, bytes: usize, now: Duration) -> bool {
        if memory.try_grow(bytes) {
            return true;
        }
        self.idle(now).into_iter().any(|(_, id)| {
            self.remove(id);
            memory.try_grow(bytes)
        })
    }

    pub(super) fn evict_idle(&self, now: Duration) {
        self.idle(now).into_iter().for_each(|(_, id)| self.remove(id));
    }

    /// Returns the idle sessions, least recently used first.
    fn idle(&self, now: Duration) -> Vec<(Duration, i32)> {
        let mut idle = Vec::new();
        self.for_each_unlocked(|session| idle.push((session.last_used, session.id)));
        idle.retain(|(last_used, _)| now.saturating_sub(*last_used) > IDLE_AGE);
        idle.sort_unstable();
        idle
    }

    /// A locked session is in use, and so is no candidate for eviction.
    fn for_each_unlocked(&self, mut visit: impl FnMut(&FetchSession)) {
        for entry in &self.sessions {
            if let Some(session) = entry.try_lock() {
                visit(&session);
            }
        }
    }

    /// Ids are random, so that a client cannot guess another client's session.
    fn new_id(&self, random: &dyn Random) -> i32 {
        loop {
            let id = (random.next_u64() & 0x7fff_ffff) as i32;
            if id != NO_SESSION && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    /// Tries to evict a session in favor of one with this many partitions. This scans all sessions,
    /// but runs only when the cache is full.
    fn evict_for(&self, partitions: usize, now: Duration) -> bool {
        let mut least_used: Option<(Duration, i32)> = None;
        let mut smallest_old: Option<(usize, i32)> = None;
        self.for_each_unlocked(|session| {
            let used = (session.last_used, session.id);
            least_used = Some(least_used.map_or(used, |least| least.min(used)));
            if session.last_used.saturating_sub(session.created) > EVICTION_AGE {
                let size = (session.len(), session.id);
                smallest_old = Some(smallest_old.map_or(size, |smallest| smallest.min(size)));
            }
        });
        let stale = least_used.filter(|(used, _)| now.saturating_sub(*used) > EVICTION_AGE);
        let smaller = smallest_old.filter(|(size, _)| *size < partitions);
        let victim = stale.map(|(_, id)| id).or(smaller.map(|(_, id)| id));
        victim.is_some_and(|id| self.sessions.remove(&id).is_some())
    }
}
