//! Produces the records of a body in rounds, and responds with their reports.
//!
//! A record that is invalid fails alone. After malformed JSON the next record cannot be found, so a
//! last report has the error and the response ends. The same holds when a limit is reached.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_env::{self as env, Pool, Shutdown};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::parsed_bytes;
use highwater_gateway_service::http::reply;
use highwater_gateway_service::{compute, quotas, reserve};
use serde::de::IgnoredAny;
use tokio::sync::mpsc;

use super::producer::{Delivery, ProduceReport, Producer};
use super::reader::{RecordReader, Round};
use super::record::RecordToProduce;
use super::{STREAMS_MAX, Shared};

/// How long the client may leave reports unread.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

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
