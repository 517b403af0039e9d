//! Limits the number and the lifetime of long-running operations, such as live tails and gRPC
//! streams.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_config::Layers;
use highwater_observe::Gauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::ApiError;

/// The error code for an operation above the limit.
const TOO_MANY: u32 = 42902;

#[derive(Debug)]
pub struct StreamLimit {
    permits: Arc<Semaphore>,
    open_count: Arc<Gauge>,
    limit: usize,
    setting: &'static str,
}

/// Counts one operation until it is dropped.
#[derive(Debug)]
pub struct StreamPermit {
    _permit: OwnedSemaphorePermit,
    open_count: Arc<Gauge>,
}

impl StreamLimit {
    /// The limit is the value of `setting`.
    pub fn new(layers: Layers<'_>, setting: &'static str) -> Self {
        let limit = layers.size(setting).min(Semaphore::MAX_PERMITS);
        Self {
            permits: Arc::new(Semaphore::new(limit)),
            open_count: Arc::default(),
            limit,
            setting,
        }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    pub fn open_count(&self) -> &Arc<Gauge> {
        &self.open_count
    }

    /// Fails at once with 429 if the limit is reached.
    pub fn open(&self) -> Result<StreamPermit, ApiError> {
        let Self { permits, open_count, limit, setting } = self;
        let permit = Arc::clone(permits).try_acquire_owned().map_err(|_| {
            ApiError::new(TOO_MANY, format!("the limit of {limit} is reached ({setting})"))
        })?;
        open_count.increment();
        Ok(StreamPermit { _permit: permit, open_count: Arc::clone(open_count) })
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.open_count.decrement();
    }
}

/// The monotonic time at which a stream that starts now must end, so that its client logs in again:
/// when its token expires, or after the shortest `connections.max.reauth.ms` of the listener's
/// mechanisms.
pub fn login_expiry(session: &Session) -> Option<Duration> {
    let listener = session.sasl_listener()?;
    let lifetime =
        listener.mechanisms().filter_map(|mechanism| listener.session_lifetime(mechanism)).min();
    let configured =
        lifetime.and_then(|lifetime| session.clock().monotonic().checked_add(lifetime));
    configured.into_iter().chain(session.credential_expires_at()).min()
}
