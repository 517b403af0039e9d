//! The partitions of one topic: a slot for each, and the config that they share.
//!
//! Until its first use, a partition costs only its slot. Its log is opened on the blocking pool
//! under the slot's lock, so concurrent requests cannot open it twice. Looking up an open partition
//! takes only a read lock.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::{ArcSwap, ArcSwapOption, Guard};
use highwater_config::{Delivery, SchemaValidation, Tiering, TopicSettings, Validation};
use highwater_env::ByteBudget;
use highwater_log::BatchRules;
use highwater_types::{PartitionIndex, Timestamp, TopicId, TopicName};
use parking_lot::{Mutex, RwLock};

use super::purgatory::FetchPurgatory;
use super::{Partition, PartitionListener};
use crate::delivery_context::DeliveryContext;
use crate::log_dir::LogDir;

#[derive(Debug)]
pub struct TopicPartitions {
    pub id: TopicId,
    pub name: TopicName,
    policy: ArcSwap<TopicPolicy>,
    slots: RwLock<Vec<Arc<Slot>>>,
    pub(super) listener: Arc<dyn PartitionListener>,
    pub delivery_context: Arc<DeliveryContext>,
}

/// A topic's config, and the validation rules derived from it.
#[derive(Debug)]
pub struct TopicPolicy {
    pub settings: Arc<TopicSettings>,
    /// The rules that produced batches must satisfy.
    pub rules: BatchRules,
    pub delivery: Delivery,
    pub schemas: Option<SchemaValidation>,
    pub tiering: Tiering,
    /// Only the mirror may change the logs.
    pub is_read_only: bool,
    /// After this time it must be resolved again, although no config has changed.
    pub(crate) valid_until: Option<Timestamp>,
}

impl TopicPolicy {
    pub fn new(
        mut settings: TopicSettings,
        delivery: Delivery,
        schemas: Option<SchemaValidation>,
        validation: Validation,
        memory: &Arc<ByteBudget>,
    ) -> Self {
        delivery.adjust(&mut settings);
        // Every record is read anyway.
        let reads_records = delivery.schedule().is_some() || schemas.is_some();
        let validation = if reads_records { Validation::Strict } else { validation };
        let memory = Some(Arc::clone(memory));
        let rules = BatchRules { validation, memory, ..BatchRules::of(&settings) };
        Self {
            rules,
            settings: Arc::new(settings),
            delivery,
            schemas,
            tiering: Tiering::Off,
            is_read_only: false,
            valid_until: None,
        }
    }
}

/// Holds one partition, whether or not its log is open.
#[derive(Debug)]
pub struct Slot {
    pub index: PartitionIndex,
    open: ArcSwapOption<Partition>,
    state: Mutex<SlotState>,
    /// Kept here rather than in the partition, so that the first append wakes fetches that arrived
    /// before the log existed.
    purgatory: FetchPurgatory,
    /// The last attempt to open the log found its files missing.
    pub is_missing: AtomicBool,
    /// The partition is being released, adopted or truncated, so the lack of a log does not mean
    /// that it is empty. Changed under the slot's lock.
    pub(crate) is_withheld: AtomicBool,
    /// A log directory has held the partition at some time since the slot was created.
    pub(crate) was_placed: AtomicBool,
}

/// The state guarded by a slot's lock, which is held while the log is opened.
#[derive(Debug, Default)]
pub struct SlotState {
    /// The log directory that holds the partition, or `None` if it has no directory yet.
    pub directory: Option<Arc<LogDir>>,
    /// The topic was deleted, so the log must not be opened again.
    pub removed: bool,
    pub failure_logged: bool,
    /// The log is being created in `directory`, and the last attempt failed.
    pub(crate) is_being_created: bool,
    /// The damaged file and the reason. The log is not scanned again until a restart.
    pub damage: Option<(PathBuf, String)>,
    pub(crate) reopen_is_scheduled: bool,
}

impl TopicPartitions {
    pub fn new(
        id: TopicId,
        name: TopicName,
        policy: TopicPolicy,
        listener: Arc<dyn PartitionListener>,
        delivery_context: Arc<DeliveryContext>,
    ) -> Arc<Self> {
        let slots = RwLock::default();
        Arc::new(Self {
            id,
            name,
            policy: ArcSwap::from_pointee(policy),
            slots,
            listener,
            delivery_context,
        })
    }

    /// Returns the effective config. Hold the guard only briefly.
    pub fn policy(&self) -> Guard<Arc<TopicPolicy>> {
        self.policy.load()
    }

    /// Replaces the config, also in the open logs.
    pub fn set_policy(&self, policy: TopicPolicy) {
        let settings = Arc::clone(&policy.settings);
        let previous = self.policy.swap(Arc::new(policy));
        for partition in self.open_partitions() {
            partition.lock().log.set_settings(Arc::clone(&settings));
            // The records of an idle partition must reach the new durability too.
            if previous.settings.durability != settings.durability {
                partition.queue_sync();
            }
            partition.apply_delivery();
            partition.request_cleaning_check();
            partition.request_tiering();
        }
    }

    pub fn slot(&self, index: PartitionIndex) -> Option<Arc<Slot>> {
        let index = usize::try_from(index.get()).ok()?;
        self.slots.read().get(index).cloned()
    }

    pub fn slots(&self) -> Vec<Arc<Slot>> {
        self.slots.read().clone()
    }

    pub fn open_partition(&self, index: PartitionIndex) -> Option<Arc<Partition>> {
        let index = usize::try_from(index.get()).ok()?;
        self.slots.read().get(index)?.partition()
    }

    pub fn open_partitions(&self) -> Vec<Arc<Partition>> {
        self.slots.read().iter().filter_map(|slot| slot.partition()).collect()
    }

    /// Adds slots up to `count`. `find_directory` returns the log directory that already holds a
    /// partition, if any.
    pub fn grow(
        &self,
        count: usize,
        mut find_directory: impl FnMut(PartitionIndex) -> Option<Arc<LogDir>>,
    ) {
        let mut slots = self.slots.write();
        for index in slots.len()..count {
            let Ok(index) = i32::try_from(index) else { return };
            let index = PartitionIndex::new(index);
            slots.push(Arc::new(Slot::new(index, find_directory(index))));
        }
    }
}

impl Slot {
    fn new(index: PartitionIndex, directory: Option<Arc<LogDir>>) -> Self {
        let was_placed = AtomicBool::new(directory.is_some());
        let state = Mutex::new(SlotState { directory, ..SlotState::default() });
        let purgatory = FetchPurgatory::default();
        Self {
            index,
            open: ArcSwapOption::empty(),
            state,
            purgatory,
            is_missing: AtomicBool::new(false),
            is_withheld: AtomicBool::new(false),
            was_placed,
        }
    }

    pub fn partition(&self) -> Option<Arc<Partition>> {
        self.open.load_full()
    }

    /// Returns the purgatory of fetches that wait for this partition, whether or not it is open.
    pub fn purgatory(&self) -> &FetchPurgatory {
        &self.purgatory
    }

    /// Locks the slot. The lock is held while the log is opened or removed, so call this only on a
    /// blocking thread.
    pub fn lock(&self) -> parking_lot::MutexGuard<'_, SlotState> {
        self.state.lock()
    }

    /// Publishes or withdraws the open partition. Requires the slot's lock.
    pub fn set_partition(&self, partition: Option<Arc<Partition>>) {
        self.open.store(partition);
    }
}
