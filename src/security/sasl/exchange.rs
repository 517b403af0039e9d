//! One attempt to authenticate, with any mechanism.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::Random;
use highwater_types::Timestamp;

use super::gssapi::GssapiExchange;
use super::oauth::OAuthExchange;
use super::plain::PlainUsers;
use super::scram::{Credentials, ScramExchange, ScramMechanism};
use crate::{Principal, audit};

/// It must be dropped after an error or [`Step::Authenticated`].
#[derive(Debug)]
pub enum Exchange {
    Plain(Arc<PlainUsers>),
    Scram(ScramExchange),
    OAuthBearer(OAuthExchange),
    Gssapi(GssapiExchange),
}

impl Exchange {
    /// Returns a new exchange with the configuration of this one, which has not had a step.
    pub(super) fn duplicate(&self) -> Self {
        match self {
            Self::Plain(users) => Self::Plain(Arc::clone(users)),
            Self::Scram(exchange) => Self::Scram(exchange.clone()),
            Self::OAuthBearer(exchange) => Self::OAuthBearer(exchange.clone()),
            Self::Gssapi(exchange) => Self::Gssapi(exchange.restarted()),
        }
    }

    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain(_) => Mechanism::Plain,
            Self::Scram(exchange) => Mechanism::Scram(exchange.mechanism()),
            Self::OAuthBearer(_) => Mechanism::OAuthBearer,
            Self::Gssapi(_) => Mechanism::Gssapi,
        }
    }

    /// The user or the delegation token that the client has logged in with.
    pub fn stored_credential(&self) -> Option<&StoredCredential> {
        match self {
            Self::Scram(exchange) => exchange.proven(),
            Self::Plain(_) | Self::OAuthBearer(_) | Self::Gssapi(_) => None,
        }
    }

    /// True if the step for `token` must not run on an async thread. Such a step is never the last.
    pub fn may_block(&self, token: &[u8]) -> bool {
        match self {
            Self::Plain(_) | Self::OAuthBearer(_) => false,
            Self::Scram(exchange) => exchange.may_block(token),
            Self::Gssapi(exchange) => exchange.may_block(token),
        }
    }

    /// Evaluates the client's next token. Unless it [may block](Self::may_block), that costs a few
    /// hashes or the check of a signature.
    pub fn step(
        &mut self,
        token: &[u8],
        context: &Context<'_, impl Credentials>,
    ) -> Result<Step, Rejection> {
        match self {
            Self::Plain(users) => users.authenticate(token),
            Self::Scram(exchange) => exchange.step(token, context),
            Self::OAuthBearer(exchange) => exchange.step(token, context.now),
            Self::Gssapi(exchange) => exchange.step(token),
        }
    }
}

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
    /// The name of a SCRAM user.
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Plain,
    Scram(ScramMechanism),
    OAuthBearer,
    Gssapi,
}

impl Mechanism {
    pub(super) const ALL: [Self; 5] = [
        Self::Plain,
        Self::Scram(ScramMechanism::Sha256),
        Self::Scram(ScramMechanism::Sha512),
        Self::OAuthBearer,
        Self::Gssapi,
    ];

    /// Names are case-sensitive, as in Kafka.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// False for a mechanism whose Cargo feature is off.
    pub(super) fn is_built_in(self) -> bool {
        self != Self::Gssapi || super::gssapi::IS_BUILT_IN
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(mechanism) => mechanism.name(),
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
