//! The thread that bounds a cluster's write-ahead log, by replacing it with summaries.
//!
//! The order of the steps is what makes a summary safe:
//!
//! 1. Take the objects that are no longer used, and fix the position in the log.
//! 2. Only then read the metadata and the logs. They hold everything before that position, and
//!    refer to none of those objects.
//! 3. Commit the summary in etcd, which fails if the term has ended.
//! 4. Only then delete, after a delay.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::replaced::{Replaced, ReplacedObjects};
use super::summary::SummarySource;
use super::tiering::{Task, TaskQueue};
use crate::broker::context::Context;
use crate::broker::dynamic_config::DynamicConfig;
use crate::broker::partition::Partition;
use crate::broker::registry::PartitionRegistry;
use crate::broker::wal::{Position, StopOnDrop, Wal};
use crate::env::{Clock, Env, SystemClock, is_resource_exhausted};
use crate::log::tiering::{LogOwner, TierError};
use crate::metadata::{EncodedSnapshot, MetadataStore};
use crate::observe::LogInterval;
use crate::storage::remote::wal::{SummaryId, SummaryWriter};
use crate::storage::remote::{RemoteStorage, is_store_error};

/// How often the partitions, the disk space and the due deletions are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a summary is written only to free space, in the store or on the disk.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(10);
/// The disk is short of space with less than one part in this many free, unless that is more than
/// `highwater.wal.replay.bytes`.
const FREE_PARTS: u64 = 8;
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
    dynamic_config: Arc<DynamicConfig>,
    replay_bytes: u64,
    sequence: u64,
    replaced: ReplacedObjects,
    deletion_warnings: LogInterval<60>,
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
            dynamic_config: Arc::clone(&context.dynamic_config),
            replay_bytes: context.settings.wal().replay_bytes,
            sequence: 0,
            replaced: ReplacedObjects::default(),
            deletion_warnings: LogInterval::new(),
        })
    }

    /// Commits the term's first summary, and starts its write-ahead log. Every log must be open.
    /// Blocks.
    pub(super) fn begin_term(&mut self) -> io::Result<()> {
        // A change of the metadata now waits for the log, so the snapshot stays the latest.
        let snapshot = self.metadata.share_with(Arc::clone(&self.wal) as _)?;
        self.persist(|this| this.commit(Position::default(), &snapshot, &mut Vec::new()))?;
        self.wal.start()
    }

    /// Runs until the term ends.
    pub(super) fn run(mut self) {
        let _stop = StopOnDrop(Arc::clone(&self.wal));
        let (clock, mut next_cleanup) = (SystemClock::default(), Duration::ZERO);
        loop {
            self.delete_replaced();
            let Ok(is_due) = self.wal.queue.wait_for_summary(CHECK_INTERVAL) else { return };
            // Only the next term can restore an offline partition.
            let partitions = self.registry.open_partitions();
            if let Some(failed) = partitions.iter().find(|it| it.is_offline() && !it.is_retired()) {
                return self.wal.incarnation.step_down(&format!("{} is offline", failed.name()));
            }
            let is_short_of_space = self.check_space();
            let is_cleanup = clock.monotonic() >= next_cleanup
                && (is_short_of_space || self.storage.has_deferred_deletions());
            if is_cleanup {
                next_cleanup = clock.monotonic() + CLEANUP_INTERVAL;
            }
            if (is_due || is_cleanup)
                && let Err(error) = self.persist(Self::summarize)
            {
                return self.wal.incarnation.step_down(&format!("cannot write a summary: {error}"));
            }
        }
    }

    /// While the disk is short of space, everything is uploaded and no local copy is kept.
    fn check_space(&self) -> bool {
        let mut directories = self.registry.directories().iter();
        let is_short = directories.any(|directory| {
            self.env.files.space(directory.path()).is_ok_and(|space| {
                space.usable_bytes < self.replay_bytes.min(space.total_bytes / FREE_PARTS)
            })
        });
        if is_short && !self.storage.is_short_of_space() {
            tracing::warn!("the log directory is nearly full; uploading all records early");
        }
        self.storage.set_short_of_space(is_short);
        is_short
    }

    /// Repeats an attempt while its failure may pass.
    fn persist(&mut self, attempt: impl Fn(&mut Self) -> io::Result<()>) -> io::Result<()> {
        let clock = SystemClock::default();
        let deadline = clock.monotonic() + FAILING_MAX;
        loop {
            let Err(error) = attempt(self) else { return Ok(()) };
            let may_pass = is_store_error(&error) || is_resource_exhausted(&error);
            if !may_pass || self.wal.incarnation.ended().is_requested() {
                return Err(error);
            }
            if clock.monotonic() >= deadline {
                self.wal.incarnation.step_down(&format!("cannot write a summary: {error}"));
                return Err(error);
            }
            tracing::warn!(%error, "failed to write a summary of the write-ahead log; retrying");
            self.wal.queue.pause(RETRY_BACKOFF);
        }
    }

    fn summarize(&mut self) -> io::Result<()> {
        self.tier_largest()?;
        let mut unused = self.storage.take_deferred_deletions();
        let position = self.wal.queue.position();
        let snapshot = self.metadata.snapshot();
        let committed = snapshot.and_then(|it| self.commit(position, &it, &mut unused));
        self.storage.defer_deletions(unused);
        committed
    }

    /// Seals and uploads the largest untiered parts, until the others are small enough to carry.
    /// Fails if the disk is too full for that, so that another broker takes over.
    fn tier_largest(&self) -> io::Result<()> {
        let is_short_of_space = self.storage.is_short_of_space();
        let carried_max = if is_short_of_space { 0 } else { self.replay_bytes / CARRIED_PARTS };
        let with_size = |it: Arc<Partition>| (it.offsets().view.export_bytes(), it);
        let mut sized: Vec<_> =
            self.registry.open_partitions().into_iter().map(with_size).collect();
        sized.sort_unstable_by_key(|(bytes, _)| *bytes);
        let mut carried = 0;
        let is_carried = |(bytes, _): &(u64, _)| {
            carried += bytes;
            carried <= carried_max
        };
        if is_short_of_space {
            // A pass drops the segments that are uploaded already.
            sized.iter().for_each(|(_, it)| self.tiering.add(Task::Partition(Arc::clone(it))));
        }
        let largest: Vec<_> = sized.into_iter().skip_while(is_carried).map(|(_, it)| it).collect();
        if largest.is_empty() {
            return Ok(());
        }
        let mut result = Ok(());
        for partition in &largest {
            match partition.with_log(|it| it.roll_for_upload(self.env.clock.wall())) {
                Some(Err(error)) if is_short_of_space && is_resource_exhausted(&error) => {
                    result = Err(error);
                }
                Some(Err(error)) => partition.check_tier_error(&TierError::Disk(error)),
                Some(Ok(_)) | None => {}
            }
        }
        self.wal.flush(largest.clone()).map_err(io::Error::other)?;
        largest.into_iter().for_each(|partition| self.tiering.add(Task::Partition(partition)));
        self.tiering.wait_until_idle_for(UPLOAD_TIMEOUT);
        result
    }

    /// Writes and commits a summary that replaces the log up to `position`. Takes the `unused`
    /// segments if it succeeds.
    fn commit(
        &mut self,
        position: Position,
        snapshot: &EncodedSnapshot,
        unused: &mut Vec<String>,
    ) -> io::Result<()> {
        self.sequence += 1;
        let id = SummaryId { wal: self.wal.incarnation.wal(), sequence: self.sequence };
        let writer = SummaryWriter::new(&self.storage, id, position.objects);
        let (files, registry, metadata) = (&*self.env.files, &*self.registry, &*self.metadata);
        let carried = SummarySource { files, registry, metadata }.write(writer, snapshot)?;
        self.wal.incarnation.commit(id).map_err(io::Error::other)?;
        self.wal.queue.summarized(position, carried);
        self.storage.store.metrics.wal.summaries.increment();
        self.replaced.push(Replaced {
            summary: id,
            next_object: position.objects,
            segments: std::mem::take(unused),
            committed_at: self.env.clock.monotonic(),
        });
        Ok(())
    }

    fn delete_replaced(&mut self) {
        let delay_ms = self.dynamic_config.get().topic_defaults.file_delete_delay_ms;
        let (now, delay) =
            (self.env.clock.monotonic(), Duration::from_millis(delay_ms.unsigned_abs()));
        if let Err(error) = self.replaced.delete_due(&self.storage, now, delay)
            && !self.wal.incarnation.ended().is_requested()
            && self.deletion_warnings.is_due(now.as_secs())
        {
            tracing::warn!(%error, "failed to delete unused objects; retrying");
        }
    }
}
