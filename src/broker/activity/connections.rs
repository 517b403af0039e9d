//! The open connections of clients, and their traffic.
//!
//! The table is locked when a connection opens or closes, and to copy its list; never by a request.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use highwater_broker_partitions::traffic::{Sampled, Traffic};
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, Timestamp};
use parking_lot::Mutex;

/// Each text that a client chooses is shortened to this many bytes.
const TEXT_BYTES_MAX: usize = 200;

/// When this many clients have closed a connection within an interval, only the busiest are kept.
const CLOSED_MAX: usize = 256;

wire_structs! {
    /// What the connections of one client have in common.
    #[derive(Hash, PartialOrd, Ord)]
    struct ClientName {
        /// That of its latest request. Empty over HTTP.
        client_id: String,
        principal: String,
        host: String,
        /// From ApiVersions or `User-Agent`; empty if it is unknown.
        software: String,
        is_http: bool,
    }

    struct ConnectionStats {
        broker: BrokerId,
        client: ClientName,
        port: u16,
        connected_at: Timestamp,
        traffic: Traffic,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Kafka,
    Http,
}

#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    open: HashMap<u64, Arc<ClientConnection>>,
    next_id: u64,
    /// The traffic of closed connections that no sample has yet.
    closed: HashMap<ClientName, Traffic>,
}

#[derive(Debug)]
pub struct ClientConnection {
    name: Mutex<ClientName>,
    port: u16,
    connected_at: Timestamp,
    bytes_in: AtomicI64,
    bytes_out: AtomicI64,
    requests: AtomicI64,
    sampled: Sampled,
}

/// Lists a connection until it is dropped.
#[derive(Debug)]
pub struct TrackedConnection {
    connection: Arc<ClientConnection>,
    connections: Arc<Connections>,
    id: u64,
}

impl Connections {
    pub(crate) fn track(
        self: &Arc<Self>,
        address: SocketAddr,
        protocol: Protocol,
        now: Timestamp,
    ) -> TrackedConnection {
        let host = address.ip().to_canonical().to_string();
        let name = ClientName { host, is_http: protocol == Protocol::Http, ..Default::default() };
        let connection = Arc::new(ClientConnection {
            name: Mutex::new(name),
            port: address.port(),
            connected_at: now,
            bytes_in: AtomicI64::new(0),
            bytes_out: AtomicI64::new(0),
            requests: AtomicI64::new(0),
            sampled: Sampled::default(),
        });
        let mut table = self.0.lock();
        let id = table.next_id;
        table.next_id += 1;
        table.open.insert(id, Arc::clone(&connection));
        TrackedConnection { connection, connections: Arc::clone(self), id }
    }

    pub(crate) fn list(&self, broker: BrokerId) -> Vec<ConnectionStats> {
        let stats = self.open().into_iter().map(|connection| ConnectionStats {
            broker,
            client: connection.name(),
            port: connection.port,
            connected_at: connection.connected_at,
            traffic: connection.totals(),
        });
        stats.collect()
    }

    /// Returns the traffic of each client since the previous call.
    pub(crate) fn take_traffic(&self) -> HashMap<ClientName, Traffic> {
        let mut clients = std::mem::take(&mut self.0.lock().closed);
        for (name, traffic) in self.open().iter().filter_map(|open| open.take_traffic()) {
            *clients.entry(name).or_default() += traffic;
        }
        clients
    }

    fn open(&self) -> Vec<Arc<ClientConnection>> {
        self.0.lock().open.values().cloned().collect()
    }
}

impl ClientConnection {
    pub fn count_request(&self) {
        self.requests.fetch_add(1, Relaxed);
    }

    pub fn count_received(&self, bytes: usize) {
        self.bytes_in.fetch_add(bytes as i64, Relaxed);
    }

    pub fn count_sent(&self, bytes: usize) {
        self.bytes_out.fetch_add(bytes as i64, Relaxed);
    }

    pub fn set_client_id(&self, client_id: &str) {
        shorten(client_id).clone_into(&mut self.name.lock().client_id);
    }

    pub fn set_software(&self, software: &str) {
        shorten(software).clone_into(&mut self.name.lock().software);
    }

    pub(crate) fn set_principal(&self, principal: &str) {
        shorten(principal).clone_into(&mut self.name.lock().principal);
    }

    fn name(&self) -> ClientName {
        self.name.lock().clone()
    }

    fn totals(&self) -> Traffic {
        Traffic {
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            count: self.requests.load(Relaxed),
        }
    }

    fn take_traffic(&self) -> Option<(ClientName, Traffic)> {
        // The lock orders a sample and the closing of the connection.
        let name = self.name.lock();
        let traffic = self.sampled.advance(self.totals());
        (!traffic.is_zero()).then(|| (name.clone(), traffic))
    }
}

impl Deref for TrackedConnection {
    type Target = Arc<ClientConnection>;

    fn deref(&self) -> &Self::Target {
        &self.connection
    }
}

impl Drop for TrackedConnection {
    fn drop(&mut self) {
        let unsampled = self.connection.take_traffic();
        let mut table = self.connections.0.lock();
        table.open.remove(&self.id);
        let Some((name, traffic)) = unsampled else { return };
        *table.closed.entry(name).or_default() += traffic;
        if table.closed.len() >= CLOSED_MAX {
            let all = table.closed.drain().collect();
            table.closed.extend(Traffic::busiest(all, CLOSED_MAX / 8, |(_, traffic)| traffic));
        }
    }
}

fn shorten(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
