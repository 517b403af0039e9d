//! Limits the number of long-running operations, such as live tails and gRPC streams.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::ApiError;
use crate::config::Layers;

/// The error code for an operation above the limit.
const TOO_MANY: u32 = 42902;

#[derive(Debug)]
pub(crate) struct StreamLimit {
    permits: Arc<Semaphore>,
    limit: usize,
    setting: &'static str,
}

/// Counts one operation until it is dropped.
#[derive(Debug)]
pub(crate) struct StreamPermit {
    _permit: OwnedSemaphorePermit,
}

impl StreamLimit {
    /// The limit is the value of `setting`.
    pub(crate) fn new(layers: Layers<'_>, setting: &'static str) -> Self {
        let limit = layers.size(setting).min(Semaphore::MAX_PERMITS);
        Self { permits: Arc::new(Semaphore::new(limit)), limit, setting }
    }

    /// Fails at once with 429 if the limit is reached.
    pub(crate) fn open(&self) -> Result<StreamPermit, ApiError> {
        let Self { permits, limit, setting } = self;
        let permit = Arc::clone(permits).try_acquire_owned().map_err(|_| {
            ApiError::new(TOO_MANY, format!("the limit of {limit} is reached ({setting})"))
        })?;
        Ok(StreamPermit { _permit: permit })
    }
}
