//! The records written at startup and clean shutdown, as a Kafka controller and its broker would
//! write them.
//!
//! These are pure functions from the current image to the records to append.

use highwater_observe::warn;
use highwater_types::{BrokerId, DirectoryId, PartitionIndex, Uuid};

use super::METADATA_VERSION;
use super::image::{Image, PartitionState, QuorumState, Topic, is_placeholder};
use super::leaders::NO_LEADER;
use super::log::{ControlRecord, Voter};
use super::records::{
    BrokerRegistrationChange, Endpoint, FORMAT_LEVEL, FeatureLevel, MetadataRecord, OLDEST_LEVEL,
    PartitionChange, RegisterBroker, SupportedFeature, Versioned, directories_supported,
    transactions_supported,
};

/// The features that Kafka 4.0 finalizes in a new cluster, in addition to `metadata.version`.
const FORMAT_FEATURES: [(&str, i16); 2] = [("group.version", 1), ("transaction.version", 2)];

const ELR_FEATURE: &str = "eligible.leader.replicas.version";

/// The program that formatted a directory whose metadata log is still empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormattedBy {
    /// Kafka 4.0 to 4.3, recognized by `bootstrap.checkpoint`.
    Kafka,
    Highwater,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub id: BrokerId,
    /// The id of the metadata directory, which identifies the voter in the quorum.
    pub metadata_directory: DirectoryId,
    /// The ids of all online log directories.
    pub log_directories: Vec<DirectoryId>,
    pub rack: Option<String>,
    pub endpoints: Vec<Endpoint>,
}

impl Node {
    /// Returns the first record of every leader epoch.
    pub fn election(&self) -> Vec<ControlRecord> {
        vec![ControlRecord::LeaderChange { leader: self.id, voters: vec![self.id] }]
    }

    /// Returns the quorum records for the first batch of a new log: the formatted voters, or else
    /// this node alone. Empty for a static quorum that Kafka formatted without voters.
    pub fn new_quorum(&self, found: &QuorumState, formatted: FormattedBy) -> Vec<ControlRecord> {
        let voters = match (found.kraft_version, formatted) {
            (0, FormattedBy::Kafka) => return Vec::new(),
            (0, FormattedBy::Highwater) => vec![self.only_voter()],
            _ => found.voters.clone(),
        };
        vec![ControlRecord::KraftVersion(1), ControlRecord::Voters(voters)]
    }

    /// Returns this node as the only voter of a directory formatted by Highwater.
    fn only_voter(&self) -> Voter {
        Voter {
            id: self.id,
            directory_id: self.metadata_directory,
            // Nothing listens on this address. If Kafka takes over, it replaces it with its own.
            endpoints: vec![("CONTROLLER".to_owned(), "127.0.0.1".to_owned(), 9093)],
            kraft_versions: (0, 1),
        }
    }

    /// Returns the registration record. `epoch` is the offset at which it will be written.
    pub fn registration(&self, image: &Image, incarnation: Uuid, epoch: i64) -> MetadataRecord {
        let level = image.metadata_version();
        let supported = directories_supported(level);
        let log_dirs = if supported { self.log_directories.clone() } else { Vec::new() };
        MetadataRecord::RegisterBroker(RegisterBroker {
            broker_id: self.id,
            is_migrating_zk_broker: false,
            incarnation_id: incarnation,
            broker_epoch: epoch,
            endpoints: self.endpoints.clone(),
            features: supported_features(image),
            rack: self.rack.clone(),
            fenced: true,
            in_controlled_shutdown: false,
            log_dirs,
            cordoned_log_dirs: None,
        })
    }

    /// Returns the records that elect this node leader of every eligible partition in a new epoch,
    /// and unfence it.
    pub fn acquire_leadership(&self, image: &Image, epoch: i64) -> Vec<MetadataRecord> {
        let mut records: Vec<_> = image
            .sorted_partitions()
            .filter_map(|(topic, index, state)| self.elect(image, topic, index, state))
            .map(MetadataRecord::PartitionChange)
            .collect();
        records.push(self.registration_change(epoch, |change| change.fenced = Some(false)));
        records
    }

    /// Returns the records of a clean shutdown, which resign all leaderships and fence this node.
    pub fn resign_leadership(&self, image: &Image, epoch: i64) -> Vec<MetadataRecord> {
        let mut records =
            vec![self.registration_change(epoch, |change| change.in_controlled_shutdown = true)];
        let elr = image.features.get(ELR_FEATURE).is_some_and(|&level| level >= 1);
        let led = image.sorted_partitions().filter(|(_, _, state)| state.leader == self.id);
        records.extend(led.map(|(topic, partition, _)| {
            let mut change = PartitionChange {
                partition,
                topic_id: topic.id,
                leader: Some(NO_LEADER),
                ..PartitionChange::default()
            };
            if elr {
                change.isr = Some(Vec::new());
                change.eligible_leader_replicas = Some(vec![self.id]);
                change.last_known_elr = Some(vec![self.id]);
            }
            MetadataRecord::PartitionChange(change)
        }));
        records.push(self.registration_change(epoch, |change| change.fenced = Some(true)));
        records
    }

    fn registration_change(
        &self,
        epoch: i64,
        set: impl FnOnce(&mut BrokerRegistrationChange),
    ) -> MetadataRecord {
        let mut change = BrokerRegistrationChange {
            broker_id: self.id,
            broker_epoch: epoch,
            ..BrokerRegistrationChange::default()
        };
        set(&mut change);
        MetadataRecord::BrokerRegistrationChange(change)
    }

    /// Returns `None` if this node has no replica, or if its replica may lack acknowledged records.
    fn elect(
        &self,
        image: &Image,
        topic: &Topic,
        partition: PartitionIndex,
        state: &PartitionState,
    ) -> Option<PartitionChange> {
        let replica = state.replicas.iter().position(|id| *id == self.id)?;
        let is_eligible = state.isr.contains(&self.id)
            || state.eligible_leader_replicas.contains(&self.id)
            || state.last_known_elr.contains(&self.id)
            || state.replicas.len() == 1;
        if !is_eligible {
            warn!(
                topic = %topic.name,
                %partition,
                "leaving partition without a leader: this node's replica was not in sync at shutdown"
            );
            return None;
        }
        let drain = |ids: &Vec<BrokerId>| (!ids.is_empty()).then(Vec::new);
        let only_us = vec![self.id];
        Some(PartitionChange {
            partition,
            topic_id: topic.id,
            leader: Some(self.id),
            isr: (state.isr != only_us).then_some(only_us),
            leader_recovery_state: (state.leader_recovery_state != 0).then_some(0),
            eligible_leader_replicas: drain(&state.eligible_leader_replicas),
            last_known_elr: drain(&state.last_known_elr),
            directories: self.assign_directory(image, state, replica),
            ..PartitionChange::default()
        })
    }

    /// Replaces a placeholder directory (migrating, unassigned or lost) if there is only one log
    /// directory. With several, the broker later records the one in which it finds or creates the
    /// log.
    fn assign_directory(
        &self,
        image: &Image,
        state: &PartitionState,
        replica: usize,
    ) -> Option<Vec<DirectoryId>> {
        let assigned = state.directories.get(replica).is_some_and(|id| !is_placeholder(*id));
        let level = image.metadata_version();
        let [only] = self.log_directories[..] else { return None };
        if assigned || !directories_supported(level) {
            return None;
        }
        let mut directories = state.directories.clone();
        directories.resize(state.replicas.len(), DirectoryId::ZERO);
        directories[replica] = only;
        Some(directories)
    }
}

/// Returns the bootstrap records of a new log: the formatted feature levels, or else those of Kafka
/// 4.0, and the SCRAM users that Kafka's formatter has added.
pub fn bootstrap(image: &Image) -> Vec<MetadataRecord> {
    let found: Vec<(&str, i16)> =
        image.features.iter().map(|(name, level)| (name.as_str(), *level)).collect();
    let levels = if found.is_empty() { FORMAT_FEATURES.to_vec() } else { found };
    let version = match image.metadata_version() {
        0 => FORMAT_LEVEL,
        level => level,
    };
    let others = levels.into_iter().filter(|(name, _)| *name != METADATA_VERSION);
    let features = std::iter::once((METADATA_VERSION, version)).chain(others);
    let mut records: Vec<_> = features
        .map(|(name, level)| {
            MetadataRecord::FeatureLevel(FeatureLevel { name: name.to_owned(), level })
        })
        .collect();
    let users = image.scram_records().filter_map(|(_, value)| Versioned::decode(value).ok());
    records.extend(users.map(|user| user.record));
    if transactions_supported(version) {
        let name = Some("Bootstrap records".to_owned());
        records.insert(0, MetadataRecord::BeginTransaction { name });
        records.push(MetadataRecord::EndTransaction);
    }
    records
}

/// Declares support for exactly the finalized features.
fn supported_features(image: &Image) -> Vec<SupportedFeature> {
    let feature = |(name, level): (&String, &i16)| {
        let min = if name == METADATA_VERSION { OLDEST_LEVEL } else { 0 };
        SupportedFeature { name: name.clone(), min, max: *level }
    };
    image.features.iter().map(feature).collect()
}
