//! One open partition: its log behind a plain mutex, the view that readers take, the ends that consumers may see, and who
//! waits for either.
//!
//! # State and threads
//! - `appender`: the log. Locked for one append (microseconds: a write to the page cache), for taking and settling sync work, for
//!   retention. Never across an await, never while a file is synced. A thread hop would cost far more than the lock.
//! - `view`, `high_watermark`, `last_stable_offset`, `synced_end`: published, read without the lock. The high watermark is
//!   stored after the view that covers it, the last stable offset after the high watermark: whoever wants several loads them
//!   in the opposite order.
//! - waiting replies and fetches: small lists under locks of their own. Whoever waits registers, looks again, then waits.
//!
//! The high watermark follows the synced end where the topic's durability is `fsync`, the log end otherwise. It never
//! goes back, and nor does the last stable offset: a transaction begins at or above the high watermark, and holds it back until
//! its marker is below.

mod append;
mod cleaning_state;
mod delayed_fetch;
mod events;
mod failure;
mod fetch_watch;
mod idle;
mod offsets;
mod purgatory;
mod sync;
mod sync_waiter;
mod topic;

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Mutex, MutexGuard};

pub use self::append::{PartitionAppendError, SyncNeed};
use self::cleaning_state::CleaningState;
pub(super) use self::delayed_fetch::FetchWait;
pub(super) use self::events::{PartitionEvent, PartitionListener};
pub(super) use self::fetch_watch::{Changes, Watch, Watcher};
pub use self::offsets::Ends;
pub(super) use self::purgatory::FetchInterests;
pub(super) use self::sync::{SyncLane, TakenSync};
pub(super) use self::sync_waiter::SyncWait;
pub(super) use self::topic::{Slot, SlotState, TopicPartitions, TopicPolicy};
use crate::broker::internal_topics::is_internal;
use crate::broker::log_dir::DataDirectory;
use crate::broker::log_dir::open_logs::ListKey;
use crate::log::{Log, LogView};
use crate::types::{LeaderEpoch, Offset, PartitionIndex, TopicPartition};

/// One open partition.
#[derive(Debug)]
pub struct Partition {
    this: Weak<Partition>,
    topic: Arc<TopicPartitions>,
    slot: Arc<Slot>,
    /// Another one once it has moved, which happens under the appender's lock.
    directory: ArcSwap<DataDirectory>,
    leader_epoch: AtomicI32,
    /// Epoch that the log is prepared for: an append in it writes nothing but the page cache. Below every epoch at first.
    prepared_epoch: AtomicI32,
    appender: Mutex<Appender>,
    view: ArcSwap<LogView>,
    high_watermark: AtomicI64,
    synced_end: AtomicI64,
    /// Bytes appended in this life up to the high watermark; the difference of two is what fetches have gained.
    visible_bytes: AtomicU64,
    last_stable_offset: AtomicI64,
    sync_lane: SyncLane,
    /// Listed in the directory's sync queue; one partition is there once.
    queued: AtomicBool,
    /// How often the current sync was deferred for lack of descriptors or disk space.
    sync_retries: AtomicU32,
    open_logs_key: ListKey,
    retired: AtomicBool,
    /// Its files cannot be written to, though others on that disk can.
    broken: AtomicBool,
    /// A reader may have opened files since the last look of housekeeping.
    was_read: AtomicBool,
    /// The last read that failed met a corrupt batch.
    read_corruption: AtomicBool,
    cleaning: CleaningState,
    sync_waits: Mutex<Vec<(Offset, Arc<SyncWait>)>>,
}

/// What the mutex guards.
#[derive(Debug)]
pub struct Appender {
    /// The log.
    pub log: Log,
    /// Bytes appended in this life.
    appended_bytes: u64,
    /// Value of `appended_bytes` at the last sync work that was taken.
    sync_taken_bytes: u64,
    /// Value of `appended_bytes` at the last look of housekeeping.
    seen_bytes: u64,
    /// Nothing was appended since the log was put to rest.
    rests: bool,
    /// Retention has more to delete after the next sync.
    retention_waits: bool,
}

impl Partition {
    /// Takes over a log that was just opened and holds nothing unsynced; `cleaned_to` is the cleaner's checkpoint.
    pub fn new(
        topic: Arc<TopicPartitions>,
        slot: Arc<Slot>,
        directory: Arc<DataDirectory>,
        leader_epoch: LeaderEpoch,
        log: Log,
        cleaned_to: Option<Offset>,
    ) -> Arc<Self> {
        let view = Arc::clone(log.view());
        let end = view.log_end;
        let stable = view.first_open.unwrap_or(end);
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
                seen_bytes: 0,
                rests: true,
                retention_waits: false,
            }),
            view: ArcSwap::new(view),
            high_watermark: AtomicI64::new(end.get()),
            synced_end: AtomicI64::new(end.get()),
            visible_bytes: AtomicU64::new(0),
            last_stable_offset: AtomicI64::new(stable.get()),
            sync_lane,
            queued: AtomicBool::new(false),
            sync_retries: AtomicU32::new(0),
            open_logs_key: ListKey::default(),
            retired: AtomicBool::new(false),
            was_read: AtomicBool::new(false),
            broken: AtomicBool::new(false),
            read_corruption: AtomicBool::new(false),
            cleaning: CleaningState::new(cleaned_to),
            sync_waits: Mutex::new(Vec::new()),
        })
    }

    /// Its topic.
    pub fn topic(&self) -> &Arc<TopicPartitions> {
        &self.topic
    }

    /// Its number.
    pub fn index(&self) -> PartitionIndex {
        self.slot.index
    }

    /// Name and number.
    pub fn name(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.name.clone(), partition: self.index() }
    }

    /// The log directory that it lives in. The guard is for short use, not for keeping.
    pub fn directory(&self) -> Guard<Arc<DataDirectory>> {
        self.directory.load()
    }

    /// Its place in the topic.
    pub fn slot(&self) -> &Slot {
        &self.slot
    }

    /// Its log lies in another directory, and all of it is on disk there. Called with the lock held.
    pub fn moved(self: &Arc<Self>, appender: &mut Appender, to: &Arc<DataDirectory>) {
        self.directory().mark_changed();
        self.change_directory(to);
        appender.sync_taken_bytes = appender.appended_bytes;
        let end = appender.log.recovery_point();
        let visible = self.visible_at(appender, end);
        self.raise_synced_end(end, visible, appender.appended_bytes);
    }

    /// Its log belongs to another directory, whatever state it is in there. Called with the lock held.
    pub fn change_directory(&self, to: &Arc<DataDirectory>) {
        self.directory.store(Arc::clone(to));
    }

    /// The epoch of its leader, which is this node.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch::new(self.leader_epoch.load(Ordering::Acquire))
    }

    /// The metadata names another epoch.
    pub fn set_leader_epoch(&self, epoch: LeaderEpoch) {
        if self.leader_epoch.swap(epoch.get(), Ordering::AcqRel) != epoch.get() {
            self.fetch_interests().wake_all();
        }
    }

    /// True once its topic was deleted or the broker closed it.
    pub fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// True if nothing can be written any more: to its directory, or to its own files.
    pub fn is_offline(&self) -> bool {
        self.broken.load(Ordering::Acquire) || self.directory().is_offline()
    }

    /// Fetches that wait for data of this partition.
    pub fn fetch_interests(&self) -> &FetchInterests {
        self.slot.fetch_interests()
    }

    /// The log, for retention, DeleteRecords and closing; whoever changes it publishes with [`Partition::publish`].
    pub fn lock(&self) -> MutexGuard<'_, Appender> {
        self.appender.lock()
    }

    /// What the cleaner knows of it.
    pub fn cleaning(&self) -> &CleaningState {
        &self.cleaning
    }

    /// Asks the cleaner to check this log, if the topic is compacted.
    pub fn consider_cleaning(self: &Arc<Self>) {
        self.emit(PartitionEvent::CleaningCheckRequested);
    }

    /// Returns a weak reference to this partition, for work that is scheduled for later.
    pub(super) fn downgrade(&self) -> Weak<Self> {
        Weak::clone(&self.this)
    }

    pub(super) fn to_arc(&self) -> Arc<Self> {
        self.this.upgrade().expect("a partition is only borrowed through an Arc")
    }

    /// Returns the partition's key in the list of logs with open files.
    pub(super) fn open_logs_key(&self) -> &ListKey {
        &self.open_logs_key
    }

    fn emit(&self, event: PartitionEvent) {
        self.topic.listener.on_event(self, event);
    }
}
