//! The port of an incarnation, and what it publishes about it: `HOST:PORT FINGERPRINT VERSION`.

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_env as env;
use socket2::{Domain, Socket, Type};

use super::VERSION;
use super::tls::Tls;

const BACKLOG: i32 = 1024;

/// A bound port and a new certificate. Connections wait in the backlog until the broker starts.
#[derive(Debug)]
pub struct PeerListener {
    pub(super) socket: TcpListener,
    pub(super) tls: Tls,
    pub(super) detour: Option<Arc<dyn Detour>>,
    address: String,
}

/// Leads a broker's connections to the others through a test's relays.
pub trait Detour: Debug + Send + Sync {
    /// The address to connect to in place of an advertised one.
    fn to(&self, advertised: &str) -> String;
}

/// How to reach and recognize a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Advertisement {
    pub(super) address: String,
    pub(super) fingerprint: String,
    pub(super) version: i16,
}

impl PeerListener {
    /// Blocks.
    pub fn bind(settings: &BrokerSettings, detour: Option<Arc<dyn Detour>>) -> io::Result<Self> {
        let endpoint = settings.peer_endpoint();
        let socket = listen(&endpoint.host, endpoint.port).map_err(|error| {
            let host = &endpoint.host;
            let port = endpoint.port;
            let text =
                format!("cannot listen on {host}:{port} (highwater.cluster.listen): {error}");
            io::Error::new(error.kind(), text)
        })?;
        let address = match (&endpoint.advertised_host, socket.local_addr()?.port()) {
            (host, port) if host.contains(':') => format!("[{host}]:{port}"),
            (host, port) => format!("{host}:{port}"),
        };
        Ok(Self { socket, tls: Tls::generate()?, detour, address })
    }

    /// The `peer` of this broker's [`Member`](highwater_metadata::etcd::Member).
    pub fn advertisement(&self) -> String {
        format!("{} {} {VERSION}", self.address, self.tls.fingerprint)
    }
}

impl Advertisement {
    /// Ignores the words that a later version adds.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Self {
            address: words.next()?.to_owned(),
            fingerprint: words.next()?.to_owned(),
            version: words.next()?.parse().ok()?,
        })
    }
}

/// As for a Kafka listener, a name prefers IPv4, and the wildcard includes IPv6 if there is any.
fn listen(host: &str, port: u16) -> io::Result<TcpListener> {
    if matches!(host, "" | "0.0.0.0") {
        let dual_stack = listen_on((Ipv6Addr::UNSPECIFIED, port).into());
        return dual_stack.or_else(|_| listen_on((Ipv4Addr::UNSPECIFIED, port).into()));
    }
    let address = env::resolve_host(host)?.into_iter().min_by_key(IpAddr::is_ipv6);
    listen_on((address.ok_or(io::ErrorKind::AddrNotAvailable)?, port).into())
}

fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
