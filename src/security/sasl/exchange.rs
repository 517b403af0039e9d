//! One attempt to authenticate, with any mechanism.

use std::sync::Arc;

use super::gssapi::GssapiExchange;
use super::mechanism::Mechanism;
use super::oauth::OAuthExchange;
use super::plain::PlainUsers;
use super::scram::{Credentials, ScramExchange};
use super::step::{Context, Rejection, Step, StoredCredential};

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
