//! Keeps the ports of a stopped broker for its restart.

use std::io;
use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};

/// Sockets that are bound but not listening. The kernel refuses connections to their ports, and
/// does not hand the ports to anyone who asks for a free one.
#[derive(Debug)]
#[doc(hidden)]
pub struct ReservedPorts {
    _sockets: Vec<Socket>,
}

impl ReservedPorts {
    /// Best effort: if a port has been taken, the restart reports it.
    pub(super) fn bind<'a>(addresses: impl Iterator<Item = &'a SocketAddr>) -> Self {
        Self { _sockets: addresses.filter_map(|address| bind(*address).ok()).collect() }
    }

    /// Keeps the ports also while servers listen on them. Only Linux allows that, so elsewhere this
    /// reserves nothing.
    pub fn bind_shared<'a>(addresses: impl Iterator<Item = &'a SocketAddr>) -> Self {
        Self::bind(addresses.filter(|_| std::env::consts::OS == "linux"))
    }
}

fn bind(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // The broker's closed connections are still in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}
