//! CreateDelegationToken (38), versions 1-3. KIP-48, KIP-373, KIP-482.
//!
//! Deviations: the owner must be a `User`, and the number and size of tokens are limited.

use bytes::Bytes;
use highwater_broker::session::Session;
use highwater_security::Principal;
use kafka_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};

use super::shared::tokens;
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;

/// The first version in which the owner may differ from the requester.
const REQUESTER_FROM: i16 = 3;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: CreateDelegationTokenRequest = request.decode()?;
    let version = request.version;
    Ok(blocking::change(request, move |session| respond(session, &body, version)))
}

fn respond(
    session: &Session,
    body: &CreateDelegationTokenRequest,
    version: i16,
) -> CreateDelegationTokenResponse {
    let requester = &session.caller().principal;
    let owner = match body.owner_principal_name.as_deref() {
        None | Some("") => requester.clone(),
        Some(name) => Principal::new(body.owner_principal_type.as_deref().unwrap_or(""), name),
    };
    let mut response = CreateDelegationTokenResponse::default()
        .with_principal_type(codec::text(owner.principal_type()))
        .with_principal_name(codec::text(owner.name()));
    if version >= REQUESTER_FROM {
        response.token_requester_principal_type = codec::text(requester.principal_type());
        response.token_requester_principal_name = codec::text(requester.name());
    }
    let renewers = body
        .renewers
        .iter()
        .map(|renewer| Principal::new(&renewer.principal_type, &renewer.principal_name));
    match session.create_token(&owner, renewers, body.max_lifetime_ms) {
        Ok((token, hmac)) => response
            .with_issue_timestamp_ms(token.issued_at.get())
            .with_expiry_timestamp_ms(token.expires_at.get())
            .with_max_timestamp_ms(token.lifetime_ends_at.get())
            .with_token_id(codec::text(&token.id))
            .with_hmac(Bytes::copy_from_slice(hmac.expose())),
        Err(error) => response
            .with_error_code(tokens::code(&error))
            .with_issue_timestamp_ms(-1)
            .with_expiry_timestamp_ms(-1)
            .with_max_timestamp_ms(-1),
    }
}
