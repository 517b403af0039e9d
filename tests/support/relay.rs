//! A loopback port in front of a broker, whose responses a test can change or cut off. It stays the
//! same when the broker restarts on another port.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;

use parking_lot::Mutex;

/// Gets the API key and a response without its length. Returns false to close the connection
/// instead.
type Filter = Arc<dyn Fn(i16, &mut Vec<u8>) -> bool + Send + Sync>;

pub struct Relay {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    target: Option<(SocketAddr, Filter)>,
    sockets: Vec<Weak<TcpStream>>,
}

impl Relay {
    /// Closes every connection until [`Self::connect`].
    pub fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Self { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = Arc::downgrade(&relay.state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(state) = state.upgrade() else { return };
                // The client sees a closed connection.
                let _ = state.lock().accept(client);
            }
        });
        relay
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Every request must have a response.
    pub fn connect(
        &self,
        broker: SocketAddr,
        filter: impl Fn(i16, &mut Vec<u8>) -> bool + Send + Sync + 'static,
    ) {
        self.disconnect();
        self.state.lock().target = Some((broker, Arc::new(filter)));
    }

    /// No response passes after this.
    pub fn disconnect(&self) {
        let State { sockets, .. } = std::mem::take(&mut *self.state.lock());
        for socket in sockets.iter().filter_map(Weak::upgrade) {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.disconnect();
        self.state = Arc::default();
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

impl State {
    fn accept(&mut self, client: TcpStream) -> io::Result<()> {
        let (address, filter) = self.target.clone().ok_or(io::ErrorKind::NotConnected)?;
        let [client, broker] = [client, TcpStream::connect(address)?].map(Arc::new);
        self.sockets.retain(|socket| socket.strong_count() > 0);
        for socket in [&client, &broker] {
            socket.set_nodelay(true)?;
            self.sockets.push(Arc::downgrade(socket));
        }
        thread::spawn(move || forward(&client, &broker, &filter));
        Ok(())
    }
}

fn forward(client: &TcpStream, broker: &TcpStream, filter: &Filter) -> io::Result<()> {
    loop {
        let request = read_frame(client)?;
        write_frame(broker, &request)?;
        let mut response = read_frame(broker)?;
        if !filter(i16::from_be_bytes([request[0], request[1]]), &mut response) {
            return Ok(());
        }
        write_frame(client, &response)?;
    }
}

fn read_frame(mut socket: &TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame).map(|()| frame)
}

fn write_frame(mut socket: &TcpStream, frame: &[u8]) -> io::Result<()> {
    socket.write_all(&super::raw::framing::framed(frame))
}
