//! The data model of a classic group (Kafka's `ClassicGroup` and `ClassicGroupMember`).

pub(crate) mod footprint;
pub(crate) mod group;
pub(crate) mod member;
pub(crate) mod pending;
pub(crate) mod restore;
mod subscription;
