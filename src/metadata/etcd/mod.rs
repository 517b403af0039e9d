//! The use of etcd by a cluster: electing one leader, and fencing the previous one
//! (`docs/decisions/27-cluster.md`).
//!
//! | key | value |
//! |---|---|
//! | `PREFIX/state` | a [`ClusterState`]. Safety depends on this key alone |
//! | `PREFIX/leader` | the leader's address, under its lease. It only says when to take over |
//!
//! - `http` and `client` speak etcd's JSON gateway, on a runtime of their own.
//! - `election` waits for the leader key, and `incarnation` holds it for one term.

mod client;
mod election;
mod http;
mod incarnation;
mod members;
mod state;

pub(crate) use self::client::{Etcd, EtcdError};
pub(crate) use self::election::Candidacy;
pub(crate) use self::incarnation::{Deposed, Incarnation};
pub(crate) use self::members::{Member, Members};
pub(crate) use self::state::{ClusterState, StoredState};
