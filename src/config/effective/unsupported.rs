//! Decides which unsupported settings fail startup and which are logged as warnings.
//!
//! Startup fails if continuing would split a cluster (other nodes).
//! Any other setting without effect produces a warning, unless its value would have no effect on a
//! single Kafka node either.

use std::collections::BTreeSet;

use highwater_types::BrokerId;

use super::authorizer;
use super::cluster::ETCD;
use super::listeners::{Listener, SecurityProtocol};
use crate::findings::{Conflict, Findings};
use crate::layers::{Layers, Overrides, StaticValue, StaticValues};
use crate::listener_keys::ListenerKey;
use crate::setting::value::Value;
use crate::setting::{Setting, Status};
use crate::{BrokerSettings, table};

const JAAS: &str = "sasl.jaas.config";
const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
/// The `node.id` in Kafka's stock broker.properties.
const STOCK_BROKER_ID: i32 = 2;

/// What replaces a Kafka cluster of several nodes.
pub const SEVERAL_BROKERS: &str = "For tests, replace all nodes with one that runs `dev`, with an \
    --advertise for the advertised listeners of each (docs/start/containers.md). Otherwise set up a \
    cluster as docs/operations/cluster.md describes";

/// A client chooses the keys of dynamic configs; longer ones are truncated in warnings.
const LOGGED_KEY_CHARS_MAX: usize = 200;

/// Supported settings for which a single node cannot satisfy a value above 1, with the consequence.
const REPLICATION_FACTORS: [(&str, &str); 3] = [
    (
        "default.replication.factor",
        "creating a topic fails unless the request specifies one replica, or \
         highwater.replication.factor.cap is true",
    ),
    ("offsets.topic.replication.factor", "the topic gets one replica"),
    ("transaction.state.log.replication.factor", "the topic gets one replica"),
];

/// Rejects a configuration that expects other nodes. `node` is `None` if no node id is configured.
pub(crate) fn check_single_node(
    layers: Layers<'_>,
    node: Option<BrokerId>,
) -> Result<(), Conflict> {
    let refuse = |key, found: String| {
        let reason = format!(
            "{found}, but Highwater has no controller quorum: each node would accept records as a \
             separate cluster. If this is the only node, remove the setting. {SEVERAL_BROKERS}"
        );
        Err(Conflict { key, reason })
    };
    let voters = members(layers, VOTERS);
    let servers = members(layers, BOOTSTRAP_SERVERS);
    let ids: BTreeSet<&str> =
        voters.iter().map(|voter| voter.split('@').next().unwrap_or(voter).trim()).collect();
    if ids.len() > 1 {
        return refuse(VOTERS, format!("the quorum has {} voters", ids.len()));
    }
    if voters.is_empty() && servers.len() > 1 {
        return refuse(BOOTSTRAP_SERVERS, format!("{} controllers are listed", servers.len()));
    }
    if let Some((key, controller)) = separate_controller(layers) {
        // Kafka's stock broker.properties names a local controller; this process takes both roles.
        // Any other id may belong to a second broker of that controller.
        let is_stock = node.is_none_or(|node| node.get() == STOCK_BROKER_ID);
        return match is_stock && is_loopback(host_of(&controller)) {
            true => Ok(()),
            false => refuse(key, "with process.roles=broker the controller is another node".into()),
        };
    }
    if let (Some(node), Some(voter)) = (node, ids.first().and_then(|id| id.parse::<i32>().ok()))
        && voter != node.get()
    {
        return refuse(VOTERS, format!("the voter is node {voter} and this is node {node}"));
    }
    Ok(())
}

/// Splits a list, also at semicolons and spaces used as separators by mistake.
fn members(layers: Layers<'_>, key: &str) -> Vec<String> {
    let list = layers.list(key).join(",");
    let entries = list.split(|c: char| matches!(c, ',' | ';') || c.is_whitespace());
    entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
}

/// The setting that names the controller of a broker-only node, and that controller.
fn separate_controller(layers: Layers<'_>) -> Option<(&'static str, String)> {
    let first = |key| Some((key, layers.list(key).into_iter().next()?));
    if layers.list("process.roles") != ["broker"] {
        return None;
    }
    first(VOTERS).or_else(|| first(BOOTSTRAP_SERVERS))
}

/// Warns about each setting that would change Kafka's behaviour but has no effect here.
pub(crate) fn warn(statics: &StaticValues, listeners: &[Listener], findings: &mut Findings) {
    authorizer::warn(statics, findings);
    let given = |row: &'static Setting| Some((row, statics.get(row.name)?));
    for (row, given) in table::broker_settings().filter_map(given) {
        if row.status != Status::Acts && !is_neutral(row, given, listeners) {
            findings.warn(&given.origin, row.name, &without_effect(row));
        }
    }
    warn_about_security(statics, listeners, findings);
    warn_about_two_phase_commit(statics, findings);
    if let Some((key, _)) = separate_controller(Layers::from_statics(statics))
        && let Some(given) = statics.get(key)
    {
        let text = "names a controller that is not contacted: this node is a cluster of its own";
        findings.warn(&given.origin, key, text);
    }
    let layers = Layers::from_statics(statics);
    if layers.list(ETCD).is_empty() && !layers.flag(table::REPLICATION_FACTOR_CAP) {
        warn_about_replication(statics, findings);
    }
}

fn warn_about_replication(statics: &StaticValues, findings: &mut Findings) {
    for (key, consequence) in REPLICATION_FACTORS {
        if let Some(StaticValue { value: Value::Number(2..), origin }) = statics.get(key) {
            findings.warn(origin, key, &format!("cannot be met by a single node: {consequence}"));
        }
    }
}

fn warn_about_two_phase_commit(statics: &StaticValues, findings: &mut Findings) {
    if let Some(StaticValue { value: Value::Boolean(true), origin }) =
        statics.get(table::TWO_PHASE_COMMIT)
        && !Layers::from_statics(statics).flag(table::UNSTABLE_VERSIONS)
    {
        let text = format!("has no effect without {}=true", table::UNSTABLE_VERSIONS);
        findings.warn(origin, table::TWO_PHASE_COMMIT, &text);
    }
}

/// Warns about security settings that no listener uses, and about prefixed settings without effect.
fn warn_about_security(statics: &StaticValues, listeners: &[Listener], findings: &mut Findings) {
    for (name, given) in statics.iter() {
        let key = ListenerKey::parse(name);
        let Some(row) = key.map(|key| key.row).or_else(|| table::broker(name)) else { continue };
        let is_used_by = |listener: &Listener| {
            let protocol =
                SecurityProtocol::of_listener(Layers::from_statics(statics), &listener.name);
            protocol.is_some_and(|protocol| applies(row, key, &listener.name, protocol))
        };
        let layer = if row.is_for_tls() { "SSL" } else { "SASL" };
        let text = match (row.status, key) {
            _ if row.default_value().as_ref() == Some(&given.value) => continue,
            (Status::Later | Status::NotHere, Some(_)) => without_effect(row),
            (Status::Later | Status::NotHere, None) => continue,
            (Status::Acts, _) if !row.is_per_listener() || listeners.iter().any(is_used_by) => continue,
            (Status::Acts, _) if row.name == JAAS => {
                "has no effect: it needs the prefix listener.name.LISTENER.MECHANISM. with the lower-case names of a SASL listener and a mechanism".to_owned()
            }
            (Status::Acts, Some(_)) => {
                format!("has no effect: its prefix is not the lower-case name of a listener that uses {layer}, or names a mechanism that it cannot apply to")
            }
            (Status::Acts, None) => format!("has no effect: no listener uses {layer}"),
        };
        findings.warn(&given.origin, name, &text);
    }
    warn_about_client_auth(statics, listeners, findings);
}

/// As in Kafka, a SASL_SSL listener asks for certificates only by its own `ssl.client.auth`.
fn warn_about_client_auth(statics: &StaticValues, listeners: &[Listener], findings: &mut Findings) {
    const KEY: &str = "ssl.client.auth";
    let layers = Layers::from_statics(statics);
    if layers.text(KEY).is_none_or(|mode| mode == "none") {
        return;
    }
    let Some(given) = statics.get(KEY) else { return };
    for Listener { name, .. } in listeners {
        let own = format!("listener.name.{}.{KEY}", name.to_lowercase());
        if SecurityProtocol::of_listener(layers, name) == Some(SecurityProtocol::SaslSsl)
            && statics.get(&own).is_none()
        {
            let text = format!("does not apply to the SASL_SSL listener {name}; set {own}");
            findings.warn(&given.origin, KEY, &text);
        }
    }
}

/// True if a listener reads the security setting `row` when it is given with the prefix of `key`.
fn applies(
    row: &Setting,
    key: Option<ListenerKey<'_>>,
    listener: &str,
    protocol: SecurityProtocol,
) -> bool {
    let is_for_listener = key.is_none_or(|key| key.is_for(listener));
    let is_for_mechanism = key.is_some_and(|key| key.is_for_mechanism_of(listener))
        && row.name != "sasl.server.max.receive.size";
    let for_tls = row.is_for_tls() && protocol.uses_tls() && is_for_listener;
    let is_in_scope = is_for_mechanism || (is_for_listener && row.name != JAAS);
    for_tls || (row.is_for_sasl() && protocol.uses_sasl() && is_in_scope)
}

/// Returns warnings for the dynamic `overrides` that are stored but not applied. `row_of` looks up
/// a setting of their resource type.
pub fn ineffective_overrides(
    settings: &BrokerSettings,
    overrides: &Overrides,
    row_of: fn(&str) -> Option<&'static Setting>,
) -> Vec<String> {
    let warning = |(key, text): (&String, &String)| {
        let ignored = settings.ignored_in_cluster(key, text);
        let reason = match row_of(key).map(|row| (row, row.parse(text))) {
            None if is_listener_creation_rate(key) || is_listener_security_setting(key) => {
                return None;
            }
            None => "has no effect: Highwater has no such setting".to_owned(),
            Some((_, Err(_))) => "has no effect: its value is invalid".to_owned(),
            Some(_) if ignored.is_some() => format!("has no effect in a cluster: {}", ignored?),
            Some((row, Ok(value))) if row.default_value().as_ref() == Some(&value) => return None,
            Some((row, Ok(_))) if row.status != Status::Acts => without_effect(row),
            Some(_)
                if key == "config.providers" || table::AUTHORIZER_SETTINGS.contains(&&**key) =>
            {
                "has no effect after startup".to_owned()
            }
            Some(_) => return None,
        };
        let key: String = key.escape_debug().take(LOGGED_KEY_CHARS_MAX).collect();
        Some(format!("{key} {reason}"))
    };
    overrides.iter().filter_map(warning).collect()
}

fn is_listener_creation_rate(key: &str) -> bool {
    key.starts_with("listener.name.") && key.ends_with(".max.connection.creation.rate")
}

fn is_listener_security_setting(key: &str) -> bool {
    ListenerKey::parse(key)
        .is_some_and(|key| key.row.is_per_listener() && key.row.status == Status::Acts)
}

fn without_effect(row: &Setting) -> String {
    format!("has no effect in Highwater. {}", row.doc.trim_end_matches('.'))
}

/// True for Kafka's default, and for values that every single-node configuration contains.
fn is_neutral(row: &Setting, given: &StaticValue, listeners: &[Listener]) -> bool {
    match (row.name, &given.value) {
        (_, value) if row.default_value().as_ref() == Some(value) => true,
        // `check_single_node` has accepted the voter.
        (VOTERS | "security.inter.broker.protocol", _) => true,
        ("sasl.mechanism.controller.protocol" | "sasl.mechanism.inter.broker.protocol", _) => true,
        (BOOTSTRAP_SERVERS, Value::List(servers)) => {
            servers.iter().all(|server| is_this_host(server, listeners))
        }
        (
            "transaction.state.log.min.isr" | "share.coordinator.state.topic.min.isr",
            Value::Number(1),
        ) => true,
        _ => false,
    }
}

fn is_this_host(address: &str, listeners: &[Listener]) -> bool {
    let host = host_of(address);
    is_loopback(host) || listeners.iter().any(|own| own.host == host || own.advertised_host == host)
}

/// True for the usual spellings of this machine.
pub fn is_loopback(host: &str) -> bool {
    matches!(host, "localhost" | "127.0.0.1" | "::1")
}

/// The host of `host:port` or `id@host:port`.
pub fn host_of(address: &str) -> &str {
    let address = address.split_once('@').map_or(address, |(_, address)| address);
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}
