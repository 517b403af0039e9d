//! The metadata log of a cluster: a chain of objects in the store, whose newest entry etcd names
//! (`docs/internals/decisions/27-cluster.md`). Everything here blocks.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use highwater_env::Env;
use highwater_observe::warn;
use highwater_storage::remote::wal::{Entry, EntryId};
use highwater_storage::remote::{Store, StoreError, is_store_error};
use highwater_types::Timestamp;
use parking_lot::Mutex;

use super::apply::Replay;
use super::cluster_version;
use super::etcd::{Deposed, EtcdError, Incarnation, Kept, Urgency};
use super::image::Image;
use super::log::{BatchWriter, encode_snapshot, replay_snapshot};
use super::producer_ids::{allocated_below, next_after_restore};
use super::schema_ids::gap_record;

/// At least every entry whose sequence number is a multiple of this has a snapshot.
const SNAPSHOT_INTERVAL: u64 = 64;
/// A broker that falls behind by more entries than this joins again.
const ENTRIES_KEPT: u64 = 1_024;
/// A broker that cannot use the store for this long leaves the cluster.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// One broker's access to the log. Any error ends its incarnation.
#[derive(Debug)]
pub struct SharedLog {
    pub(crate) incarnation: Arc<Incarnation>,
    store: Arc<Store>,
    env: Env,
    /// The threads of this broker that hold the lock in etcd.
    lock_holders: Mutex<usize>,
    /// The threads that are in [`Self::urgently`]. They may be waiting behind any other.
    urgent_waiters: AtomicUsize,
    /// The head when the lock was taken, or the last entry that this broker has appended since. An
    /// error if etcd has refused the lock.
    locked_head: Mutex<Result<EntryId, EtcdError>>,
    /// The entries below this sequence number await their deletion; 0 if none do.
    deletable_below: AtomicU64,
    last_applied: LastApplied,
    /// Held between the validation of a change of topics or brokers and its write.
    pub(super) exclusive: Mutex<()>,
}

/// The newest image that a process has had, with its entry. It outlasts an incarnation, so that the
/// next one can replace the entries that the store has lost.
#[derive(Clone, Debug, Default)]
pub struct LastApplied(Arc<Mutex<Option<Applied>>>);

#[derive(Clone, Debug)]
struct Applied {
    entry: EntryId,
    image: Arc<Image>,
}

/// A share in the lock in etcd.
#[derive(Debug)]
pub(super) struct SharedLock<'a>(&'a SharedLog);

impl SharedLog {
    pub fn open(
        env: &Env,
        incarnation: Arc<Incarnation>,
        store: Arc<Store>,
        cluster_id: &str,
        last_applied: LastApplied,
    ) -> io::Result<(Self, Image)> {
        let log = Self {
            incarnation,
            store,
            env: env.clone(),
            lock_holders: Mutex::default(),
            urgent_waiters: AtomicUsize::new(0),
            locked_head: Mutex::new(Ok(EntryId::default())),
            deletable_below: AtomicU64::new(0),
            last_applied,
            exclusive: Mutex::default(),
        };
        log.wait_for_newer_entry().map_err(io::Error::other)?;
        log.commit_unfinished()?;
        let head = log.incarnation.head();
        let known = log.last_applied.0.lock().clone();
        let image = match read_image(&log.store, head, cluster_id) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData && known.is_some() => {
                let image = read_image_after(known, &log.store, head, cluster_id)?;
                warn!(%error, "the metadata log is damaged; writing it again from memory");
                image
            }
            read => read?,
        };
        log.incarnation.set_applied(head);
        Ok((log, image))
    }

    /// Must follow the publication of `image`.
    pub(super) fn set_applied(&self, entry: EntryId, image: Arc<Image>) {
        *self.last_applied.0.lock() = Some(Applied { entry, image });
        self.incarnation.set_applied(entry);
    }

    /// Waits for an entry that was written after this broker has appeared, if another one runs. A
    /// copy of the store lacks that entry, so a broker that was given one cannot read the image.
    fn wait_for_newer_entry(&self) -> Result<(), Deposed> {
        let incarnation = &self.incarnation;
        let mut members = self.incarnation.members();
        loop {
            members.mark_unchanged();
            let view = incarnation.view()?;
            let head = incarnation.head();
            let has_joined =
                view.members.values().any(|member| view.wal(member.wal).summary.is_some());
            if !has_joined || head.sequence > incarnation.wal().term {
                return Ok(());
            }
            incarnation.set_applied(head);
            incarnation.wait_for_change(&mut members)?;
        }
    }

    /// True if a broker waits in [`Self::open`] for the next entry.
    pub(super) fn is_entry_awaited(&self) -> bool {
        let members = self.incarnation.members();
        let applied = self.incarnation.applied();
        members.borrow().values().any(|member| member.wal.term >= applied.sequence)
    }

    /// Commits an entry that directly follows the head. Either its writer has not got that far, and
    /// the swap is as good as its own, or etcd was restored from a backup that lacks only this one.
    fn commit_unfinished(&self) -> io::Result<()> {
        let listed = Entry::list(&self.store)?;
        let after = |head: EntryId| listed.iter().filter(move |id| id.sequence > head.sequence);
        if after(self.incarnation.head()).next().is_none() {
            return Ok(());
        }
        let _lock = self.lock();
        let head = self.incarnation.head();
        if let [&only] = after(head).collect::<Vec<_>>()[..]
            && Entry::read(&self.store, only)?.previous == head
        {
            // If the entry raises the version, etcd gets it with this broker's registration.
            let version = self.incarnation.cluster_version();
            self.incarnation.advance_head(head, only, version).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// If the incarnation has ended or etcd is full, this returns without the lock, and every
    /// append fails.
    pub(super) fn lock(&self) -> SharedLock<'_> {
        let mut holders = self.lock_holders.lock();
        if *holders == 0 {
            let urgency = || match self.urgent_waiters.load(Ordering::Relaxed) {
                0 => Urgency::Ordinary,
                _ => Urgency::Urgent,
            };
            let locked = self.incarnation.lock(urgency).unwrap_or(Ok(()));
            *self.locked_head.lock() = locked.map(|()| self.incarnation.head());
        }
        *holders += 1;
        SharedLock(self)
    }

    /// Runs `lock`, during which this broker has little patience with another that holds the lock.
    pub(super) fn urgently<T>(&self, lock: impl FnOnce() -> T) -> T {
        self.urgent_waiters.fetch_add(1, Ordering::Relaxed);
        let locked = lock();
        self.urgent_waiters.fetch_sub(1, Ordering::Relaxed);
        locked
    }

    /// Fails if the image has a change that another broker made while this one believed that it had
    /// the lock. What was validated before that change may no longer hold, and the swap of the head
    /// would not notice.
    pub(super) fn check_undisturbed(&self) -> io::Result<()> {
        let locked_head = self.locked_head.lock().clone().map_err(io::Error::other)?;
        if self.incarnation.applied() != locked_head {
            return Err(io::Error::other(
                self.fail(&"another broker has changed it at the same time"),
            ));
        }
        Ok(())
    }

    /// Returns the committed entries that the image lacks, oldest first.
    pub(super) fn unapplied(&self) -> Result<Vec<(EntryId, Entry)>, Deposed> {
        let applied = self.incarnation.applied();
        let mut next = self.incarnation.head();
        let mut entries = Vec::new();
        while next.sequence > applied.sequence {
            let entry = Entry {
                snapshot: None,
                ..self.retry_transient(|| Entry::read(&self.store, next))?
            };
            let id = std::mem::replace(&mut next, entry.previous);
            entries.push((id, entry));
        }
        if next != applied {
            return Err(self.fail(&format_args!("{applied} is no longer part of it")));
        }
        entries.reverse();
        Ok(entries)
    }

    /// Commits the batches that turn `old` into `new`. The caller must then publish `new`.
    pub(super) fn append(
        &self,
        [old, new]: [&Image; 2],
        batches: &BatchWriter,
    ) -> Result<EntryId, Deposed> {
        let previous = self.incarnation.applied();
        let id = EntryId { sequence: previous.sequence + 1, random: self.env.random.next_u64() };
        // A joining broker then needs no earlier entry, of which one may be damaged.
        let has_snapshot = id.sequence.is_multiple_of(SNAPSHOT_INTERVAL) || self.is_entry_awaited();
        let entry = Entry {
            previous,
            changes: Some((old.end_offset..new.end_offset, batches.bytes().into())),
            snapshot: has_snapshot.then(|| (new.end_offset, snapshot(new, self.env.clock.wall()))),
        };
        self.retry_transient(|| Ok(entry.write(&self.store, id)?))?;
        self.incarnation.advance_head(previous, id, cluster_version::of(new))?;
        *self.locked_head.lock() = Ok(id);
        if has_snapshot {
            self.deletable_below.store(id.sequence.saturating_sub(ENTRIES_KEPT), Ordering::Relaxed);
        }
        Ok(id)
    }

    /// Deletes the entries that a snapshot of this broker has made unnecessary.
    pub(super) fn delete_old_entries(&self) -> Result<(), StoreError> {
        let first_kept = self.deletable_below.swap(0, Ordering::Relaxed);
        if first_kept == 0 {
            return Ok(());
        }
        if !matches!(self.incarnation.kept_for_export(), Ok(Kept::Nothing | Kept::Segments)) {
            self.deletable_below.fetch_max(first_kept, Ordering::Relaxed);
            return Ok(());
        }
        Entry::delete_below(&self.store, first_kept).inspect_err(|_| {
            self.deletable_below.fetch_max(first_kept, Ordering::Relaxed);
        })
    }

    pub(super) fn fail(&self, cause: &dyn std::fmt::Display) -> Deposed {
        self.incarnation.step_down(&format_args!("cannot use the metadata log: {cause}"));
        Deposed
    }

    fn retry_transient<T>(&self, request: impl Fn() -> io::Result<T>) -> Result<T, Deposed> {
        let clock = self.incarnation.clock();
        let deadline = clock.monotonic() + STALL_TIMEOUT;
        self.incarnation.pause(Duration::ZERO)?;
        loop {
            match request() {
                Ok(value) => return Ok(value),
                Err(error) if is_store_error(&error) && clock.monotonic() < deadline => {
                    self.incarnation.pause(RETRY_BACKOFF)?;
                }
                Err(error) => return Err(self.fail(&error)),
            }
        }
    }
}

impl Drop for SharedLock<'_> {
    fn drop(&mut self) {
        let mut holders = self.0.lock_holders.lock();
        *holders -= 1;
        if *holders == 0 {
            // The lock also ends with the lease.
            let _ = self.0.incarnation.unlock();
        }
    }
}

/// Stores the first entry of a new log. It counts once etcd names it.
pub fn write_first(env: &Env, store: &Store, image: &Image) -> io::Result<EntryId> {
    let id = EntryId { sequence: 1, random: env.random.next_u64() };
    let snapshot = Some((image.end_offset, snapshot(image, env.clock.wall())));
    Entry { snapshot, ..Entry::default() }.write(store, id)?;
    Ok(id)
}

/// Stores an entry after `head`, whose state is `image`, that skips the producer and schema ids
/// which a lost later state may have issued. It counts once etcd names it.
pub fn skip_ids(env: &Env, store: &Store, head: EntryId, image: &Image) -> io::Result<EntryId> {
    let random = env.random.as_ref();
    let records = vec![allocated_below(next_after_restore(image, random)), gap_record(random)];
    let mut batches = BatchWriter::new(image.end_offset, Entry::EPOCH, env.clock.wall());
    batches.change(records, image.metadata_version());
    let changes = Some((image.end_offset..batches.next_offset(), batches.bytes().into()));
    let id = EntryId { sequence: head.sequence + 1, random: env.random.next_u64() };
    Entry { previous: head, changes, snapshot: None }.write(store, id)?;
    Ok(id)
}

/// Reads the image as of the entry `head`.
pub fn read_image(store: &Store, head: EntryId, cluster_id: &str) -> io::Result<Image> {
    read_image_after(None, store, head, cluster_id)
}

/// Reads no entry up to the `known` one, if that is an ancestor of `head`.
fn read_image_after(
    known: Option<Applied>,
    store: &Store,
    head: EntryId,
    cluster_id: &str,
) -> io::Result<Image> {
    let invalid = |reason: &dyn std::fmt::Display| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("cannot read the metadata at {head}: {reason}"),
        )
    };
    let mut later = Vec::new();
    let mut next = head;
    let (mut end, mut replay) = loop {
        if let Some(Applied { image, .. }) = known.as_ref().filter(|known| known.entry == next) {
            break (image.end_offset, Replay::new(Image::clone(image)));
        }
        let entry = Entry::read(store, next)?;
        if let Some((end, snapshot)) = entry.snapshot {
            let empty = Image { cluster_id: cluster_id.to_owned(), ..Image::default() };
            let mut replay = Replay::new(empty);
            replay_snapshot(&snapshot, &mut replay).map_err(|error| invalid(&error))?;
            break (end, replay);
        }
        later.extend(entry.changes);
        next = entry.previous;
    };
    for (offsets, batches) in later.into_iter().rev() {
        super::log::replay_batches(&batches, end..offsets.end, &mut replay)
            .map_err(|error| invalid(&error))?;
        end = offsets.end;
    }
    replay.finish(end).map_err(|error| invalid(&error))
}

pub fn snapshot(image: &Image, now: Timestamp) -> Vec<u8> {
    encode_snapshot(image, Entry::EPOCH, now, now)
}
