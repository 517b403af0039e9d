//! The metadata store of a broker in a cluster. It has no local log: it appends to the shared one,
//! and applies what the other brokers append.

use std::io;
use std::sync::OnceLock;

use highwater_env::Mistake;
use highwater_storage::remote::wal::Entry;
use parking_lot::{Mutex, MutexGuard};

use super::{ImageListener, MetadataStore, Writer};
use crate::apply::Replay;
use crate::change::MetadataError;
use crate::etcd::Deposed;
use crate::image::Image;
use crate::lifecycle::Node;
use crate::log::replay_batches;
use crate::open::OpenMetadata;
use crate::records::MetadataRecord;
use crate::shared_log::{SharedLock, SharedLog};
use crate::transitions;

pub(super) struct Sharing {
    pub(super) log: SharedLog,
    on_remote_change: OnceLock<ImageListener>,
}

/// See [`MetadataStore::lock_changes`]. The fields are dropped in this order.
#[derive(Debug)]
pub struct ChangeLock<'a> {
    _shared: Option<SharedLock<'a>>,
    _exclusive: Option<MutexGuard<'a, ()>>,
    _local: Option<MutexGuard<'a, ()>>,
}

impl MetadataStore {
    /// The broker is not registered until [`Self::register`].
    pub fn in_cluster(args: OpenMetadata, log: SharedLog, image: Image) -> Self {
        // The metadata names no local directory, because that is only a cache.
        let node = Node { log_directories: Vec::new(), ..args.node() };
        let shared = Some(Sharing { log, on_remote_change: OnceLock::new() });
        let broker_epoch = image.end_offset.get();
        Self { shared, ..Self::new(args, node, image, broker_epoch, Entry::EPOCH, None) }
    }

    /// True in a broker of a cluster, and false in a command that only uses a cluster's store.
    pub fn is_shared(&self) -> bool {
        self.shared.is_some()
    }

    /// Keeps the metadata from changing between the validation of a request and its write. In a
    /// cluster this excludes the other brokers too, and brings the image up to date. Blocks.
    pub fn lock_changes<'a>(&'a self, local: &'a Mutex<()>) -> ChangeLock<'a> {
        let _local = Some(local.lock());
        ChangeLock { _local, ..self.lock_cluster() }
    }

    /// Appends the records that `plan` derives from the current image, if there are any. For a
    /// change that partitions wait for. Blocks.
    pub fn change_leaders(
        &self,
        plan: impl FnOnce(&Image) -> Vec<MetadataRecord>,
    ) -> Result<(), MetadataError> {
        let _lock = self.shared.as_ref().map(|shared| shared.log.urgently(|| self.lock_cluster()));
        let records = plan(&self.image());
        self.append(records)
    }

    /// Fences the brokers that have lost their leases. Blocks.
    pub fn fence_abandoned(&self) -> io::Result<()> {
        let Some(Sharing { log: SharedLog { incarnation, .. }, .. }) = &self.shared else {
            return Ok(());
        };
        // The image comes first: a broker opens its write-ahead log before it registers.
        let image = self.image();
        let view = incarnation.view().map_err(io::Error::other)?;
        let mut closed: Vec<_> =
            view.abandoned_wals().filter(|wal| *wal != incarnation.wal()).collect();
        if Mistake::LeaveUnregisteredWalsOpen.is_planted() {
            closed.retain(|wal| image.brokers.values().any(|broker| broker.wal() == *wal));
        }
        closed.iter().try_for_each(|wal| incarnation.close_wal(*wal)).map_err(io::Error::other)?;
        let registered =
            image.brokers.values().filter(|broker| !broker.fenced).map(|broker| broker.wal());
        closed.extend(registered.filter(|wal| !view.wal(*wal).is_open));
        if closed.is_empty() {
            return Ok(());
        }
        self.change_leaders(|image| transitions::fence(image, &closed)).map_err(io::Error::other)
    }

    /// On the controller, appends the entry that joining brokers wait for. Blocks.
    pub fn admit_joining(&self) -> io::Result<()> {
        let is_due = |image: &Image| {
            image.controller() == Some(self.node.id)
                && self.shared.as_ref().is_some_and(|shared| shared.log.is_entry_awaited())
        };
        if !is_due(&self.image()) {
            return Ok(());
        }
        let _lock = self.lock_cluster();
        let records = Vec::from_iter(is_due(&self.image()).then_some(MetadataRecord::NoOp));
        self.append(records).map_err(io::Error::other)
    }

    /// Fences the previous incarnation with this node id, and registers this one. Blocks.
    pub fn register(&self) -> io::Result<()> {
        let Some(Sharing { log: SharedLog { incarnation, .. }, .. }) = &self.shared else {
            return Ok(());
        };
        let _lock = self.lock_cluster();
        let image = self.image();
        let predecessor =
            image.broker(self.node.id).filter(|broker| !broker.fenced).map(|broker| broker.wal());
        predecessor.map_or(Ok(()), |wal| incarnation.close_wal(wal)).map_err(io::Error::other)?;
        self.append(transitions::register(&image, &self.node, incarnation.wal()))
            .map_err(io::Error::other)
    }

    /// Applies every change that was committed before the call. Blocks.
    pub fn refresh(&self) -> Result<(), Deposed> {
        self.shared.as_ref().map_or(Ok(()), |shared| shared.log.incarnation.confirm_blocking())?;
        self.catch_up()
    }

    /// Applies the changes up to the newest that this broker has heard of. Blocks.
    pub fn catch_up(&self) -> Result<(), Deposed> {
        self.shared
            .as_ref()
            .map_or(Ok(()), |shared| self.apply_remote(shared, &mut self.writer.lock()))
    }

    /// Deletes the entries of the shared log that are no longer needed. Blocks.
    pub fn delete_old_entries(&self) -> io::Result<()> {
        Ok(self.shared.as_ref().map_or(Ok(()), |shared| shared.log.delete_old_entries())?)
    }

    /// As [`Self::subscribe`], only for the changes of other brokers, and after the listeners.
    pub fn on_remote_change(&self, listener: ImageListener) {
        if let Some(shared) = &self.shared {
            shared.on_remote_change.get_or_init(|| listener);
        }
    }

    /// Takes the lock in etcd and catches up. A failure also fails the next append.
    pub(super) fn lock_shared(&self) -> Option<SharedLock<'_>> {
        let lock = self.shared.as_ref()?.log.lock();
        let _ = self.catch_up();
        Some(lock)
    }

    fn lock_cluster(&self) -> ChangeLock<'_> {
        let _exclusive = self.shared.as_ref().map(|shared| shared.log.exclusive.lock());
        ChangeLock { _shared: self.lock_shared(), _exclusive, _local: None }
    }

    /// Each entry is published by itself, so that a deleted topic is removed from the disk before a
    /// new one of the same name appears.
    fn apply_remote(&self, shared: &Sharing, writer: &mut Writer) -> Result<(), Deposed> {
        for (id, entry) in shared.log.unapplied()? {
            let old = self.image();
            let (offsets, batches) = entry.changes.unwrap_or_default();
            let mut replay =
                Replay::with_spares(old.as_ref().clone(), std::mem::take(&mut writer.spares));
            replay_batches(&batches, old.end_offset..offsets.end, &mut replay)
                .map_err(|reason| shared.log.fail(&reason))?;
            let builder = replay.into_builder();
            let changed = builder.changed_keys();
            let built = builder.finish_with_spares(offsets.end);
            let (new, spares) = built.map_err(|reason| shared.log.fail(&reason))?;
            writer.spares = spares;
            shared.log.incarnation.begin_publishing(id);
            let new = self.publish(&old, new, changed);
            if let Some(listener) = shared.on_remote_change.get() {
                listener(&old, &new);
            }
            shared.log.set_applied(id, new);
        }
        Ok(())
    }
}

/// A snapshot in Kafka's format.
#[derive(Debug)]
pub struct EncodedSnapshot {
    pub end: highwater_types::Offset,
    pub epoch: highwater_types::LeaderEpoch,
    pub bytes: Vec<u8>,
}

impl MetadataStore {
    /// For the migration of a single node to a cluster.
    pub fn snapshot(&self) -> EncodedSnapshot {
        let image = self.image();
        let epoch = self.leader_epoch;
        let now = self.env.clock.wall();
        let bytes = crate::log::encode_snapshot(&image, epoch, now, now);
        EncodedSnapshot { end: image.end_offset, epoch, bytes }
    }
}
