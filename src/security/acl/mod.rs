//! Access control lists, with the semantics of Kafka's `StandardAuthorizer`.
//!
//! `model` describes ACLs, `index` holds them for lookup, and `authorizer` decides.

mod authorizer;
mod host;
mod index;
mod model;
mod prefix_tree;
#[cfg(test)]
mod tests;

pub use self::authorizer::{Authorizer, Denial, Identity, Policy};
pub use self::index::{AclIndex, StoredAcl};
pub use self::model::{
    ANY, Acl, AclFields, AclFilter, InvalidAcl, MATCH, Operation, PatternType, Permission,
    Resource, ResourceType,
};
