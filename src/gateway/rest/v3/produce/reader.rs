//! Reads the records of a body of any length, as they arrive.

use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use bytes::{Buf as _, Bytes};
use futures_util::FutureExt as _;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::Context;
use highwater_gateway_service::streams::login_expiry;
use http_body_util::BodyExt as _;

use super::RECORDS_MAX;
use crate::json_text::Splitter;

/// How long the client may take to send the next record completely.
const RECORD_TIMEOUT: Duration = Duration::from_secs(60);

/// A round takes no further record once it has this many bytes.
const ROUND_BYTES: usize = 1024 * 1024;

pub(super) struct RecordReader {
    session: Session,
    stopping: Shutdown,
    login_expires_at: Option<Duration>,
    record_bytes_max: usize,
    body: Body,
    /// What has arrived, and has not been looked at.
    unread: Bytes,
    splitter: Splitter,
    /// The start of the next record.
    partial: Vec<u8>,
    /// For `partial` and the last round.
    memory: BytePermit,
}

/// The records that were available at one time.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// JSON objects, which have not been validated.
    pub(super) texts: Vec<Vec<u8>>,
    /// How the body ends after these records; `None` if it continues.
    pub(super) end: Option<Result<(), ApiError>>,
    bytes: usize,
}

impl RecordReader {
    pub(super) fn new(session: &Session, context: &Context, body: Body) -> Self {
        Self {
            session: session.clone(),
            stopping: context.stopping.clone(),
            login_expires_at: login_expiry(session),
            record_bytes_max: context.request_bytes_max,
            body,
            unread: Bytes::new(),
            splitter: Splitter::default(),
            partial: Vec::new(),
            memory: session.memory_pool(Pool::Requests).empty_permit(),
        }
    }

    /// Waits for one record, and takes those that have arrived with it.
    pub(super) async fn next_round(&mut self) -> Round {
        self.memory.resize(self.partial.capacity());
        let mut round = Round::default();
        let stopping = self.stopping.clone();
        let timeout = self.session.clock().sleep(RECORD_TIMEOUT);
        let filled = tokio::select! {
            biased;
            () = stopping.requested() => Err(ApiError::new(503, "the broker is stopping")),
            filled = self.fill(&mut round) => filled,
            () = timeout => Err(ApiError::new(408, "the next record did not arrive in time")),
        };
        if let Err(error) = filled {
            round.end = Some(Err(error));
        }
        let now = self.session.clock().monotonic();
        if !round.texts.is_empty() && self.login_expires_at.is_some_and(|at| at <= now) {
            let message = "the login has expired (its token, or connections.max.reauth.ms); send a new request";
            return Round { end: Some(Err(ApiError::new(503, message))), ..Round::default() };
        }
        round
    }

    async fn fill(&mut self, round: &mut Round) -> Result<(), ApiError> {
        while round.texts.is_empty() || round.texts.len() < RECORDS_MAX && round.bytes < ROUND_BYTES
        {
            if !self.unread.is_empty() {
                self.take_record(round)?;
                continue;
            }
            let has_ended = self.body.is_end_stream();
            let frame = match self.body.frame() {
                _ if has_ended => Some(None),
                next if round.texts.is_empty() => Some(next.await),
                next => next.now_or_never(),
            };
            match frame {
                None => break,
                Some(Some(Ok(frame))) => self.unread = frame.into_data().unwrap_or_default(),
                Some(None) if self.partial.is_empty() => {
                    round.end = Some(Ok(()));
                    break;
                }
                Some(_) => return Err(ApiError::new(400, "the request body is incomplete")),
            }
        }
        Ok(())
    }

    /// Moves unread bytes to the next record, and that to `round` if it is complete.
    fn take_record(&mut self, round: &mut Round) -> Result<(), ApiError> {
        if self.partial.is_empty() {
            self.unread.advance(self.unread.len() - self.unread.trim_ascii_start().len());
            match self.unread.first() {
                None => return Ok(()),
                Some(b'{') => {}
                Some(_) => return Err(ApiError::new(400, "each record must be a JSON object")),
            }
        }
        let end = self.splitter.find_end(&self.unread);
        let piece = self.unread.split_to(end.unwrap_or(self.unread.len()));
        let len = self.partial.len() + piece.len();
        let bytes_max = self.record_bytes_max;
        if len > bytes_max {
            let message =
                format!("a record exceeds {bytes_max} bytes (highwater.gateway.request.max.bytes)");
            return Err(ApiError::new(413, message));
        }
        if len > self.partial.capacity() {
            let capacity = (2 * self.partial.len()).clamp(len, bytes_max);
            if !self.memory.try_grow(round.bytes + capacity) {
                return Err(ApiError::no_memory());
            }
            self.partial.reserve_exact(capacity - self.partial.len());
        }
        self.partial.extend_from_slice(&piece);
        if end.is_some() {
            round.bytes += self.partial.capacity();
            round.texts.push(std::mem::take(&mut self.partial));
        }
        Ok(())
    }
}
