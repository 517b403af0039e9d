//! Remembers the connections that were recently closed after a long time without joining a group. A
//! consumer that waits for its topic connects again at once, and has not begun to wait only then.

use std::collections::VecDeque;
use std::net::IpAddr;

use highwater_types::Timestamp;
use parking_lot::Mutex;

/// Beyond this, the oldest are forgotten.
const CONNECTIONS_MAX: usize = 1_024;
/// A connection from the same host within this time may be of the same client.
const RECONNECT_MS_MAX: i64 = 10_000;

#[derive(Debug, Default)]
pub struct IdleConnections(Mutex<VecDeque<IdleConnection>>);

#[derive(Clone, Copy, Debug)]
pub struct IdleConnection {
    pub host: IpAddr,
    pub opened: Timestamp,
    pub closed: Timestamp,
}

impl IdleConnections {
    pub fn add(&self, connection: IdleConnection) {
        let mut connections = self.0.lock();
        if connections.len() == CONNECTIONS_MAX {
            connections.pop_front();
        }
        connections.push_back(connection);
    }

    /// When a connection was `opened`, or the one that it may have replaced.
    pub fn connected_since(&self, host: IpAddr, opened: Timestamp) -> Timestamp {
        let connections = self.0.lock();
        let replaced = connections.iter().filter(|idle| {
            let gap_ms = opened.get().saturating_sub(idle.closed.get());
            idle.host == host && (0..=RECONNECT_MS_MAX).contains(&gap_ms)
        });
        replaced.map(|idle| idle.opened).fold(opened, Timestamp::min)
    }
}
