//! Limits the number of connections, in total (`max.connections`) and per address
//! (`max.connections.per.ip`). Each new connection is checked against the effective config. As in
//! Kafka, lowering a limit closes no connection.
//!
//! Connections may use at most half of the process's file descriptors. The rest is reserved for
//! files, because a log that cannot open its next segment is worse than a client that waits. Their
//! number also follows the memory budget, because each holds some memory outside it.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use highwater_broker::DynamicConfig;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// One connection is allowed for each this many bytes of the memory budget.
const BUDGET_BYTES_PER_CONNECTION: usize = 32 * 1024;

/// The connections that even the smallest budget allows.
const CONNECTIONS_MIN: usize = 256;

#[derive(Debug)]
pub struct ConnectionLimits {
    settings: Arc<DynamicConfig>,
    descriptors_max: usize,
    open: Mutex<ConnectionCounts>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    total: usize,
    per_address: HashMap<IpAddr, usize>,
}

/// Why new connections must wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitReached {
    /// `max.connections` is reached.
    #[error(
        "connection limit reached with {open} open (max.connections); new connections wait in the backlog"
    )]
    Setting { open: usize },
    /// The remaining file descriptors are reserved for files.
    #[error(
        "connection limit reached with {open} open, half of the open file limit (ulimit -n); new connections wait in the backlog"
    )]
    Descriptors { open: usize },
    /// The memory budget allows no more.
    #[error(
        "connection limit reached with {open} open, one for each 32 KiB of highwater.memory.bytes; new connections wait in the backlog"
    )]
    Memory { open: usize },
}

/// Counts one connection against the limits until it is dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    limits: Arc<ConnectionLimits>,
    address: IpAddr,
}

impl ConnectionLimits {
    /// `descriptor_limit` is the process's limit on file descriptors; `None` means unlimited.
    pub fn new(settings: Arc<DynamicConfig>, descriptor_limit: Option<usize>) -> Arc<Self> {
        let descriptors_max = descriptor_limit.map_or(usize::MAX, |limit| (limit / 2).max(1));
        Arc::new(Self { settings, descriptors_max, open: Mutex::default(), freed: Notify::new() })
    }

    /// Returns why no connection can be accepted now, if that is so.
    pub fn limit_reached(&self) -> Option<LimitReached> {
        self.limit_at(self.open.lock().total)
    }

    fn limit_at(&self, open: usize) -> Option<LimitReached> {
        let settings = self.settings.get();
        if open >= settings.max_connections {
            Some(LimitReached::Setting { open })
        } else if open >= self.descriptors_max {
            Some(LimitReached::Descriptors { open })
        } else if open >= CONNECTIONS_MIN.max(settings.memory_bytes / BUDGET_BYTES_PER_CONNECTION) {
            Some(LimitReached::Memory { open })
        } else {
            None
        }
    }

    /// Waits until another connection may be accepted. As in Kafka, new ones stay in the backlog
    /// meanwhile.
    pub async fn wait_for_slot(&self) {
        loop {
            // Both receive the notifications from their creation on, so none is missed.
            let freed = self.freed.notified();
            let changed = self.settings.changed();
            if self.limit_reached().is_none() {
                return;
            }
            tokio::select! {
                () = freed => {}
                () = changed => {}
            }
        }
    }

    /// Admits a connection from `address`, or returns `None` if that address is at its limit. Waits
    /// if another listener took the last slot.
    pub async fn admit(self: &Arc<Self>, address: IpAddr) -> Option<ConnectionSlot> {
        let address = address.to_canonical();
        loop {
            match self.try_admit(address) {
                AdmitOutcome::Admitted => {
                    return Some(ConnectionSlot { limits: Arc::clone(self), address });
                }
                AdmitOutcome::TooManyFromAddress => return None,
                AdmitOutcome::TooMany => self.wait_for_slot().await,
            }
        }
    }

    fn try_admit(&self, address: IpAddr) -> AdmitOutcome {
        let settings = self.settings.get();
        let own_limit = settings.max_connections_per_ip_overrides.get(&address).copied();
        let mut open = self.open.lock();
        if self.limit_at(open.total).is_some() {
            return AdmitOutcome::TooMany;
        }
        let from_address = open.per_address.get(&address).copied().unwrap_or(0);
        if from_address >= own_limit.unwrap_or(settings.max_connections_per_ip) {
            return AdmitOutcome::TooManyFromAddress;
        }
        open.total += 1;
        open.per_address.insert(address, from_address + 1);
        AdmitOutcome::Admitted
    }
}

enum AdmitOutcome {
    Admitted,
    TooMany,
    TooManyFromAddress,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut open = self.limits.open.lock();
        open.total -= 1;
        if let Some(count) = open.per_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.per_address.remove(&self.address);
            }
        }
        drop(open);
        // Wake every waiting listener.
        self.limits.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use highwater_config::BrokerSettings;
    use highwater_metadata::Image;

    use super::*;

    fn limits(
        total: usize,
        per_address: usize,
        overrides: &[(IpAddr, usize)],
    ) -> Arc<ConnectionLimits> {
        let settings = BrokerSettings {
            max_connections: total,
            max_connections_per_ip: per_address,
            max_connections_per_ip_overrides: overrides.iter().copied().collect(),
            ..BrokerSettings::default()
        };
        let config = DynamicConfig::new(Arc::new(settings), &Image::default());
        ConnectionLimits::new(Arc::new(config), None)
    }

    #[tokio::test]
    async fn per_address_limit_is_enforced_and_released_on_close() {
        let one = IpAddr::from([10, 0, 0, 1]);
        let other = IpAddr::from([10, 0, 0, 2]);
        let blocked = IpAddr::from([10, 0, 0, 3]);
        let limits = limits(10, 2, &[(blocked, 0)]);
        let first = limits.admit(one).await;
        let second = limits.admit(one).await;
        assert!(first.is_some() && second.is_some());
        assert!(limits.admit(one).await.is_none());
        assert!(limits.admit(other).await.is_some());
        assert!(limits.admit(blocked).await.is_none());
        drop(first);
        assert!(limits.admit(one).await.is_some());
        drop(second);
        assert!(limits.open.lock().per_address.is_empty());
        assert_eq!(limits.open.lock().total, 0);
    }

    #[tokio::test]
    async fn half_of_the_descriptors_is_left_to_files() {
        let settings = Arc::new(BrokerSettings::default());
        let config = Arc::new(DynamicConfig::new(settings, &Image::default()));
        let limits = ConnectionLimits::new(config, Some(5));
        let address = IpAddr::from([10, 0, 0, 1]);
        let first = limits.admit(address).await;
        let _second = limits.admit(address).await;
        assert_eq!(limits.limit_reached(), Some(LimitReached::Descriptors { open: 2 }));
        drop(first);
        assert_eq!(limits.limit_reached(), None);
    }

    #[test]
    fn the_memory_budget_limits_connections() {
        let settings = BrokerSettings { memory_bytes: 32 << 20, ..BrokerSettings::default() };
        let config = Arc::new(DynamicConfig::new(Arc::new(settings), &Image::default()));
        let limits = ConnectionLimits::new(config, None);
        assert_eq!(limits.limit_at(1_023), None);
        assert_eq!(limits.limit_at(1_024), Some(LimitReached::Memory { open: 1_024 }));
    }

    #[tokio::test]
    async fn only_one_listener_gets_the_last_slot() {
        let address = IpAddr::from([10, 0, 0, 1]);
        let limits = limits(1, 10, &[]);
        limits.wait_for_slot().await;
        limits.wait_for_slot().await;
        let first = limits.admit(address).await;
        let second = highwater_env::spawn({
            let limits = Arc::clone(&limits);
            async move { limits.admit(address).await.is_some() }
        });
        tokio::task::yield_now().await;
        assert!(!second.is_finished(), "both were admitted");
        drop(first);
        assert!(second.await.expect("no panic"));
    }
}
