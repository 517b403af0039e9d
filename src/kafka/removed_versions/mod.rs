//! The API versions that Kafka 4.0 removed (KIP-896), for `highwater.legacy.api.versions=true`.
//!
//! A request of such a version passes the guard and admission like any other. It is then rewritten
//! to the oldest current version and given to the API's handler, and the response is rewritten
//! back. Both rewrites follow the guard's layouts, which give the versions of each field. Only
//! ListOffsets has a handler of its own, because version 0 asks a different question. OffsetCommit
//! v0 stored offsets in ZooKeeper; here they go to the group coordinator.
//!
//! Produce and Fetch are not covered, since their old versions need message conversion.

use bytes::BytesMut;
use highwater_broker::off_thread;
use highwater_types::wire::{Malformed, Reader, Writer};

use crate::api_table::{Api, Route};
use crate::codec::malformed;
use crate::guard::{self, Field, Kind};
use crate::handler::{Disconnect, Outcome, Response, ResponsePart};
use crate::request::{Handler, HandlerResult, RequestContext};

mod list_offsets;

/// The longest response that is rewritten on an async thread.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// The route for a removed version of the API of `current`, if it can be served.
pub(super) fn route(current: Route, version: i16) -> Option<Route> {
    let is_removed = (0..*current.api.versions.start()).contains(&version);
    let handler: Handler = match current.api.key {
        2 => list_offsets::handle,
        8 | 9 | 19 | 20 | 23 | 27 | 29..=32 | 34 | 35 | 38..=41 => translate,
        _ => return None,
    };
    is_removed.then_some(Route { handler, ..current })
}

fn translate(mut request: RequestContext) -> HandlerResult {
    let api = Api::find(request.api_key).expect("only supported APIs are translated");
    let removed = request.version;
    let current = *api.versions.start();
    let upgrade = Rewrite { api, layout: api.layout, from: removed, to: current };
    if upgrade.is_needed() {
        request.body = upgrade.copy_message(&request.body)?.freeze();
    }
    request.version = current;
    let outcome = (api.handler)(request)?;
    let layout = guard::response_layout(api.key).expect("every supported API has a layout");
    let downgrade = Rewrite { api, layout, from: current, to: removed };
    Ok(if downgrade.is_needed() { downgrade.attach(outcome) } else { outcome })
}

/// Converts a request or a response from one version to another.
#[derive(Clone, Copy, Debug)]
struct Rewrite {
    api: &'static Api,
    layout: &'static [Field],
    from: i16,
    to: i16,
}

impl Rewrite {
    /// False if both versions are encoded alike.
    fn is_needed(self) -> bool {
        self.api.is_flexible(self.from) != self.api.is_flexible(self.to)
            || self.layout.iter().any(|field| self.changes(field))
    }

    fn changes(self, field: &Field) -> bool {
        match field.kind {
            Kind::Structs(fields) if field.is_in(self.from) && field.is_in(self.to) => {
                fields.iter().any(|field| self.changes(field))
            }
            _ => field.is_in(self.from) != field.is_in(self.to),
        }
    }

    /// Rewrites the response of `outcome`.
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
        let body = self.copy_message(body)?;
        Ok(match response.memory {
            Some(permit) => Response::from(body).with_permit(permit),
            None => Response::from(body),
        })
    }

    /// Tagged fields are dropped.
    fn copy_message(self, body: &[u8]) -> Result<BytesMut, Disconnect> {
        let mut input = Reader::new(body, self.api.is_flexible(self.from));
        let mut output = Writer::new(body.len(), self.api.is_flexible(self.to));
        self.copy_struct(self.layout, &mut input, &mut output).map_err(malformed)?;
        Ok(output.into_inner())
    }

    fn copy_struct(
        self,
        fields: &[Field],
        input: &mut Reader<'_>,
        output: &mut Writer,
    ) -> Result<(), Malformed> {
        for field in fields {
            match (field.is_in(self.from), field.is_in(self.to)) {
                (true, true) => self.copy_value(&field.kind, input, output)?,
                (true, false) => self.skip_value(&field.kind, input)?,
                (false, true) => insert(field, *input, output)?,
                (false, false) => {}
            }
        }
        output.tag_count(0);
        input.skip_tags()
    }

    fn copy_value(
        self,
        kind: &Kind,
        input: &mut Reader<'_>,
        output: &mut Writer,
    ) -> Result<(), Malformed> {
        match kind {
            Kind::Fixed(len) => output.raw(input.take(*len)?),
            Kind::Text => output.text(input.nullable_text()?),
            Kind::Structs(fields) => {
                for _ in 0..copy_count(input, output)? {
                    self.copy_struct(fields, input, output)?;
                }
            }
            Kind::List(element) => {
                for _ in 0..copy_count(input, output)? {
                    self.copy_value(element, input, output)?;
                }
            }
            Kind::Blob | Kind::Optional(_) | Kind::Tags => {
                unreachable!("no message that needs a rewrite has such a field")
            }
        }
        Ok(())
    }

    fn skip_value(self, kind: &Kind, input: &mut Reader<'_>) -> Result<(), Malformed> {
        let unchanged = Self { to: self.from, ..self };
        unchanged.copy_value(kind, input, &mut Writer::new(0, false))
    }
}

/// Writes a field that the input lacks: the default of Kafka's definition, except for `is_default`.
fn insert(field: &Field, mut rest: Reader<'_>, output: &mut Writer) -> Result<(), Malformed> {
    const LITERAL_PATTERN: u8 = 3;
    const DEFAULT_CONFIG_SOURCE: u8 = 5;
    match field.name {
        "generation_id_or_member_epoch" | "current_leader_epoch" => output.int32(-1),
        "retention_time_ms" => output.int64(-1),
        "member_id" => output.text(Some("")),
        "validate_only" | "include_synonyms" => output.raw(&[0]),
        "pattern_type_filter" | "resource_pattern_type" => output.raw(&[LITERAL_PATTERN]),
        // DescribeConfigs v1 replaced it with `config_source`, the next field of the input.
        "is_default" => output.raw(&[u8::from(rest.byte()? == DEFAULT_CONFIG_SOURCE)]),
        name => unreachable!("no rewrite inserts {name}"),
    }
    Ok(())
}

/// Every element consumes input, so a false count ends in an error and not in a long loop.
fn copy_count(input: &mut Reader<'_>, output: &mut Writer) -> Result<usize, Malformed> {
    let count = input.len()?;
    output.len(count);
    Ok(count.unwrap_or(0))
}
