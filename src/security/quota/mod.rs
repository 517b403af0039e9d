//! The definitions of client quotas (KIP-13, KIP-55, KIP-124, KIP-546, KIP-599, KIP-612): what can
//! be limited, for whom, and which quota applies to a client. `broker::quotas` enforces them.

mod entity;
mod table;

use std::net::IpAddr;

pub use self::entity::{
    Entity, EntityType, Filter, FilterComponent, InvalidEntity, InvalidFilter, MATCH_ANY, Name,
};
pub use self::table::{Match, QuotaTable};

/// One value of one entity. The key is text, because a later Kafka may have stored an unknown one.
#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    pub entity: Entity,
    pub key: String,
    pub value: f64,
}

/// How far a value may be from an integer and still count as one, as in Kafka.
const INTEGER_TOLERANCE: f64 = 1e-6;

/// What a quota limits (Kafka's `QuotaConfig`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKey {
    /// Bytes of produce requests per second.
    Produce,
    /// Bytes fetched per second.
    Fetch,
    /// Thread time; 100 is one thread.
    RequestTime,
    /// Partitions created or deleted per second.
    Mutations,
    /// New connections per second.
    Connections,
}

/// The messages are Kafka's, apart from the second sentence of `Address`.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum InvalidQuota {
    #[error(
        "{0} is not a valid IP or resolvable host. Host names are not resolved; use an address"
    )]
    Address(String),
    #[error("Invalid configuration key {0}")]
    Key(String),
    #[error("Quota {0} must be greater than 0")]
    NotPositive(&'static str),
    #[error("Proposed value for {0} is too large for {1}.")]
    TooLarge(&'static str, &'static str),
    #[error("{0} cannot be a fractional value.")]
    Fraction(&'static str),
}

impl QuotaKey {
    pub const ALL: [Self; 5] =
        [Self::Produce, Self::Fetch, Self::RequestTime, Self::Mutations, Self::Connections];

    pub fn name(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }

    pub fn applies_to(self, entity: &Entity) -> bool {
        (self == Self::Connections) == entity.get(EntityType::Ip).is_some()
    }

    /// Returns the key if the quota can be enforced.
    pub fn validate(entity: &Entity, key: &str, value: f64) -> Result<Self, InvalidQuota> {
        if let Some(Name::Named(address)) = entity.get(EntityType::Ip)
            && address.parse::<IpAddr>().is_err()
        {
            return Err(InvalidQuota::Address(address.clone()));
        }
        let known = Self::parse(key).filter(|key| key.applies_to(entity));
        let key = known.ok_or_else(|| InvalidQuota::Key(key.to_owned()))?;
        let (max, java_type, is_integer) = match key {
            Self::Produce | Self::Fetch => (i64::MAX as f64, "a LONG", true),
            Self::Connections => (f64::from(i32::MAX), "an INT", true),
            Self::RequestTime | Self::Mutations => (f64::MAX, "a DOUBLE", false),
        };
        if value.is_nan() || value <= 0.0 {
            Err(InvalidQuota::NotPositive(key.name()))
        } else if value > max {
            Err(InvalidQuota::TooLarge(key.name(), java_type))
        } else if is_integer && value.fract() > INTEGER_TOLERANCE {
            Err(InvalidQuota::Fraction(key.name()))
        } else {
            Ok(key)
        }
    }
}
