//! The leader key: waiting until it is free, taking it, and keeping it.

use std::sync::Arc;

use super::client::{Etcd, EtcdError};
use super::incarnation::Incarnation;

const KEY: &str = "leader";

/// One attempt of a broker to lead.
#[derive(Clone, Debug)]
pub(crate) struct Candidacy {
    /// A random, positive lease id.
    pub(crate) lease: i64,
    /// The lease of a process that is known to have ended, so that nobody need wait for its expiry.
    pub(crate) stale_lease: Option<i64>,
    /// Tells operators and other brokers who leads.
    pub(crate) address: String,
}

impl Candidacy {
    /// Waits until this broker holds the leader key. Cancel safe.
    pub(crate) async fn win(self, etcd: &Arc<Etcd>) -> Result<Incarnation, EtcdError> {
        let client = Arc::clone(etcd);
        let campaign = async move {
            self.campaign(&client).await?;
            Ok(Incarnation::begin(client, self))
        };
        etcd.runtime.run(campaign).await
    }

    async fn campaign(&self, etcd: &Etcd) -> Result<(), EtcdError> {
        if let Some(lease) = self.stale_lease {
            etcd.revoke(lease).await;
        }
        let mut reported = None;
        loop {
            let found = etcd.get(KEY).await?;
            match found.value.filter(|value| *value != self.value()) {
                None if self.take_key(etcd).await? => return Ok(()),
                None => {}
                Some(leader) => {
                    if reported.as_ref() != Some(&leader) {
                        let leader = String::from_utf8_lossy(&leader);
                        tracing::info!(?leader, "standing by: another broker leads the cluster");
                    }
                    reported = Some(leader);
                    etcd.watch(KEY, found.revision).await;
                }
            }
        }
    }

    /// Renews the lease, and takes the key again if it has expired. Returns false if another broker
    /// has it.
    pub(super) async fn take_key(&self, etcd: &Etcd) -> Result<bool, EtcdError> {
        let value = self.value();
        let holder = match etcd.renew(self.lease).await? {
            true => etcd.get(KEY).await?.value,
            false => None,
        };
        let holder = match holder {
            None => etcd.compare_and_swap(KEY, (None, &value), self.lease).await?,
            holder => holder,
        };
        Ok(holder == Some(value))
    }

    fn value(&self) -> Vec<u8> {
        format!("{} {:016x}", self.address, self.lease).into()
    }
}
