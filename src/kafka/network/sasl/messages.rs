//! The responses of a login, with Kafka's texts.

use std::time::Duration;

use bytes::BytesMut;
use highwater_security::sasl::{INVALID_TOKEN, Mechanism, RejectionCause};
use kafka_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateResponse, SaslHandshakeResponse,
};

use crate::{Disconnect, ErrorCode, Response, codec};

pub(super) type Encoded = Result<Response, Disconnect>;

/// How the tokens of an exchange are carried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// As frames without a header, after version 0 of the handshake.
    Bare,
    /// In SaslAuthenticate of this version.
    Authenticate(i16),
}

pub(super) fn handshake(
    code: ErrorCode,
    mechanisms: impl Iterator<Item = Mechanism>,
    version: i16,
) -> Encoded {
    let response = SaslHandshakeResponse::default()
        .with_error_code(code.number())
        .with_mechanisms(mechanisms.map(|mechanism| mechanism.name().into()).collect());
    codec::encode(&response, version)
}

pub(super) fn late_api_versions(version: i16) -> Encoded {
    let code = ErrorCode::IllegalSaslState.number();
    codec::encode(&ApiVersionsResponse::default().with_error_code(code), version)
}

/// `lifetime` is given with the last token, if the session expires.
pub(super) fn token(token: Vec<u8>, lifetime: Option<Duration>, framing: Framing) -> Encoded {
    let Framing::Authenticate(version) = framing else {
        return Ok(BytesMut::from(&token[..]).into());
    };
    let lifetime = if version >= 1 { lifetime.unwrap_or_default() } else { Duration::ZERO };
    let response = SaslAuthenticateResponse::default()
        .with_auth_bytes(token.into())
        .with_session_lifetime_ms(i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX));
    codec::encode(&response, version)
}

/// Bare frames cannot carry an error.
pub(super) fn rejection(
    mechanism: Mechanism,
    cause: &RejectionCause,
    framing: Framing,
) -> Option<Encoded> {
    let Framing::Authenticate(version) = framing else { return None };
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::SaslAuthenticationFailed.number())
        .with_error_message(Some(codec::error_message(&rejection_text(mechanism, cause))));
    Some(codec::encode(&response, version))
}

/// An unknown user and a wrong password get the same text.
fn rejection_text(mechanism: Mechanism, cause: &RejectionCause) -> String {
    use RejectionCause::*;
    let detail = match cause {
        UnknownUser | WrongPassword if mechanism == Mechanism::Plain => {
            "Invalid username or password"
        }
        UnknownUser | UnknownDelegationToken | WrongPassword | Malformed(_) | Kerberos(_) => {
            return format!(
                "Authentication failed during authentication due to invalid credentials with SASL \
                 mechanism {mechanism}"
            );
        }
        AuthorizationId => "Client requested an authorization id that is different from username",
        InvalidToken(_) | Acknowledged => return INVALID_TOKEN.to_owned(),
        NoUser => "username not specified",
        NoPassword => "password not specified",
        ExpiredDelegationToken => "the delegation token has expired",
        FieldCount(count) => {
            return format!("Invalid SASL/PLAIN response: expected 3 tokens, got {count}");
        }
        PrincipalChanged { before, after } => {
            return format!(
                "Cannot change principals during re-authentication from {before} to {after}"
            );
        }
    };
    format!("Authentication failed: {detail}")
}
