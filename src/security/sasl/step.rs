//! What the steps of all mechanisms take and return.

use std::time::Duration;

use highwater_env::Random;
use highwater_types::Timestamp;

use crate::{Principal, audit};

/// What an OAUTHBEARER client is told about a token, whatever is wrong with it.
pub const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// What a step needs from the broker. `C` finds stored credentials.
pub struct Context<'a, C> {
    pub credentials: C,
    /// Bytes that stay the same across restarts and that no client can learn.
    pub node_secret: &'a [u8],
    pub random: &'a dyn Random,
    pub now: Timestamp,
}

/// The result of a valid token.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// The client must respond to this token.
    Challenge(Vec<u8>),
    /// The client has proved its identity, and gets a last token. `valid_for` is the time until its
    /// credential expires.
    Authenticated { token: Vec<u8>, principal: Principal, valid_for: Option<Duration> },
    /// The login has failed, but the mechanism reports that as a challenge. The next step fails
    /// with [`RejectionCause::Acknowledged`].
    Refused { token: Vec<u8>, rejection: Rejection },
}

/// What a client has logged in with, if that is in the metadata and so can be deleted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum StoredCredential {
    User(String),
    /// The id of a delegation token.
    Token(String),
}

/// A failed authentication. It never contains a secret.
#[derive(Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The name that the client claimed, if it got that far.
    pub user: Option<String>,
    pub cause: RejectionCause,
}

/// The text is for the audit log. Clients are not told whether a user exists.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejectionCause {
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
    pub fn of(self, user: &str) -> Rejection {
        Rejection { user: Some(audit::truncated(user).to_owned()), cause: self }
    }
}

impl From<RejectionCause> for Rejection {
    fn from(cause: RejectionCause) -> Self {
        Self { user: None, cause }
    }
}
