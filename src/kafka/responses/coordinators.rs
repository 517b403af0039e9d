//! What handlers that ask a coordinator share: the answer that is still to come, and which code says that there is none.

use std::future::Future;

use kafka_protocol::protocol::Encodable;

use super::{offload, oversized};
use crate::broker::session::Session;
use crate::broker::{AnswerPermit, BoxFuture, CoordinatorError};
use crate::coordinator::runtime::CallError;
use crate::kafka::handler::{Disconnect, Outcome, Pending};
use crate::kafka::{ErrorCode, codec};

/// An answer that is still to come, or the code of why there is none.
pub type Asked<A> = BoxFuture<Result<A, ErrorCode>>;

/// Which code tells that a shard has not answered. COORDINATOR_LOAD_IN_PROGRESS is not among them: commands wait while a shard
/// is read, and the Java client takes that code in a Heartbeat for the end.
pub const fn code(error: &CoordinatorError) -> ErrorCode {
    match error {
        CoordinatorError::NoTopic { .. }
        | CoordinatorError::Call(
            CallError::NotAvailable | CallError::Overloaded | CallError::NoMemory,
        ) => ErrorCode::CoordinatorNotAvailable,
        CoordinatorError::Call(CallError::GivenUp) => ErrorCode::NotCoordinator,
    }
}

/// What an answer takes for each byte of the state that it tells: the message and, while it is encoded, its bytes.
const BYTES_PER_STATE_BYTE: usize = 2;

/// The outcome of a question that may be answered with much of what shards know, about `state_bytes` of it. Memory for the answer
/// is taken before they are asked: at once if it is there, else the connection starts no other request until it is.
pub fn later_long<M, A>(
    session: &Session,
    version: i16,
    state_bytes: usize,
    ask: impl FnOnce() -> A + Send + 'static,
) -> Outcome
where
    M: Encodable + Send,
    A: Future<Output = M> + Send + 'static,
{
    let bytes = state_bytes.saturating_mul(BYTES_PER_STATE_BYTE);
    let answering = session.clone();
    with_memory(session, bytes, move |memory| {
        Outcome::Later(covered(answering, version, memory, ask()))
    })
}

/// Responses that may take more memory than this are built on the blocking pool.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// Calls `start` once `bytes` have been taken for its response: at once if they are there, else the
/// connection starts no other request until they are.
pub(crate) fn with_memory(
    session: &Session,
    bytes: usize,
    start: impl FnOnce(AnswerPermit) -> Outcome + Send + 'static,
) -> Outcome {
    let outcome = if let Some(memory) = session.response_memory().try_take(bytes) {
        start(memory)
    } else {
        let session = session.clone();
        Outcome::Serial(Box::pin(async move {
            let memory = session.response_memory().take(bytes).await;
            memory.map_or_else(|| Outcome::Close(oversized::out_of_memory(bytes)), start)
        }))
    };
    if bytes > INLINE_BYTES_MAX { offload::outcome(outcome) } else { outcome }
}

/// As [`later`], for an answer whose length only the shard knows: `len` tells it from the message, whose long parts are those of the
/// shard's state. Memory for the encoded form is taken before there is one.
pub fn later_covered<M: Encodable + Send + 'static>(
    session: &Session,
    version: i16,
    response: impl Future<Output = M> + Send + 'static,
    len: fn(&M) -> usize,
) -> Outcome {
    let session = session.clone();
    Outcome::Later(Box::pin(async move {
        let response = response.await;
        let bytes = len(&response);
        let memory = session
            .response_memory()
            .take(bytes)
            .await
            .ok_or_else(|| oversized::out_of_memory(bytes))?;
        let reply = covered(session, version, memory, std::future::ready(response));
        if bytes > INLINE_BYTES_MAX { offload::drive(reply).await } else { reply.await }
    }))
}

fn covered<M: Encodable>(
    session: Session,
    version: i16,
    memory: AnswerPermit,
    response: impl Future<Output = M> + Send + 'static,
) -> Pending {
    Box::pin(async move {
        let response = response.await;
        // The last resort: handlers and coordinators refuse with an error code before this.
        let bytes = response.compute_size(version).unwrap_or(0);
        if bytes > session.response_memory().response_bytes_max() {
            return Err(Disconnect(format!("{bytes} bytes: {}", oversized::MESSAGE)));
        }
        Ok(codec::encode(&response, version)?.covered_by(memory))
    })
}

/// The outcome of a request whose effect waits in the queue of a shard.
pub fn later<M: Encodable>(
    version: i16,
    response: impl Future<Output = M> + Send + 'static,
) -> Outcome {
    Outcome::Later(Box::pin(async move { codec::encode(&response.await, version) }))
}
