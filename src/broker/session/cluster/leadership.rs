//! Keeps a deposed leader from answering with stale state. It serves only confirmed records, but an
//! old log end offset or committed offset would make a consumer repeat records, and
//! OFFSET_OUT_OF_RANGE would make it skip them.

use highwater_metadata::etcd::Deposed;

use crate::fetch_sessions::SessionError;
use crate::session::Session;
use crate::{BoxFuture, FetchError, Fetched, SessionFetched, Step};

type FetchResult = Result<SessionFetched, SessionError>;

impl Session {
    /// In a cluster, returns a wait after which this broker's state includes everything that any
    /// broker acknowledged before the call.
    pub fn confirm_leadership(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        self.broker().persistence.confirm_leadership()
    }

    /// As [`Self::confirm_leadership`], only while the metadata is known to be outdated.
    #[inline]
    pub fn catch_up_if_outdated(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        self.broker().persistence.is_outdated().then(|| self.confirm_leadership()).flatten()
    }

    /// True if a client may have been told that this broker of a cluster coordinates `group`.
    pub fn may_have_coordinated(&self, group: &str) -> bool {
        self.broker().coordinators.may_have_coordinated(group)
    }

    /// Delays a result that would move a consumer until the leadership is confirmed.
    pub(crate) fn confirm_resets(&self, fetch: Step<FetchResult>) -> Step<FetchResult> {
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
