//! The three threads of a broker in a cluster. One applies the changes that other brokers make to
//! the metadata. One decides what is in this broker's summaries, so these steps never overlap:
//!
//! - `summaries` bounds the write-ahead log.
//! - `adoption` finds the partitions that this broker should lead, and does not. `failover` gets
//!   those without a leader, and `hand_over` gets the others. Both end in the steps of `adoption`.
//!
//! The third is in `cleanup`. It deletes what a summary has replaced, and the write-ahead logs of
//! earlier incarnations.

mod adoption;
mod cleanup;
pub(super) mod failover;
mod hand_over;
mod summaries;

use std::collections::HashSet;
use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_broker_partitions::background::tiering::TaskQueue;
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::registry::{Lookup, PartitionRegistry};
use highwater_broker_peers::router::Router;
use highwater_env::{Env, Mistake, is_resource_exhausted, spawn_thread};
use highwater_metadata::etcd::Members;
use highwater_metadata::{Image, MetadataStore, Topic};
use highwater_observe::{LogInterval, info, warn};
use highwater_storage::remote::wal::{LogId, WalId};
use highwater_storage::remote::{RemoteStorage, is_store_error};
use highwater_types::{BrokerId, PartitionIndex};
use tokio::runtime::Handle;
use tokio::sync::watch;

use self::adoption::Plan;
use self::cleanup::{Cleanup, Unused};
use self::failover::{OtherTakeover, Postponed};
use self::hand_over::Leaders;
use self::summaries::LastSummary;
use super::outgoing::Outgoing;
use super::wal::{StopOnDrop, Wal};

/// How often the partitions, the disk space and the due deletions are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// A broker whose summaries or adoptions fail for this long leaves the cluster.
const FAILING_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
enum WorkError {
    #[error("another broker has changed a source WAL or adopted its partitions meanwhile")]
    Overtaken,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<WorkError> for io::Error {
    fn from(error: WorkError) -> Self {
        match error {
            WorkError::Io(error) => error,
            WorkError::Overtaken => Self::other(error),
        }
    }
}

impl WorkError {
    fn is_transient(&self) -> bool {
        match self {
            Self::Overtaken => true,
            Self::Io(error) => is_store_error(error) || is_resource_exhausted(error),
        }
    }
}

/// The state of the summary thread. Its methods block.
pub(super) struct Worker {
    env: Env,
    wal: Arc<Wal>,
    storage: Arc<RemoteStorage>,
    registry: Arc<PartitionRegistry>,
    metadata: Arc<MetadataStore>,
    tiering: Arc<TaskQueue>,
    router: Arc<Router>,
    runtime: Handle,
    outgoing: Arc<Outgoing>,
    /// Marked as seen whenever the brokers without a lease are fenced.
    members: watch::Receiver<Arc<Members>>,
    replay_bytes: u64,
    /// The memory for reading a source WAL.
    download_bytes: usize,
    /// The number of the last attempt to write a summary or to adopt logs.
    sequence: u64,
    last_summary: LastSummary,
    unused: mpsc::Sender<Unused>,
    /// See [`Self::note_unused`].
    unused_logs: HashSet<LogId>,
    leaders: Leaders,
    postponed: Postponed,
    has_joined: bool,
    warnings: LogInterval<10>,
}

impl Worker {
    /// Registers the broker, adopts what waits for it, and starts its write-ahead log and the
    /// threads. Must be called inside the async runtime.
    pub(super) fn start(
        context: &Context,
        wal: &Arc<Wal>,
        storage: &Arc<RemoteStorage>,
        tiering: &Arc<TaskQueue>,
        outgoing: &Arc<Outgoing>,
    ) -> io::Result<Vec<JoinHandle<()>>> {
        let (unused, reports) = mpsc::channel();
        let mut worker = Self {
            wal: Arc::clone(wal),
            storage: Arc::clone(storage),
            env: context.env.clone(),
            registry: Arc::clone(&context.partitions),
            metadata: Arc::clone(&context.metadata),
            tiering: Arc::clone(tiering),
            router: Arc::clone(&context.router),
            runtime: Handle::current(),
            outgoing: Arc::clone(outgoing),
            members: wal.incarnation.members(),
            replay_bytes: context.settings.wal().replay_bytes,
            download_bytes: context.settings.memory_bytes / 4,
            sequence: 0,
            last_summary: LastSummary::default(),
            unused,
            unused_logs: HashSet::new(),
            leaders: Leaders::default(),
            postponed: Postponed::default(),
            has_joined: false,
            warnings: LogInterval::new(),
        };
        let follower = worker.join()?;
        let cleanup = Cleanup::new(&worker, Arc::clone(&context.dynamic_config));
        let supervisor = wal.supervise(Arc::clone(&context.env.random))?;
        let threads = [
            follower,
            spawn_thread("summaries", move || worker.run())?,
            spawn_thread("cleanup", move || cleanup.run(&reports))?,
        ];
        Ok(threads.into_iter().chain(supervisor).collect())
    }

    pub(super) fn has_nothing_to_do(
        image: &Image,
        node: BrokerId,
        registry: &Arc<PartitionRegistry>,
    ) -> bool {
        let plan = Plan::of(image, node);
        adoption::failovers(image, node).is_empty()
            && plan.hand_overs.is_empty()
            && plan.is_controller == registry.is_controller()
            && image.topics.values().all(|topic| serves_led_partitions(registry, topic, node))
    }

    /// Returns the thread that applies the metadata of other brokers.
    fn join(&mut self) -> io::Result<JoinHandle<()>> {
        let wal = Arc::downgrade(&self.wal);
        self.metadata.subscribe(Box::new(move |old, new| {
            let is_same =
                Arc::ptr_eq(&old.topics, &new.topics) && Arc::ptr_eq(&old.brokers, &new.brokers);
            if let Some(wal) = wal.upgrade()
                && !is_same
            {
                wal.queue.wake();
                wal.note_moves();
            }
        }));
        let members = self.wal.incarnation.members();
        // With this, a source WAL without a summary has lost it, and is never taken for an empty
        // one.
        self.retry_transient(|this| this.summarize(|_, _| Ok(())))?;
        if !Mistake::RegisterWithoutFencing.is_planted() {
            self.metadata.fence_abandoned()?;
        }
        self.metadata.register()?;
        self.retry_transient(Self::adopt_all)?;
        self.wal.start()?;
        self.has_joined = true;
        let wal = Arc::clone(&self.wal);
        let metadata = Arc::clone(&self.metadata);
        spawn_thread("metadata", move || {
            let StopOnDrop(wal) = &StopOnDrop(wal);
            let mut members = members;
            while wal
                .incarnation
                .wait_for_change(&mut members)
                .and_then(|()| metadata.catch_up())
                .is_ok()
            {
                wal.queue.wake();
            }
        })
    }

    /// Runs until the incarnation ends.
    fn run(mut self) {
        let _stop = StopOnDrop(Arc::clone(&self.wal));
        let clock = Arc::clone(self.wal.incarnation.clock());
        loop {
            let next_round = self.leaders.next_round().unwrap_or(Duration::MAX);
            let next_retry = self.postponed.next_retry().unwrap_or(Duration::MAX);
            let next_attempt = next_round.min(next_retry);
            let limit = next_attempt.saturating_sub(clock.monotonic()).min(CHECK_INTERVAL);
            let Ok(is_due) = self.wal.queue.wait_for_summary(limit) else { return };
            let now = clock.monotonic();
            if self.postponed.expire(now) || next_round <= now {
                self.wal.queue.wake();
            }
            self.storage.request_rates.sample(&self.storage.store);
            let is_cleanup = self.is_cleanup_due();
            if let Err(error) = self.work(is_due || is_cleanup) {
                return self.wal.incarnation.step_down(&error);
            }
        }
    }

    fn work(&mut self, needs_summary: bool) -> Result<(), WorkError> {
        // Only an adoption can restore an offline partition.
        let partitions = self.registry.open_partitions();
        if let Some(failed) =
            partitions.iter().find(|partition| partition.is_offline() && !partition.is_retired())
        {
            return Err(io::Error::other(format!("{} is offline", failed.name())).into());
        }
        if self.wal.queue.take_woken() {
            self.reconcile()?;
        }
        self.end_hand_overs()?;
        if needs_summary {
            self.retry_transient(|this| {
                this.tier_largest()?;
                this.summarize(|_, _| Ok(()))
            })?;
        }
        Ok(())
    }

    fn reconcile(&mut self) -> Result<(), WorkError> {
        self.members.mark_unchanged();
        self.metadata.fence_abandoned()?;
        self.metadata.admit_joining()?;
        self.retry_transient(Self::adopt_all)?;
        self.request_hand_over()?;
        self.report_unused(Unused::Wals { since: self.env.clock.monotonic() });
        Ok(())
    }

    fn adopt_all(&mut self) -> Result<(), WorkError> {
        self.metadata.catch_up().map_err(io::Error::other)?;
        let planned = self.own_and_requested_adoptions();
        let (adoptions, is_more_due) = self.postponed.next_attempt(planned);
        if is_more_due {
            self.wal.queue.wake();
        }
        if !adoptions.is_empty() {
            // This follows the plan, so that a log that comes back has no old copy in its slot.
            self.end_hand_overs()?;
            self.adopt_leaderless(&adoptions)?;
        }
        if self.plan().is_controller && self.registry.become_controller() {
            info!("this broker is the controller");
        }
        Ok(())
    }

    fn plan(&self) -> Plan {
        Plan::of(&self.metadata.image(), self.wal.incarnation.node_id())
    }

    fn failovers(&self) -> adoption::Adoptions {
        adoption::failovers(&self.metadata.image(), self.wal.incarnation.node_id())
    }

    /// For a stalled read or call, which must give way to any takeover but those from `known` WALs.
    fn other_takeover(&self, known: HashSet<WalId>) -> OtherTakeover {
        OtherTakeover {
            members: self.members.clone(),
            metadata: Arc::clone(&self.metadata),
            node: self.wal.incarnation.node_id(),
            known,
        }
    }

    /// Retries an attempt for as long as its failure is transient.
    fn retry_transient(
        &mut self,
        attempt: impl Fn(&mut Self) -> Result<(), WorkError>,
    ) -> Result<(), WorkError> {
        let clock = Arc::clone(self.wal.incarnation.clock());
        let deadline = clock.monotonic() + FAILING_MAX;
        loop {
            let Err(error) = attempt(self) else { return Ok(()) };
            if !error.is_transient() || self.wal.incarnation.ended().is_requested() {
                return Err(error);
            }
            if clock.monotonic() >= deadline {
                self.wal.incarnation.step_down(&format!("cannot write a summary: {error}"));
                return Err(error);
            }
            if !matches!(error, WorkError::Overtaken) {
                if self.warnings.is_due(clock.monotonic().as_secs()) {
                    warn!(%error, "failed to write a summary of the write-ahead log; retrying");
                }
                self.wal.queue.pause(RETRY_BACKOFF);
            }
        }
    }

    fn report_unused(&self, unused: Unused) {
        // The receiver ends only with the incarnation.
        let _ = self.unused.send(unused);
    }
}

fn serves_led_partitions(
    registry: &Arc<PartitionRegistry>,
    topic: &Arc<Topic>,
    node: BrokerId,
) -> bool {
    let states = (0..).map(PartitionIndex::new).zip(&topic.partitions);
    let mut led = states.filter(|(_, state)| state.leader == node);
    led.all(|(index, _)| match registry.find(topic, index) {
        Lookup::Open(partition) => !partition.is_released(),
        other => !other.lacks_leader(),
    })
}
