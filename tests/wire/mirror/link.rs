//! A loopback port in front of a broker, with the delay and the rate of a distant link. Unlike a
//! relay, it lets several requests be in flight, and counts the round trips.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;

use crate::support::raw::framing::framed;

const DELAY: Duration = Duration::from_millis(2);
/// A limited link delivers its bytes in this many steps a second.
const STEPS: u32 = 50;

pub(super) struct Link {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    broker: Option<SocketAddr>,
    bytes_per_second: Option<usize>,
    /// The requests that were sent while none was in flight on their connection, by API key.
    round_trips: BTreeMap<i16, usize>,
}

impl Link {
    pub(super) fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let link = Self { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = Arc::downgrade(&link.state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(state) = state.upgrade() else { return };
                thread::spawn(move || serve(&client, &state));
            }
        });
        link
    }

    pub(super) fn address(&self) -> String {
        self.address.to_string()
    }

    pub(super) fn connect(&self, broker: SocketAddr) {
        self.state.lock().broker = Some(broker);
    }

    pub(super) fn limit_rate(&self, bytes_per_second: usize) {
        self.state.lock().bytes_per_second = Some(bytes_per_second);
    }

    /// The round trips of each API while `work` runs.
    pub(super) fn count(&self, work: impl FnOnce() -> String) -> Vec<(ApiKey, usize)> {
        self.state.lock().round_trips.clear();
        work();
        let counts = std::mem::take(&mut self.state.lock().round_trips);
        counts.into_iter().map(|(key, count)| (ApiKey::try_from(key).unwrap(), count)).collect()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.state = Arc::default();
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(client: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let address = state.lock().broker.ok_or(io::ErrorKind::NotConnected)?;
    let broker = TcpStream::connect(address)?;
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let in_flight = AtomicUsize::new(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            let _ = forward_requests(client, &broker, &in_flight, state);
            broker.shutdown(Shutdown::Both)
        });
        let _ = forward_responses(&broker, client, &in_flight, state);
        client.shutdown(Shutdown::Both)
    })
}

fn forward_requests(
    client: &TcpStream,
    mut broker: &TcpStream,
    in_flight: &AtomicUsize,
    state: &Mutex<State>,
) -> io::Result<()> {
    let mut client = BufReader::with_capacity(1 << 20, client);
    loop {
        let mut requests = vec![read_frame(&mut client)?];
        while !client.buffer().is_empty() {
            requests.push(read_frame(&mut client)?);
        }
        if in_flight.fetch_add(requests.len(), Ordering::SeqCst) == 0 {
            let key = i16::from_be_bytes([requests[0][0], requests[0][1]]);
            *state.lock().round_trips.entry(key).or_default() += 1;
            thread::sleep(DELAY);
        }
        requests.iter().try_for_each(|request| broker.write_all(&framed(request)))?;
    }
}

fn forward_responses(
    mut broker: &TcpStream,
    mut client: &TcpStream,
    in_flight: &AtomicUsize,
    state: &Mutex<State>,
) -> io::Result<()> {
    loop {
        let response = framed(&read_frame(&mut broker)?);
        in_flight.fetch_sub(1, Ordering::SeqCst);
        let Some(bytes_per_second) = state.lock().bytes_per_second else {
            client.write_all(&response)?;
            continue;
        };
        for part in response.chunks(bytes_per_second.div_ceil(STEPS as usize)) {
            client.write_all(part)?;
            thread::sleep(Duration::from_secs(1) / STEPS);
        }
    }
}

fn read_frame(socket: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame).map(|()| frame)
}
