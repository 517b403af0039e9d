//! The lock for changes of the metadata. Safety does not depend on it: a broker that has lost it
//! fails to swap the head of the metadata log.

use super::client::{Etcd, EtcdError};
use super::members::Member;

const KEY: &str = "lock";
/// The lock is taken from a holder that has kept it for this many lease periods, because a request
/// that arrives late can take it for a broker that does not know.
const HELD_LEASES_MAX: u32 = 10;

/// The value of the key for one acquisition.
#[derive(Debug)]
pub(super) struct Claim {
    value: String,
    owner: String,
    lease: i64,
}

impl Claim {
    pub(super) fn new(member: &Member, number: u64) -> Self {
        let owner = format!("\"{} ", member.wal);
        Self { value: format!("{owner}{number}\""), owner, lease: member.lease }
    }

    /// Waits for the lock.
    pub(super) async fn acquire(&self, etcd: &Etcd) -> Result<(), EtcdError> {
        let (mut holder, mut since) = (None, etcd.clock.monotonic());
        let mut stale = None;
        loop {
            let values = (stale.as_deref(), Some(self.value.as_bytes()));
            if etcd.compare_and_swap(KEY, values, self.lease).await?.as_deref() == values.1 {
                return Ok(());
            }
            let (found, now) = (etcd.get(KEY).await?, etcd.clock.monotonic());
            if found.value != holder {
                (holder, since) = (found.value, now);
            }
            let is_overdue = now >= since + etcd.settings.lease * HELD_LEASES_MAX;
            stale = holder.clone().filter(|it| is_overdue || it.starts_with(self.owner.as_bytes()));
            if holder.is_some() && stale.is_none() {
                etcd.watch(found.revision).await;
            }
        }
    }

    pub(super) async fn release(&self, etcd: &Etcd) -> Result<(), EtcdError> {
        etcd.compare_and_swap(KEY, (Some(self.value.as_bytes()), None), 0).await.map(drop)
    }
}
