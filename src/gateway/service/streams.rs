//! Limits the number and the lifetime of long-running operations, such as live tails and gRPC
//! streams.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_config::Layers;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::ApiError;

/// The error code for an operation above the limit.
const TOO_MANY: u32 = 42902;

#[derive(Debug)]
pub struct StreamLimit {
    permits: Arc<Semaphore>,
    limit: usize,
    setting: &'static str,
}

/// Counts one operation until it is dropped.
#[derive(Debug)]
pub struct StreamPermit {
    _permit: OwnedSemaphorePermit,
}

impl StreamLimit {
    /// The limit is the value of `setting`.
    pub fn new(layers: Layers<'_>, setting: &'static str) -> Self {
        let limit = layers.size(setting).min(Semaphore::MAX_PERMITS);
        Self { permits: Arc::new(Semaphore::new(limit)), limit, setting }
    }

    /// Fails at once with 429 if the limit is reached.
    pub fn open(&self) -> Result<StreamPermit, ApiError> {
        let Self { permits, limit, setting } = self;
        let permit = Arc::clone(permits).try_acquire_owned().map_err(|_| {
            ApiError::new(TOO_MANY, format!("the limit of {limit} is reached ({setting})"))
        })?;
        Ok(StreamPermit { _permit: permit })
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
