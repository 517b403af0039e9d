//! Keeps the ports of a stopped broker for its restart.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};

use highwater_config::BrokerSettings;
use socket2::{Domain, Socket, Type};

/// Only Linux lets a server listen on a port that another socket has bound.
const CAN_SHARE: bool = cfg!(target_os = "linux");

/// Sockets that are bound but not listening. The kernel refuses connections to their ports, and
/// does not hand the ports to anyone who asks for a free one.
#[derive(Debug, Default)]
pub struct ReservedPorts {
    sockets: Vec<Socket>,
}

impl ReservedPorts {
    /// Best effort: if a port has been taken, the restart reports it.
    pub(super) fn bind<'a>(addresses: impl Iterator<Item = &'a SocketAddr>) -> Self {
        Self { sockets: addresses.filter_map(|address| bind(*address).ok()).collect() }
    }

    /// Keeps the ports also while servers listen on them. Only Linux allows that, so elsewhere this
    /// reserves nothing.
    pub fn bind_shared<'a>(addresses: impl Iterator<Item = &'a SocketAddr>) -> Self {
        Self::bind(addresses.filter(|_| CAN_SHARE))
    }

    /// Chooses a free loopback address for another program, and keeps it like
    /// [`Self::bind_shared`]. The socket never listens, because a child process that inherited it
    /// would keep that program from binding.
    pub fn choose(&mut self) -> io::Result<SocketAddr> {
        let socket = bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = socket.local_addr()?.as_socket().expect("the socket is bound to IPv4");
        if CAN_SHARE {
            self.sockets.push(socket);
        }
        Ok(address)
    }

    /// Like [`Self::bind_shared`], for the addresses in `settings`, where it replaces port 0. A
    /// port that is reserved only once its listener has closed can be lost in between.
    pub(super) fn assign(settings: &mut BrokerSettings) -> Self {
        let mut ports = Self::default();
        for listener in &mut settings.listeners {
            let host = if listener.host.is_empty() { "0.0.0.0" } else { &listener.host };
            let address = ports.add((host, listener.port));
            listener.port = address.map_or(listener.port, |address| address.port());
        }
        if let Some(address) = settings.http_listen.as_deref().and_then(|text| ports.add(text)) {
            settings.http_listen = Some(address.to_string());
        }
        let gateway = settings.gateway_listen().and_then(|text| ports.add(text));
        settings.set_gateway_address(gateway);
        ports
    }

    /// Like a listener, this prefers IPv4.
    fn add(&mut self, address: impl ToSocketAddrs) -> Option<SocketAddr> {
        let address = address.to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6);
        let socket = bind(address.filter(|_| CAN_SHARE)?).ok()?;
        let bound = socket.local_addr().ok()?.as_socket();
        self.sockets.push(socket);
        bound
    }
}

fn bind(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // The broker's closed connections are still in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}
