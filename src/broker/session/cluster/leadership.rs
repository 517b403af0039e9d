//! Keeps a deposed leader from answering with stale state. It serves only confirmed records, but an
//! old log end offset or committed offset would make a consumer repeat records, and
//! OFFSET_OUT_OF_RANGE would make it skip them.

use std::sync::Arc;
use std::time::Duration;

use highwater_metadata::etcd::Deposed;

use crate::fetch_sessions::SessionError;
use crate::session::Session;
use crate::{BoxFuture, FetchError, Fetched, SessionFetched, Step};

/// It is below the clients' request timeouts.
const ADOPTION_WAIT_MAX: Duration = Duration::from_secs(20);

type FetchResult = Result<SessionFetched, SessionError>;

impl Session {
    /// In a cluster, returns a wait after which this broker's state includes everything that any
    /// broker acknowledged before the call.
    pub fn confirm_leadership(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        self.broker().persistence.confirm_leadership()
    }

    /// As [`Self::confirm_leadership`], only while the metadata is known to be outdated.
    #[doc(hidden)]
    #[inline]
    pub fn catch_up_if_outdated(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        self.broker().persistence.is_outdated().then(|| self.confirm_leadership()).flatten()
    }

    /// As [`Self::confirm_leadership`]. A new controller then waits for its coordinators, because
    /// librdkafka does not retry every request that gets NOT_COORDINATOR.
    pub fn confirm_coordinator(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        let confirmed = self.confirm_leadership()?;
        let clock = Arc::clone(self.broker().router.clock());
        let session = self.clone();
        Some(Box::pin(async move {
            confirmed.await?;
            let broker = session.broker();
            if broker.metadata.image().controller() == Some(session.node_id()) {
                let loaded = broker.partitions.until_coordinator();
                // After the timeout, the handler responds with NOT_COORDINATOR.
                let _ = clock.timeout(ADOPTION_WAIT_MAX, loaded).await;
            }
            Ok(())
        }))
    }

    /// True in a cluster while this broker is no coordinator, but may have been one a moment ago:
    /// at the end of its shutdown, and just after its start.
    #[doc(hidden)]
    pub fn is_former_coordinator(&self) -> bool {
        let broker = self.broker();
        if broker.coordinators.has_stopped_groups() {
            return broker.persistence.can_be_deposed();
        }
        broker.persistence.has_just_joined() && !broker.partitions.is_coordinator()
    }

    /// Delays a result that would move a consumer until the leadership is confirmed.
    pub(in crate::session) fn confirm_resets(&self, fetch: Step<FetchResult>) -> Step<FetchResult> {
        if !self.broker().persistence.can_be_deposed() {
            return fetch;
        }
        let session = self.clone();
        match fetch.map(move |fetched| session.confirm_if_reset(fetched)) {
            Step::Now(step) => step,
            pending => Step::later(async move { pending.finish().await.finish().await }),
        }
    }

    fn confirm_if_reset(&self, mut fetched: FetchResult) -> Step<FetchResult> {
        let has_reset =
            fetched.iter().flat_map(|topic| &topic.partitions).any(|(_, result)| is_reset(result));
        let Some(confirmed) = has_reset.then(|| self.confirm_leadership()).flatten() else {
            return Step::Now(fetched);
        };
        Step::later(async move {
            if confirmed.await.is_err() {
                let results = fetched.iter_mut().flat_map(|topic| &mut topic.partitions);
                results.for_each(|(_, result)| *result = Err(FetchError::NotLeader));
            }
            fetched
        })
    }
}

fn is_reset(result: &Result<Fetched, FetchError>) -> bool {
    matches!(result, Err(FetchError::OutOfRange) | Ok(Fetched { diverging: Some(_), .. }))
}
