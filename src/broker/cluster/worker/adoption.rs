//! The steps by which this broker becomes the leader of partitions, wherever their logs come from.
//! The [`Plan`] and the [`failovers`] name those partitions, and are pure functions of the image.
//!
//! The logs go into this broker's write-ahead log, and into directories that nothing uses yet. Only
//! the change of the metadata makes them this broker's. Until then another broker may win, and
//! opening a log would let tiering delete that broker's segments.
//!
//! They are stored as an object of their own, which a log object then refers to. Where that is not
//! possible, a summary of all this broker's logs has them.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use highwater_broker_partitions::registry::{ClosedPartition, Lookup};
use highwater_env::Mistake;
use highwater_log::tiering::{LogImport, LogImports};
use highwater_metadata::leaders::{LiveBrokers, is_led_by_controller};
use highwater_metadata::{Image, Topic, transitions};
use highwater_observe::info;
use highwater_storage::remote::wal::{AdoptedId, Adoption, LogId, Section, SummaryWriter, WalId};
use highwater_types::{BrokerId, PartitionIndex};

use super::{WorkError, Worker};

/// The subdirectory in which logs are written before they are adopted.
const STAGING_DIRECTORY: &str = "adopting";

impl Worker {
    /// `stage` imports logs, stores them, and returns the partitions to lead, which it has
    /// withheld. Returns how many of those this broker has won. After an error, it leads no further
    /// partition, or the incarnation has ended.
    pub(super) fn adopt(
        &mut self,
        stage: impl FnOnce(&mut Self, &mut LogImports<'_>) -> Result<Vec<ClosedPartition>, WorkError>,
    ) -> Result<usize, WorkError> {
        let clock = Arc::clone(self.wal.incarnation.clock());
        let staging = self.metadata.directory().join(STAGING_DIRECTORY);
        let started = clock.monotonic();
        let files = Arc::clone(&self.env.files);
        files.create_dir_all(&staging)?;
        let registry = Arc::clone(&self.registry);
        let arguments = |log, directory| registry.import_arguments(log, directory);
        let mut imports = LogImports::new(staging.clone(), &arguments);
        let staged = stage(self, &mut imports);
        let imports = imports.finish();
        let imported = Vec::from_iter(imports.keys().copied());
        let adopted = staged.and_then(|withheld| {
            self.wal.begin_moves();
            let won = self.take_lead(withheld, imports);
            self.wal.note_moves();
            // The next summary would lack a log that is not open.
            Ok(won.inspect_err(|error| self.wal.incarnation.step_down(error))?)
        });
        // A log may have been deleted meanwhile, or won by another broker.
        let mut unused = imported;
        unused.retain(|(topic, index)| {
            !matches!(self.registry.find_by_id(*topic, *index), Lookup::Open(_))
        });
        self.note_unused(unused);
        files.remove_dir_all(&staging)?;
        let partitions = adopted?;
        let elapsed = clock.monotonic().saturating_sub(started);
        self.storage.store.metrics.wal.adoptions.observe(elapsed);
        info!(partitions, ?elapsed, "adopted partitions");
        Ok(partitions)
    }

    /// Records that the write-ahead log may have these logs, which this broker does not lead. A
    /// summary soon removes them, because their leader may delete records.
    pub(super) fn note_unused(&mut self, logs: impl IntoIterator<Item = LogId>) {
        self.unused_logs.extend(logs);
        if !self.unused_logs.is_empty() {
            self.storage.note_deleted_records();
        }
    }

    /// True if a replay would find an earlier copy of one of these logs, and join the two.
    pub(super) fn has_copy_of<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a (Arc<Topic>, PartitionIndex)>,
    ) -> bool {
        let mut logs = partitions.into_iter().map(|(topic, index)| (topic.id, *index));
        logs.any(|log| self.unused_logs.contains(&log))
            && !Mistake::AdoptBesideEarlierCopy.is_planted()
    }

    /// True if these logs cannot have an object of their own. A broker that is joining writes no
    /// log objects yet, and has no other logs.
    pub(super) fn needs_summary_for<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a (Arc<Topic>, PartitionIndex)>,
    ) -> bool {
        !self.has_joined || self.has_copy_of(partitions)
    }

    pub(super) fn next_adopted_object(&mut self) -> AdoptedId {
        self.sequence += 1;
        AdoptedId { wal: self.wal.incarnation.wal(), sequence: self.sequence }
    }

    /// Makes a stored object with `bytes` of batches part of the write-ahead log, and runs `work`
    /// meanwhile. It waits for the confirmation even if that fails, because the position of the
    /// next summary must be beyond the reference.
    pub(super) fn with_reference(
        &self,
        object: AdoptedId,
        partitions: &Partitions,
        bytes: u64,
        work: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        if Mistake::AdoptWithoutStoring.is_planted() {
            return work();
        }
        let logs = log_ids(partitions).into_iter().collect();
        let group =
            self.wal.queue.push_adoption(Adoption { sequence: object.sequence, logs }, bytes);
        let result = work();
        if !Mistake::CommitUnconfirmedAdoption.is_planted() {
            self.wal.queue.wait_for_group(group, None).map_err(io::Error::other)?;
        }
        // The loss of that log object must not pass for the end, or the logs would look empty.
        let end = self.wal.queue.position().objects;
        self.wal.incarnation.record_end_now(end).map_err(io::Error::other)?;
        result
    }

    /// Leaves out the partitions of deleted topics.
    pub(super) fn withhold(&self, partitions: &Partitions) -> Vec<ClosedPartition> {
        partitions
            .iter()
            .filter_map(|(topic, index)| self.registry.withhold(topic, *index))
            .collect()
    }

    /// Returns the number of partitions that this broker has won.
    fn take_lead(
        &self,
        withheld: Vec<ClosedPartition>,
        mut imports: HashMap<LogId, LogImport>,
    ) -> io::Result<usize> {
        let is_resumed = |partition: &ClosedPartition| {
            Mistake::ResumeOldEpoch.is_planted() && partition.open_partition().is_some()
        };
        let epochs = withheld.iter().filter(|partition| !is_resumed(partition));
        let epochs = epochs.map(|partition| (partition.log_id(), partition.leader_epoch()));
        let wal = self.wal.incarnation.wal();
        let node = self.wal.incarnation.node_id();
        let committed =
            self.metadata.change_leaders(|image| transitions::adopt(image, wal, epochs));
        committed.map_err(io::Error::other)?;
        let image = self.metadata.image();
        // A later incarnation with this node id may have won.
        if transitions::live_broker(&image, wal).is_none() {
            return Err(io::Error::other("another broker has fenced this one"));
        }
        let mut won_count = 0;
        for partition in withheld {
            let log @ (topic, index) = partition.log_id();
            let won = image
                .topic_by_id(topic)
                .and_then(|topic| topic.partition(index))
                .filter(|state| state.leader == node || Mistake::OpenLostLog.is_planted());
            let may_keep_epoch = is_resumed(&partition);
            // A log that this broker takes back is opened anew.
            partition.discard()?;
            if let (Some(state), Some(import)) = (won, imports.remove(&log)) {
                assert!(
                    state.leader_epoch > partition.leader_epoch() || may_keep_epoch,
                    "an adoption raises the epoch"
                );
                partition.adopt(state.leader_epoch, import)?;
            }
            partition.stop_withholding();
            won_count += usize::from(won.is_some());
        }
        Ok(won_count)
    }
}

pub(super) fn write_adopted(
    writer: &mut SummaryWriter,
) -> impl FnMut(&Section<'_>) -> io::Result<()> {
    move |section| match Mistake::AdoptWithoutStoring.is_planted() {
        true => Ok(()),
        false => Ok(writer.add(section)?),
    }
}

pub(super) type Partitions = Vec<(Arc<Topic>, PartitionIndex)>;
/// By their source WALs.
pub(super) type Adoptions = BTreeMap<WalId, Partitions>;

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The partitions to request from running brokers, by the write-ahead logs of those.
    pub(super) hand_overs: Adoptions,
    /// This broker is the controller, and leads all partitions of the controller's topics.
    pub(super) is_controller: bool,
}

impl Plan {
    pub(super) fn of(image: &Image, node: BrokerId) -> Self {
        let live = LiveBrokers::of(image);
        let mut plan = Self { is_controller: image.controller() == Some(node), ..Self::default() };
        let is_staying = image.broker(node).is_some_and(|broker| !broker.in_controlled_shutdown);
        for topic in image.topics.values() {
            let name = topic.name.as_str();
            for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
                if is_staying
                    && state.leader != node
                    && live.desired_leader(name, index, &state.replicas) == Some(node)
                    && let Some(leader) = image.broker(state.leader)
                {
                    let partitions = plan.hand_overs.entry(leader.wal()).or_default();
                    partitions.push((Arc::clone(topic), index));
                }
                plan.is_controller &= state.leader == node || !is_led_by_controller(name);
            }
        }
        plan
    }
}

/// The partitions without a leader that `node` should lead.
pub(super) fn failovers(image: &Image, node: BrokerId) -> Adoptions {
    let live = LiveBrokers::of(image);
    let mut adoptions = Adoptions::new();
    for topic in image.topics.values() {
        for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
            if let Some(source_wal) = state.source_wal()
                && live.desired_leader(topic.name.as_str(), index, &state.replicas) == Some(node)
            {
                adoptions.entry(source_wal).or_default().push((Arc::clone(topic), index));
            }
        }
    }
    adoptions
}

pub(super) fn log_ids(partitions: &Partitions) -> HashSet<LogId> {
    partitions.iter().map(|(topic, index)| (topic.id, *index)).collect()
}
