//! A listening socket whose port is free as soon as it is dropped.

use std::ops::Deref;

use rustix::net::{Shutdown, shutdown};
use tokio::net::TcpListener;

/// A listener that stops listening when it is dropped, even if its descriptor has copies.
///
/// A child process has copies of all descriptors until it calls `exec`. After a plain close, a
/// restart could not bind the port while another thread of the program starts a process.
#[derive(Debug)]
pub struct ListeningSocket(TcpListener);

impl From<TcpListener> for ListeningSocket {
    fn from(listener: TcpListener) -> Self {
        Self(listener)
    }
}

impl Deref for ListeningSocket {
    type Target = TcpListener;

    fn deref(&self) -> &TcpListener {
        &self.0
    }
}

impl Drop for ListeningSocket {
    fn drop(&mut self) {
        // Only Linux can shut down a listening socket. Elsewhere the last close frees the port.
        let _ = shutdown(&self.0, Shutdown::Both);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::fd::AsFd;

    use rustix::net::sockopt::socket_acceptconn;

    use super::*;

    #[tokio::test]
    async fn a_copy_of_the_descriptor_stops_listening_too() {
        let socket = ListeningSocket::from(TcpListener::bind("127.0.0.1:0").await.unwrap());
        let copy = socket.as_fd().try_clone_to_owned().unwrap();
        assert!(socket_acceptconn(&copy).unwrap());
        drop(socket);
        assert!(!socket_acceptconn(&copy).unwrap());
    }
}
