//! The metadata image (topics, configs, producer ids, ...) and the store that changes it.
//!
//! A change is a batch of Kafka's metadata records. It is appended to `__cluster_metadata-0` and
//! synced, then applied to the image by the same function that replays the log at startup. Readers
//! take the latest immutable [`Image`].

#![deny(unsafe_code)]

mod acls;
mod apply;
mod change;
pub mod cluster_version;
mod collisions;
mod compatibility;
pub mod etcd;
pub mod features;
mod image;
pub mod leaders;
mod lifecycle;
pub mod log;
pub mod membership;
mod open;
mod own_configs;
mod placement;
mod planner;
pub mod producer_ids;
pub mod quotas;
pub mod rebalance;
pub mod records;
pub mod replicas;
pub mod schema_ids;
pub mod scram;
pub mod shared_log;
mod size_limit;
mod spare_maps;
mod store;
pub mod tokens;
pub mod transitions;

pub use self::compatibility::NodeIdentity;
pub use self::open::{MetadataLocation, OpenMetadata, OpenMetadataError, ValidatedLog};
pub use apply::{ApplyError, ImageBuilder, Replay};
pub use change::{
    ChangeError, ConfigChange, DirectoryAssignment, MetadataError, NewTopic, ProducerIdBlock,
    ReadOnlyTopic, SizeLimitExceeded, TopicRef,
};
pub use collisions::CollisionIndex;
pub use image::{
    ConfigResource, Image, NewPartitions, PartitionState, QuorumState, RecentPartitions, Topic,
};
pub use records::{
    Endpoint, METADATA_VERSION, OpaqueKey, RegisterBroker as BrokerRegistration, SupportedFeature,
    Voter,
};
pub use size_limit::Addition;
pub use store::additions::DryRun;
pub use store::shared::{ChangeLock, EncodedSnapshot};
pub use store::{ImageListener, MetadataStore};
