//! Running a handler and its deferred work on the blocking pool.
//!
//! The futures of an [`Outcome`] build and encode the response when they are polled. To keep that
//! off the async threads, each poll runs as a job on the blocking pool. No thread is held between
//! polls.

use highwater_broker::{off_thread, poll_off_thread};

use crate::handler::Outcome;

/// Calls `handler` on the blocking pool; the futures of its outcome are polled there too.
pub(crate) async fn handle(handler: impl FnOnce() -> Outcome + Send + 'static) -> Outcome {
    outcome(off_thread(handler).await)
}

/// Wraps an outcome so that its futures are polled on the blocking pool.
pub(crate) fn outcome(inline: Outcome) -> Outcome {
    match inline {
        Outcome::Later(pending) => Outcome::Later(Box::pin(poll_off_thread(pending))),
        Outcome::Serial(effect) => {
            Outcome::Serial(Box::pin(async move { outcome(poll_off_thread(effect).await) }))
        }
        Outcome::Ready(_) | Outcome::NoReply | Outcome::Close(_) => inline,
    }
}
