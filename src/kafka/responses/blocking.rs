//! Admin answers that are worked out on the blocking pool: changes that wait for the metadata log, and reads of more than a
//! bounded number of partitions. They take turns, and memory for their answers out of the byte budget, so that a thousand
//! clients that ask for everything cost the memory of a few.
//!
//! `bytes` is about what an answer takes while it is built; what it takes then is counted instead.

use kafka_protocol::protocol::Encodable;

use super::oversized;
use crate::broker::session::Session;
use crate::env;
use crate::kafka::codec;
use crate::kafka::handler::{Disconnect, Outcome, Response};

/// What a generated message takes for each byte of the request that it answers element by element: its structs are larger
/// than what they say.
const MESSAGE_BYTES_PER_REQUEST_BYTE: usize = 8;

/// What answering a request of `len` bytes takes where the answer has an element for each of the request.
pub fn bytes_like(len: usize) -> usize {
    len.saturating_mul(MESSAGE_BYTES_PER_REQUEST_BYTE)
}

/// A change: the connection starts no other request until it is made and answered.
pub fn serial<F>(session: Session, bytes: usize, work: F) -> Outcome
where
    F: FnOnce(&Session) -> Result<Response, Disconnect> + Send + 'static,
{
    Outcome::serial(in_turn(session, bytes, work))
}

/// A long read without an effect: the connection goes on meanwhile.
pub fn later<F>(session: Session, bytes: usize, work: F) -> Outcome
where
    F: FnOnce(&Session) -> Result<Response, Disconnect> + Send + 'static,
{
    Outcome::Later(Box::pin(in_turn(session, bytes, work)))
}

/// As [`serial`], for work that makes a message.
pub fn serial_reply<M, F>(session: Session, version: i16, bytes: usize, work: F) -> Outcome
where
    M: Encodable,
    F: FnOnce(&Session) -> M + Send + 'static,
{
    serial(session, bytes, move |session| codec::encode(&work(session), version))
}

/// As [`later`], for work that makes a message.
pub fn later_reply<M, F>(session: Session, version: i16, bytes: usize, work: F) -> Outcome
where
    M: Encodable,
    F: FnOnce(&Session) -> M + Send + 'static,
{
    later(session, bytes, move |session| codec::encode(&work(session), version))
}

async fn in_turn<F>(session: Session, bytes: usize, work: F) -> Result<Response, Disconnect>
where
    F: FnOnce(&Session) -> Result<Response, Disconnect> + Send + 'static,
{
    // Memory first: whoever waits for it holds no turn.
    let Some(memory) = session.response_memory().take(bytes).await else {
        return Err(oversized::out_of_memory(bytes));
    };
    let turn = session.admin_permit().await;
    let reply = env::spawn_blocking(move || {
        // Both are held by the work and not by its waiter: a connection that goes away leaves the work running.
        let _turn = turn;
        work(&session).map(|response| response.covered_by(memory))
    });
    match reply.await {
        Ok(reply) => reply,
        // The panic has been reported where it happened; the peer must not wait for an answer that never comes.
        Err(_) => {
            Err(Disconnect("the request could not be answered: its handler failed".to_owned()))
        }
    }
}
