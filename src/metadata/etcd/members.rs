//! The brokers that are running. Each has the key `live/NODE_ID` under its lease, whose value is
//! JSON with `wal`, `lease` and `peer`.

use std::collections::BTreeMap;

use crate::storage::remote::wal::WalId;
use crate::types::BrokerId;

/// One running broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    /// Identifies the incarnation.
    pub(crate) wal: WalId,
    pub(super) lease: i64,
    /// How the other brokers reach and recognize it; see `broker::peers`.
    pub(crate) peer: String,
}

pub(crate) type Members = BTreeMap<BrokerId, Member>;
