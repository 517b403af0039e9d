//! Limits the number of connections and the rate at which they are created.
//!
//! The number is limited in total (`max.connections`) and per address (`max.connections.per.ip`).
//! Each new connection is checked against the effective config. As in Kafka, lowering a limit
//! closes no connection.
//!
//! Connections may use at most half of the process's file descriptors. The rest is reserved for
//! files, because a log that cannot open its next segment is worse than a client that waits. Their
//! number also follows the memory budget, because each holds some memory outside it.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use highwater_broker::session::SessionFactory;
use highwater_broker::{BoxFuture, ConnectionVerdict, DynamicConfig};
use highwater_config::UNLIMITED_CREATION_RATE;
use highwater_env::Clock;
use highwater_observe::{Metrics, debug};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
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
    #[error(
        "connection limit reached with {open} open (max.connections); new connections wait in the backlog"
    )]
    Setting { open: usize },
    #[error(
        "connection limit reached with {open} open, half of the open file limit (ulimit -n); new connections wait in the backlog"
    )]
    Descriptors { open: usize },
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

/// Limits the connection creation rate of the broker and of each listener
/// (`max.connection.creation.rate`; KIP-612, Kafka's `ConnectionQuotas`).
///
/// Kafka measures the rate over ten seconds and delays a connection that exceeds it after accepting
/// it, so that later ones stay in the backlog. This uses the generic cell rate algorithm with a
/// burst of that length (`quota.window.num`), which gives the same long-term rate and the same
/// burst after an idle period.
#[derive(Debug)]
pub struct CreationRate {
    settings: Arc<DynamicConfig>,
    clock: Arc<dyn Clock>,
    burst: Duration,
    limiters: Mutex<Limiters>,
}

#[derive(Debug)]
struct Limiters {
    of_broker: RateLimiter,
    of_listeners: Vec<RateLimiter>,
}

/// Holds the theoretical arrival time of the next connection.
#[derive(Clone, Copy, Debug, Default)]
struct RateLimiter(Duration);

impl CreationRate {
    pub fn new(settings: Arc<DynamicConfig>, clock: Arc<dyn Clock>) -> Self {
        let listeners = settings.get().listeners.len();
        let of_listeners = vec![RateLimiter::default(); listeners];
        let limiters = Mutex::new(Limiters { of_broker: RateLimiter::default(), of_listeners });
        let burst = settings.get().quota_windows().burst;
        Self { settings, clock, burst, limiters }
    }

    /// Records a new connection on `listener` and returns how long it must be delayed.
    pub fn record_connection(&self, listener: usize) -> Duration {
        let settings = self.settings.get();
        let of_broker = settings.max_connection_creation_rate;
        let of_listener = settings.listener_creation_rates.get(listener).copied();
        let now = self.clock.monotonic();
        let mut limiters = self.limiters.lock();
        let wait = limiters.of_broker.acquire(now, of_broker);
        let wait = match (limiters.of_listeners.get_mut(listener), of_listener) {
            (Some(limiter), Some(rate)) => wait.max(limiter.acquire(now, rate)),
            _ => wait,
        };
        wait.saturating_sub(self.burst)
    }
}

impl RateLimiter {
    /// Returns how far the connections are ahead of the rate.
    fn acquire(&mut self, now: Duration, per_second: u32) -> Duration {
        if per_second == UNLIMITED_CREATION_RATE {
            // Forget what was recorded under an earlier rate.
            *self = Self::default();
            return Duration::ZERO;
        }
        // A rate of zero allows one connection per second. Kafka rejects zero as a dynamic value.
        let interval = Duration::from_secs(1) / per_second.max(1);
        self.0 = self.0.max(now).saturating_add(interval);
        self.0.saturating_sub(now)
    }
}

/// Held connections use file descriptors outside the connection limits. Once a listener holds this
/// many, a further connection that would have to wait is closed at once.
const HELD_MAX: usize = 64;

type Accepted = (TcpStream, SocketAddr);

/// The connections of one listener that are over the `connection_creation_rate` quota of their
/// address (KIP-612). They are held without being read, and the listener keeps accepting others.
#[derive(Debug)]
pub(super) struct HeldConnections {
    sessions: SessionFactory,
    metrics: Arc<Metrics>,
    /// Each yields its connection if that is to be served.
    held: FuturesUnordered<BoxFuture<Option<Accepted>>>,
}

impl HeldConnections {
    pub(super) fn new(sessions: SessionFactory, metrics: Arc<Metrics>) -> Self {
        Self { sessions, metrics, held: FuturesUnordered::new() }
    }

    /// Returns the next connection that is within its quota, with its canonical address.
    pub(super) async fn accept(&mut self, socket: &TcpListener) -> io::Result<Accepted> {
        loop {
            let ready = tokio::select! {
                biased;
                Some(released) = self.held.next() => released,
                accepted = socket.accept() => self.screen(accepted?),
            };
            if let Some(accepted) = ready {
                return Ok(accepted);
            }
        }
    }

    fn screen(&mut self, (stream, mut address): Accepted) -> Option<Accepted> {
        // A dual-stack socket reports IPv4 clients as ::ffff:a.b.c.d.
        address.set_ip(address.ip().to_canonical());
        let (delay, is_served) = match self.sessions.admit_connection(address.ip()) {
            ConnectionVerdict::ServeAfter(delay) if delay.is_zero() => {
                return Some((stream, address));
            }
            ConnectionVerdict::ServeAfter(delay) => (delay, true),
            ConnectionVerdict::CloseAfter(delay) => (delay, false),
        };
        let has_room = self.held.len() < HELD_MAX;
        if !is_served || !has_room {
            self.metrics.connections_refused.increment();
            debug!(peer = %address, "closing a connection over its connection_creation_rate quota");
        }
        if has_room {
            let delay = self.sessions.clock().sleep(delay);
            self.held.push(Box::pin(async move {
                delay.await;
                is_served.then_some((stream, address))
            }));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use highwater_config::BrokerSettings;
    use highwater_env::ManualClock;
    use highwater_metadata::Image;
    use highwater_types::Timestamp;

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

    fn rate(of_broker: u32, of_listeners: Vec<u32>) -> (CreationRate, Arc<ManualClock>) {
        let listener = BrokerSettings::default().listeners[0].clone();
        let settings = BrokerSettings {
            listeners: vec![listener; of_listeners.len()],
            max_connection_creation_rate: of_broker,
            listener_creation_rates: of_listeners,
            ..BrokerSettings::default()
        };
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let settings = Arc::new(DynamicConfig::new(Arc::new(settings), &Image::default()));
        (CreationRate::new(settings, clock.clone()), clock)
    }

    #[test]
    fn burst_of_ten_seconds_is_followed_by_the_steady_rate() {
        let (rate, clock) = rate(5, vec![UNLIMITED_CREATION_RATE]);
        for _ in 0..50 {
            assert_eq!(rate.record_connection(0), Duration::ZERO);
        }
        assert_eq!(rate.record_connection(0), Duration::from_millis(200));
        assert_eq!(rate.record_connection(0), Duration::from_millis(400));
        clock.advance_ms(400);
        assert_eq!(rate.record_connection(0), Duration::from_millis(200));
        clock.advance_ms(60_000);
        for _ in 0..50 {
            assert_eq!(
                rate.record_connection(0),
                Duration::ZERO,
                "an idle period restores one burst"
            );
        }
        assert_ne!(rate.record_connection(0), Duration::ZERO);
    }

    #[test]
    fn listener_and_broker_rates_both_apply() {
        let (rate, _) = rate(4, vec![1, UNLIMITED_CREATION_RATE]);
        for _ in 0..10 {
            assert_eq!(rate.record_connection(0), Duration::ZERO);
        }
        assert_eq!(rate.record_connection(0), Duration::from_secs(1));
        for _ in 0..29 {
            assert_eq!(rate.record_connection(1), Duration::ZERO, "only the broker's rate applies");
        }
        assert_eq!(rate.record_connection(1), Duration::from_millis(250));
    }

    #[test]
    fn unlimited_rate_never_delays() {
        let (rate, _) = rate(UNLIMITED_CREATION_RATE, vec![UNLIMITED_CREATION_RATE]);
        assert!((0..100_000).all(|_| rate.record_connection(0).is_zero()));
    }
}
