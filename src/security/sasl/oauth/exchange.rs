//! The messages of RFC 7628, in which `^A` is the byte 1.
//!
//! ```text
//! client   n,[a=NAME],^Aauth=Bearer TOKEN^A[KEY=VALUE^A...]^A
//! server   nothing, or {"status":"invalid_token"}, which the client acknowledges with ^A
//! ```

use std::sync::Arc;

use highwater_types::Timestamp;

use super::jwt::Validator;
use super::key_source::KeySource;
use crate::Principal;
use crate::sasl::step::RejectionCause::{self, Malformed};
use crate::sasl::step::{INVALID_TOKEN, Rejection, Step};

#[derive(Clone, Debug)]
pub struct OAuthExchange {
    validator: Arc<Validator>,
    /// The client has been told that its token is invalid, and gets no second attempt.
    is_refused: bool,
}

impl OAuthExchange {
    pub(super) fn new(validator: Validator) -> Self {
        Self { validator: Arc::new(validator), is_refused: false }
    }

    pub(crate) fn key_source(&self) -> Option<&Arc<KeySource>> {
        self.validator.keys.as_ref()
    }

    pub(crate) fn step(&mut self, message: &[u8], now: Timestamp) -> Result<Step, Rejection> {
        if self.is_refused {
            return Err(RejectionCause::Acknowledged.into());
        }
        let (authorization_id, token) = parse(message)?;
        match self.validator.validate(token, now) {
            Ok((user, _)) if authorization_id.is_some_and(|id| id != user) => {
                Err(RejectionCause::AuthorizationId.of(&user))
            }
            Ok((user, valid_for)) => Ok(Step::Authenticated {
                token: Vec::new(),
                principal: Principal::user(user),
                valid_for: Some(valid_for),
            }),
            Err(reason) => {
                self.is_refused = true;
                let rejection = RejectionCause::InvalidToken(reason).into();
                Ok(Step::Refused { token: INVALID_TOKEN.into(), rejection })
            }
        }
    }
}

/// Returns the authorization id and the token. Extensions have no effect.
fn parse(message: &[u8]) -> Result<(Option<&str>, &str), RejectionCause> {
    let message = str::from_utf8(message).map_err(|_| Malformed("not UTF-8"))?;
    let message = message.strip_suffix("\x01\x01").ok_or(Malformed("expected two separators"))?;
    let mut fields = message.split('\x01');
    let header = fields.next().and_then(|header| header.strip_prefix("n,")?.strip_suffix(','));
    let authorization_id = match header.ok_or(Malformed("expected the header n,,"))? {
        // Some clients send the key without a value.
        "" | "a=" => None,
        field => Some(field.strip_prefix("a=").ok_or(Malformed("expected an authorization id"))?),
    };
    match fields.find_map(|field| field.strip_prefix("auth=")?.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("Bearer") => {
            Ok((authorization_id, token.trim()))
        }
        _ => Err(Malformed("expected a bearer token")),
    }
}
