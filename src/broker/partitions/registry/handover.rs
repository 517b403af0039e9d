//! Takes logs into and out of a running broker of a cluster. Everything here blocks.
//!
//! A partition is *withheld* from before the metadata names this broker until its log is open, and
//! from the start of its hand-over until the metadata names this broker no more. It would otherwise
//! look empty.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::Mistake;
use highwater_log::OpenLog;
use highwater_log::tiering::LogImport;
use highwater_metadata::Topic;
use highwater_metadata::leaders::is_coordinator_topic;
use highwater_storage::remote::wal::LogId;
use highwater_types::{LeaderEpoch, PartitionIndex, Timestamp};
use tokio::sync::watch;

use super::{ClosedPartition, Lookup, PartitionRegistry};
use crate::partition::Partition;
use crate::scheduler::Job;

/// The subdirectory with the logs that were handed over, until their deletion.
const RELEASED_DIRECTORY: &str = "released";

impl PartitionRegistry {
    /// Returns `None` if the partition is withheld already, or its topic has been deleted.
    pub fn withhold(
        self: &Arc<Self>,
        topic: &Topic,
        index: PartitionIndex,
    ) -> Option<ClosedPartition> {
        let partitions = self.partitions_of(topic)?;
        let leader_epoch = topic.partition(index)?.leader_epoch;
        if partitions.slot(index).is_none() {
            self.grow(&partitions, topic);
        }
        let slot = partitions.slot(index)?;
        let state = slot.lock();
        if slot.is_withheld.swap(!Mistake::CreateLogInTransit.is_planted(), Ordering::AcqRel) {
            return None;
        }
        drop(state);
        let registry = Arc::clone(self);
        Some(ClosedPartition { registry, topic: partitions, slot, leader_epoch, rejection: None })
    }

    /// Describes a log that is being adopted. One whose topic has been deleted is never served.
    pub fn import_arguments(&self, (topic_id, index): LogId, directory: PathBuf) -> OpenLog {
        let image = self.metadata.image();
        let topic = image.topic_by_id(topic_id);
        let settings = match topic.and_then(|topic| self.partitions_of(topic)) {
            Some(partitions) => Arc::clone(&partitions.policy().settings),
            None => Arc::new(self.settings.topic_defaults.clone()),
        };
        let env = self.directories()[0].env().clone();
        let tail_pool = Arc::clone(&self.tail_pool);
        let mut args = OpenLog::of_new_log(env, directory, topic_id, settings, tail_pool);
        args.leader_epoch = topic.and_then(|topic| Some(topic.partition(index)?.leader_epoch));
        // The previous leader may have just acknowledged a batch with an old timestamp. As on a
        // follower in Kafka, only the periodic check expires its producer.
        if Mistake::ExpireProducersAtAdoption.is_planted() {
            args.producer_id_expiration_ms = self.dynamic_config.get().producer_id_expiration_ms;
        }
        args
    }
}

/// For the results of `PartitionRegistry::withhold`.
impl ClosedPartition {
    pub fn log_id(&self) -> LogId {
        (self.topic.id, self.slot.index)
    }

    /// The leader epoch when the partition was withheld.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub fn open_partition(&self) -> Option<Arc<Partition>> {
        self.slot.partition()
    }

    /// Leaves it to the metadata again whether the partition is served here.
    pub fn stop_withholding(&self) {
        let _state = self.slot.lock();
        self.slot.is_withheld.store(false, Ordering::Release);
        self.slot.purgatory().wake_all();
        if is_coordinator_topic(self.topic.name.as_str()) {
            self.registry.shard_arrivals.send_replace(());
        }
    }

    /// Opens the log of a partition that this broker now leads in `leader_epoch`.
    pub fn adopt(&self, leader_epoch: LeaderEpoch, import: LogImport) -> io::Result<()> {
        let _in_use = self.registry.enter().ok_or(io::ErrorKind::Interrupted)?;
        let mut state = self.slot.lock();
        if state.removed {
            return Ok(());
        }
        let name = self.name();
        let log_dir = &self.registry.directories()[0];
        let this = Self { leader_epoch, ..self.clone() };
        self.registry.vacated.wait_for(&name);
        let cleaned_to = import.cleaned_to;
        let cache = self.registry.remote_storage().map(|storage| Arc::clone(&storage.cache));
        let log = import.into_cache(&self.path_in(log_dir), cache);
        let mut log = log.map_err(|error| io::Error::other(format!("{name}: {error}")))?;
        // They may have changed since the import began.
        log.set_settings(Arc::clone(&self.topic.policy().settings));
        log.report_to(log_dir.health());
        let partition = this.to_partition(log_dir, log, cleaned_to);
        // A listing for each adopted log would compete with the first writes.
        let delay_ms = partition.topic().policy().settings.file_delete_delay_ms;
        let now = log_dir.env().clock.wall();
        partition.tier().postpone_sweep(Timestamp::new(now.get().saturating_add(delay_ms)));
        partition.set_adopted_at(now);
        self.place_in(log_dir);
        state.directory = Some(Arc::clone(log_dir));
        this.publish(&partition);
        Ok(())
    }

    /// Takes a released and retired log, if there is one, out of its slot. Its files are deleted
    /// once the fetches in flight have finished.
    pub fn discard(&self) -> io::Result<()> {
        let _in_use = self.registry.enter().ok_or(io::ErrorKind::Interrupted)?;
        let mut state = self.slot.lock();
        let Some(partition) = self.slot.partition() else {
            // Creating a log has failed, which may have left files.
            return match state.directory.take() {
                Some(_) if !state.removed => {
                    Err(io::Error::other(format!("{} has no usable log", self.name())))
                }
                _ => Ok(()),
            };
        };
        self.registry.vacated.add(&partition);
        let from = partition.path();
        let log_dir = Arc::clone(&partition.directory());
        let env = log_dir.env();
        let parent = log_dir.path().join(RELEASED_DIRECTORY);
        env.files.create_dir_all(&parent)?;
        let path: Arc<Path> = parent.join(format!("{:016x}", env.random.next_u64())).into();
        partition.lock().log.relocate(&path, || env.files.rename(&from, &path))?;
        self.slot.set_partition(None);
        *state = Default::default();
        self.registry.forget(&self.name());
        let delay_ms = partition.topic().policy().settings.file_delete_delay_ms;
        self.registry.scheduler.schedule(delay_ms, Job::RemoveDirectory(path.to_path_buf()));
        Ok(())
    }
}

/// Where a partition is served, for a broker that shares them with others.
impl PartitionRegistry {
    /// True if this broker is the controller and serves its topics, which then never changes.
    /// Always true on a single node.
    pub fn is_controller(&self) -> bool {
        *self.is_controller.borrow()
    }

    /// Completes once [`Self::is_controller`] holds, or the registry is dropped. Cancel safe.
    pub fn until_controller(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_controller = self.is_controller.subscribe();
        async move { drop(is_controller.wait_for(|is_controller| *is_controller).await) }
    }

    /// Returns false if this broker was the controller already.
    pub fn become_controller(&self) -> bool {
        !self.is_controller.send_replace(true)
    }

    /// True if this broker serves a partition in the leader epoch that `topic` has for it. It does
    /// not before it has opened an adopted log, or once it has begun a hand-over.
    pub fn serves(self: &Arc<Self>, topic: &Topic, index: PartitionIndex) -> bool {
        let epoch = topic.partition(index).map(|state| state.leader_epoch);
        match self.find(topic, index) {
            Lookup::Open(open) => Some(open.leader_epoch()) == epoch && !open.is_released(),
            Lookup::Closed(closed) => !closed.lacks_leader(),
            Lookup::Unknown => false,
        }
    }

    /// Is notified when a partition of a coordinator is no longer withheld.
    pub fn shard_arrivals(&self) -> watch::Receiver<()> {
        self.shard_arrivals.subscribe()
    }
}

impl ClosedPartition {
    /// True if the metadata names this broker, which is handing the partition over or adopting it.
    pub fn is_moving(&self) -> bool {
        self.slot.is_withheld.load(Ordering::Acquire) && {
            let image = self.registry.metadata.image();
            let topic = image.topic_by_id(self.topic.id);
            let state = topic.and_then(|topic| topic.partition(self.slot.index));
            state.is_some_and(|state| state.leader == self.registry.settings.node_id)
        }
    }

    /// True if the partition has changed hands since it was looked up, or is doing so now. That it
    /// has no log here then says nothing.
    pub(super) fn has_moved(&self) -> bool {
        let metadata = &self.registry.metadata;
        // A hand-over clears the flag only after it has changed the image.
        self.registry.deployment.leaders_can_move()
            && (self.slot.is_withheld.load(Ordering::Acquire) || {
                let image = metadata.image();
                let node = self.registry.settings.node_id;
                let state = image
                    .topic_by_id(self.topic.id)
                    .and_then(|topic| topic.partition(self.slot.index));
                state.is_some_and(|state| {
                    state.leader != node || state.leader_epoch != self.leader_epoch
                })
            })
    }
}
