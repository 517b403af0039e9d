//! Applies client quotas. An HTTP client does not throttle itself, so its response is delayed.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, LazyLock};

use highwater_broker::session::Session;
use highwater_env::Shutdown;

use super::CLIENT_ID;

static SHARED_CLIENT_ID: LazyLock<Arc<str>> = LazyLock::new(|| CLIENT_ID.into());

/// Returns the handle for one operation, which produces `bytes`.
pub(crate) fn metered(session: &Session, bytes: usize) -> Session {
    session.metered(&SHARED_CLIENT_ID, bytes).unwrap_or_else(|| session.clone())
}

/// Runs a request, and charges its thread time to the caller's `request_percentage`.
pub(crate) async fn measured<T>(session: &Session, request: impl Future<Output = T>) -> T {
    let metered = session.metered(&SHARED_CLIENT_ID, 0);
    let session = metered.as_ref().unwrap_or(session);
    let mut request = pin!(request);
    let response = poll_fn(|context| session.measure(|| request.as_mut().poll(context))).await;
    session.throttle_time();
    response
}

/// Runs the task of a stream, and charges its thread time after each poll. The stream must call
/// [`pause`] between its messages.
pub async fn measured_stream<T>(session: Session, stream: impl Future<Output = T>) -> T {
    let mut stream = pin!(stream);
    let mut timed = None;
    poll_fn(|context| {
        // The quota may be set while the stream is open.
        let metered = timed.take().or_else(|| session.metered(&SHARED_CLIENT_ID, 0));
        let polled = metered.as_ref().unwrap_or(&session).measure(|| stream.as_mut().poll(context));
        timed = metered.filter(Session::charge_stream_time);
        polled
    })
    .await
}

/// Waits for as long as the operations since the last call have throttled the caller.
pub async fn pause(session: &Session, stopping: &Shutdown) {
    let Some(pause) = session.take_pause() else { return };
    tokio::select! {
        () = pause => {}
        () = stopping.requested() => {}
    }
}
