//! Responses that wait for a coordinator: their error codes and their memory.

use std::future::Future;

use highwater_broker::session::Session;
use highwater_broker::{BoxFuture, CoordinatorError, ResponsePermit, off_thread, poll_off_thread};
use highwater_coordinator::runtime::CallError;
use kafka_protocol::protocol::Encodable;

use super::{blocking, oversized};
use crate::handler::{Disconnect, Outcome, Pending, Response};
use crate::{ErrorCode, codec};

/// A coordinator's pending result, or the error code that replaces it.
pub type PendingResult<A> = BoxFuture<Result<A, ErrorCode>>;

/// The error code for a coordinator shard that did not respond. COORDINATOR_LOAD_IN_PROGRESS is
/// never used: commands wait while a shard loads, and the Java client treats that code as fatal in
/// a Heartbeat response.
pub const fn code(error: &CoordinatorError) -> ErrorCode {
    match error {
        CoordinatorError::NoTopic { .. }
        | CoordinatorError::Call(
            CallError::NotAvailable | CallError::Overloaded | CallError::NoMemory,
        ) => ErrorCode::CoordinatorNotAvailable,
        CoordinatorError::Call(CallError::GivenUp) => ErrorCode::NotCoordinator,
    }
}

/// Response memory per byte of reported state: one for the message and one for its encoding.
const BYTES_PER_STATE_BYTE: usize = 2;

/// Responds with up to about `state_bytes` of coordinator state. The response memory is reserved
/// before `send` is called. If that has to wait, the connection starts no other request meanwhile.
pub fn later_large<M, A>(
    session: &Session,
    version: i16,
    state_bytes: usize,
    send: impl FnOnce() -> A + Send + 'static,
) -> Outcome
where
    M: Encodable + Send,
    A: Future<Output = M> + Send + 'static,
{
    let bytes = state_bytes.saturating_mul(BYTES_PER_STATE_BYTE);
    let owned_session = session.clone();
    with_memory(session, bytes, move |memory| {
        Outcome::Later(encode_with_permit(owned_session, version, memory, send()))
    })
}

/// A response that reserves more memory than this is built on the blocking pool.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// Calls `start` once `bytes` are reserved for its response. If that has to wait, the connection
/// starts no other request meanwhile.
pub(crate) fn with_memory(
    session: &Session,
    bytes: usize,
    start: impl FnOnce(ResponsePermit) -> Outcome + Send + 'static,
) -> Outcome {
    let outcome = if let Some(memory) = session.response_memory().try_take(bytes) {
        start(memory)
    } else {
        let session = session.clone();
        Outcome::Serial(Box::pin(async move {
            super::reserve(&session, bytes).await.map_or_else(Outcome::Close, start)
        }))
    };
    if bytes > INLINE_BYTES_MAX { blocking::outcome(outcome) } else { outcome }
}

/// Like [`later`], for a response whose size is known only once the coordinator has produced it.
/// `len` estimates the size from the message, whose large fields share the coordinator's state.
/// Memory is reserved before the message is encoded.
pub fn later_measured<M: Encodable + Send + 'static>(
    session: &Session,
    version: i16,
    response: impl Future<Output = M> + Send + 'static,
    len: fn(&M) -> usize,
) -> Outcome {
    let session = session.clone();
    Outcome::Later(Box::pin(async move {
        let response = response.await;
        let bytes = len(&response);
        let memory = super::reserve(&session, bytes).await?;
        let pending = encode_with_permit(session, version, memory, std::future::ready(response));
        if bytes > INLINE_BYTES_MAX { poll_off_thread(pending).await } else { pending.await }
    }))
}

/// Reserves `bytes` for a response that is not a generated message, and then calls `encode`.
pub(crate) async fn encode_measured(
    session: &Session,
    bytes: usize,
    encode: impl FnOnce() -> Response + Send + 'static,
) -> Result<Response, Disconnect> {
    let memory = super::reserve(session, bytes).await?;
    let response = if bytes > INLINE_BYTES_MAX { off_thread(encode).await } else { encode() };
    Ok(response.with_permit(memory))
}

fn encode_with_permit<M: Encodable>(
    session: Session,
    version: i16,
    memory: ResponsePermit,
    response: impl Future<Output = M> + Send + 'static,
) -> Pending {
    Box::pin(async move {
        let response = response.await;
        // A last resort: handlers and coordinators normally return an error code before this point.
        let bytes = response.compute_size(version).unwrap_or(0);
        if bytes > session.response_memory().response_bytes_max() {
            return Err(Disconnect(format!("{bytes} bytes: {}", oversized::MESSAGE)));
        }
        Ok(codec::encode(&response, version)?.with_permit(memory))
    })
}

/// Responds once a command that is already in a coordinator's queue has completed.
pub fn later<M: Encodable>(
    version: i16,
    response: impl Future<Output = M> + Send + 'static,
) -> Outcome {
    Outcome::Later(Box::pin(async move { codec::encode(&response.await, version) }))
}
