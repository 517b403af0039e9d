//! The settings of cluster mode: how to reach etcd and the other brokers, and the limits of the
//! write-ahead log.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::broker::BrokerSettings;
use super::listeners::{Listener, host_and_port, is_wildcard};
use super::mirror::MIRROR_CONFIG;
use super::tiering::{STORE, is_tiering_config};
use crate::findings::Conflict;
use crate::layers::Layers;

pub const ETCD: &str = "highwater.etcd";
const LISTEN: &str = "highwater.cluster.listen";
const ADVERTISED_HOST: &str = "highwater.cluster.advertised.host";
const USERNAME: &str = "highwater.etcd.username";
const PASSWORD: &str = "highwater.etcd.password";

#[derive(Clone)]
pub struct EtcdSettings {
    /// URLs without a trailing slash.
    pub endpoints: Vec<String>,
    /// Without a trailing slash.
    pub prefix: String,
    /// A user name and its password.
    pub login: Option<(String, String)>,
    pub ca_file: Option<PathBuf>,
    /// A client certificate and its private key.
    pub certificate_file: Option<PathBuf>,
    pub lease: Duration,
}

impl fmt::Debug for EtcdSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdSettings").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}

/// The limits of the write-ahead log in the object store.
#[derive(Clone, Copy, Debug)]
pub struct WalSettings {
    /// The least time between two objects; `None` to follow the latency of the store.
    pub interval: Option<Duration>,
    /// A summary is written after this many bytes.
    pub replay_bytes: u64,
}

impl BrokerSettings {
    /// `None` unless the broker belongs to a cluster.
    pub fn etcd(&self) -> Option<EtcdSettings> {
        let layers = self.static_layers();
        let trimmed = |text: &String| text.trim().trim_end_matches('/').to_owned();
        let endpoints: Vec<_> = layers.list(ETCD).iter().map(trimmed).collect();
        (!endpoints.is_empty()).then(|| EtcdSettings {
            endpoints,
            prefix: trimmed(&layers.text("highwater.etcd.prefix").unwrap_or_default()),
            login: layers.text(USERNAME).zip(layers.text(PASSWORD)),
            ca_file: layers.text("highwater.etcd.ca.file").map(PathBuf::from),
            certificate_file: layers.text("highwater.etcd.certificate.file").map(PathBuf::from),
            lease: layers.millis("highwater.etcd.lease.ms"),
        })
    }

    /// Why a topic config has no effect, if that is because this broker is in a cluster.
    pub(crate) fn ignored_in_cluster(&self, key: &str, value: &str) -> Option<&'static str> {
        let reason = match (key, value) {
            // A cluster does what these ask for.
            ("flush.messages", "1") | ("highwater.durability", "fsync") => return None,
            _ if is_tiering_config(key) => "every topic is tiered",
            _ if key.starts_with("flush.") || key.starts_with("highwater.durability") => {
                "every response waits for the object store"
            }
            _ => return None,
        };
        self.etcd().map(|_| reason)
    }

    /// Where this broker listens for the other brokers. The advertised port is the bound one.
    pub fn peer_endpoint(&self) -> Listener {
        let layers = self.static_layers();
        let name = layers.text("inter.broker.listener.name").unwrap_or_default();
        let named =
            self.listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(name.trim()));
        let listener = named.or(self.listeners.first()).expect("a broker has a listener");
        let given = layers.text(LISTEN).and_then(|text| host_and_port(&text));
        let given_host = given.clone().map(|(host, _)| host).filter(|host| !is_wildcard(host));
        let advertised = layers.text(ADVERTISED_HOST).and_then(|text| parse_host(&text));
        let (host, port) = given.unwrap_or_else(|| (listener.host.clone(), 0));
        let advertised_host = advertised.or(given_host).unwrap_or(listener.advertised_host.clone());
        Listener { name: listener.name.clone(), host, port, advertised_host, advertised_port: 0 }
    }

    pub fn has_controlled_shutdown(&self) -> bool {
        self.static_layers().flag("controlled.shutdown.enable")
    }

    /// `None` if leaders are not balanced by load.
    pub fn rebalance_interval(&self) -> Option<Duration> {
        Some(self.static_layers().millis("highwater.cluster.rebalance.interval.ms"))
            .filter(|time| !time.is_zero())
    }

    pub fn wal(&self) -> WalSettings {
        let layers = self.static_layers();
        WalSettings {
            interval: Some(layers.millis("highwater.wal.interval.ms"))
                .filter(|interval| !interval.is_zero()),
            replay_bytes: layers.number("highwater.wal.replay.bytes").unsigned_abs(),
        }
    }
}

pub(crate) fn check(layers: Layers<'_>) -> Result<(), Conflict> {
    let endpoints = layers.list(ETCD);
    let conflict = |key, reason: &str| Err(Conflict::new(key, reason));
    if endpoints.is_empty() {
        return Ok(());
    }
    if !endpoints.iter().all(|endpoint| is_endpoint(endpoint.trim())) {
        return conflict(ETCD, "expected a list of http://HOST:PORT or https://HOST:PORT");
    }
    if layers.text(STORE).is_none() {
        return conflict(ETCD, "a cluster keeps its data in an object store; set highwater.store");
    }
    if layers.text(MIRROR_CONFIG).is_some() {
        let reason = "only a single node can be a mirror; run `highwater cluster migrate` after `highwater mirror stop`";
        return conflict(MIRROR_CONFIG, reason);
    }
    if layers.text(LISTEN).is_some_and(|text| host_and_port(&text).is_none()) {
        return conflict(LISTEN, "expected HOST:PORT");
    }
    if layers.text(ADVERTISED_HOST).is_some_and(|text| parse_host(&text).is_none()) {
        return conflict(
            ADVERTISED_HOST,
            "expected a host name or a routable address, without a port",
        );
    }
    match (layers.text(USERNAME), layers.text(PASSWORD)) {
        (Some(_), None) => conflict(USERNAME, "highwater.etcd.password must be set too"),
        (None, Some(_)) => conflict(PASSWORD, "highwater.etcd.username must be set too"),
        _ => Ok(()),
    }
}

fn parse_host(text: &str) -> Option<String> {
    let (host, _) = host_and_port(&format!("{}:0", text.trim()))?;
    // An IPv6 address has at least two colons.
    (!is_wildcard(&host) && host.matches(':').count() != 1).then_some(host)
}

fn is_endpoint(text: &str) -> bool {
    let address = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    let parts = address.and_then(|address| address.trim_end_matches('/').rsplit_once(':'));
    parts.is_some_and(|(host, port)| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-[]:".contains(c);
        !host.is_empty() && host.chars().all(is_allowed) && port.parse::<u16>().is_ok()
    })
}
