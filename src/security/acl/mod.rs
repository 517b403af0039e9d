//! Access control lists, with the semantics of Kafka's `StandardAuthorizer`.
//!
//! `model` and `filter` describe ACLs, `index` holds them for lookup, and `policy` decides. All of
//! these are pure. `authorizer` combines them with the current ACLs and the audit log.

mod authorizer;
mod filter;
mod host;
mod index;
mod model;
mod policy;
mod prefix_tree;
#[cfg(test)]
mod tests;

pub use self::authorizer::{Authorizer, Denial};
pub use self::filter::{ANY, AclFilter, MATCH};
pub use self::index::{AclIndex, StoredAcl};
pub use self::model::{
    Acl, AclFields, InvalidAcl, Operation, PatternType, Permission, Resource, ResourceType,
};
pub use self::policy::{Identity, Policy};
