//! The data model of a consumer group (KIP-848; Kafka's `ConsumerGroup` and `ConsumerGroupMember`).

pub(crate) mod footprint;
pub(crate) mod group;
pub(crate) mod member;
pub(crate) mod partitions;
pub(crate) mod seen_topics;
