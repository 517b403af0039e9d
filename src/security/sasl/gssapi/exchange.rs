//! The server's steps (RFC 4752, section 3.2).
//!
//! ```text
//! client: context token     server: context token, if any     (repeated until established)
//! client: empty             server: wrapped offer of security layers
//! client: wrapped choice
//! ```
//!
//! As in Kafka, no security layer is offered, and the authorization id behind the choice is
//! ignored: the principal is always the one in the ticket.

use std::fmt::Debug;
use std::mem;
use std::sync::Arc;

use super::names::NameRules;
use crate::Principal;
use crate::sasl::step::RejectionCause::{Kerberos, Malformed};
use crate::sasl::step::{Rejection, Step};

/// Active Directory's tickets have at most 64 KiB.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

const NO_SECURITY_LAYER: u8 = 1;
/// The supported layers, and a maximum message size that must then be 0.
const OFFER: [u8; 4] = [NO_SECURITY_LAYER, 0, 0, 0];

#[derive(Debug)]
pub struct GssapiExchange {
    service: Arc<Service>,
    state: State,
}

/// The configuration of one listener.
#[derive(Debug)]
struct Service {
    acceptor: Box<dyn Acceptor>,
    rules: NameRules,
}

#[derive(Debug)]
enum State {
    New,
    Establishing(Box<dyn SecurityContext>),
    /// The last context token was sent.
    Established(Established),
    Offered(Established),
    Finished,
}

#[derive(Debug)]
struct Established {
    context: Box<dyn SecurityContext>,
    client: String,
}

impl GssapiExchange {
    pub(super) fn new(acceptor: Box<dyn Acceptor>, rules: NameRules) -> Self {
        Self { service: Arc::new(Service { acceptor, rules }), state: State::New }
    }

    /// Returns a new exchange with the same configuration.
    pub(crate) fn restarted(&self) -> Self {
        Self { service: Arc::clone(&self.service), state: State::New }
    }

    pub(crate) fn may_block(&self, token: &[u8]) -> bool {
        matches!(self.state, State::New | State::Establishing(_)) && token.len() <= TOKEN_BYTES_MAX
    }

    pub(crate) fn step(&mut self, token: &[u8]) -> Result<Step, Rejection> {
        match mem::replace(&mut self.state, State::Finished) {
            _ if token.len() > TOKEN_BYTES_MAX => Err(Malformed("too long").into()),
            State::New => self.accept(self.service.acceptor.new_context(), token),
            State::Establishing(context) => self.accept(context, token),
            State::Established(established) if token.is_empty() => self.offer(established),
            State::Established(established) => {
                Err(Malformed("expected an empty message").of(&established.client))
            }
            State::Offered(established) => self.finish(established, token),
            State::Finished => Err(Malformed("the exchange is over").into()),
        }
    }

    fn accept(
        &mut self,
        mut context: Box<dyn SecurityContext>,
        token: &[u8],
    ) -> Result<Step, Rejection> {
        let Accepted { token, client } = context.accept(token).map_err(Kerberos)?;
        self.state = match client {
            None => State::Establishing(context),
            Some(client) if token.is_empty() => return self.offer(Established { context, client }),
            Some(client) => State::Established(Established { context, client }),
        };
        Ok(Step::Challenge(token))
    }

    fn offer(&mut self, mut established: Established) -> Result<Step, Rejection> {
        let offer = established.context.wrap(&OFFER);
        let offer = offer.map_err(|error| Kerberos(error).of(&established.client))?;
        self.state = State::Offered(established);
        Ok(Step::Challenge(offer))
    }

    fn finish(&self, established: Established, token: &[u8]) -> Result<Step, Rejection> {
        let Established { mut context, client } = established;
        let choice = context.unwrap(token).map_err(|error| Kerberos(error).of(&client))?;
        if !matches!(choice[..], [NO_SECURITY_LAYER, _, _, _, ..]) {
            return Err(Malformed("expected the choice of no security layer").of(&client));
        }
        let name = self.service.rules.apply(&client);
        let name = name.map_err(|unmapped| Kerberos(unmapped.to_string()).of(&client))?;
        Ok(Step::Authenticated {
            token: Vec::new(),
            principal: Principal::user(name),
            valid_for: None,
        })
    }
}

/// The broker's keys in a GSS-API library (RFC 2743). Errors are the library's text.
pub(super) trait Acceptor: Debug + Send + Sync {
    /// The realm for the rule `DEFAULT`, from `krb5.conf`.
    fn default_realm(&self) -> Option<String>;

    fn new_context(&self) -> Box<dyn SecurityContext>;
}

pub(super) trait SecurityContext: Debug + Send + Sync {
    /// `GSS_Accept_sec_context`. Blocks: it reads the keytab and writes the replay cache.
    fn accept(&mut self, token: &[u8]) -> Result<Accepted, String>;

    /// `GSS_Wrap`, with integrity only.
    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String>;

    /// `GSS_Unwrap`.
    fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, String>;
}

#[derive(Debug)]
pub(super) struct Accepted {
    /// Empty if there is nothing to send.
    pub(super) token: Vec<u8>,
    /// The client's Kerberos principal, once the context is established.
    pub(super) client: Option<String>,
}

/// The keys of the keytab that the broker accepts tickets for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ServiceName {
    /// Those of one principal, such as `kafka/broker1.example.com@EXAMPLE.COM`.
    Principal(String),
    /// Those of a service, such as `kafka`, on any host.
    Service(String),
}
