//! Request admission: reserves the memory for decoding a request before it is decoded.
//!
//! The guard measures a body without allocating. The resulting [`Footprint`] covers the decoded
//! request, the handler's working state and the part of the response that grows with the request.
//! That amount is taken from the pool for decoded requests and held until the response is sent,
//! except that a fetch returns most of it while it waits for records.
//! A request that can never fit closes its connection, like one above `socket.request.max.bytes`,
//! because a response with an error for each of its elements would not fit either.
//!
//! A large request is measured, decoded, handled and encoded on the blocking pool.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{ResponsePermit, off_thread};
use highwater_env::{ByteBudget, BytePermit};
use highwater_types::wire::Malformed;

use super::api_table::{Api, Route};
use super::guard::{self, Footprint, Weights};
use super::handler::{Disconnect, Outcome, Response};
use super::request::RequestContext;
use super::responses::blocking;

/// A request up to this size takes no permit. The connection limits the total of such requests.
const UNCOUNTED_BYTES_MAX: usize = 32 * 1024;

/// The largest footprint handled on an async thread: a few thousand elements, or a few
/// milliseconds.
const INLINE_BYTES_MAX: usize = 2 << 20;

/// The longest body handled on an async thread, regardless of its content.
const INLINE_BODY_BYTES_MAX: usize = 4 << 20;

/// Handlers compare or hash a name once for each element under it. This limits the bytes processed
/// that way on an async thread.
const INLINE_NAME_BYTES_MAX: usize = 2 << 20;

const FETCH: i16 = 1;

/// What a fetch holds for each partition while it waits: the position, the lookup and the entry in
/// the purgatory.
const WAITING_PARTITION_BYTES: usize = 192;

/// How long a request waits for memory before its connection is closed.
const MEMORY_WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A request that has been passed to its handler, or is waiting for memory before it is.
#[derive(Debug)]
pub struct Admitted {
    pub outcome: Outcome,
    /// Memory that the request holds outside the budget until its response is sent.
    pub uncounted_bytes: usize,
}

/// Validates the body of `request`, reserves memory for it in `pool` and calls its handler.
pub(super) fn start(route: Route, request: RequestContext, pool: &Arc<ByteBudget>) -> Admitted {
    let api = route.api;
    let inline_max = INLINE_BYTES_MAX.min(pool.limit_bytes().max(UNCOUNTED_BYTES_MAX));
    let outcome = match measure(api, &request, inline_max) {
        Ok(footprint) if is_inline(&footprint, &request) => {
            if footprint.bytes <= UNCOUNTED_BYTES_MAX {
                return Admitted {
                    outcome: request.handle_with(route.handler),
                    uncounted_bytes: footprint.bytes,
                };
            }
            match pool.try_take(footprint.bytes) {
                Some(permit) => {
                    let outcome = request.handle_with(route.handler);
                    hold_permit(permit, waiting_bytes(api, &footprint), outcome)
                }
                None => start_off_thread(route, request, Arc::clone(pool)),
            }
        }
        Ok(_) | Err(Malformed::TooManyElements { .. }) => {
            start_off_thread(route, request, Arc::clone(pool))
        }
        Err(error) => Outcome::Close(malformed(api, request.version, error)),
    };
    Admitted { outcome, uncounted_bytes: 0 }
}

fn is_inline(footprint: &Footprint, request: &RequestContext) -> bool {
    footprint.is_utf8
        && request.body.len() <= INLINE_BODY_BYTES_MAX
        && footprint.elements.saturating_mul(footprint.longest_text) <= INLINE_NAME_BYTES_MAX
}

/// The connection starts no other request until this one has been admitted and has taken effect.
fn start_off_thread(route: Route, request: RequestContext, pool: Arc<ByteBudget>) -> Outcome {
    Outcome::Serial(Box::pin(async move {
        match admit(route.api, request, &pool).await {
            Ok((request, footprint, permit)) => {
                let waiting_bytes = waiting_bytes(route.api, &footprint);
                let handle =
                    move || hold_permit(permit, waiting_bytes, call(route, request, &footprint));
                blocking::handle(handle).await
            }
            Err(disconnect) => Outcome::Close(disconnect),
        }
    }))
}

async fn admit(
    api: &'static Api,
    request: RequestContext,
    pool: &Arc<ByteBudget>,
) -> Result<(RequestContext, Footprint, BytePermit), Disconnect> {
    let version = request.version;
    let limit = pool.limit_bytes();
    let (measured, request) = off_thread(move || (measure(api, &request, limit), request)).await;
    let footprint = measured.map_err(|error| match error {
        Malformed::TooManyElements { .. } => too_large(api, version, limit),
        error => malformed(api, version, error),
    })?;
    let bytes = footprint.bytes;
    let Ok(permit) = request.session.clock().timeout(MEMORY_WAIT_TIMEOUT, pool.take(bytes)).await
    else {
        return Err(Disconnect(format!(
            "{} v{version} request timed out after {MEMORY_WAIT_TIMEOUT:?} waiting for {bytes} bytes of decoding \
             memory; raise highwater.memory.bytes if this repeats",
            api.name
        )));
    };
    Ok((request, footprint, permit.ok_or_else(|| too_large(api, version, limit))?))
}

/// Calls the handler. As in Kafka, invalid UTF-8 in strings is replaced with U+FFFD.
fn call(route: Route, mut request: RequestContext, footprint: &Footprint) -> Outcome {
    let api = route.api;
    if !footprint.is_utf8 {
        let version = request.version;
        let flexible = api.is_flexible(request.version);
        match guard::with_valid_text(api.layout, version, flexible, &request.body) {
            Ok(body) => request.body = body,
            Err(error) => return Outcome::Close(malformed(api, version, error)),
        }
    }
    request.handle_with(route.handler)
}

/// The part of `footprint` that a request needs while its response is pending.
fn waiting_bytes(api: &Api, footprint: &Footprint) -> usize {
    if api.key != FETCH {
        return footprint.bytes;
    }
    let returned = footprint.elements * (weights(api).element - WAITING_PARTITION_BYTES);
    footprint.bytes.saturating_sub(returned).max(footprint.elements * WAITING_PARTITION_BYTES)
}

/// Holds `permit` until the response is built, then resizes it to the response until that is sent.
fn hold_permit(mut permit: BytePermit, waiting_bytes: usize, outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Ready(response) => Outcome::Ready(attach_permit(permit, response)),
        Outcome::Later(pending) => {
            permit.resize(waiting_bytes);
            Outcome::Later(Box::pin(async move { Ok(attach_permit(permit, pending.await?)) }))
        }
        Outcome::Serial(effect) => {
            let held = async move { hold_permit(permit, waiting_bytes, effect.await) };
            Outcome::Serial(Box::pin(held))
        }
        Outcome::NoReply | Outcome::Close(_) => outcome,
    }
}

fn attach_permit(permit: BytePermit, response: Response) -> Response {
    if response.memory.is_some() {
        response
    } else {
        response.with_permit(ResponsePermit::of(permit))
    }
}

fn measure(api: &Api, request: &RequestContext, bytes_max: usize) -> Result<Footprint, Malformed> {
    let version = request.version;
    let flexible = api.is_flexible(request.version);
    guard::measure(api.layout, version, flexible, &request.body, weights(api), bytes_max)
}

/// Memory per part of a request. `tests/wire/request_memory.rs` checks every API against these
/// figures.
fn weights(api: &Api) -> Weights {
    const OFFSET_COMMIT: i16 = 8;
    const OFFSET_FETCH: i16 = 9;
    const TXN_OFFSET_COMMIT: i16 = 28;
    const ALTER_PARTITION_REASSIGNMENTS: i16 = 45;
    const ELECT_LEADERS: i16 = 43;
    const DELETE_GROUPS: i16 = 42;
    const DESCRIBE_PRODUCERS: i16 = 61;
    const LIST_TRANSACTIONS: i16 = 66;
    const SHARE_FETCH: i16 = 78;
    const SHARE_ACKNOWLEDGE: i16 = 79;
    let default = Weights { element: 512, number: 512, text_byte: 8 };
    match api.key {
        // Partition indexes stay plain integers, and response memory is reserved per group.
        OFFSET_FETCH => Weights { number: 16, ..default },
        FETCH => Weights { element: 1024, ..default },
        // Each partition can get an error message that quotes the topic name.
        ELECT_LEADERS | ALTER_PARTITION_REASSIGNMENTS | DESCRIBE_PRODUCERS => {
            Weights { element: 1024, number: 1024, ..default }
        }
        // A request may have one acknowledge type for each record.
        SHARE_FETCH | SHARE_ACKNOWLEDGE => Weights { element: 1024, number: 128, ..default },
        // Each group becomes a command in a coordinator's queue.
        DELETE_GROUPS => Weights { element: 2048, ..default },
        // The transactional id pattern is compiled.
        LIST_TRANSACTIONS => Weights { text_byte: 256, ..default },
        // Offset metadata is copied once. The coordinator accounts for the records it builds from
        // it.
        OFFSET_COMMIT | TXN_OFFSET_COMMIT => Weights { text_byte: 2, ..default },
        _ => default,
    }
}

fn malformed(api: &Api, version: i16, error: Malformed) -> Disconnect {
    Disconnect(format!("malformed {} v{version} request: {error}", api.name))
}

fn too_large(api: &Api, version: i16, limit: usize) -> Disconnect {
    Disconnect(format!(
        "{} v{version} request has too many elements: decoding it needs more than the {limit} \
         bytes that one request may use; send smaller requests or raise highwater.memory.bytes",
        api.name
    ))
}
