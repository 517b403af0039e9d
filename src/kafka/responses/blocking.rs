//! Admin responses that are computed on the blocking pool: changes that wait for the metadata log,
//! and reads of many partitions.
//!
//! Each needs an admin permit and reserves response memory, so a thousand clients that request
//! everything use the memory of only a few. `bytes` is an estimate of the memory needed to build
//! the response. Once it is built, the reservation is resized to its actual size.
//!
//! The futures of an [`Outcome`] build and encode the response when they are polled. To keep that
//! off the async threads, each poll runs as a job on the blocking pool. No thread is held between
//! polls.

use highwater_broker::session::Session;
use highwater_broker::{off_thread, poll_off_thread};
use highwater_env as env;
use kafka_protocol::protocol::Encodable;

use crate::codec;
use crate::handler::{Disconnect, Outcome, Response};
use crate::request::RequestContext;

/// Response memory per request byte when the response mirrors the request. The generated structs
/// are larger than their encoding.
const MESSAGE_BYTES_PER_REQUEST_BYTE: usize = 8;

/// Estimates the memory of a response with one element for each element of a request of `len`
/// bytes.
pub fn estimate_from_request(len: usize) -> usize {
    len.saturating_mul(MESSAGE_BYTES_PER_REQUEST_BYTE)
}

/// Runs a change. The connection starts no other request until the response is built,
/// and every broker has the change.
pub fn serial<F>(session: Session, bytes: usize, work: F) -> Outcome
where
    F: FnOnce(&Session) -> Result<Response, Disconnect> + Send + 'static,
{
    let change = run_with_permits(session.clone(), bytes, work);
    Outcome::serial(async move { session.with_propagation(change).await })
}

/// Runs a long read without side effects. The connection continues with other requests meanwhile.
pub fn later<F>(session: Session, bytes: usize, work: F) -> Outcome
where
    F: FnOnce(&Session) -> Result<Response, Disconnect> + Send + 'static,
{
    Outcome::Later(Box::pin(run_with_permits(session, bytes, work)))
}

/// Like [`serial`], for a response with one element for each element of `request`.
pub fn change<M, F>(request: RequestContext, work: F) -> Outcome
where
    M: Encodable,
    F: FnOnce(&Session) -> M + Send + 'static,
{
    let bytes = estimate_from_request(request.body.len());
    serial_message(request.session, request.version, bytes, work)
}

/// Like [`serial`], for work that returns a message to encode.
pub fn serial_message<M, F>(session: Session, version: i16, bytes: usize, work: F) -> Outcome
where
    M: Encodable,
    F: FnOnce(&Session) -> M + Send + 'static,
{
    serial(session, bytes, move |session| codec::encode(&work(session), version))
}

/// Like [`later`], for work that returns a message to encode.
pub fn later_message<M, F>(session: Session, version: i16, bytes: usize, work: F) -> Outcome
where
    M: Encodable,
    F: FnOnce(&Session) -> M + Send + 'static,
{
    later(session, bytes, move |session| codec::encode(&work(session), version))
}

async fn run_with_permits<F>(
    session: Session,
    bytes: usize,
    work: F,
) -> Result<Response, Disconnect>
where
    F: FnOnce(&Session) -> Result<Response, Disconnect> + Send + 'static,
{
    // Reserve memory first, so that a request never holds an admin permit while it waits for
    // memory.
    let memory = super::reserve(&session, bytes).await?;
    let permit = session.admin_permit().await;
    let job = env::spawn_blocking(move || {
        // The job owns both permits, because it keeps running if the connection is closed.
        let _permit = permit;
        work(&session).map(|response| response.with_permit(memory))
    });
    // A panic has already been logged. Close the connection so that the client does not wait
    // forever.
    job.await.map_err(|_| Disconnect("the request handler panicked".to_owned()))?
}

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
