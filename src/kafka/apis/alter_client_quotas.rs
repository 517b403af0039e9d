//! AlterClientQuotas (49), versions 0-1. KIP-546, KIP-482, KIP-599, KIP-612.
//!
//! Deviations: an `ip` entity must be an address, because a request never causes a DNS lookup. An
//! entity that is listed twice is not changed; Kafka reports the same error, but applies the first
//! entry.

use highwater_broker::session::{Denied, Session};
use highwater_broker::topics::Mode;
use highwater_metadata::quotas::{EntityParts, QuotaChange, QuotaChangeError};
use kafka_protocol::messages::alter_client_quotas_request::EntryData as RequestEntry;
use kafka_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use super::shared::denials;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{ErrorCode, codec};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: AlterClientQuotasRequest = request.decode()?;
    Ok(blocking::change(request, move |session| {
        AlterClientQuotasResponse::default().with_entries(alter(session, &body))
    }))
}

fn alter(session: &Session, body: &AlterClientQuotasRequest) -> Vec<EntryData> {
    let mode = if body.validate_only { Mode::ValidateOnly } else { Mode::Apply };
    match session.alter_quotas(body.entries.iter().map(change), mode) {
        Ok(results) => {
            results.iter().map(|(entity, outcome)| result(entity, outcome.as_ref().err())).collect()
        }
        Err(denied) => body.entries.iter().map(|entry| denial(entry, denied)).collect(),
    }
}

/// As in Kafka, it has the entity as it was sent, even with a repeated type.
fn denial(entry: &RequestEntry, denied: Denied) -> EntryData {
    let entity = entry.entity.iter().map(|part| {
        EntityData::default()
            .with_entity_type(part.entity_type.clone())
            .with_entity_name(part.entity_name.clone())
    });
    EntryData::default()
        .with_entity(entity.collect())
        .with_error_code(denials::code(denied))
        .with_error_message(denials::message(denied))
}

fn change(entry: &RequestEntry) -> QuotaChange<'_> {
    let entity =
        entry.entity.iter().map(|part| (part.entity_type.as_str(), part.entity_name.as_deref()));
    let values = entry.ops.iter().map(|op| (op.key.as_str(), (!op.remove).then_some(op.value)));
    QuotaChange { entity: entity.collect(), values: values.collect() }
}

fn result(entity: &EntityParts<'_>, error: Option<&QuotaChangeError>) -> EntryData {
    let entity = entity.iter().map(|(entity_type, name)| {
        EntityData::default()
            .with_entity_type(codec::text(entity_type))
            .with_entity_name(codec::optional_text(*name))
    });
    EntryData::default()
        .with_entity(entity.collect())
        .with_error_code(error.map_or(ErrorCode::None, code).number())
        .with_error_message(error.map(codec::error_message))
}

fn code(error: &QuotaChangeError) -> ErrorCode {
    match error {
        QuotaChangeError::Entity(_)
        | QuotaChangeError::Value(_)
        | QuotaChangeError::RepeatedEntity(_)
        | QuotaChangeError::RepeatedKey(_) => ErrorCode::InvalidRequest,
        QuotaChangeError::TooMany | QuotaChangeError::OverLimit(_) => ErrorCode::PolicyViolation,
        QuotaChangeError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}
