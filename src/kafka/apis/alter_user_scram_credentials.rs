//! AlterUserScramCredentials (51), version 0. KIP-554.
//!
//! Deviations: a credential with which nobody could log in is rejected, such as one without a salt.
//! The request has salted passwords, so it must never be logged.

use std::collections::BTreeSet;

use highwater_broker::session::{Denied, Session};
use highwater_metadata::scram::{ScramChange, ScramChangeError};
use highwater_security::sasl::scram::{InvalidCredential, ScramUser};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};

use super::shared::denials;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{ErrorCode, codec};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: AlterUserScramCredentialsRequest = request.decode()?;
    Ok(blocking::change(request, move |session| respond(session, &body)))
}

fn respond(
    session: &Session,
    body: &AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions = body.deletions.iter();
    let deletions = deletions.map(|deletion| ScramChange::Delete {
        name: &deletion.name,
        mechanism: deletion.mechanism,
    });
    let upserts = body.upsertions.iter().map(|upsertion| ScramChange::Upsert {
        name: &upsertion.name,
        user: ScramUser::new(
            &upsertion.name,
            upsertion.mechanism,
            &upsertion.salt,
            &upsertion.salted_password,
            upsertion.iterations,
        ),
    });
    let results = match session.alter_scram_users(deletions.chain(upserts)) {
        Ok(outcomes) => {
            outcomes.into_iter().map(|(name, outcome)| result(name, outcome.err())).collect()
        }
        Err(denied) => deny(denied, body),
    };
    AlterUserScramCredentialsResponse::default().with_results(results)
}

fn deny(
    denied: Denied,
    body: &AlterUserScramCredentialsRequest,
) -> Vec<AlterUserScramCredentialsResult> {
    let deleted = body.deletions.iter().map(|deletion| deletion.name.as_str());
    let names: BTreeSet<&str> =
        deleted.chain(body.upsertions.iter().map(|upsertion| upsertion.name.as_str())).collect();
    let code = denials::code(denied);
    let message = denials::message(denied);
    names
        .into_iter()
        .map(|name| result(name, None).with_error_code(code).with_error_message(message.clone()))
        .collect()
}

fn result(name: &str, error: Option<ScramChangeError>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(codec::text(name))
        .with_error_code(error.as_ref().map_or(ErrorCode::None, code).number())
        .with_error_message(error.as_ref().map(codec::error_message))
}

fn code(error: &ScramChangeError) -> ErrorCode {
    match error {
        ScramChangeError::Invalid(InvalidCredential::UnknownMechanism) => {
            ErrorCode::UnsupportedSaslMechanism
        }
        ScramChangeError::Invalid(_) => ErrorCode::UnacceptableCredential,
        ScramChangeError::Duplicate => ErrorCode::DuplicateResource,
        ScramChangeError::NotFound => ErrorCode::ResourceNotFound,
        ScramChangeError::MetadataVersion => ErrorCode::UnsupportedVersion,
        ScramChangeError::OverLimit(_) => ErrorCode::PolicyViolation,
        ScramChangeError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}
