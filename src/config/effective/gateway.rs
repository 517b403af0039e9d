//! The settings of the gateway.

use std::net::SocketAddr;
use std::sync::Arc;

use super::broker::{BrokerSettings, http_address};
use super::listeners::Listener;
use crate::findings::Conflict;
use crate::layers::Layers;
use crate::setting::value::Value;

pub const LISTEN: &str = "highwater.gateway.listen";
pub const ADVERTISED_URL: &str = "highwater.gateway.advertised.url";
pub const ALLOWED_HOSTS: &str = "highwater.gateway.allowed.hosts";
pub const ALLOWED_ORIGINS: &str = "highwater.gateway.allowed.origins";
pub(crate) const CHECK_URLS: &str = "highwater.gateway.transactions.check.allowed.urls";
pub const SECURITY_LISTENER: &str = "highwater.gateway.security.listener";

impl BrokerSettings {
    /// The address of the gateway; `None` if it is disabled.
    pub fn gateway_listen(&self) -> Option<String> {
        self.static_layers().text(LISTEN)
    }

    /// Replaces the configured address with the bound one, so that a restart keeps the port.
    pub fn set_gateway_address(&mut self, bound: Option<SocketAddr>) {
        if let (Some(bound), Some(given)) = (bound, self.statics.get(LISTEN)) {
            let address = Value::Text(bound.to_string());
            let origin = given.origin.clone();
            Arc::make_mut(&mut self.statics).insert(LISTEN, address, origin);
        }
    }
}

pub(crate) fn check(layers: Layers<'_>, listeners: &[Listener]) -> Result<(), Conflict> {
    let refuse = |key, reason| Err(Conflict { key, reason });
    if http_address(layers, LISTEN)?.is_none() {
        return Ok(());
    }
    if !cfg!(feature = "gateway") {
        return refuse(LISTEN, "this build has no gateway; build with --features gateway".into());
    }
    let is_listener =
        |name: &str| listeners.iter().any(|listener| listener.name.eq_ignore_ascii_case(name));
    if let Some(name) = layers.text(SECURITY_LISTENER).filter(|name| !is_listener(name)) {
        return refuse(SECURITY_LISTENER, format!("`{name}` is not a listener for clients"));
    }
    if let Some(url) = layers.text(ADVERTISED_URL).filter(|url| !is_base_url(url)) {
        let reason = format!("`{url}` is not a URL of the form http[s]://host[:port][/path]");
        return refuse(ADVERTISED_URL, reason);
    }
    if let Some(entry) = layers.list(ALLOWED_ORIGINS).iter().find(|entry| !is_origin(entry)) {
        let reason = format!("`{entry}` is not an origin; expected http[s]://host[:port]");
        return refuse(ALLOWED_ORIGINS, reason);
    }
    if let Some(entry) = layers.list(CHECK_URLS).iter().find(|entry| !is_plain_url(entry)) {
        return refuse(CHECK_URLS, format!("`{entry}` is not http[s]://host[:port][/path]"));
    }
    match layers.list(ALLOWED_HOSTS).iter().find(|entry| entry.contains([':', '/', '*'])) {
        Some(entry) => {
            refuse(ALLOWED_HOSTS, format!("`{entry}` is not a host name without a port"))
        }
        None => Ok(()),
    }
}

fn is_base_url(text: &str) -> bool {
    let path = text.match_indices('/').nth(2).map_or(text.len(), |(at, _)| at);
    is_origin(&text[..path]) && !text.contains(['?', '#', ' '])
}

fn is_origin(text: &str) -> bool {
    let authority = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    authority.is_some_and(|authority| !authority.is_empty() && !authority.contains(['/', '*']))
}

/// Whether `text` is a URL without a user, a query, a fragment or a wildcard.
fn is_plain_url(text: &str) -> bool {
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let is_plain = |rest: &str| !rest.contains(['@', '?', '#', '*', ' ']);
    rest.is_some_and(|rest| is_plain(rest) && !rest.is_empty() && !rest.starts_with(['/', ':']))
}
