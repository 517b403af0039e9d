//! Rate-limits connection errors to one line per cause and address per minute, so that a port
//! scanner or a looping client cannot flood the log.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use dashmap::{DashMap, Entry};

use crate::env::Clock;

/// The minimum interval between two lines for the same cause and address.
const REPEATED_AFTER: Duration = Duration::from_secs(60);
/// The maximum number of tracked (address, cause) pairs. Beyond it, new ones are logged only at
/// debug level. Concurrent insertions may exceed it by one entry per thread.
const REMEMBERED_MAX: usize = 1024;

/// The kind of error, which is rate-limited separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// A frame exceeded the size limit.
    Length,
    /// The client sent a TLS handshake.
    Tls,
    /// The client sent an HTTP request.
    Http,
    /// A request with this API key was invalid; −1 if the key is unknown.
    Request(i16),
    /// A response could not be completed.
    Io,
    /// A handler panicked, which is a bug.
    Panic,
    /// The address has too many connections.
    Connections,
    /// The connection waited too long for memory, or held it for too long.
    Memory,
    /// The broker's connection limit is reached.
    NoRoom,
    /// The system is out of file descriptors or memory.
    NotAccepted,
}

/// Tracks which errors were logged recently.
#[derive(Debug)]
pub struct Complaints {
    clock: Arc<dyn Clock>,
    made: DashMap<(IpAddr, Cause), Made>,
}

#[derive(Debug)]
struct Made {
    at: Duration,
    since: u64,
}

impl Complaints {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, made: DashMap::new() }
    }

    /// Logs why the connection of `peer` is being closed.
    pub fn closed(&self, peer: SocketAddr, cause: Cause, why: &dyn std::fmt::Display) {
        match self.admit(peer.ip(), cause) {
            Some(suppressed) if cause == Cause::Panic => {
                tracing::error!(%peer, suppressed, "connection closed: {why}");
            }
            Some(0) => tracing::warn!(%peer, "connection closed: {why}"),
            Some(suppressed) => tracing::warn!(%peer, suppressed, "connection closed: {why}"),
            None => tracing::debug!(%peer, "connection closed: {why}"),
        }
    }

    /// Logs why new connections are not being accepted.
    pub fn waiting(&self, cause: Cause, why: &dyn std::fmt::Display) {
        const ANYBODY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED);
        match self.admit(ANYBODY, cause) {
            Some(0) => tracing::error!("{why}"),
            Some(suppressed) => tracing::error!(suppressed, "{why}"),
            None => tracing::debug!("{why}"),
        }
    }

    /// If a line should be logged, returns the number suppressed since the previous one.
    fn admit(&self, address: IpAddr, cause: Cause) -> Option<u64> {
        let now = self.clock.monotonic();
        let key = (address, cause);
        // No entry may be held here, because `len` and `retain` lock every shard.
        if !self.made.contains_key(&key) && self.made.len() >= REMEMBERED_MAX {
            self.made.retain(|_, last| now.saturating_sub(last.at) < REPEATED_AFTER);
            if self.made.len() >= REMEMBERED_MAX {
                return None;
            }
        }
        let mut last = match self.made.entry(key) {
            Entry::Occupied(entry) => entry.into_ref(),
            Entry::Vacant(entry) => {
                entry.insert(Made { at: now, since: 0 });
                return Some(0);
            }
        };
        if now.saturating_sub(last.at) < REPEATED_AFTER {
            last.since += 1;
            return None;
        }
        last.at = now;
        Some(std::mem::take(&mut last.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::ManualClock;
    use crate::types::Timestamp;

    #[test]
    fn the_same_cause_of_the_same_peer_is_logged_once_in_a_while() {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let complaints = Complaints::new(clock.clone());
        let (one, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        assert_eq!(complaints.admit(one, Cause::Http), Some(0));
        assert_eq!(complaints.admit(one, Cause::Http), None);
        assert_eq!(complaints.admit(one, Cause::Request(3)), Some(0));
        assert_eq!(complaints.admit(other, Cause::Http), Some(0));
        clock.advance_ms(60_000);
        assert_eq!(complaints.admit(one, Cause::Http), Some(1));
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let complaints = Complaints::new(Arc::new(ManualClock::new(Timestamp::new(0))));
        for i in 0..10_000_u32 {
            complaints.admit(IpAddr::from(i.to_be_bytes()), Cause::Http);
        }
        assert_eq!(complaints.made.len(), REMEMBERED_MAX);
    }
}
