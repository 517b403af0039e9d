//! The logs that a broker cannot adopt for now, and when it tries again.
//!
//! A source WAL that the store does not serve must not hold up other takeovers, which need the same
//! thread. So a stalled read gives way to them, and its WAL is then retried on its own.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_env::Backoff;
use highwater_metadata::MetadataStore;
use highwater_metadata::etcd::Members;
use highwater_observe::error;
use highwater_storage::remote::Interruption;
use highwater_storage::remote::wal::{LogId, WalId};
use highwater_types::BrokerId;
use tokio::sync::watch;

use super::plan::{Adoptions, Partitions, failovers};

/// How often the source WALs of damaged logs are read again.
const DAMAGE_INTERVAL: Duration = Duration::from_secs(30);
/// The same for those that the store could not serve.
const UNREADABLE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), DAMAGE_INTERVAL);
const LOGGED_PARTITIONS_MAX: usize = 50;

/// Why logs of one source WAL cannot be adopted.
#[derive(Debug)]
pub(super) enum Obstacle {
    /// The first cause for each such log. The other logs are whole.
    Damage(BTreeMap<LogId, String>),
    /// The store works, but has failed to serve the source WAL.
    Unreadable(String),
}

#[derive(Debug, Default)]
pub(super) struct Postponed {
    /// The monotonic time of each log's next attempt.
    logs: HashMap<LogId, Duration>,
    /// The source WALs that were unreadable at their last attempt.
    unreadable: HashMap<WalId, Backoff>,
}

/// Is due when a broker has come or gone, or a source WAL other than the `known` ones waits.
#[derive(Debug)]
pub(super) struct OtherTakeover {
    pub(super) members: watch::Receiver<Arc<Members>>,
    pub(super) metadata: Arc<MetadataStore>,
    pub(super) node: BrokerId,
    pub(super) known: HashSet<WalId>,
}

impl Postponed {
    /// Returns true if the next attempt of some log has become due.
    pub(super) fn expire(&mut self, now: Duration) -> bool {
        self.logs.extract_if(|_, until| *until <= now).count() > 0
    }

    pub(super) fn next_retry(&self) -> Option<Duration> {
        self.logs.values().copied().min()
    }

    pub(super) fn due(&self, mut adoptions: Adoptions) -> Adoptions {
        for partitions in adoptions.values_mut() {
            partitions.retain(|(topic, index)| !self.logs.contains_key(&(topic.id, *index)));
        }
        adoptions.retain(|_, partitions| !partitions.is_empty());
        adoptions
    }

    /// Returns what to adopt together now, and true if more is due.
    pub(super) fn next_attempt(&mut self, planned: Adoptions) -> (Adoptions, bool) {
        self.unreadable.retain(|wal, _| planned.contains_key(wal));
        let due = self.due(planned).into_iter();
        let (mut retries, mut attempt): (Adoptions, Adoptions) =
            due.partition(|(wal, _)| self.unreadable.contains_key(wal));
        if attempt.is_empty() {
            attempt.extend(retries.pop_first());
        }
        (attempt, !retries.is_empty())
    }

    /// Records an attempt to read `wal`, and returns those of its `partitions` that are whole.
    pub(super) fn record(
        &mut self,
        wal: WalId,
        partitions: &Partitions,
        obstacle: &Obstacle,
        now: Duration,
    ) -> Partitions {
        let pause = match obstacle {
            Obstacle::Damage(_) => {
                self.unreadable.remove(&wal);
                DAMAGE_INTERVAL
            }
            Obstacle::Unreadable(_) => {
                let backoff = self.unreadable.entry(wal).and_modify(Backoff::double);
                backoff.or_insert(UNREADABLE_BACKOFF).delay()
            }
        };
        let (blocked, whole): (Partitions, Partitions) = (partitions.iter().cloned())
            .partition(|(topic, index)| obstacle.blocks((topic.id, *index)));
        obstacle.report(&blocked);
        self.logs.extend(blocked.iter().map(|(topic, index)| ((topic.id, *index), now + pause)));
        whole
    }
}

impl Obstacle {
    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Damage(causes) if causes.is_empty())
    }

    fn blocks(&self, log: LogId) -> bool {
        match self {
            Self::Damage(causes) => causes.contains_key(&log),
            Self::Unreadable(_) => true,
        }
    }

    fn report(&self, blocked: &Partitions) {
        let Some((topic, index)) = blocked.first() else { return };
        let names = blocked.iter().map(|(topic, index)| format!("{}-{index}", topic.name));
        let partitions = Vec::from_iter(names.take(LOGGED_PARTITIONS_MAX));
        let count = blocked.len();
        match self {
            Self::Damage(causes) => {
                let error = &causes[&(topic.id, *index)];
                error!(%error, count, ?partitions, "cannot adopt partitions, so they have no leader; run `highwater cluster check`");
            }
            Self::Unreadable(error) => {
                error!(%error, count, ?partitions, "cannot read the write-ahead log of partitions, so they have no leader; retrying");
            }
        }
    }
}

impl Interruption for OtherTakeover {
    fn is_due(&self) -> bool {
        let planned = || failovers(&self.metadata.image(), self.node);
        self.members.has_changed().unwrap_or(true)
            || planned().keys().any(|wal| !self.known.contains(wal))
    }
}
