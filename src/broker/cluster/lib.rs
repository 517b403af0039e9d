//! What a broker has only in a cluster (`docs/internals/decisions/27-cluster.md`). It plugs into
//! the components of a single node, none of which imports it.
//!
//! - `wal` is the write-ahead log, the second implementation of `persistence`.
//! - `worker` has the threads that write summaries, and adopt partitions.
//! - `outgoing` gives partitions to the broker that requests them, with the `messages`.
//! - `summary` writes logs into a summary.
//! - `balancing` reassigns partitions by their traffic.

#![deny(unsafe_code)]

mod balancing;
mod messages;
mod outgoing;
mod summary;
mod wal;
mod worker;

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_broker_partitions::background::Background;
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_broker_peers::Routes;
use highwater_broker_peers::router::Router;
use highwater_config::BrokerSettings;
use highwater_env::{self as env, Shutdown, off_thread};
use highwater_metadata::leaders::is_led_by_controller;
use highwater_metadata::{Image, MetadataStore, transitions};
use highwater_observe::{info, warn};
use highwater_storage::remote::{RemoteStorage, StoreError};

use self::outgoing::Outgoing;
pub use self::summary::write_logs;
use self::wal::StopOnDrop;
pub use self::wal::{Attachment, Wal};
use self::worker::{Worker, failover};

/// This broker as a member of its cluster. Dropping it ends the incarnation.
#[derive(Debug)]
pub struct Member {
    settings: Arc<BrokerSettings>,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    shutdown: Shutdown,
    router: Arc<Router>,
    wal: StopOnDrop,
    /// Set by [`Self::join`].
    outgoing: OnceLock<Arc<Outgoing>>,
}

impl Member {
    /// The broker stops when the incarnation of `wal` ends.
    pub fn new(context: &Context, wal: Arc<Wal>) -> Arc<Self> {
        let member = Arc::new(Self {
            settings: Arc::clone(&context.settings),
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            shutdown: context.shutdown.clone(),
            router: Arc::clone(&context.router),
            wal: StopOnDrop(wal),
            outgoing: OnceLock::new(),
        });
        member.stop_when_deposed();
        member
    }

    /// Registers this broker, adopts the partitions that were waiting for it, and starts tiering.
    /// Only then does it serve `routes` and its own, because the predecessor's partitions would
    /// look empty before. Blocks.
    pub fn join(
        self: &Arc<Self>,
        context: &Context,
        background: &Arc<Background>,
        storage: &Arc<RemoteStorage>,
        mut routes: Routes,
    ) -> io::Result<()> {
        let wal = self.wal();
        let tiering = background.tiering().ok_or(StoreError::NotConfigured)?.queue();
        let follower = Arc::downgrade(background);
        context.metadata.on_remote_change(Box::new(move |old, new| {
            follower.upgrade().inspect(|background| background.apply_change(old, new));
        }));
        let outgoing = self.outgoing.get_or_init(|| Outgoing::new(context, wal, storage, tiering));
        background.join_at_close(Worker::start(context, wal, storage, tiering, outgoing)?);
        background.start_tiering()?;
        outgoing::add_routes(&mut routes, outgoing);
        balancing::add_routes(&mut routes, self);
        failover::add_routes(&mut routes, wal);
        context.router.start(routes)?;
        balancing::start(self);
        Ok(())
    }

    /// True if this broker serves the partitions that it should by its image, and no others.
    pub fn is_settled(&self) -> bool {
        let Self { metadata, settings, partitions, .. } = self;
        self.outgoing.get().is_none_or(|outgoing| outgoing.is_empty())
            && Worker::has_nothing_to_do(&metadata.image(), settings.node_id, partitions)
    }

    /// Ends every wait for etcd and the store, and tells neither.
    pub fn abandon(&self) {
        self.wal().abandon();
    }

    /// Commits a summary within `limit`. Blocks.
    pub fn summarize(&self, limit: Duration) -> io::Result<()> {
        match self.wal().queue.summarize_now(limit) {
            true => Ok(()),
            false => Err(io::Error::other("no summary of the write-ahead log was committed")),
        }
    }

    fn wal(&self) -> &Arc<Wal> {
        &self.wal.0
    }

    /// Fails the requests that wait for the write-ahead log with a retriable error.
    fn stop_when_deposed(self: &Arc<Self>) {
        let member = Arc::downgrade(self);
        let wal = Arc::clone(self.wal());
        // Detached: closing or dropping the broker ends the incarnation.
        drop(env::spawn(async move {
            wal.incarnation.ended().requested().await;
            if let Some(member) = member.upgrade()
                && !member.shutdown.is_requested()
            {
                let partitions = &member.partitions;
                partitions.directories().iter().for_each(|directory| directory.abandon());
                partitions.open_partitions().iter().for_each(|open| open.release_waiters());
                member.shutdown.request();
            }
            wal.stop();
        }));
    }
}

/// What has not been handed over by then is adopted from the write-ahead log.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(30);
/// The same if no partition moves for this long. A large log is first tiered for up to 10 s.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(10);

/// What a broker does before a planned stop, while it still serves its clients.
impl Member {
    /// Lets the other brokers take the partitions, and then replaces the write-ahead
    /// log with a summary. Those who adopt the rest then have less to replay, and need no object
    /// that has been damaged while this broker had the only good copy of its records.
    pub async fn prepare_handover(&self) {
        let wal = self.wal();
        let image = self.metadata.image();
        if self.settings.has_controlled_shutdown() && self.count_movable(&image) > 0 {
            let clock = wal.incarnation.clock();
            tokio::select! {
                biased;
                () = wal.incarnation.ended().requested() => return,
                _ = clock.timeout(HAND_OVER_TIMEOUT, self.hand_over_partitions(wal)) => {}
            }
            if let partitions @ 1.. = self.count_movable(&self.metadata.image()) {
                warn!(
                    partitions,
                    "stopping before all partitions are handed over; they pause until they are adopted"
                );
            }
        }
        let wal = Arc::clone(wal);
        off_thread(move || wal.summarize_finally(SUMMARY_TIMEOUT)).await;
    }

    /// Returns `None` if that stalls or fails.
    async fn hand_over_partitions(&self, wal: &Wal) -> Option<()> {
        let clock = wal.incarnation.clock();
        let id = wal.incarnation.wal();
        let metadata = Arc::clone(&self.metadata);
        let announce =
            move || metadata.change_leaders(|image| transitions::begin_shutdown(image, id));
        clock.timeout(STALL_TIMEOUT, off_thread(announce)).await.ok()?.ok()?;
        let mut changes = self.router.metadata_changes();
        let count = || self.count_movable(&self.metadata.image());
        info!(partitions = count(), "handing partitions over before stopping");
        while let remaining @ 1.. = count() {
            let moved = changes.wait_for(|()| count() < remaining);
            drop(clock.timeout(STALL_TIMEOUT, moved).await.ok()?.ok()?);
        }
        Some(())
    }

    /// Counts the partitions that this broker leads and another one could take.
    fn count_movable(&self, image: &Image) -> usize {
        let node = self.settings.node_id;
        let mut others = image.brokers.values().filter(|broker| broker.broker_id != node);
        if !others.any(|broker| !broker.fenced && !broker.in_controlled_shutdown) {
            return 0;
        }
        let topics = image.topics.values();
        let topics = topics.filter(|topic| !is_led_by_controller(topic.name.as_str()));
        let partitions = topics.flat_map(|topic| &topic.partitions);
        partitions.filter(|state| self.router.leads(image, state)).count()
    }
}
