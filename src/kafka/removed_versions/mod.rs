//! The API versions that Kafka 4.0 removed (KIP-896), for `highwater.legacy.api.versions=true`.
//!
//! A request of such a version passes the guard and admission like any other. It is then rewritten
//! to the oldest current version and given to the API's handler, and the response is rewritten
//! back. `compat/run layouts` generates the differences that are applied here. Only
//! ListOffsets has a handler of its own, because version 0 asks a different question. OffsetCommit
//! v0 stored offsets in ZooKeeper; here they go to the group coordinator.
//!
//! Produce and Fetch are not covered, since their old versions need message conversion.

use bytes::BytesMut;
use highwater_broker::off_thread;
use highwater_types::wire::{Malformed, Reader, Writer};

use crate::api_table::{Api, Route};
use crate::codec::malformed;
use crate::handler::{Disconnect, Outcome, Response, ResponsePart};
use crate::request::{Handler, HandlerResult, RequestContext};

#[rustfmt::skip] // One field per line, with its name.
mod generated;
mod list_offsets;

/// The longest response that is rewritten on an async thread.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// The route for a removed version of the API of `current`, if it can be served.
pub(super) fn route(current: Route, version: i16) -> Option<Route> {
    let is_removed = (0..*current.api.versions.start()).contains(&version);
    let handler = handler(current.api.key)?;
    is_removed.then_some(Route { handler, ..current })
}

fn handler(key: i16) -> Option<Handler> {
    Some(match key {
        2 => list_offsets::handle,
        8 => |request| translate(8, generated::OFFSET_COMMIT, request),
        9 => |request| translate(9, generated::OFFSET_FETCH, request),
        19 => |request| translate(19, generated::CREATE_TOPICS, request),
        20 => |request| translate(20, generated::DELETE_TOPICS, request),
        23 => |request| translate(23, generated::OFFSET_FOR_LEADER_EPOCH, request),
        27 => |request| translate(27, generated::WRITE_TXN_MARKERS, request),
        29 => |request| translate(29, generated::DESCRIBE_ACLS, request),
        30 => |request| translate(30, generated::CREATE_ACLS, request),
        31 => |request| translate(31, generated::DELETE_ACLS, request),
        32 => |request| translate(32, generated::DESCRIBE_CONFIGS, request),
        34 => |request| translate(34, generated::ALTER_REPLICA_LOG_DIRS, request),
        35 => |request| translate(35, generated::DESCRIBE_LOG_DIRS, request),
        38 => |request| translate(38, generated::CREATE_DELEGATION_TOKEN, request),
        39 => |request| translate(39, generated::RENEW_DELEGATION_TOKEN, request),
        40 => |request| translate(40, generated::EXPIRE_DELEGATION_TOKEN, request),
        41 => |request| translate(41, generated::DESCRIBE_DELEGATION_TOKEN, request),
        _ => return None,
    })
}

fn translate(key: i16, translations: &[Translation], mut request: RequestContext) -> HandlerResult {
    let api = Api::find(key).expect("only supported APIs are translated");
    let translation = translations.iter().find(|row| row.version == request.version);
    let translation = translation.expect("every removed version has a row");
    request.version = *api.versions.start();
    // No removed version is flexible.
    let is_flexible = api.is_flexible(request.version);
    if let Some(rules) = translation.request {
        request.body = rewrite(rules, Reader::new(&request.body, false), is_flexible)?.freeze();
    }
    let outcome = (api.handler)(request)?;
    Ok(match translation.response {
        Some(rules) => ResponseRewrite { rules, is_flexible }.attach(outcome),
        None => outcome,
    })
}

#[derive(Clone, Copy, Debug)]
struct ResponseRewrite {
    rules: &'static [Rule],
    /// Whether the handler's response is in a flexible version.
    is_flexible: bool,
}

impl ResponseRewrite {
    fn attach(self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Ready(response) if response.len() <= INLINE_BYTES_MAX => {
                self.apply(response).into()
            }
            Outcome::Ready(response) => Outcome::Later(Box::pin(self.apply_async(response))),
            Outcome::Later(pending) => {
                Outcome::Later(Box::pin(async move { self.apply_async(pending.await?).await }))
            }
            Outcome::Serial(effect) => {
                Outcome::Serial(Box::pin(async move { self.attach(effect.await) }))
            }
            Outcome::NoReply | Outcome::Close(_) => outcome,
        }
    }

    async fn apply_async(self, response: Response) -> Result<Response, Disconnect> {
        if response.len() <= INLINE_BYTES_MAX {
            return self.apply(response);
        }
        off_thread(move || self.apply(response)).await
    }

    /// The copy takes over the memory permit of the original.
    fn apply(self, response: Response) -> Result<Response, Disconnect> {
        let [ResponsePart::Inline(body)] = &response.parts[..] else {
            unreachable!("only Fetch responses have several parts");
        };
        let body: BytesMut = rewrite(self.rules, Reader::new(body, self.is_flexible), false)?;
        Ok(match response.memory {
            Some(permit) => Response::from(body).with_permit(permit),
            None => Response::from(body),
        })
    }
}

#[derive(Debug)]
struct Translation {
    version: i16,
    /// From this version to the oldest current one. `None` if the layouts are the same.
    request: Option<&'static [Rule]>,
    /// From the oldest current version to this one. `None` if the layouts are the same.
    response: Option<&'static [Rule]>,
}

/// What happens to the next field.
#[derive(Debug)]
enum Rule {
    /// Copies this many bytes.
    Fixed(usize),
    /// Copies a nullable string.
    Text,
    /// Copies a nullable array of structs.
    Structs(&'static [Rule]),
    /// Copies a nullable array of plain values.
    List(&'static Rule),
    /// Omits what the rule would copy.
    Omit(&'static Rule),
    /// Inserts a field that the input lacks.
    Insert(&'static [u8]),
    /// Replaces a byte with whether it has this value.
    Equals(u8),
}

/// Applies `rules` to the message in `input`. The output has compact lengths and empty tagged
/// fields if `flexible` is set.
fn rewrite(rules: &[Rule], mut input: Reader<'_>, flexible: bool) -> Result<BytesMut, Disconnect> {
    let mut output = Writer::new(input.remaining(), flexible);
    copy_struct(rules, &mut input, &mut output).map_err(malformed)?;
    Ok(output.into_inner())
}

fn copy_struct(rules: &[Rule], from: &mut Reader<'_>, to: &mut Writer) -> Result<(), Malformed> {
    rules.iter().try_for_each(|rule| copy(rule, from, to))?;
    to.tag_count(0);
    from.skip_tags()
}

fn copy(rule: &Rule, from: &mut Reader<'_>, to: &mut Writer) -> Result<(), Malformed> {
    match rule {
        Rule::Fixed(len) => to.raw(from.take(*len)?),
        Rule::Text => to.text(from.nullable_text()?),
        Rule::Structs(rules) => {
            (0..copy_count(from, to)?).try_for_each(|_| copy_struct(rules, from, to))?;
        }
        Rule::List(rule) => (0..copy_count(from, to)?).try_for_each(|_| copy(rule, from, to))?,
        Rule::Omit(rule) => copy(rule, from, &mut Writer::new(0, false))?,
        Rule::Insert(bytes) => to.raw(bytes),
        Rule::Equals(value) => to.raw(&[u8::from(from.byte()? == *value)]),
    }
    Ok(())
}

/// Every element consumes input, so a false count ends in an error and not in a long loop.
fn copy_count(from: &mut Reader<'_>, to: &mut Writer) -> Result<usize, Malformed> {
    let count = from.len()?;
    to.len(count);
    Ok(count.unwrap_or(0))
}
