//! Rate-limits connection errors to one line per cause and address per minute, so that a port
//! scanner or a looping client cannot flood the log.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use dashmap::{DashMap, Entry};
use highwater_env::Clock;
use highwater_observe::{debug, error, warn};

use super::close_reason::FailureKind;
use super::sasl::LoginErrorKind;

/// The minimum interval between two lines for the same cause and address.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of tracked (address, cause) pairs. Beyond it, new ones are logged only at
/// debug level. Concurrent insertions may exceed it by one entry per thread.
const ENTRIES_MAX: usize = 1024;

/// The kind of error, which is rate-limited separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// A frame exceeded the size limit.
    Length,
    Tls,
    Handshake(FailureKind),
    Login(LoginErrorKind),
    /// The client did not authenticate in time.
    Unauthenticated,
    Http,
    /// A request with this API key was invalid; −1 if the key is unknown.
    Request(i16),
    /// A response could not be completed.
    Io,
    Panic,
    PerIpLimit,
    /// The connection waited too long for memory, or held it for too long.
    Memory,
    ConnectionLimit,
    /// The system is out of file descriptors or memory.
    AcceptFailed,
}

/// Tracks which errors were logged recently.
#[derive(Debug)]
pub struct RateLimitedLog {
    clock: Arc<dyn Clock>,
    entries: DashMap<(IpAddr, Cause), LastLogged>,
}

#[derive(Debug)]
struct LastLogged {
    at: Duration,
    suppressed: u64,
}

impl RateLimitedLog {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, entries: DashMap::new() }
    }

    pub fn closed(&self, peer: SocketAddr, cause: Cause, reason: &dyn std::fmt::Display) {
        match self.admit(peer.ip(), cause) {
            Some(suppressed) if cause == Cause::Panic => {
                error!(%peer, suppressed, "connection closed: {reason}");
            }
            Some(0) => warn!(%peer, "connection closed: {reason}"),
            Some(suppressed) => warn!(%peer, suppressed, "connection closed: {reason}"),
            None => debug!(%peer, "connection closed: {reason}"),
        }
    }

    pub fn not_accepting(&self, cause: Cause, reason: &dyn std::fmt::Display) {
        const ANY_ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED);
        match self.admit(ANY_ADDRESS, cause) {
            Some(0) => error!("{reason}"),
            Some(suppressed) => error!(suppressed, "{reason}"),
            None => debug!("{reason}"),
        }
    }

    /// If a line should be logged, returns the number suppressed since the previous one.
    fn admit(&self, address: IpAddr, cause: Cause) -> Option<u64> {
        let now = self.clock.monotonic();
        let key = (address, cause);
        // No entry may be held here, because `len` and `retain` lock every shard.
        if !self.entries.contains_key(&key) && self.entries.len() >= ENTRIES_MAX {
            self.entries.retain(|_, last| now.saturating_sub(last.at) < LOG_INTERVAL);
            if self.entries.len() >= ENTRIES_MAX {
                return None;
            }
        }
        let mut last = match self.entries.entry(key) {
            Entry::Occupied(entry) => entry.into_ref(),
            Entry::Vacant(entry) => {
                entry.insert(LastLogged { at: now, suppressed: 0 });
                return Some(0);
            }
        };
        if now.saturating_sub(last.at) < LOG_INTERVAL {
            last.suppressed += 1;
            return None;
        }
        last.at = now;
        Some(std::mem::take(&mut last.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::ManualClock;
    use highwater_types::Timestamp;

    use super::*;

    #[test]
    fn same_cause_and_address_is_logged_once_per_interval() {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let log = RateLimitedLog::new(clock.clone());
        let one = IpAddr::from([10, 0, 0, 1]);
        let other = IpAddr::from([10, 0, 0, 2]);
        assert_eq!(log.admit(one, Cause::Http), Some(0));
        assert_eq!(log.admit(one, Cause::Http), None);
        assert_eq!(log.admit(one, Cause::Request(3)), Some(0));
        assert_eq!(log.admit(other, Cause::Http), Some(0));
        clock.advance_ms(60_000);
        assert_eq!(log.admit(one, Cause::Http), Some(1));
    }

    #[test]
    fn tracked_entries_are_bounded() {
        let log = RateLimitedLog::new(Arc::new(ManualClock::new(Timestamp::new(0))));
        for i in 0..10_000_u32 {
            log.admit(IpAddr::from(i.to_be_bytes()), Cause::Http);
        }
        assert_eq!(log.entries.len(), ENTRIES_MAX);
    }
}
