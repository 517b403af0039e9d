//! The definitions of client quotas (KIP-13, KIP-55, KIP-124, KIP-546, KIP-599, KIP-612): what can
//! be limited, for whom, and which quota applies to a client. `broker::quotas` enforces them.

mod entity;
mod key;
mod table;

pub use self::entity::{
    Entity, EntityType, Filter, FilterComponent, InvalidEntity, InvalidFilter, MATCH_ANY, Name,
};
pub use self::key::{InvalidQuota, QuotaKey};
pub use self::table::{Match, QuotaTable};

/// One value of one entity. The key is text, because a later Kafka may have stored an unknown one.
#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    pub entity: Entity,
    pub key: String,
    pub value: f64,
}
