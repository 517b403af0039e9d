//! `max.connections.per.ip.overrides`: pairs of an IP address or host name and a count.
//!
//! Host names are resolved when the setting is applied, as in Kafka, so these calls may block.

use std::collections::HashMap;
use std::net::IpAddr;

use highwater_env as env;

use crate::findings::Conflict;
use crate::layers::Layers;

pub(crate) const KEY: &str = "max.connections.per.ip.overrides";

/// Limits the host names in the setting, because each may need a DNS query.
const HOST_NAMES_MAX: usize = 64;

/// Returns the limit for each address, failing at the first invalid entry.
pub(crate) fn parse_strict(layers: Layers<'_>) -> Result<HashMap<IpAddr, usize>, Conflict> {
    resolve(layers, |reason| Err(Conflict { key: KEY, reason }))
}

/// Returns the limits of the valid entries. A stored value must not lose all its limits because one
/// host no longer resolves.
pub(crate) fn parse_lenient(layers: Layers<'_>) -> HashMap<IpAddr, usize> {
    let skip = |reason: String| {
        tracing::warn!(target: "highwater::config::connection_limits", "{KEY}: {reason}; ignoring this entry");
        Ok(())
    };
    resolve(layers, skip).unwrap_or_default()
}

fn resolve(
    layers: Layers<'_>,
    on_invalid: impl Fn(String) -> Result<(), Conflict>,
) -> Result<HashMap<IpAddr, usize>, Conflict> {
    let text = layers.text(KEY).unwrap_or_default();
    let mut limits = HashMap::new();
    let mut names = Vec::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        match parse(entry).map(|(host, count)| (host.parse::<IpAddr>(), host, count)) {
            Some((Ok(address), _, count)) => drop(limits.insert(address.to_canonical(), count)),
            Some((Err(_), host, count)) if is_host_name(host) => names.push((host, count)),
            _ => on_invalid(format!(
                "`{}` is not an address:count or host:count pair, such as 10.0.0.1:100",
                entry.escape_debug()
            ))?,
        }
    }
    if names.len() > HOST_NAMES_MAX {
        on_invalid(format!("only the first {HOST_NAMES_MAX} host names are supported"))?;
    }
    for (host, count) in names.into_iter().take(HOST_NAMES_MAX) {
        match env::resolve_host(host) {
            // An explicitly listed address keeps its own limit.
            Ok(addresses) => addresses.into_iter().for_each(|address| {
                limits.entry(address.to_canonical()).or_insert(count);
            }),
            Err(error) => on_invalid(format!("the host {host} cannot be resolved: {error}"))?,
        }
    }
    Ok(limits)
}

fn parse(entry: &str) -> Option<(&str, usize)> {
    let (host, count) = entry.rsplit_once(':')?;
    Some((host.trim().trim_matches(['[', ']']), count.trim().parse().ok()?))
}

fn is_host_name(host: &str) -> bool {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    host.chars().all(legal) && host.contains(|c: char| c.is_ascii_alphabetic())
}
