//! The thread that bounds a cluster's write-ahead log, by replacing it with summaries.
//!
//! The order of the steps is what makes a summary safe:
//!
//! 1. Take the objects that are no longer used, and fix the position in the log.
//! 2. Only then read the metadata and the logs. They hold everything before that position, and
//!    refer to none of those objects.
//! 3. Commit the summary in etcd, which fails if the term has ended.
//! 4. Only then delete.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::summary::SummarySource;
use super::tiering::{Task, TaskQueue};
use crate::broker::context::Context;
use crate::broker::partition::Partition;
use crate::broker::registry::PartitionRegistry;
use crate::broker::wal::{Position, StopOnDrop, Wal};
use crate::env::{Clock, Env, SystemClock, is_resource_exhausted};
use crate::log::tiering::{LogOwner, TierError};
use crate::metadata::etcd::Deposed;
use crate::metadata::{EncodedSnapshot, MetadataStore};
use crate::storage::remote::wal::{self, SummaryId, SummaryWriter};
use crate::storage::remote::{RemoteStorage, StoreError, is_store_error};

/// How often a summary is written only so that unused objects can be deleted.
const DELETION_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// A leader whose summaries fail for this long steps down.
const FAILING_MAX: Duration = Duration::from_secs(60);
/// What is not uploaded by then is carried in the summary.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// A summary aims to carry at most one part in this many of `highwater.wal.replay.bytes`.
const CARRIED_PARTS: u64 = 16;

#[derive(Debug)]
pub(super) struct Summaries {
    env: Env,
    wal: Arc<Wal>,
    storage: Arc<RemoteStorage>,
    registry: Arc<PartitionRegistry>,
    metadata: Arc<MetadataStore>,
    tiering: Arc<TaskQueue>,
    carried_bytes_max: u64,
    sequence: u64,
    /// The committed summary, until what it has replaced is deleted.
    replacing: Option<(SummaryId, Position)>,
}

impl Summaries {
    /// Returns `None` outside a cluster.
    pub(super) fn new(context: &Context, tiering: &Arc<TaskQueue>) -> Option<Self> {
        Some(Self {
            wal: Arc::clone(context.wal.as_ref()?),
            storage: Arc::clone(context.partitions.remote_storage()?),
            env: context.env.clone(),
            registry: Arc::clone(&context.partitions),
            metadata: Arc::clone(&context.metadata),
            tiering: Arc::clone(tiering),
            carried_bytes_max: context.settings.wal().replay_bytes / CARRIED_PARTS,
            sequence: 0,
            replacing: None,
        })
    }

    /// Commits the term's first summary, and starts its write-ahead log. Every log must be open.
    /// Blocks.
    pub(super) fn begin_term(&mut self) -> io::Result<()> {
        // A change of the metadata now waits for the log, so the snapshot stays the latest.
        let snapshot = self.metadata.share_with(Arc::clone(&self.wal) as _)?;
        self.persist(|this| this.commit(Position::default(), &snapshot))?;
        self.wal.start()
    }

    /// Runs until the term ends.
    pub(super) fn run(mut self) {
        let _stop = StopOnDrop(Arc::clone(&self.wal));
        loop {
            self.delete_replaced();
            let Ok(is_due) = self.wal.queue.wait_for_summary(DELETION_INTERVAL) else { return };
            // Only the next term can restore an offline partition.
            let partitions = self.registry.open_partitions().into_iter();
            if let Some(failed) =
                partitions.filter(|it| it.is_offline()).find(|it| !it.is_retired())
            {
                return self.wal.leadership.step_down(&format!("{} is offline", failed.name()));
            }
            if (is_due || self.storage.has_deferred_deletions())
                && let Err(error) = self.persist(Self::summarize)
            {
                return self.wal.leadership.step_down(&format!("cannot write a summary: {error}"));
            }
        }
    }

    /// Repeats an attempt while its failure may pass.
    fn persist(&mut self, attempt: impl Fn(&mut Self) -> io::Result<()>) -> io::Result<()> {
        let clock = SystemClock::default();
        let deadline = clock.monotonic() + FAILING_MAX;
        loop {
            let Err(error) = attempt(self) else { return Ok(()) };
            let may_pass = is_store_error(&error) || is_resource_exhausted(&error);
            if !may_pass || self.wal.leadership.ended().is_requested() {
                return Err(error);
            }
            if clock.monotonic() >= deadline {
                self.wal.leadership.step_down(&format!("cannot write a summary: {error}"));
                return Err(error);
            }
            tracing::warn!(%error, "failed to write a summary of the write-ahead log; retrying");
            self.wal.queue.pause(RETRY_BACKOFF);
        }
    }

    fn summarize(&mut self) -> io::Result<()> {
        self.tier_largest().map_err(io::Error::other)?;
        let unused = self.storage.take_deferred_deletions();
        let position = self.wal.queue.position();
        let committed = self.metadata.snapshot().and_then(|it| self.commit(position, &it));
        if committed.is_err() {
            self.storage.defer_deletions(unused);
        } else if let Err(error) = self.storage.delete_now(&unused) {
            self.report_failed_deletion(&error);
            self.storage.defer_deletions(unused);
        }
        committed
    }

    /// Seals and uploads the largest untiered parts, until the others are small enough to carry.
    fn tier_largest(&self) -> Result<(), Deposed> {
        let with_size = |it: Arc<Partition>| (it.offsets().view.export_bytes(), it);
        let mut sized: Vec<_> =
            self.registry.open_partitions().into_iter().map(with_size).collect();
        sized.sort_unstable_by_key(|(bytes, _)| *bytes);
        let mut carried = 0;
        let is_carried = |(bytes, _): &(u64, _)| {
            carried += bytes;
            carried <= self.carried_bytes_max
        };
        let largest: Vec<_> = sized.into_iter().skip_while(is_carried).map(|(_, it)| it).collect();
        if largest.is_empty() {
            return Ok(());
        }
        for partition in &largest {
            if let Some(Err(error)) =
                partition.with_log(|it| it.roll_for_upload(self.env.clock.wall()))
            {
                partition.check_tier_error(&TierError::Disk(error));
            }
        }
        self.wal.flush(largest.clone())?;
        largest.into_iter().for_each(|partition| self.tiering.add(Task::Partition(partition)));
        self.tiering.wait_until_idle_for(UPLOAD_TIMEOUT);
        Ok(())
    }

    /// Writes and commits a summary that replaces the log up to `position`.
    fn commit(&mut self, position: Position, snapshot: &EncodedSnapshot) -> io::Result<()> {
        self.sequence += 1;
        let id = SummaryId { wal: self.wal.leadership.wal(), sequence: self.sequence };
        let writer = SummaryWriter::new(&self.storage, id, position.objects);
        let (files, registry, metadata) = (&*self.env.files, &*self.registry, &*self.metadata);
        let carried = SummarySource { files, registry, metadata }.write(writer, snapshot)?;
        self.wal.leadership.commit(id).map_err(io::Error::other)?;
        self.wal.queue.summarized(position, carried);
        self.storage.store.metrics.wal.summaries.increment();
        self.replacing = Some((id, position));
        Ok(())
    }

    fn delete_replaced(&mut self) {
        let Some((id, position)) = self.replacing else { return };
        match wal::delete_replaced(&self.storage.store, id, position.objects) {
            Ok(()) => self.replacing = None,
            Err(error) => self.report_failed_deletion(&error),
        }
    }

    fn report_failed_deletion(&self, error: &StoreError) {
        if !self.wal.leadership.ended().is_requested() {
            tracing::warn!(%error, "failed to delete unused objects; retrying");
        }
    }
}
