//! The write-ahead log of a cluster, which takes the place of the sync threads.
//!
//! - `queue` holds the changed partitions, and tracks what is confirmed.
//! - `writer` is the thread that packs them into objects and starts their uploads.
//! - `confirmer` is the thread that waits for the uploads in order, asks etcd whether the log is
//!   still open, and only then completes the syncs.
//! - `attachment` says whether objects go to the WAL store, and has the thread that changes that.
//!
//! Whatever goes wrong ends the incarnation. The next leaders start from what is in the store.

mod attachment;
mod confirmer;
mod queue;
mod writer;

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::persistence::{Moves, Persistence, StoreFailure};
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_config::WalSettings;
use highwater_env::{BoxFuture, ByteBudget, Mistake, Random, spawn_thread};
use highwater_metadata::etcd::{Deposed, Incarnation};
use highwater_observe::{error, warn};
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::WalId;
use highwater_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::watch;

pub use self::attachment::Attachment;
use self::queue::Position;
pub(super) use self::queue::WalQueue;

/// How long a shutdown waits for the appends that no response has waited for.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A request that waits for a moving partition delays the others of its connection too.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(1);

/// The write-ahead log of one incarnation.
#[derive(Debug)]
pub struct Wal {
    pub(super) incarnation: Arc<Incarnation>,
    pub(super) queue: WalQueue,
    pub(super) attachment: Attachment,
    /// The brokers that have asked this one to adopt for them, each with a source WAL.
    pub(super) stand_in_requests: Mutex<BTreeSet<(BrokerId, WalId)>>,
    store: Arc<Store>,
    settings: WalSettings,
    memory: Arc<ByteBudget>,
    latencies: Mutex<writer::PutLatencies>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    started_at: OnceLock<Duration>,
    /// Until when requests wait for moving partitions. It is notified when one may have moved.
    moves: watch::Sender<Duration>,
}

impl Wal {
    /// Changes are queued until the writer is started.
    pub fn new(
        incarnation: Arc<Incarnation>,
        store: Arc<Store>,
        settings: WalSettings,
        memory: Arc<ByteBudget>,
    ) -> Arc<Self> {
        let clock = Arc::clone(incarnation.clock());
        let rows_per_read = store.wal_store().map_or(1, |wal_store| wal_store.objects_per_read());
        let queue =
            WalQueue::new(settings.replay_bytes, rows_per_read, Arc::clone(&store.metrics), clock);
        Arc::new(Self {
            incarnation,
            queue,
            attachment: Attachment::default(),
            stand_in_requests: Mutex::default(),
            store,
            settings,
            memory,
            latencies: Mutex::default(),
            threads: Mutex::default(),
            started_at: OnceLock::new(),
            moves: watch::Sender::default(),
        })
    }

    /// The first summary must be committed, or a successor would not read these objects.
    pub(super) fn start(self: &Arc<Self>) -> io::Result<()> {
        self.started_at.get_or_init(|| self.incarnation.clock().monotonic());
        let (sender, receiver) = mpsc::channel();
        let writing = Arc::clone(self);
        let confirming = Arc::clone(self);
        let mut threads = self.threads.lock();
        threads.push(spawn_thread("wal", move || writer::run(&writing, sender))?);
        threads.push(spawn_thread("wal-confirm", move || confirmer::run(&confirming, &receiver))?);
        Ok(())
    }

    /// Starts using the WAL store, if there is one. The thread ends with the incarnation and the
    /// requests to the store.
    pub(super) fn supervise(
        self: &Arc<Self>,
        random: Arc<dyn Random>,
    ) -> io::Result<Option<JoinHandle<()>>> {
        let Some(wal_store) = self.store.wal_store().cloned() else { return Ok(None) };
        let wal = Arc::clone(self);
        spawn_thread("wal-store", move || attachment::supervise(&wal, &wal_store, random.as_ref()))
            .map(Some)
    }

    /// Sends all further objects to the bucket.
    fn detach(&self, reason: &str) {
        if self.attachment.detach() && !self.incarnation.ended().is_requested() {
            self.store.metrics.wal.store_attached.set(0);
            self.store.metrics.wal.store_detachments.increment();
            warn!(
                reason,
                "leaving the WAL store; writing to the bucket, which is slower, until it is back"
            );
        }
    }

    /// Records the commit of a summary, which has `named` a WAL store or none.
    pub(super) fn summarized(&self, position: Position, bytes: u64, named: Option<u64>) {
        self.attachment.summarized(named);
        self.store.metrics.wal.store_attached.set(self.attachment.is_attached().into());
        self.queue.summarized(position, bytes);
    }

    /// Makes a summary of a broker that is stopping, after which no reader needs the WAL store.
    /// Blocks.
    pub(super) fn summarize_finally(&self, limit: Duration) {
        let clock = self.incarnation.clock();
        let deadline = clock.monotonic() + limit;
        self.attachment.stop();
        if self.attachment.is_needed() {
            // Without a confirmation, the summary names the WAL store.
            let _ = self.queue.wait_for_group(self.queue.push_awaited(|_| ()), Some(CLOSE_TIMEOUT));
        }
        self.queue.summarize_now(limit);
        // That summary may have begun before the last object in the WAL store was confirmed.
        while self.attachment.is_needed() {
            let left = deadline.saturating_sub(clock.monotonic());
            if left.is_zero() || self.incarnation.ended().is_requested() {
                return warn!("stopping with records that only the WAL store may have; keep it");
            }
            self.queue.summarize_now(left);
        }
    }

    /// Waits until everything that these partitions hold now is confirmed. Blocks.
    pub(super) fn flush(&self, partitions: Vec<Arc<Partition>>) -> Result<(), Deposed> {
        let group = self.queue.push_awaited(|group| group.partitions.extend(partitions));
        self.queue.wait_for_group(group, None)
    }

    /// Lets requests wait, for a short time, for the partitions that are about to move.
    pub(super) fn begin_moves(&self) {
        self.moves.send_replace(self.incarnation.clock().monotonic() + MOVE_WAIT_MAX);
    }

    /// Makes the requests that wait for moving partitions check them again.
    pub(super) fn note_moves(&self) {
        self.moves.send_modify(|_| ());
    }

    /// Ends the incarnation and releases all waiters, without waiting for the threads.
    pub(super) fn stop(&self) {
        self.incarnation.ended().request();
        self.queue.close();
    }

    /// As [`Self::stop`], and fails the requests to the store.
    pub(super) fn abandon(&self) {
        self.stop();
        self.store.close();
    }

    /// Writes what is queued, and lets the other brokers take over. Blocks.
    fn close(&self) {
        let threads = std::mem::take(&mut *self.threads.lock());
        if !threads.is_empty() {
            // What is not confirmed in time was never acknowledged.
            let _ = self.queue.wait_for_group(self.queue.push_awaited(|_| ()), Some(CLOSE_TIMEOUT));
        }
        self.stop();
        if !self.incarnation.was_lost() {
            self.incarnation.record_final_end(self.queue.position().objects);
        }
        self.incarnation.resign();
        if threads.into_iter().any(|thread| thread.join().is_err()) {
            error!("a thread of the write-ahead log panicked before shutdown");
        }
    }
}

/// Stops the write-ahead log when it is dropped: by a thread that ends or panics, or by a broker
/// that was not closed.
#[derive(Debug)]
pub(super) struct StopOnDrop(pub(super) Arc<Wal>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// librdkafka looks for another coordinator once a second while it cannot reach its own.
const REDISCOVERY_TIME: Duration = Duration::from_secs(5);

impl Persistence for Wal {
    fn request_sync(&self, partition: &Partition) {
        self.queue.push(partition.to_arc());
    }

    fn store_log_starts(
        &self,
        _: &Arc<PartitionRegistry>,
        partitions: Vec<&Arc<Partition>>,
    ) -> Vec<Result<(), StoreFailure>> {
        let count = partitions.len();
        let is_stored = Mistake::DeleteRecordsWithoutWaiting.is_planted()
            || self.flush(partitions.into_iter().cloned().collect()).is_ok();
        vec![is_stored.then_some(()).ok_or(StoreFailure::Other); count]
    }

    fn backpressure(&self) -> Option<BoxFuture<()>> {
        Some(Box::pin(self.queue.backpressure()?))
    }

    fn watch_moves(&self) -> Option<Moves> {
        let clock = Arc::clone(self.incarnation.clock());
        let progress = self.moves.subscribe();
        let remaining = progress.borrow().saturating_sub(clock.monotonic());
        let timeout = async move { clock.sleep(remaining).await };
        (!remaining.is_zero()).then(|| Moves { progress, timeout: Box::pin(timeout) })
    }

    fn can_be_deposed(&self) -> bool {
        true
    }

    fn has_just_joined(&self) -> bool {
        let now = self.incarnation.clock().monotonic();
        self.started_at.get().is_none_or(|started_at| now < *started_at + REDISCOVERY_TIME)
    }

    fn confirm_leadership(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        if Mistake::ReadWithoutConfirmation.is_planted() {
            return Some(Box::pin(std::future::ready(Ok(()))));
        }
        Some(Box::pin(self.incarnation.confirm()))
    }

    fn is_outdated(&self) -> bool {
        self.incarnation.is_outdated() && !Mistake::ServeUnderOutdatedMetadata.is_planted()
    }

    fn hand_over(&self) {
        self.close();
    }
}
