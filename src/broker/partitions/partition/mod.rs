//! An open partition (Kafka's `Partition`): its log, the offsets that consumers see, and the
//! requests that wait on them.
//!
//! - `append`: appends, transaction verification and transaction markers.
//! - `follower`: the changes that only the mirror makes to a read-only topic.
//! - `offsets`: the high watermark, the last stable offset and the synced offset.
//! - `sync`: sync work, the responses that wait for it, and the list of durable segments.
//! - `journal`: appends that the write-ahead journal makes durable.
//! - `wal`: appends that the write-ahead log of a cluster makes durable.
//! - `purgatory`: the fetches and fetch sessions that wait for data.
//! - `delay`: the records that a delay topic still hides.
//! - `holds`: the records that scheduled delivery keeps from being deleted.
//! - `firing_leases`: the fencing tokens and holds of a cluster's schedule partitions.
//! - `state`: whether the partition accepts appends.
//! - `idle`, `cleaning_state`: idle logs, and the cleaner's state.
//! - `tiering`: the state of tiered storage.
//! - `topic`: the partition slots and config of one topic.
//!
//! # Locking
//! - `appender`, the partition's lock, guards the log. It is held for one append (a write to the
//!   page cache, which takes microseconds), to take or complete sync work, and for retention. It is
//!   never held across an await or by a sync thread during an fsync. Switching threads would cost
//!   far more than this lock.
//! - `sync_lock` is held during an fsync of the log's files, and is taken before `appender`.
//! - The log view and the offsets are published, and read without the lock.
//! - Sync waiters and delayed fetches are in short lists with their own locks. A waiter registers,
//!   checks its condition again, and only then waits.

mod append;
mod cleaning_state;
mod delay;
mod firing_leases;
mod follower;
mod holds;
mod idle;
mod index_queries;
mod journal;
mod offsets;
mod purgatory;
mod state;
mod sync;
mod tiering;
mod topic;
mod wal;

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::{ArcSwap, Guard};
use highwater_log::{Log, LogView};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicPartition};
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;

pub use self::append::{PartitionAppendError, SyncNeed};
pub(crate) use self::cleaning_state::CleaningState;
use self::delay::DelayQueue;
pub use self::firing_leases::FiringToken;
use self::holds::Holds;
pub use self::holds::{Hold, HoldReason, ScheduleProgress};
use self::journal::JournalState;
pub(crate) use self::journal::{JournaledAppends, WRITE_BACK_BYTES};
pub use self::offsets::OffsetSnapshot;
pub use self::purgatory::{
    Competitors, DelayedFetch, FetchPurgatory, SessionChanges, Watch, Watcher,
};
pub use self::state::DAMAGE_REMEDY;
use self::state::{AtomicState, State};
pub(crate) use self::sync::SyncLane;
pub use self::sync::{SyncWaiter, TakenSync};
use self::tiering::TieringState;
pub use self::topic::TopicPolicy;
pub(crate) use self::topic::{Slot, SlotState, TopicPartitions};
use self::wal::LoggedRange;
pub use self::wal::UnloggedChanges;
use crate::internal_topics::is_internal;
use crate::log_dir::LogDir;
use crate::log_dir::open_logs::ListKey;
use crate::traffic::{Sampled, Traffic};

/// A partition whose log is open.
#[derive(Debug)]
pub struct Partition {
    this: Weak<Partition>,
    topic: Arc<TopicPartitions>,
    slot: Arc<Slot>,
    /// Replaced, under the partition's lock, when the partition moves.
    directory: ArcSwap<LogDir>,
    leader_epoch: AtomicI32,
    /// The leader epoch for which the log is prepared, so that an append only writes to the page
    /// cache. Initially below every epoch.
    prepared_epoch: AtomicI32,
    appender: Mutex<Appender>,
    /// Locked only to clone or replace the pointer. `ArcSwap` would make every append visit all
    /// threads that have ever read one.
    view: RwLock<Arc<LogView>>,
    high_watermark: AtomicI64,
    synced_offset: AtomicI64,
    /// Bytes below the high watermark that were appended since the log was opened. Each increase is
    /// credited to the delayed fetches.
    visible_bytes: AtomicU64,
    /// Bytes that consumers have read since the log was opened.
    read_bytes: AtomicU64,
    sampled: Sampled,
    last_stable_offset: AtomicI64,
    pub(crate) sync_lane: SyncLane,
    sync_lock: Mutex<()>,
    /// Set while the partition is in its directory's sync queue, so that it is queued only once.
    queued: AtomicBool,
    /// How often the current sync has been deferred for lack of file descriptors or disk space.
    sync_retries: AtomicU32,
    pub(crate) open_logs_key: ListKey,
    state: AtomicState,
    /// A read may have opened files since the last idle check.
    was_read: AtomicBool,
    cleaning: CleaningState,
    sync_waiters: Mutex<Vec<(Offset, Arc<SyncWaiter>)>>,
    /// The wall time at which this broker took the log over from another; 0 if it has not.
    adopted_at_ms: AtomicI64,
    /// Set once the topic has had a delay.
    delay: OnceLock<Arc<DelayQueue>>,
    /// Set once the partition has been the source or the target of scheduled records.
    holds: OnceLock<watch::Sender<Holds>>,
    /// Set once the log has been tiered.
    tiering: OnceLock<Box<TieringState>>,
}

highwater_env::thread_safe! { Partition {
    this, topic, slot, directory, leader_epoch, prepared_epoch, appender, view, high_watermark,
    synced_offset, visible_bytes, read_bytes, last_stable_offset, sync_lane, sync_lock, queued,
    sync_retries, open_logs_key, state, was_read, cleaning, sync_waiters, adopted_at_ms, delay, holds,
    tiering, sampled,
}}

/// The state guarded by the partition's lock.
#[derive(Debug)]
pub struct Appender {
    pub log: Log,
    /// Bytes appended since the log was opened.
    appended_bytes: u64,
    /// The value of `appended_bytes` when sync work was last taken.
    sync_taken_bytes: u64,
    idle_check_bytes: u64,
    /// The log has had no append since it was opened or last released its files.
    is_idle: bool,
    /// A sync has been requested so that the log can close its files, and has not begun.
    awaits_closing_sync: bool,
    /// Retention has more to delete after the next sync.
    retention_waits: bool,
    journal: JournalState,
    logged: LoggedRange,
}

impl Partition {
    /// Wraps a log that was just opened and is fully synced. `cleaned_to` is its entry in the
    /// cleaner checkpoint.
    pub fn new(
        topic: Arc<TopicPartitions>,
        slot: Arc<Slot>,
        directory: Arc<LogDir>,
        leader_epoch: LeaderEpoch,
        log: Log,
        cleaned_to: Option<Offset>,
    ) -> Arc<Self> {
        let view = Arc::clone(log.view());
        let end_offset = view.log_end;
        let last_stable_offset = view.first_open.unwrap_or(end_offset);
        let is_internal = is_internal(topic.name.as_str());
        let sync_lane = if is_internal { SyncLane::Coordinators } else { SyncLane::Clients };
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            topic,
            slot,
            directory: ArcSwap::new(directory),
            leader_epoch: AtomicI32::new(leader_epoch.get()),
            prepared_epoch: AtomicI32::new(i32::MIN),
            appender: Mutex::new(Appender {
                log,
                appended_bytes: 0,
                sync_taken_bytes: 0,
                idle_check_bytes: 0,
                is_idle: true,
                awaits_closing_sync: false,
                retention_waits: false,
                journal: JournalState::new(end_offset),
                logged: LoggedRange::of(&view),
            }),
            view: RwLock::new(view),
            high_watermark: AtomicI64::new(end_offset.get()),
            synced_offset: AtomicI64::new(end_offset.get()),
            visible_bytes: AtomicU64::new(0),
            read_bytes: AtomicU64::new(0),
            sampled: Sampled::new(Traffic { count: end_offset.get(), ..Traffic::default() }),
            last_stable_offset: AtomicI64::new(last_stable_offset.get()),
            sync_lane,
            sync_lock: Mutex::new(()),
            queued: AtomicBool::new(false),
            sync_retries: AtomicU32::new(0),
            open_logs_key: ListKey::default(),
            state: AtomicState::default(),
            was_read: AtomicBool::new(false),
            cleaning: CleaningState::new(cleaned_to),
            sync_waiters: Mutex::new(Vec::new()),
            delay: OnceLock::new(),
            adopted_at_ms: AtomicI64::new(0),
            holds: OnceLock::new(),
            tiering: OnceLock::new(),
        })
    }

    pub fn count_read(&self, bytes: usize) {
        self.read_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The bytes that were written and read since the log was opened.
    pub fn traffic_bytes(&self) -> u64 {
        self.visible_bytes.load(Ordering::Relaxed) + self.read_bytes.load(Ordering::Relaxed)
    }

    /// What was written and read since the previous call, or since the log was opened.
    pub fn take_traffic(&self) -> Traffic {
        self.sampled.advance(Traffic {
            bytes_in: self.visible_bytes.load(Ordering::Relaxed).cast_signed(),
            bytes_out: self.read_bytes.load(Ordering::Relaxed).cast_signed(),
            count: self.high_watermark.load(Ordering::Relaxed),
        })
    }

    pub fn topic(&self) -> &Arc<TopicPartitions> {
        &self.topic
    }

    pub fn index(&self) -> PartitionIndex {
        self.slot.index
    }

    pub fn name(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.name.clone(), partition: self.index() }
    }

    /// Returns the log directory that stores the partition. Hold the guard only briefly.
    pub fn directory(&self) -> Guard<Arc<LogDir>> {
        self.directory.load()
    }

    /// Returns the partition's own directory. A move or the deletion of the topic changes it.
    pub fn path(&self) -> PathBuf {
        self.directory().path_of(&self.name())
    }

    pub fn slot(&self) -> &Slot {
        &self.slot
    }

    /// Completes a move: the log is now in `to`, and fully synced there. Requires the partition's
    /// lock.
    pub fn moved(self: &Arc<Self>, appender: &mut Appender, to: &Arc<LogDir>) {
        self.directory().mark_changed();
        self.directory().unlist_moved_log(self.topic.id, &self.name());
        self.change_directory(to);
        self.list_segments(appender);
        appender.sync_taken_bytes = appender.appended_bytes;
        let end_offset = appender.log.recovery_point();
        appender.journal.is_new_log = false;
        appender.journal.log_sync_taken(end_offset);
        let visible = self.visible_at(appender, end_offset);
        self.advance_synced_offset(end_offset, visible, appender.appended_bytes);
    }

    /// Assigns the partition to another log directory, regardless of the state of its log there.
    /// Requires the partition's lock.
    pub fn change_directory(&self, to: &Arc<LogDir>) {
        self.directory.store(Arc::clone(to));
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch::new(self.leader_epoch.load(Ordering::Acquire))
    }

    /// Updates the leader epoch, and wakes all delayed fetches if it has changed.
    pub fn set_leader_epoch(&self, epoch: LeaderEpoch) {
        if self.leader_epoch.swap(epoch.get(), Ordering::AcqRel) != epoch.get() {
            self.purgatory().wake_all();
        }
    }

    /// Returns true once the topic has been deleted or the broker has closed the partition.
    pub fn is_retired(&self) -> bool {
        matches!(self.state.get(), State::Retired | State::Released | State::RetiredBroken)
    }

    /// Returns true once this broker has begun to give up the partition. Appends then fail as
    /// [`PartitionAppendError::NotLeader`]. It is retired once the earlier ones are durable.
    pub fn is_released(&self) -> bool {
        matches!(self.state.get(), State::Releasing | State::Released)
    }

    /// Returns true if the log directory or the partition's own files are no longer writable.
    pub fn is_offline(&self) -> bool {
        matches!(self.state.get(), State::Broken | State::RetiredBroken)
            || self.directory().is_offline()
    }

    pub fn purgatory(&self) -> &FetchPurgatory {
        self.slot.purgatory()
    }

    /// Locks the log, for example for retention, DeleteRecords or shutdown. After changing it, call
    /// [`Partition::publish`].
    pub fn lock(&self) -> MutexGuard<'_, Appender> {
        self.appender.lock()
    }

    /// Returns `None` unless this broker has taken the log over from another.
    pub fn adopted_at(&self) -> Option<Timestamp> {
        let at_ms = self.adopted_at_ms.load(Ordering::Relaxed);
        (at_ms != 0).then_some(Timestamp::new(at_ms))
    }

    pub(crate) fn set_adopted_at(&self, time: Timestamp) {
        self.adopted_at_ms.store(time.get(), Ordering::Relaxed);
    }

    pub fn cleaning(&self) -> &CleaningState {
        &self.cleaning
    }

    /// Schedules a check of this log by the cleaner, if the topic is compacted.
    pub fn request_cleaning_check(self: &Arc<Self>) {
        self.emit(PartitionEvent::CleaningCheckRequested);
    }

    /// Applies the topic's current `highwater.delivery.*` configs.
    pub(crate) fn apply_delivery(&self) {
        self.update_delay();
        if self.topic.policy().delivery.schedule().is_some() {
            self.emit(PartitionEvent::SchedulerNeeded);
        } else if self.holds.get().is_some() {
            // A scheduler that is no longer needed waits there.
            self.purgatory().wake_all();
        }
    }

    pub fn downgrade(&self) -> Weak<Self> {
        Weak::clone(&self.this)
    }

    pub fn to_arc(&self) -> Arc<Self> {
        self.this.upgrade().expect("a partition is only borrowed through an Arc")
    }

    fn emit(&self, event: PartitionEvent) {
        self.topic.listener.on_event(self, event);
    }
}

/// A partition does not know the sync threads, the scheduler or the cleaner. It reports what has
/// happened, and the listener decides which work follows. Events are plain values that are
/// delivered synchronously, so emitting one allocates nothing and takes no lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionEvent {
    /// The first batch since the last sync was appended, and it needs no immediate sync.
    Appended,
    Rolled,
    /// The partition must be synced now. Not emitted again until the sync work has been taken.
    SyncRequested,
    /// The log's files must be synced so that they can be closed. No response waits for that.
    ClosingSyncRequested,
    Synced,
    /// The sync that retention was waiting for has completed.
    RetentionUnblocked,
    LastStableOffsetAdvanced,
    /// The log may need cleaning, for example because it was opened or its config changed.
    CleaningCheckRequested,
    /// A tiered log was opened or reconfigured, or has a newly synced segment.
    TieringRequested,
    /// A partition of a schedule topic was opened, or its config has changed.
    SchedulerNeeded,
    /// The log is held for firings of which no schedule partition has a lease.
    HoldUnclaimed,
    /// The log has opened files, and holds at least this many file descriptors.
    Active {
        descriptors: usize,
    },
    /// The log has closed its files, or will never use them again.
    Idle,
    /// An operation on the log failed because the process is out of file descriptors.
    OutOfDescriptors,
}

pub trait PartitionListener: Debug + Send + Sync {
    /// May be called on an async thread with the partition's lock held, so it must neither block
    /// nor take that lock.
    fn on_event(&self, partition: &Partition, event: PartitionEvent);
}
