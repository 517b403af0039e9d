//! Explains in the log why a client keeps bootstrapping: it cannot reach the advertised address.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

use highwater_observe::warn;
use parking_lot::Mutex;

use super::{ListenerId, Node, Session};
use crate::bootstrap_loops::Client;

/// `kcat -L -t` requests a topic like a producer, up to this many times, and then exits.
const KCAT_METADATA_REQUESTS: u8 = 3;

/// The client id is shortened to this many bytes in the log.
const CLIENT_ID_BYTES_MAX: usize = 100;

/// The name and version of the client software are each shortened to this many bytes.
const SOFTWARE_BYTES_MAX: usize = 100;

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
