//! The supported mechanisms, and one attempt to authenticate with any of them.

use std::fmt;
use std::sync::Arc;

use super::gssapi::GssapiExchange;
use super::oauth::OAuthExchange;
use super::plain::PlainUsers;
use super::scram::{Credentials, ScramExchange, ScramMechanism};
use super::step::{Context, Rejection, Step, StoredCredential};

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
