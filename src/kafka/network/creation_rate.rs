//! Limits the connection creation rate of the broker and of each listener
//! (`max.connection.creation.rate`; KIP-612, Kafka's `ConnectionQuotas`).
//!
//! Kafka measures the rate over ten seconds and delays a connection that exceeds it after accepting
//! it, so that later ones stay in the backlog. This uses the generic cell rate algorithm with a
//! burst of that length (`quota.window.num`), which gives the same long-term rate and the same
//! burst after an idle period.
//!
//! A connection over the `connection_creation_rate` quota of its address is held without being
//! read, and the listener keeps accepting others.

use std::io;
use std::net::SocketAddr;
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

/// The rate limiters of the broker and its listeners.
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

/// The connections of one listener that are being delayed.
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
