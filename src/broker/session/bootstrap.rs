//! Explains in the log why a client keeps bootstrapping: it cannot reach the advertised address.
//!
//! The broker never sees the failed connections, only the retries on the bootstrap address. Java,
//! kafkajs, franz-go and librdkafka 2.0 repeat Metadata on one connection; librdkafka 2.16 opens a
//! new connection for each Metadata or FindCoordinator. So attempts are counted per client address,
//! not per connection. One request for a partition leader or a coordinator clears an address
//! for good.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use std::time::Duration;

use highwater_observe::warn;
use parking_lot::Mutex;

use super::{ListenerId, Node, Session};

/// `kcat -L -t` requests a topic like a producer, up to this many times, and then exits.
const KCAT_METADATA_REQUESTS: u8 = 3;

/// The client id is shortened to this many bytes in the log.
const CLIENT_ID_BYTES_MAX: usize = 100;

/// The name and version of the client software are each shortened to this many bytes.
const SOFTWARE_BYTES_MAX: usize = 100;

/// This many attempts within [`WINDOW`] are a loop. kafkajs gives up after six, and franz-go takes
/// 22 seconds for as many. A monitor that polls every five seconds stays below it.
const ATTEMPTS: u32 = 6;
const WINDOW: Duration = Duration::from_secs(24);

/// Requests closer together than this belong to one attempt.
const ATTEMPT_GAP: Duration = Duration::from_millis(200);

/// An address is reported at most once in this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(600);

/// The most tracked addresses. While all are in use, further clients are not tracked.
const CLIENTS_MAX: usize = 4096;

/// What the requests of one connection have revealed about its client.
#[derive(Debug, Default)]
pub(super) struct ClientHints {
    /// How many further Metadata requests do not count as a bootstrap attempt.
    ignored_lookups: AtomicU8,
    is_producer: AtomicBool,
    software: Mutex<Option<Arc<(String, String)>>>,
}

impl ClientHints {
    /// Keeps what the client has revealed before it authenticated.
    pub(super) fn adopt(&self, earlier: &Self) {
        self.ignored_lookups.store(earlier.ignored_lookups.load(Relaxed), Relaxed);
        let software = earlier.software.lock().clone();
        *self.software.lock() = software;
    }

    /// The name and version of the client software; as in Kafka, `unknown` if it has sent none.
    pub(super) fn software(&self) -> (String, String) {
        let known = self.software.lock().as_deref().cloned();
        known.unwrap_or_else(|| ("unknown".to_owned(), "unknown".to_owned()))
    }
}

impl Session {
    pub fn record_client_software(&self, name: &str, version: &str) {
        let bounded = |text: &str| text[..text.floor_char_boundary(SOFTWARE_BYTES_MAX)].to_owned();
        if !name.is_empty() {
            *self.inner.hints.software.lock() = Some(Arc::new((bounded(name), bounded(version))));
            if let Some(connection) = self.connection() {
                connection.set_software(&format!("{} {}", bounded(name), bounded(version)));
            }
        }
        // kcat reports the name of its library. The bindings for other languages report their own.
        if name == "librdkafka" {
            self.inner.hints.ignored_lookups.store(KCAT_METADATA_REQUESTS, Relaxed);
        }
    }

    pub fn record_producer(&self, client_id: &str) {
        self.inner.hints.is_producer.store(true, Relaxed);
        self.record_bootstrap(client_id);
    }

    /// Records a Metadata request for named topics. Admin clients and monitors neither allow
    /// auto-creation nor request a producer id, so their requests do not count.
    pub fn record_leader_lookup(&self, client_id: &str, allows_auto_creation: bool) {
        let ClientHints { ignored_lookups, is_producer, .. } = &self.inner.hints;
        if (allows_auto_creation || is_producer.load(Relaxed))
            && ignored_lookups.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_err()
        {
            self.record_bootstrap(client_id);
        }
    }

    /// Records that the caller is told an address to which it should connect next.
    pub fn record_bootstrap(&self, client_id: &str) {
        let Some(client @ (address, listener)) = self.client_at_risk() else { return };
        // In a cluster, a client may have no reason to connect to this broker again.
        if self.broker_count() > 1 {
            return;
        }
        let now = self.clock().monotonic();
        if !self.broker().bootstrap_loops.lock().record_attempt(client, now) {
            return;
        }
        let Node { host, port, .. } = self.node();
        let (open, close) = if host.contains(':') { ("[", "]") } else { ("", "") };
        warn!(
            client = %address,
            client_id = ?&client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)],
            listener = %self.broker().settings.listeners[listener].name,
            "a client keeps bootstrapping but never connects to the advertised address \
             {open}{host}{close}:{port}; set advertised.listeners to an address that it can reach"
        );
    }

    /// Records a request that clients send only to an address that the broker has advertised.
    pub fn record_connected(&self) {
        if let Some(client) = self.client_at_risk() {
            self.broker().bootstrap_loops.lock().record_connected(client, self.clock().monotonic());
        }
    }

    /// The caller, unless it has evidently connected to the advertised address already.
    fn client_at_risk(&self) -> Option<Client> {
        let ListenerId::Kafka(index) = self.caller().listener else { return None };
        let address = self.caller().address.ip().to_canonical();
        let bound = &self.broker().settings.listeners[index];
        let advertised = self.node();
        let is_same_host = if is_loopback(advertised.host) {
            address.is_loopback()
        } else {
            advertised.host == bound.host
        };
        (!is_same_host || advertised.port != bound.port).then_some((address, index))
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// A client address and the index of the listener that it connects to.
type Client = (IpAddr, usize);

#[derive(Debug, Default)]
pub(crate) struct BootstrapLoops {
    clients: HashMap<Client, State>,
    /// A full table is not searched for expired entries before this time.
    next_expiration: Duration,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Bootstrapping {
        first: Duration,
        last: Duration,
        attempts: u32,
    },
    Reported {
        at: Duration,
    },
    /// The client has reached the advertised address.
    Connected,
}

impl BootstrapLoops {
    /// Records that `client` has asked where to connect. Returns true if it should be reported.
    fn record_attempt(&mut self, client: Client, now: Duration) -> bool {
        let current = self.clients.get(&client).copied().filter(|state| !state.is_expired(now));
        let next = match current {
            None => State::Bootstrapping { first: now, last: now, attempts: 1 },
            Some(State::Bootstrapping { first, last, attempts }) if now >= last + ATTEMPT_GAP => {
                match attempts + 1 {
                    ATTEMPTS => State::Reported { at: now },
                    attempts => State::Bootstrapping { first, last: now, attempts },
                }
            }
            Some(_) => return false,
        };
        self.set(client, next, now);
        matches!(next, State::Reported { .. })
    }

    /// Records that `client` has sent a request to the advertised address.
    fn record_connected(&mut self, client: Client, now: Duration) {
        self.set(client, State::Connected, now);
    }

    fn set(&mut self, client: Client, state: State, now: Duration) {
        if self.clients.len() >= CLIENTS_MAX && now >= self.next_expiration {
            self.clients.retain(|_, state| !state.is_expired(now));
            self.next_expiration = now + WINDOW;
        }
        if self.clients.len() < CLIENTS_MAX || self.clients.contains_key(&client) {
            self.clients.insert(client, state);
        }
    }
}

impl State {
    fn is_expired(self, now: Duration) -> bool {
        match self {
            Self::Bootstrapping { first, .. } => now >= first + WINDOW,
            Self::Reported { at } => now >= at + REPORT_INTERVAL,
            Self::Connected => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const CLIENT: Client = (IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 0);

    fn reports(loops: &mut BootstrapLoops, times_ms: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let is_reported = |ms: &u64| loops.record_attempt(CLIENT, Duration::from_millis(*ms));
        times_ms.into_iter().filter(is_reported).collect()
    }

    #[test]
    fn the_retries_of_kafkajs_and_franz_go_are_reported() {
        let observed = [0, 100, 100, 500, 500, 1200, 1200, 2500, 2600, 5700, 5700, 12700, 12700];
        assert_eq!(reports(&mut BootstrapLoops::default(), observed), [12700]);
        let observed = [0, 300, 5300, 10600, 15900, 21200];
        assert_eq!(reports(&mut BootstrapLoops::default(), observed), [21200]);
    }

    #[test]
    fn an_endless_loop_is_reported_once_in_ten_minutes() {
        let every_second = (0..900).map(|second| second * 1000);
        assert_eq!(reports(&mut BootstrapLoops::default(), every_second), [5_000, 610_000]);
    }

    #[test]
    fn slow_polls_bursts_and_connected_clients_are_not_reported() {
        assert!(reports(&mut BootstrapLoops::default(), (0..100).map(|n| n * 5000)).is_empty());
        assert!(reports(&mut BootstrapLoops::default(), 0..500).is_empty());
        let mut loops = BootstrapLoops::default();
        loops.record_connected(CLIENT, Duration::ZERO);
        assert!(reports(&mut loops, (0..100).map(|n| n * 1000)).is_empty());
    }

    #[test]
    fn the_table_is_bounded_and_expired_entries_make_room() {
        let mut loops = BootstrapLoops::default();
        for number in 0..10_000_u32 {
            loops.record_attempt((IpAddr::from(number.to_be_bytes()), 0), Duration::ZERO);
        }
        assert_eq!(loops.clients.len(), CLIENTS_MAX);
        assert_eq!(reports(&mut loops, (30..40).map(|second| second * 1000)), [35_000]);
    }
}
