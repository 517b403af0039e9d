//! Adopts partitions that have no leader, from their source WALs.
//!
//! A log that is not proven whole stays without a leader, until its objects are restored or an
//! operator gives up what it has lost. So do the logs of a source WAL that the store cannot serve,
//! while the others are adopted.
//!
//! A broker that cannot reach the WAL store has another one adopt its partitions from a source WAL.
//! It then gets them by a hand-over, which needs only the bucket.
//!
//! A source WAL that the store does not serve must not hold up other takeovers, which need the same
//! thread. So a stalled read gives way to them, and its WAL is then retried on its own.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_peers::Routes;
use highwater_env::{self as env, Backoff, Step};
use highwater_log::tiering::{LogImports, salvage};
use highwater_metadata::etcd::Members;
use highwater_metadata::leaders::LiveBrokers;
use highwater_metadata::{MetadataStore, transitions};
use highwater_observe::{error, info};
use highwater_storage::remote::wal::{Extent, LogId, Section, SourceWal, SummaryWriter, WalId};
use highwater_storage::remote::{Interruption, Marker, Store, is_store_error};
use highwater_types::BrokerId;
use tokio::sync::watch;

use super::adoption::{Adoptions, Partitions, failovers, log_ids, write_adopted};
use super::{WorkError, Worker};
use crate::messages::StandIn;
use crate::summary::Write;
use crate::wal::Wal;

impl Worker {
    /// After an error nothing has changed, or the incarnation has ended.
    pub(super) fn adopt_leaderless(&mut self, source_wals: &Adoptions) -> Result<(), WorkError> {
        let is_in_summary = self.needs_summary_for(source_wals.values().flatten());
        let adopted = self.adopt(|this, imports| {
            let mut copy = |this: &Self, writer: &mut SummaryWriter| {
                this.copy_source_wals(source_wals, &mut write_adopted(writer), imports)
            };
            if is_in_summary {
                let obstacles = this.summarize(copy)?;
                let whole = this.postpone_blocked(source_wals, &obstacles);
                return Ok(this.withhold(&whole));
            }
            let object = this.next_adopted_object();
            let mut writer = SummaryWriter::of_adopted(&this.storage, object);
            let obstacles = copy(this, &mut writer)?;
            let whole = this.postpone_blocked(source_wals, &obstacles);
            if !whole.is_empty() {
                let bytes = writer.finish().map_err(io::Error::from)?;
                this.with_reference(object, &whole, bytes, || Ok(()))?;
            }
            Ok(this.withhold(&whole))
        });
        adopted.map(drop)
    }

    /// Returns the partitions whose logs are whole.
    fn postpone_blocked(&mut self, source_wals: &Adoptions, obstacles: &[Obstacle]) -> Partitions {
        let now = self.wal.incarnation.clock().monotonic();
        let mut whole = Partitions::new();
        for ((wal, partitions), obstacle) in source_wals.iter().zip(obstacles) {
            whole.extend(self.postponed.record(*wal, partitions, obstacle, now));
            if matches!(obstacle, Obstacle::Unreadable(_)) {
                self.request_stand_in(*wal);
            }
        }
        whole
    }

    fn copy_source_wals(
        &self,
        source_wals: &Adoptions,
        write: Write<'_>,
        imports: &mut LogImports<'_>,
    ) -> Result<Vec<Obstacle>, WorkError> {
        let mut obstacles = Vec::new();
        for (wal, partitions) in source_wals {
            let store = self.store_for_reading(*wal, source_wals);
            obstacles.push(self.copy_source_wal(&store, *wal, partitions, write, imports)?);
        }
        Ok(obstacles)
    }

    /// Stalled reads give way to the rest of `attempt`, to any later takeover, and to joining.
    fn store_for_reading(&self, source_wal: WalId, attempt: &Adoptions) -> Store {
        let planned = self.failovers().into_keys();
        let known = planned
            .filter(|wal| self.has_joined && (*wal == source_wal || !attempt.contains_key(wal)));
        self.storage.store.with_interruption(Box::new(self.other_takeover(known.collect())))
    }

    fn copy_source_wal(
        &self,
        store: &Store,
        source_wal: WalId,
        partitions: &Partitions,
        write: Write<'_>,
        imports: &mut LogImports<'_>,
    ) -> Result<Obstacle, WorkError> {
        let read_key = || {
            self.wal.incarnation.view().map(|view| view.wal(source_wal)).map_err(io::Error::other)
        };
        let key = read_key()?;
        let wanted = log_ids(partitions);
        let whole = Extent::WholeLog {
            confirmed_end: key.confirmed_end,
            memory_bytes: self.download_bytes,
        };
        // The key alone does not tell a release from a fence, because etcd may be from a backup.
        let is_live = transitions::live_broker(&self.metadata.image(), source_wal).is_some();
        if key.is_open && !is_live {
            self.wal.incarnation.close_wal(source_wal).map_err(io::Error::other)?;
        }
        let extent = if key.is_open && is_live { Extent::Summary } else { whole };
        let mut has_failed_to_write = false;
        let mut copy = |section: &Section<'_>| {
            imports.add(section)?;
            write(section).inspect_err(|_| has_failed_to_write = true)
        };
        let salvaged = SourceWal::find(store, source_wal, key.summary)
            .and_then(|source| salvage(store, source, extent, &wanted, &mut copy));
        let obstacle = match salvaged {
            Ok(found) => {
                let losses = found.losses.into_iter();
                Obstacle::Damage(losses.map(|(log, losses)| (log, losses[0].to_string())).collect())
            }
            Err(cause) if cause.kind() == io::ErrorKind::InvalidData => {
                Obstacle::Damage(wanted.iter().map(|log| (*log, cause.to_string())).collect())
            }
            // A broker that can read nothing must leave, so that another one takes its place.
            Err(cause) if is_store_error(&cause) && !has_failed_to_write && can_read(store) => {
                Obstacle::Unreadable(cause.to_string())
            }
            Err(cause) => return Err(cause.into()),
        };
        // The objects that were being read are deleted after either of these.
        if !obstacle.is_empty()
            && (!read_key()?.is_read_like(key) || self.has_any_moved(partitions))
        {
            return Err(WorkError::Overtaken);
        }
        Ok(obstacle)
    }

    fn has_any_moved(&self, partitions: &Partitions) -> bool {
        let Ok(()) = self.metadata.refresh() else { return false };
        let image = self.metadata.image();
        partitions.iter().any(|(topic, index)| {
            let before = topic.partition(*index);
            let current = image.topic_by_id(topic.id).and_then(|topic| topic.partition(*index));
            current.map(|state| state.leader_epoch) != before.map(|state| state.leader_epoch)
        })
    }
}

fn can_read(store: &Store) -> bool {
    Marker::read(store).is_ok()
}

pub(crate) fn add_routes(routes: &mut Routes, wal: &Arc<Wal>) {
    routes.add(wal, |wal, sender, StandIn { source_wal }| {
        let is_attached = wal.attachment.is_attached();
        if is_attached {
            wal.stand_in_requests.lock().insert((sender, source_wal.into()));
            wal.queue.wake();
        }
        Step::Now(is_attached)
    });
}

impl Worker {
    /// Asks the other brokers in turn, until one accepts. Does not block.
    fn request_stand_in(&self, source_wal: WalId) {
        if !self.has_joined || self.wal.attachment.is_attached() {
            return;
        }
        let node = self.wal.incarnation.node_id();
        let live = LiveBrokers::of(&self.metadata.image());
        let others = live.iter().filter(|other| other.broker_id != node);
        let staying = others.filter(|other| !other.in_controlled_shutdown);
        let candidates = Vec::from_iter(staying.map(|other| other.broker_id));
        let router = Arc::clone(&self.router);
        let _runtime = self.runtime.enter();
        // Detached: each call has a timeout.
        drop(env::spawn(async move {
            for broker in candidates {
                if router.call(broker, StandIn { source_wal: source_wal.into() }).await == Ok(true)
                {
                    return info!(%broker, %source_wal, "another broker reads the WAL store for this one");
                }
            }
        }));
    }

    /// This broker's adoptions, and those that others have requested since the last call. A request
    /// is repeated for as long as its partitions have no leader.
    pub(super) fn own_and_requested_adoptions(&self) -> Adoptions {
        let image = self.metadata.image();
        let mut adoptions = failovers(&image, self.wal.incarnation.node_id());
        let requests = std::mem::take(&mut *self.wal.stand_in_requests.lock());
        for (broker, source_wal) in requests {
            if let Some(partitions) = failovers(&image, broker).remove(&source_wal) {
                adoptions.entry(source_wal).or_default().extend(partitions);
            }
        }
        adoptions
    }
}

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

/// The logs that a broker cannot adopt for now, and when it tries again.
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
