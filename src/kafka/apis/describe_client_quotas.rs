//! DescribeClientQuotas (48), versions 0-1. KIP-546, KIP-482, KIP-612.
//!
//! The order of entities is stable; Kafka returns them in hash order.

use highwater_broker::session::StoredQuotas;
use highwater_security::quota::{Filter, FilterComponent, InvalidFilter, Quota};
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;

use super::shared::denials;
use crate::codec::{self, LongList};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{Disconnect, ErrorCode, Response};

/// The first version with compact lengths and tagged fields.
const FLEXIBLE_FROM: i16 = 1;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: DescribeClientQuotasRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    let quotas = match session.describe_quotas() {
        Ok(quotas) => quotas,
        Err(denied) => return Ok(failed(denied.into(), denials::message(denied), version).into()),
    };
    let components = body.components.iter().map(|component| FilterComponent {
        entity_type: &component.entity_type,
        match_type: component.match_type,
        name: component._match.as_deref(),
    });
    Ok(match Filter::parse(components, body.strict) {
        Ok(filter) => {
            let bytes = quotas.bytes().min(session.response_memory().limit_bytes());
            blocking::later(session, bytes, move |_| respond(&quotas, &filter, version))
        }
        Err(error) => failed(code(&error), Some(codec::error_message(&error)), version).into(),
    })
}

fn respond(quotas: &StoredQuotas, filter: &Filter, version: i16) -> Result<Response, Disconnect> {
    let selected: Vec<Quota> =
        quotas.iter().filter(|quota| filter.matches(&quota.entity)).collect();
    let entities: Vec<&[Quota]> = selected.chunk_by(|a, b| a.entity == b.entity).collect();
    let behind = usize::from(version >= FLEXIBLE_FROM);
    let list = LongList { version, flexible_from: FLEXIBLE_FROM, behind };
    let envelope = DescribeClientQuotasResponse::default().with_entries(Some(Vec::new()));
    codec::encode_around(&envelope, list, 0, entities.into_iter().map(entry))
}

/// `quotas` is not empty, and all have the same entity.
fn entry(quotas: &[Quota]) -> EntryData {
    let entity = quotas[0].entity.parts().map(|(entity_type, name)| {
        EntityData::default()
            .with_entity_type(codec::text(entity_type))
            .with_entity_name(codec::optional_text(name))
    });
    let value = |quota: &Quota| {
        ValueData::default().with_key(codec::text(&quota.key)).with_value(quota.value)
    };
    EntryData::default()
        .with_entity(entity.collect())
        .with_values(quotas.iter().map(value).collect())
}

fn failed(
    code: ErrorCode,
    message: Option<StrBytes>,
    version: i16,
) -> Result<Response, Disconnect> {
    let response = DescribeClientQuotasResponse::default().with_error_code(code.number());
    codec::encode(&response.with_error_message(message).with_entries(None), version)
}

fn code(error: &InvalidFilter) -> ErrorCode {
    match error {
        InvalidFilter::UnknownType(_) => ErrorCode::UnsupportedVersion,
        InvalidFilter::EmptyType
        | InvalidFilter::RepeatedType(_)
        | InvalidFilter::MissingName
        | InvalidFilter::UnexpectedName(_)
        | InvalidFilter::MatchType(_)
        | InvalidFilter::IpAndClient => ErrorCode::InvalidRequest,
    }
}
