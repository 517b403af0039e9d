//! The record versions allowed at each level of `metadata.version` (Kafka's `MetadataVersion`).

use super::{BrokerRegistrationChange, MetadataRecord, Versioned};

/// 3.3-IV3: the oldest level that Kafka 4 accepts.
pub const OLDEST_LEVEL: i16 = 7;

/// 4.0-IV3: the level at which Kafka 4.0 formats a directory, so that every 4.x release can take it
/// over.
pub const FORMAT_LEVEL: i16 = 25;

/// The highest supported feature levels: those of Kafka 4.4, excluding `kraft.version`.
const NEWEST_LEVELS: [(&str, i16); 6] = [
    ("metadata.version", 33), // 4.4-IV2
    ("group.version", 1),
    ("transaction.version", 2),
    ("eligible.leader.replicas.version", 1),
    ("share.version", 2),
    ("streams.version", 1),
];

const ZK_MIGRATION: i16 = 8; // 3.4-IV0
const SCRAM: i16 = 11; // 3.5-IV2
const TRANSACTIONS: i16 = 13; // 3.6-IV1
const DELEGATION_TOKENS: i16 = 14; // 3.6-IV2
const DIRECTORIES: i16 = 17; // 3.7-IV2
const ELR: i16 = 23; // 4.0-IV1
const CORDONED: i16 = 30; // 4.3-IV0
const CIDR_ACLS: i16 = 32; // 4.4-IV1
const UNREGISTER_CONTROLLER: i16 = 33; // 4.4-IV2

/// The levels that added records or fields (`MetadataVersion.didMetadataChange`).
const RECORDS_CHANGED: [i16; 10] = [
    ZK_MIGRATION,
    SCRAM,
    TRANSACTIONS,
    DELEGATION_TOKENS,
    15,
    DIRECTORIES,
    ELR,
    CORDONED,
    CIDR_ACLS,
    UNREGISTER_CONTROLLER,
];

/// Returns the highest supported level of a feature, or `None` for an unknown feature.
pub fn newest_level_of(feature: &str) -> Option<i16> {
    NEWEST_LEVELS.iter().find(|(name, _)| *name == feature).map(|(_, level)| *level)
}

/// True if a change may span several batches as a metadata transaction (KIP-868).
pub fn transactions_supported(level: i16) -> bool {
    level >= TRANSACTIONS
}

/// True if partition records include the directories of their replicas (KIP-858).
pub fn directories_supported(level: i16) -> bool {
    level >= DIRECTORIES
}

pub fn scram_supported(level: i16) -> bool {
    level >= SCRAM
}

pub(crate) fn tokens_supported(level: i16) -> bool {
    level >= DELEGATION_TOKENS
}

pub(crate) fn controller_unregistration_supported(level: i16) -> bool {
    level >= UNREGISTER_CONTROLLER
}

pub fn cidr_acls_supported(level: i16) -> bool {
    level >= CIDR_ACLS
}

/// True if `newer` has records or fields that `older` lacks.
pub(crate) fn records_changed_between(older: i16, newer: i16) -> bool {
    RECORDS_CHANGED.iter().any(|&level| older < level && level <= newer)
}

impl MetadataRecord {
    /// Pairs the record with the version that Kafka writes at `level`.
    pub fn at_level(self, level: i16) -> Versioned {
        let version = match &self {
            Self::RegisterBroker(_) => match level {
                CORDONED.. => 4,
                DIRECTORIES.. => 3,
                ZK_MIGRATION.. => 2,
                _ => 1,
            },
            Self::Partition(_) | Self::PartitionChange(_) => match level {
                ELR.. => 2,
                DIRECTORIES.. => 1,
                _ => 0,
            },
            Self::BrokerRegistrationChange(change) => change.lowest_version(),
            _ => 0,
        };
        Versioned { version, record: self }
    }
}

impl BrokerRegistrationChange {
    /// Kafka picks the lowest version that can hold the fields set.
    fn lowest_version(&self) -> u32 {
        if self.cordoned_log_dirs.is_some() {
            3
        } else if !self.log_dirs.is_empty() {
            2
        } else {
            u32::from(self.in_controlled_shutdown)
        }
    }
}
