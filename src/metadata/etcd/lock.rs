//! The lock for changes of the metadata. Safety does not depend on it: a broker that has lost it
//! fails to swap the head of the metadata log.

use std::time::Duration;

use parking_lot::Mutex;

use super::client::{Etcd, EtcdError};
use super::state::Member;

const KEY: &str = "lock";
/// The lock is taken from a holder that has kept it for this many lease periods, because a request
/// that arrives late can take it for a broker that does not know.
const HELD_LEASES_MAX: u32 = 10;
/// The same for a change of leaders, which must not wait while the holder cannot reach the store.
/// It leaves room for one repeated request, because the holder may then have to join again.
const HELD_LEASES_MAX_IF_URGENT: u32 = 2;

/// Whether partitions are without a leader until this broker has the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    Ordinary,
    Urgent,
}

/// The value of the key for one acquisition.
#[derive(Debug)]
pub(super) struct Claim {
    value: String,
    owner: String,
    lease: i64,
    /// The value that was last found in the key, and since when it has been there.
    holder: Mutex<(Option<Vec<u8>>, Duration)>,
}

impl Claim {
    pub(super) fn new(member: &Member, number: u64) -> Self {
        let owner = format!("\"{} ", member.wal);
        Self {
            value: format!("{owner}{number}\""),
            owner,
            lease: member.lease,
            holder: Mutex::default(),
        }
    }

    /// Takes the lock, or waits until it may have become free and returns false.
    pub(super) async fn try_acquire(
        &self,
        etcd: &Etcd,
        urgency: Urgency,
    ) -> Result<bool, EtcdError> {
        let found = etcd.get(KEY).await?;
        if found.value.as_deref().is_some_and(|holder| !self.is_stale(holder, etcd, urgency)) {
            etcd.watch(found.revision).await;
            return Ok(false);
        }
        let old = found.value.as_deref();
        let new = Some(self.value.as_bytes());
        Ok(etcd.compare_and_swap(KEY, old, new, self.lease).await?.as_deref() == new)
    }

    fn is_stale(&self, holder: &[u8], etcd: &Etcd, urgency: Urgency) -> bool {
        let mut seen = self.holder.lock();
        let now = etcd.clock.monotonic();
        if seen.0.as_deref() != Some(holder) {
            *seen = (Some(holder.to_vec()), now);
        }
        let leases = match urgency {
            Urgency::Ordinary => HELD_LEASES_MAX,
            Urgency::Urgent => HELD_LEASES_MAX_IF_URGENT,
        };
        holder.starts_with(self.owner.as_bytes()) || now >= seen.1 + etcd.settings.lease * leases
    }

    pub(super) async fn release(&self, etcd: &Etcd) -> Result<(), EtcdError> {
        etcd.compare_and_swap(KEY, Some(self.value.as_bytes()), None, 0).await.map(drop)
    }
}
