//! What the steps of all mechanisms take and return.

use std::time::Duration;

use crate::env::Random;
use crate::security::{Principal, audit};
use crate::types::Timestamp;

/// What an OAUTHBEARER client is told about a token, whatever is wrong with it.
pub(crate) const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// What a step needs from the broker. `C` finds stored credentials.
pub(crate) struct Context<'a, C> {
    pub(crate) credentials: C,
    /// Bytes that stay the same across restarts and that no client can learn.
    pub(crate) node_secret: &'a [u8],
    pub(crate) random: &'a dyn Random,
    pub(crate) now: Timestamp,
}

/// The result of a valid token.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The client must respond to this token.
    Challenge(Vec<u8>),
    /// The client has proved its identity, and gets a last token. `valid_for` is the time until its
    /// credential expires.
    Authenticated { token: Vec<u8>, principal: Principal, valid_for: Option<Duration> },
    /// The login has failed, but the mechanism reports that as a challenge. The next step fails
    /// with [`RejectionCause::Acknowledged`].
    Refused { token: Vec<u8>, rejection: Rejection },
}

/// A failed authentication. It never contains a secret.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rejection {
    /// The name that the client claimed, if it got that far.
    pub(crate) user: Option<String>,
    pub(crate) cause: RejectionCause,
}

/// The text is for the audit log. Clients are not told whether a user exists.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RejectionCause {
    #[error("unknown user")]
    UnknownUser,
    #[error("wrong password")]
    WrongPassword,
    #[error("the authorization id differs from the user name")]
    AuthorizationId,
    #[error("no user name")]
    NoUser,
    #[error("no password")]
    NoPassword,
    #[error("expected 3 fields, but got {0}")]
    FieldCount(usize),
    #[error("malformed message: {0}")]
    Malformed(&'static str),
    #[error("invalid token: {0}")]
    InvalidToken(&'static str),
    #[error("{0}")]
    Kerberos(String),
    #[error("the client acknowledged its refusal")]
    Acknowledged,
    #[error("the delegation token is unknown, or delegation.token.secret.key is not set")]
    UnknownDelegationToken,
    #[error("the delegation token has expired")]
    ExpiredDelegationToken,
    #[error("the connection belongs to {before}, but re-authenticated as {after}")]
    PrincipalChanged { before: Principal, after: Principal },
}

impl RejectionCause {
    pub(crate) fn of(self, user: &str) -> Rejection {
        Rejection { user: Some(audit::truncated(user).to_owned()), cause: self }
    }
}

impl From<RejectionCause> for Rejection {
    fn from(cause: RejectionCause) -> Self {
        Self { user: None, cause }
    }
}
