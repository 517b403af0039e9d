//! The brokers that are running. Each has the key `live/NODE_ID` under its lease, whose value has
//! `wal`, `lease`, `peer` and perhaps `walStore`.

use std::collections::BTreeMap;

use highwater_storage::remote::wal::WalId;
use highwater_types::BrokerId;
use serde_json::{Value, json};

use super::client::{Etcd, EtcdError};
use super::state::{Json, Stored};

pub(super) const FOLDER: &str = "live/";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Identifies the incarnation.
    pub wal: WalId,
    /// Random and positive.
    pub lease: i64,
    /// How the other brokers reach and recognize it; see `broker::peers`.
    pub peer: String,
    /// The location of its WAL store.
    pub wal_store: Option<String>,
}

pub type Members = BTreeMap<BrokerId, Member>;

impl Json for Member {
    fn to_json(&self) -> Value {
        let mut value =
            json!({ "wal": self.wal.to_string(), "lease": self.lease, "peer": self.peer });
        if let Some(location) = &self.wal_store {
            value["walStore"] = location.as_str().into();
        }
        value
    }

    fn from_json(value: &Value) -> Option<Self> {
        Some(Self {
            wal: WalId::parse(value["wal"].as_str()?)?,
            lease: value["lease"].as_i64()?,
            peer: value["peer"].as_str()?.to_owned(),
            wal_store: value["walStore"].as_str().map(str::to_owned),
        })
    }
}

impl Member {
    /// Renews the lease, and takes the key of `node` if it is free. Returns false if another broker
    /// has it.
    pub(super) async fn take_key(&self, etcd: &Etcd, node: BrokerId) -> Result<bool, EtcdError> {
        let key = format!("{FOLDER}{node}");
        let value = Stored::encode(self.clone()).bytes;
        let holder = match etcd.renew(self.lease).await? {
            true => etcd.get(&key).await?.value,
            false => None,
        };
        let holder = match holder {
            None => etcd.compare_and_swap(&key, None, Some(&value), self.lease).await?,
            holder => holder,
        };
        Ok(holder == Some(value))
    }
}
