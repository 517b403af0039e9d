//! Listening sockets.

use std::io;
use std::net::{Ipv6Addr, SocketAddr, TcpListener as StdListener};

use highwater_config::{BrokerSettings, Listener};
use highwater_env::ListeningSocket;
use highwater_observe::debug;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, lookup_host};

use crate::intercept::Interception;

/// Why a listener cannot be bound.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    #[error("listener {name}: the host '{host}' cannot be resolved: {source}")]
    Resolve { name: String, host: String, source: io::Error },
    /// Also reports invalid TLS or SASL settings, with their error wrapped in `source`.
    #[error("listener {name}: {address} {}: {source}", failure(.source))]
    Bind { name: String, address: SocketAddr, source: io::Error },
}

fn failure(source: &io::Error) -> &'static str {
    if source.get_ref().is_some() { "has invalid security settings" } else { "cannot be bound" }
}

/// The bound listeners, which are not accepting yet. Connections wait in the backlog.
#[derive(Debug)]
pub struct BoundListeners {
    /// In the order of the settings.
    pub(super) sockets: Vec<ListeningSocket>,
    addresses: Vec<SocketAddr>,
    pub(super) interception: Option<Interception>,
}

impl BoundListeners {
    pub fn intercepted_by(self, interception: Option<Interception>) -> Self {
        Self { interception, ..self }
    }

    /// Returns the bound addresses in the order of the settings, with the actual port in place of
    /// 0.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }
}

pub async fn bind(settings: &BrokerSettings) -> Result<BoundListeners, BindError> {
    let mut bound =
        BoundListeners { sockets: Vec::new(), addresses: Vec::new(), interception: None };
    for listener in &settings.listeners {
        let address = resolve(listener).await?;
        let to_error = |source| BindError::Bind { name: listener.name.clone(), address, source };
        let socket = listen_dual_stack(address, settings).map_err(to_error)?;
        let socket = TcpListener::from_std(socket).map_err(to_error)?;
        // The dual-stack wildcard is still reported as 0.0.0.0, as by Kafka.
        let mut reported = address;
        reported.set_port(socket.local_addr().map_err(to_error)?.port());
        bound.addresses.push(reported);
        bound.sockets.push(socket.into());
    }
    Ok(bound)
}

/// Returns the host's first address, preferring IPv4 as Java does.
async fn resolve(listener: &Listener) -> Result<SocketAddr, BindError> {
    let to_error = |source| BindError::Resolve {
        name: listener.name.clone(),
        host: listener.host.clone(),
        source,
    };
    let host = match listener.host.trim_start_matches('[').trim_end_matches(']') {
        "" => "0.0.0.0",
        host => host,
    };
    let mut addresses: Vec<_> =
        lookup_host((host, listener.port)).await.map_err(to_error)?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.first().copied().ok_or_else(|| to_error(io::ErrorKind::NotFound.into()))
}

/// As in Java, the IPv4 wildcard also accepts IPv6 clients, unless the system has no IPv6 or
/// another listener has the same port on an IPv6 address.
fn listen_dual_stack(address: SocketAddr, settings: &BrokerSettings) -> io::Result<StdListener> {
    let port = address.port();
    let is_shared = port != 0 && settings.listeners.iter().filter(|l| l.port == port).count() > 1;
    if address.is_ipv6() || !address.ip().is_unspecified() || is_shared {
        return listen(address, settings);
    }
    listen((Ipv6Addr::UNSPECIFIED, port).into(), settings).or_else(|error| match error.kind() {
        io::ErrorKind::AddrInUse => Err(error),
        _ => {
            debug!(%error, port, "cannot listen on IPv6; listening on IPv4 only");
            listen(address, settings)
        }
    })
}

fn listen(address: SocketAddr, settings: &BrokerSettings) -> io::Result<StdListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restart must not wait for the previous run's connections to leave TIME_WAIT.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        // `[::]` also accepts IPv4, as in Java.
        socket.set_only_v6(false)?;
    }
    // Set the buffer sizes before `listen`: accepted sockets inherit them, and the handshake fixes
    // the window scale. With -1 the kernel tunes them automatically.
    if let Ok(size @ 1..) = usize::try_from(settings.socket_receive_buffer_bytes) {
        socket.set_recv_buffer_size(size)?;
    }
    if let Ok(size @ 1..) = usize::try_from(settings.socket_send_buffer_bytes) {
        socket.set_send_buffer_size(size)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(settings.socket_listen_backlog_size.max(1))?;
    Ok(socket.into())
}
