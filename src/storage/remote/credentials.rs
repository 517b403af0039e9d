//! Keeps temporary credentials in use while their renewal fails.
//!
//! `object_store` renews them at least four minutes before they expire, and fails every request
//! while it cannot. So those that it has returned last stay valid for nearly that long.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_env::Clock;
use object_store::CredentialProvider;
use parking_lot::Mutex;

const REUSE_MAX: Duration = Duration::from_secs(180);
/// How long a request waits for a renewal that it does not need yet.
const RENEWAL_WAIT_MAX: Duration = Duration::from_secs(1);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

#[derive(Debug)]
pub(super) struct WithFallback<T> {
    source: Provider<T>,
    clock: Arc<dyn Clock>,
    /// With the monotonic time at which `source` has returned them.
    last: Mutex<Option<(Arc<T>, Duration)>>,
}

impl<T> WithFallback<T> {
    pub(super) fn new(source: &Provider<T>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { source: Arc::clone(source), clock, last: Mutex::default() })
    }
}

#[async_trait]
impl<T: Debug + Send + Sync> CredentialProvider for WithFallback<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let now = self.clock.monotonic();
        let recent = self.last.lock().clone().filter(|(_, returned)| now < *returned + REUSE_MAX);
        let current = self.source.get_credential();
        let credential = match recent {
            None => current.await?,
            Some((recent, _)) => match self.clock.timeout(RENEWAL_WAIT_MAX, current).await {
                Ok(Ok(credential)) => credential,
                Ok(Err(_)) | Err(_) => return Ok(recent),
            },
        };
        *self.last.lock() = Some((Arc::clone(&credential), now));
        Ok(credential)
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::ManualClock;
    use highwater_types::Timestamp;

    use super::*;

    /// Fails while it has no value.
    #[derive(Debug, Default)]
    struct Source(Mutex<Option<u8>>);

    #[async_trait]
    impl CredentialProvider for Source {
        type Credential = u8;

        async fn get_credential(&self) -> object_store::Result<Arc<u8>> {
            let failed = object_store::Error::Generic { store: "STS", source: "down".into() };
            self.0.lock().map(Arc::new).ok_or(failed)
        }
    }

    #[tokio::test]
    async fn credentials_outlast_a_failed_renewal_but_not_their_expiry() {
        let clock = Arc::new(ManualClock::with_timers(Timestamp::new(0)));
        let source = Arc::new(Source::default());
        let provider =
            WithFallback::new(&(Arc::clone(&source) as Provider<u8>), Arc::clone(&clock) as _);
        for (after_ms, current, expected) in [
            (0, None, None),
            (0, Some(1), Some(1)),
            (170_000, None, Some(1)),
            (20_000, None, None),
            (0, Some(2), Some(2)),
        ] {
            clock.advance_ms(after_ms);
            *source.0.lock() = current;
            assert_eq!(provider.get_credential().await.ok().as_deref().copied(), expected);
        }
    }
}
