//! Parses and validates `listeners`, `advertised.listeners` and the security protocol map.

use std::fmt;

use crate::findings::Conflict;
use crate::layers::Layers;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listener name, such as `PLAINTEXT`.
    pub name: String,
    /// The host to bind; empty or `0.0.0.0` binds all addresses.
    pub host: String,
    /// The port to bind; 0 lets the operating system choose.
    pub port: u16,
    /// The host returned in Metadata responses.
    pub advertised_host: String,
    /// The port returned in Metadata responses; 0 means the bound port.
    pub advertised_port: u16,
}

/// One entry of a listener list: `NAME://host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Endpoint {
    name: String,
    host: String,
    port: u16,
}

/// How a listener protects its connections. The numbers are those of Kafka's `SecurityProtocol`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityProtocol {
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

impl SecurityProtocol {
    const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Returns the protocol of the listener `name`, or `None` if the map has no entry for it.
    pub(crate) fn of_listener(layers: Layers<'_>, name: &str) -> Option<Self> {
        find(&protocol_map(layers).ok()?, name)
    }

    /// Returns the protocol with this name, which is in upper case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }

    pub fn with(uses_tls: bool, uses_sasl: bool) -> Self {
        match (uses_tls, uses_sasl) {
            (false, false) => Self::Plaintext,
            (true, false) => Self::Ssl,
            (false, true) => Self::SaslPlaintext,
            (true, true) => Self::SaslSsl,
        }
    }

    pub fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the listeners to bind.
///
/// Those in `controller.listener.names` are skipped, because there is no separate controller. As in
/// Kafka, a wildcard listener without an advertised host is advertised as `host_name`.
pub(crate) fn resolve(
    layers: Layers<'_>,
    host_name: &dyn Fn() -> String,
) -> Result<Vec<Listener>, Conflict> {
    let controllers = layers.list("controller.listener.names");
    let is_for_clients = |endpoint: &Endpoint| {
        !controllers.iter().any(|name| name.eq_ignore_ascii_case(&endpoint.name))
    };
    let bound = endpoints("listeners", &layers.list("listeners"))?;
    check_unique_names("listeners", &bound)?;
    check_unique_ports(&bound)?;
    let advertised = endpoints("advertised.listeners", &layers.list("advertised.listeners"))?;
    check_unique_names("advertised.listeners", &advertised)?;
    check_protocols(layers, bound.iter().filter(|endpoint| is_for_clients(endpoint)))?;
    check_advertised(&bound, &advertised)?;
    let listeners: Vec<Listener> = bound
        .into_iter()
        .filter(is_for_clients)
        .map(|endpoint| listener(endpoint, &advertised, host_name))
        .collect();
    if listeners.is_empty() {
        return Err(Conflict::new(
            "listeners",
            "all listeners are controller listeners (controller.listener.names); a broker needs one for clients",
        ));
    }
    Ok(listeners)
}

/// Returns the same names and ports on the wildcard address, or `None` if the list is empty or
/// invalid.
pub(crate) fn with_wildcard_host(advertised: &[String]) -> Option<Vec<String>> {
    let wildcard = |text: &String| {
        endpoint(text).map(|Endpoint { name, port, .. }| format!("{name}://0.0.0.0:{port}"))
    };
    advertised.iter().map(wildcard).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
}

fn listener(bound: Endpoint, advertised: &[Endpoint], host_name: &dyn Fn() -> String) -> Listener {
    let advertised_endpoint = advertised.iter().find(|endpoint| endpoint.name == bound.name);
    let host = advertised_endpoint.map_or(&bound.host, |endpoint| &endpoint.host);
    Listener {
        advertised_host: if is_wildcard(host) { host_name() } else { host.clone() },
        advertised_port: advertised_endpoint.map_or(0, |endpoint| endpoint.port),
        name: bound.name,
        host: bound.host,
        port: bound.port,
    }
}

pub(crate) fn is_wildcard(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0" | "::")
}

/// Parses what follows `NAME://` in a listener.
pub(crate) fn host_and_port(text: &str) -> Option<(String, u16)> {
    endpoint(&format!("NAME://{}", text.trim())).map(|endpoint| (endpoint.host, endpoint.port))
}

fn endpoints(key: &'static str, list: &[String]) -> Result<Vec<Endpoint>, Conflict> {
    let invalid = |text| {
        let reason =
            format!("Unable to parse {text} to a broker endpoint; expected NAME://host:port");
        Conflict::new(key, reason)
    };
    list.iter().map(|text| endpoint(text).ok_or_else(|| invalid(text))).collect()
}

/// Parses `NAME://host:port`, `NAME://:port` or `NAME://[v6]:port`.
fn endpoint(text: &str) -> Option<Endpoint> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let legal_host = match bracketed {
        Some(v6) => v6.chars().all(|c| c.is_ascii_hexdigit() || matches!(c, ':' | '.' | '%')),
        // Kafka accepts an IPv6 address without brackets: the last colon separates the port.
        None => host.chars().all(|c| legal(c) || c == ':'),
    };
    if name.is_empty() || !name.chars().all(legal) || !legal_host {
        return None;
    }
    let host = bracketed.unwrap_or(host).to_owned();
    Some(Endpoint { name: name.to_ascii_uppercase(), host, port: port.parse().ok()? })
}

fn check_unique_names(key: &'static str, endpoints: &[Endpoint]) -> Result<(), Conflict> {
    for (index, Endpoint { name, .. }) in endpoints.iter().enumerate() {
        if endpoints[..index].iter().any(|other| other.name == *name) {
            let reason = format!("Each listener must have a different name; {name} appears twice");
            return Err(Conflict::new(key, reason));
        }
    }
    Ok(())
}

/// Ports must be unique, except that an IPv4 and an IPv6 listener may share one.
fn check_unique_ports(endpoints: &[Endpoint]) -> Result<(), Conflict> {
    for (index, Endpoint { host, port, .. }) in endpoints.iter().enumerate() {
        let mut earlier = endpoints[..index].iter();
        if *port != 0
            && earlier.any(|other| other.port == *port && is_v6(&other.host) == is_v6(host))
        {
            let reason = format!("Each listener must have a different port; {port} appears twice");
            return Err(Conflict::new("listeners", reason));
        }
    }
    Ok(())
}

fn is_v6(host: &str) -> bool {
    host.contains(':')
}

fn check_protocols<'a>(
    layers: Layers<'_>,
    mut endpoints: impl Iterator<Item = &'a Endpoint>,
) -> Result<(), Conflict> {
    let map = protocol_map(layers)?;
    match endpoints.find(|endpoint| find(&map, &endpoint.name).is_none()) {
        None => Ok(()),
        Some(Endpoint { name, .. }) => Err(Conflict::new(
            "listeners",
            format!(
                "No security protocol defined for listener {name} in listener.security.protocol.map"
            ),
        )),
    }
}

fn find(map: &[(String, SecurityProtocol)], listener: &str) -> Option<SecurityProtocol> {
    map.iter().find(|(name, _)| name.eq_ignore_ascii_case(listener)).map(|(_, protocol)| *protocol)
}

fn protocol_map(layers: Layers<'_>) -> Result<Vec<(String, SecurityProtocol)>, Conflict> {
    const KEY: &str = "listener.security.protocol.map";
    let text = layers.text(KEY).unwrap_or_default();
    let mut map = Vec::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let Some((name, protocol)) = entry.rsplit_once(':') else {
            return Err(Conflict::new(KEY, format!("`{entry}` is not a NAME:PROTOCOL pair")));
        };
        let protocol = protocol.trim().to_ascii_uppercase();
        let Some(protocol) = SecurityProtocol::named(&protocol) else {
            let reason = format!(
                "Invalid security protocol `{protocol}`; expected one of {}",
                SecurityProtocol::ALL.map(SecurityProtocol::name).join(", ")
            );
            return Err(Conflict::new(KEY, reason));
        };
        map.push((name.trim().to_ascii_uppercase(), protocol));
    }
    Ok(map)
}

fn check_advertised(bound: &[Endpoint], advertised: &[Endpoint]) -> Result<(), Conflict> {
    const KEY: &str = "advertised.listeners";
    for endpoint in advertised {
        if matches!(endpoint.host.as_str(), "0.0.0.0" | "::") {
            let reason = format!(
                "advertised.listeners cannot use the nonroutable meta-address {}. Use a routable IP address.",
                endpoint.host
            );
            return Err(Conflict::new(KEY, reason));
        }
        if !bound.iter().any(|listener| listener.name == endpoint.name) {
            let reason = format!("{} is advertised but not one of the listeners", endpoint.name);
            return Err(Conflict::new(KEY, reason));
        }
    }
    Ok(())
}
