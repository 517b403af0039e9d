//! The use of etcd by a cluster: electing one leader, and fencing the previous one
//! (`docs/decisions/27-cluster.md`).
//!
//! | key | value |
//! |---|---|
//! | `PREFIX/state` | a [`ClusterState`]. Safety depends on this key alone |
//! | `PREFIX/leader` | the leader's address, under its lease. It only says when to take over |
//!
//! - `http` and `client` speak etcd's JSON gateway, on a runtime of their own.
//! - `election` waits for the leader key, and `leadership` holds it for one term.

mod client;
mod election;
mod http;
mod leadership;
mod state;

pub(crate) use self::client::{Etcd, EtcdError};
pub(crate) use self::election::Candidacy;
pub(crate) use self::leadership::{Deposed, Leadership};
pub(crate) use self::state::{ClusterState, StoredState};
