//! Request and connection metrics.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::activity::ClientConnection;
use highwater_env::Clock;
use highwater_observe::{CloseCause, Metrics};

use super::close_reason::CloseReason;
use crate::api_table::Api;

/// The size of a frame's length prefix.
const LENGTH_BYTES: usize = 4;

/// Records the requests of one connection. Each costs two clock reads and a few relaxed atomic
/// additions.
#[derive(Clone, Debug)]
pub struct RequestMetrics {
    metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    connection: Option<Arc<ClientConnection>>,
}

impl RequestMetrics {
    pub fn new(metrics: Arc<Metrics>, clock: Arc<dyn Clock>) -> Self {
        Self { metrics, clock, connection: None }
    }

    /// Also counts for `connection`, if the broker tracks it.
    pub fn of_connection(self, connection: Option<&Arc<ClientConnection>>) -> Self {
        Self { connection: connection.cloned(), ..self }
    }

    /// Records a request of `bytes`, excluding its length prefix.
    pub fn record_request(&self, api: Option<&Api>, version: i16, bytes: usize) {
        self.metrics.requests.of(key(api), version).increment();
        self.metrics.request_bytes.add((bytes + LENGTH_BYTES) as u64);
        if let Some(connection) = &self.connection {
            connection.count_request();
            connection.count_received(bytes + LENGTH_BYTES);
        }
    }

    /// Records a response of `bytes`, including its length prefix, to a request read at `read_at`.
    pub fn record_response(&self, api: Option<&Api>, read_at: Duration, bytes: usize) {
        let latency = self.clock.monotonic().saturating_sub(read_at);
        self.metrics.request_seconds.of(key(api)).observe(latency);
        self.metrics.response_bytes.add(bytes as u64);
        if let Some(connection) = &self.connection {
            connection.count_sent(bytes);
        }
    }
}

/// Counts a closed connection if the broker closed it.
pub fn record_close(metrics: &Metrics, reason: &CloseReason) {
    let cause = match reason {
        CloseReason::ClientClosed
        | CloseReason::Io(_)
        | CloseReason::Shutdown
        | CloseReason::Revoked => return,
        CloseReason::Idle
        | CloseReason::AuthenticationTimeout
        | CloseReason::AuthenticationEvicted => CloseCause::Idle,
        // Counted by its listener.
        CloseReason::Tls(_) | CloseReason::Sasl(_) => return,
        CloseReason::Frame(_) => CloseCause::Frame,
        CloseReason::Request(None, _) => CloseCause::Header,
        CloseReason::Request(Some(_), _) => CloseCause::Request,
        CloseReason::Panic(_) => CloseCause::Panic,
        CloseReason::Memory | CloseReason::SlowSender | CloseReason::SlowReader => {
            CloseCause::Memory
        }
    };
    metrics.connections_closed.of(cause).increment();
}

fn key(api: Option<&Api>) -> i16 {
    api.map_or(-1, |api| api.key)
}
