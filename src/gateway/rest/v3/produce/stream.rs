//! Produces the records of a body in rounds, and responds with their reports.
//!
//! A record that is invalid fails alone. After malformed JSON the next record cannot be found, so a
//! last report has the error and the response ends. The same holds when a limit is reached.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::{Buf as _, Bytes};
use futures_util::FutureExt as _;
use highwater_broker::session::Session;
use highwater_env as env;
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::parsed_bytes;
use highwater_gateway_service::http::{Context, reply};
use highwater_gateway_service::streams::login_expiry;
use highwater_gateway_service::{compute, quotas, reserve};
use http_body_util::BodyExt as _;
use serde::de::IgnoredAny;
use tokio::sync::mpsc;

use super::record::RecordToProduce;
use super::{Delivery, ProduceReport, Producer, RECORDS_MAX, STREAMS_MAX, Shared};
use crate::json_text::Splitter;

/// How long the client may leave reports unread.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the client may take to send the next record completely.
const RECORD_TIMEOUT: Duration = Duration::from_secs(60);

/// A round takes no further record once it has this many bytes.
const ROUND_BYTES: usize = 1024 * 1024;

/// Fails, with nothing written, if not even the first record can be read.
pub(super) async fn respond(
    producer: Producer,
    shared: &Shared,
    body: Body,
) -> Result<Response, ApiError> {
    let mut reader = RecordReader::new(producer.session(), &shared.context, body);
    let mut round = reader.next_round().await;
    let content_type = [(header::CONTENT_TYPE, reply::JSON)];
    if let Some(end) = round.end.take_if(|_| round.texts.is_empty()) {
        return Err(end.err().unwrap_or_else(|| ApiError::new(400, "the request body is empty")));
    }
    if round.end.is_some() {
        let (reports, _) = process(&producer, round).await;
        return Ok((content_type, reports).into_response());
    }
    let Ok(slot) = shared.streams.clone().try_acquire_owned() else {
        return Err(ApiError::new(429, format!("{STREAMS_MAX} produce streams are open")));
    };
    let (sender, mut receiver) = mpsc::channel(2);
    let stopping = shared.context.stopping.clone();
    // The task ends with the request, when the response is dropped, or when the broker stops.
    drop(env::spawn(async move {
        let running = run(&producer, &mut reader, round, &sender, &stopping);
        tokio::select! {
            () = sender.closed() => {}
            () = quotas::measured_stream(producer.session().clone(), running) => {}
        }
    }));
    let reports = futures_util::stream::poll_fn(move |cx| {
        let _slot = &slot;
        receiver.poll_recv(cx).map(|reports| reports.map(Ok::<_, Infallible>))
    });
    Ok((content_type, Body::from_stream(reports)).into_response())
}

async fn run(
    producer: &Producer,
    reader: &mut RecordReader,
    mut round: Round,
    sender: &mpsc::Sender<Bytes>,
    stopping: &Shutdown,
) {
    // With room for the last report, and for those of a round before it is written, none is lost.
    let (Ok(last), session) = (sender.reserve().await, producer.session()) else { return };
    while let Ok(Ok(room)) = session.clock().timeout(SEND_TIMEOUT, sender.reserve()).await {
        let (reports, has_ended) = process(producer, round).await;
        room.send(reports);
        if has_ended {
            return;
        }
        quotas::pause(session, stopping).await;
        round = reader.next_round().await;
    }
    let error = ApiError::new(408, "the client must read the reports while it sends records");
    last.send(serialize(producer, vec![Err(error)]));
}

/// Returns the reports, and whether they are the last.
async fn process(producer: &Producer, round: Round) -> (Bytes, bool) {
    let Round { texts, mut end, .. } = round;
    let bytes = texts.iter().map(Vec::len).sum();
    let count = texts.len();
    let (estimate, texts) =
        compute(bytes, || (texts.iter().map(|text| parsed_bytes(text)).sum(), texts)).await;
    let mut results = match reserve(producer.session(), Pool::DecodedRequests, estimate).await {
        Ok(_memory) => {
            let (records, malformed) = compute(bytes, move || parse(&texts)).await;
            end = malformed.map(Err).or(end);
            producer.produce(records).await
        }
        Err(error) => (0..count).map(|_| Err(error.clone())).collect(),
    };
    let has_ended = end.is_some();
    results.extend(end.and_then(Result::err).map(Err));
    (serialize(producer, results), has_ended)
}

/// Parses the records up to the first that is not JSON, whose error is returned separately.
fn parse(texts: &[Vec<u8>]) -> (Vec<Result<RecordToProduce, ApiError>>, Option<ApiError>) {
    let invalid = |error| ApiError::new(400, format_args!("invalid record: {error}"));
    let mut records = Vec::with_capacity(texts.len());
    for text in texts {
        let record = serde_json::from_slice(text).map_err(invalid);
        if record.is_err()
            && let Err(error) = serde_json::from_slice::<IgnoredAny>(text)
        {
            return (records, Some(invalid(error)));
        }
        records.push(record);
    }
    (records, None)
}

fn serialize(producer: &Producer, results: Vec<Result<Delivery, ApiError>>) -> Bytes {
    let mut text = Vec::new();
    for result in results {
        serde_json::to_writer(&mut text, &ProduceReport::of(result))
            .expect("it has only string keys");
        text.extend_from_slice(b"\r\n");
    }
    reply::charged_results(producer.session(), text)
}

/// Reads the records of a body of any length, as they arrive.
struct RecordReader {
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
struct Round {
    /// JSON objects, which have not been validated.
    texts: Vec<Vec<u8>>,
    /// How the body ends after these records; `None` if it continues.
    end: Option<Result<(), ApiError>>,
    bytes: usize,
}

impl RecordReader {
    fn new(session: &Session, context: &Context, body: Body) -> Self {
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
    async fn next_round(&mut self) -> Round {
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
