//! Keeps temporary credentials in use while their renewal is slow or fails.
//!
//! `object_store` renews them at least four minutes before they expire, and fails every request
//! while it cannot. So those that it has returned last stay valid for nearly that long.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_env::{self as env, Clock};
use object_store::CredentialProvider;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

const REUSE_MAX: Duration = Duration::from_secs(180);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

#[derive(Debug)]
pub(super) struct WithFallback<T> {
    shared: Arc<Shared<T>>,
    /// Held by the task that asks the source in the background.
    renewing: Arc<Semaphore>,
}

#[derive(Debug)]
struct Shared<T> {
    source: Provider<T>,
    clock: Arc<dyn Clock>,
    /// With the monotonic time at which `source` has returned them.
    last: Mutex<Option<(Arc<T>, Duration)>>,
}

impl<T> WithFallback<T> {
    pub(super) fn new(source: &Provider<T>, clock: Arc<dyn Clock>) -> Arc<Self> {
        let shared = Arc::new(Shared { source: Arc::clone(source), clock, last: Mutex::default() });
        Arc::new(Self { shared, renewing: Arc::new(Semaphore::new(1)) })
    }
}

#[async_trait]
impl<T: Debug + Send + Sync + 'static> CredentialProvider for WithFallback<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let Some(recent) = self.shared.recent() else { return self.shared.renew().await };
        if let Ok(permit) = Arc::clone(&self.renewing).try_acquire_owned() {
            let shared = Arc::clone(&self.shared);
            // Detached: a failure is reported by the first request without recent credentials.
            drop(env::spawn(async move {
                let _permit = permit;
                drop(shared.renew().await);
            }));
        }
        Ok(recent)
    }
}

impl<T> Shared<T> {
    fn recent(&self) -> Option<Arc<T>> {
        let (credential, returned) = self.last.lock().clone()?;
        (self.clock.monotonic() < returned + REUSE_MAX).then_some(credential)
    }

    async fn renew(&self) -> object_store::Result<Arc<T>> {
        let now = self.clock.monotonic();
        let credential = self.source.get_credential().await?;
        *self.last.lock() = Some((Arc::clone(&credential), now));
        Ok(credential)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use highwater_env::ManualClock;
    use highwater_types::Timestamp;

    use super::*;

    /// Fails while it has no value, and hangs while it is locked.
    #[derive(Debug, Default)]
    struct Source(tokio::sync::Mutex<Option<u8>>);

    #[async_trait]
    impl CredentialProvider for Source {
        type Credential = u8;

        async fn get_credential(&self) -> object_store::Result<Arc<u8>> {
            let failed = object_store::Error::Generic { store: "STS", source: "down".into() };
            self.0.lock().await.map(Arc::new).ok_or(failed)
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
            *source.0.lock().await = current;
            assert_eq!(provider.get_credential().await.ok().as_deref().copied(), expected);
            drop(provider.renewing.acquire().await);
        }
    }

    #[tokio::test]
    async fn no_request_waits_for_a_slow_renewal_and_none_cancels_it() {
        let clock = Arc::new(ManualClock::with_timers(Timestamp::new(0)));
        let source = Arc::new(Source(Some(1).into()));
        let provider = WithFallback::new(&(Arc::clone(&source) as Provider<u8>), clock);
        assert_eq!(*provider.get_credential().await.unwrap(), 1);
        let mut slow = source.0.lock().await;
        for _ in 0..2 {
            assert_eq!(*provider.get_credential().now_or_never().unwrap().unwrap(), 1);
        }
        *slow = Some(2);
        drop(slow);
        drop(provider.renewing.acquire().await);
        assert_eq!(*provider.get_credential().await.unwrap(), 2);
    }
}
