//! What a connection to a SASL listener may send in each state.
//!
//! | state | accepts |
//! |---|---|
//! | new | a few ApiVersions, then SaslHandshake |
//! | exchanging | SaslAuthenticate, or bare tokens after version 0 of the handshake |
//! | ready | everything until the session expires; SaslHandshake (version 1) at any time |
//! | failed | nothing |
//!
//! Anything else fails the connection. Kafka re-authenticates only a session that has a lifetime,
//! and at most once a second; some clients do so regardless, and nothing is gained by refusing.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_env::Shutdown;
use highwater_security::Principal;
use highwater_security::sasl::{
    Exchange, Mechanism, Rejection, RejectionCause, SaslListener, Step,
};
use highwater_types::wire::{Malformed, Reader};
use parking_lot::Mutex;

use super::LoginError;
use super::messages::{self, Encoded, Framing};
use crate::api_table::{API_VERSIONS, Api};
use crate::network::header::RequestHead;
use crate::{ErrorCode, Outcome};

const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;

/// A client may have to step down through the versions.
const API_VERSIONS_REQUESTS_MAX: u8 = 8;

/// A client's text is shortened to this many characters in the log.
const LOGGED_CHARS_MAX: usize = 100;

#[derive(Debug)]
pub(crate) struct Gate {
    listener: Arc<SaslListener>,
    state: State,
    /// The mechanism of the first login, which later ones must keep.
    mechanism: Option<Mechanism>,
    /// The signal of the latest login's credential, until the connection takes it.
    revocation: Option<Shutdown>,
}

#[derive(Debug)]
enum State {
    New {
        api_versions_left: u8,
    },
    Exchanging {
        exchange: Box<Exchange>,
        is_bare: bool,
    },
    /// A step runs on the blocking pool. The next frame finds its result.
    Suspended {
        exchange: Suspended,
        is_bare: bool,
    },
    /// `expires_at` is monotonic.
    Ready {
        expires_at: Option<Duration>,
    },
    Failed,
}

/// A request whose API is known, but whose version may be unsupported.
#[derive(Clone, Copy)]
pub(crate) struct GatedRequest<'a> {
    pub(crate) api: &'static Api,
    pub(crate) version: i16,
    pub(crate) frame: &'a [u8],
    /// On the monotonic clock.
    pub(crate) read_at: Duration,
}

/// The result of a request that does not reach its handler.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) outcome: Outcome,
    /// If set, the connection closes after the response and starts no other request.
    pub(crate) failure: Option<LoginError>,
}

impl Gate {
    pub(crate) fn new(listener: Arc<SaslListener>) -> Self {
        let state = State::New { api_versions_left: API_VERSIONS_REQUESTS_MAX };
        Self { listener, state, mechanism: None, revocation: None }
    }

    pub(crate) fn listener(&self) -> &SaslListener {
        &self.listener
    }

    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready { .. })
    }

    pub(crate) fn take_revocation(&mut self) -> Option<Shutdown> {
        self.revocation.take()
    }

    /// True if the next frame is for [`Self::bare_token`].
    pub(crate) fn expects_bare_token(&self) -> bool {
        matches!(
            self.state,
            State::Exchanging { is_bare: true, .. } | State::Suspended { is_bare: true, .. }
        )
    }

    /// True if a step on the blocking pool has failed. Valid once its response has been sent.
    pub(crate) fn is_rejected(&self) -> bool {
        matches!(&self.state, State::Suspended { exchange, .. } if !exchange.has_succeeded())
    }

    /// Returns `None` if the request may go to its handler. A successful login replaces `session`.
    pub(crate) fn intercept(
        &mut self,
        session: &mut Session,
        request: GatedRequest<'_>,
    ) -> Option<Reply> {
        if let Some(rejected) = self.resume() {
            return Some(rejected);
        }
        let key = request.api.key;
        let version = request.version;
        let is_supported = request.api.versions.contains(&version);
        let reply = match (&mut self.state, key) {
            (State::New { api_versions_left: left @ 1.. }, API_VERSIONS) => {
                *left -= 1;
                return None;
            }
            (State::New { .. }, SASL_HANDSHAKE) if is_supported => self.handshake(session, request),
            (State::New { .. }, _) => Err(self.not_authenticated(request)),
            (State::Exchanging { is_bare: false, .. }, SASL_AUTHENTICATE) if is_supported => {
                let token = request.body().and_then(|mut body| body.nullable_bytes());
                let token = token.map(Option::unwrap_or_default).map_err(LoginError::from);
                token.and_then(|token| self.step(session, token, Framing::Authenticate(version)))
            }
            (State::Exchanging { .. }, _) => Ok(self.out_of_turn(session, request)),
            (State::Ready { .. }, SASL_HANDSHAKE) if is_supported && version >= 1 => {
                self.handshake(session, request)
            }
            (State::Ready { expires_at: Some(at) }, _) if request.read_at > *at => {
                self.listener.counters.expired.increment();
                self.state = State::Failed;
                return Some(close(LoginError::Expired));
            }
            (State::Ready { .. }, _) => return None,
            (State::Suspended { .. } | State::Failed, _) => {
                Err(LoginError::OutOfTurn(request.api.name))
            }
        };
        Some(reply.unwrap_or_else(|error| self.fail(session, None, error)))
    }

    /// Evaluates a frame that is only a token. The response has no header either.
    pub(crate) fn bare_token(&mut self, session: &mut Session, token: &[u8]) -> Reply {
        if let Some(rejected) = self.resume() {
            return rejected;
        }
        let reply = self.step(session, token, Framing::Bare);
        reply.unwrap_or_else(|error| self.fail(session, None, error))
    }

    /// Continues after a step on the blocking pool. Returns the reply if that step has failed.
    fn resume(&mut self) -> Option<Reply> {
        let State::Suspended { exchange, is_bare } = &self.state else { return None };
        let Some(exchange) = exchange.resume() else {
            self.state = State::Failed;
            return Some(close(LoginError::Rejected));
        };
        self.state = State::Exchanging { exchange, is_bare: *is_bare };
        None
    }

    fn handshake(
        &mut self,
        session: &Session,
        request: GatedRequest<'_>,
    ) -> Result<Reply, LoginError> {
        let mechanism = request.body()?.text()?;
        let version = request.version;
        let exchange = self.listener.begin(mechanism);
        let Some(exchange) = exchange.filter(|exchange| self.allows(exchange.mechanism())) else {
            let code = ErrorCode::UnsupportedSaslMechanism;
            let response = messages::handshake(code, self.mechanisms(), version);
            let error = LoginError::Mechanism {
                mechanism: shortened(mechanism),
                client_id: request.client_id(),
                enabled: self.enabled(),
            };
            return Ok(self.fail(session, Some(response), error));
        };
        self.state = State::Exchanging { exchange: Box::new(exchange), is_bare: version == 0 };
        Ok(respond(messages::handshake(ErrorCode::None, self.mechanisms(), version)))
    }

    fn step(
        &mut self,
        session: &mut Session,
        token: &[u8],
        framing: Framing,
    ) -> Result<Reply, LoginError> {
        let State::Exchanging { mut exchange, is_bare } =
            mem::replace(&mut self.state, State::Failed)
        else {
            return Err(LoginError::OutOfTurn("a token"));
        };
        let length = token.len();
        let limit = self.listener.frame_bytes_max;
        if length > limit {
            return Err(LoginError::TooLarge { length, limit });
        }
        if exchange.may_block(token) {
            return Ok(self.suspend(session, exchange, token, framing));
        }
        let mechanism = exchange.mechanism();
        let response = session.sasl_step(&mut exchange, token).and_then(|step| match step {
            Step::Challenge(token) => {
                self.state = State::Exchanging { exchange, is_bare };
                Ok(messages::token(token, None, framing))
            }
            Step::Refused { token, rejection } => {
                self.audit(session, mechanism, &rejection);
                self.state = State::Exchanging { exchange, is_bare };
                Ok(messages::token(token, None, framing))
            }
            Step::Authenticated { token, principal, valid_for } => {
                let configured = self.listener.session_lifetime(mechanism);
                let lifetime = configured.into_iter().chain(valid_for).min();
                self.accept(session, &exchange, principal, lifetime)?;
                Ok(messages::token(token, lifetime, framing))
            }
        });
        // GSSAPI has no last token, and Kafka sends no empty frame for it.
        if response.is_ok() && self.is_ready() && is_bare && mechanism == Mechanism::Gssapi {
            return Ok(Reply { outcome: Outcome::NoReply, failure: None });
        }
        Ok(response.map(respond).unwrap_or_else(|rejection| {
            if rejection.cause != RejectionCause::Acknowledged {
                self.audit(session, mechanism, &rejection);
            }
            let response = messages::rejection(mechanism, &rejection.cause, framing);
            self.fail(session, response, LoginError::Rejected)
        }))
    }

    fn suspend(
        &mut self,
        session: &Session,
        exchange: Box<Exchange>,
        token: &[u8],
        framing: Framing,
    ) -> Reply {
        let step = BlockingStep {
            listener: Arc::clone(&self.listener),
            session: session.clone(),
            suspended: Suspended::default(),
            framing,
            is_reauthentication: self.mechanism.is_some(),
        };
        let is_bare = framing == Framing::Bare;
        self.state = State::Suspended { exchange: step.suspended.clone(), is_bare };
        let outcome = Outcome::Serial(Box::pin(step.run(exchange, token.to_vec())));
        Reply { outcome, failure: None }
    }

    fn audit(&self, session: &Session, mechanism: Mechanism, rejection: &Rejection) {
        let host = session.caller().address.ip();
        let now = session.clock().monotonic();
        self.listener.audit(host, mechanism, rejection, now);
    }

    /// Begins or renews the session of a client that has proved its identity.
    fn accept(
        &mut self,
        session: &mut Session,
        exchange: &Exchange,
        principal: Principal,
        lifetime: Option<Duration>,
    ) -> Result<(), Rejection> {
        let counters = &self.listener.counters;
        let before = &session.caller().principal;
        if self.mechanism.is_none() {
            self.mechanism = Some(exchange.mechanism());
            counters.authenticated.increment();
        } else if *before == principal {
            counters.reauthenticated.increment();
        } else {
            return Err(RejectionCause::PrincipalChanged {
                before: before.clone(),
                after: principal.clone(),
            }
            .of(principal.name()));
        }
        // A re-authentication may change from a password to a token, or back.
        let credential = exchange.stored_credential();
        if *before != principal || session.caller().credential.as_ref() != credential {
            *session = session.authenticated_with(principal, credential.cloned());
        }
        self.revocation = credential.and_then(|credential| session.watch_credential(credential));
        let now = session.clock().monotonic();
        self.state =
            State::Ready { expires_at: lifetime.and_then(|lifetime| now.checked_add(lifetime)) };
        Ok(())
    }

    fn out_of_turn(&mut self, session: &Session, request: GatedRequest<'_>) -> Reply {
        let GatedRequest { api, version, .. } = request;
        let code = ErrorCode::IllegalSaslState;
        let response = match api.key {
            _ if !api.versions.contains(&version) => None,
            API_VERSIONS => Some(messages::late_api_versions(version)),
            SASL_HANDSHAKE => Some(messages::handshake(code, std::iter::empty(), version)),
            _ => None,
        };
        self.fail(session, response, LoginError::OutOfTurn(api.name))
    }

    fn not_authenticated(&self, request: GatedRequest<'_>) -> LoginError {
        LoginError::NotAuthenticated {
            api: request.api.name,
            client_id: request.client_id(),
            protocol: self.listener.protocol,
            enabled: self.enabled(),
        }
    }

    /// Fails the connection. The response, or else the close, waits for the failure delay.
    fn fail(&mut self, session: &Session, response: Option<Encoded>, error: LoginError) -> Reply {
        self.state = State::Failed;
        let delay = session.clock().sleep(self.listener.failure_delay);
        match self.mechanism {
            None => self.listener.counters.failed.increment(),
            Some(_) => self.listener.counters.reauthentication_failed.increment(),
        }
        let outcome = Outcome::Serial(Box::pin(async move {
            delay.await;
            response.map_or(Outcome::NoReply, Outcome::from)
        }));
        Reply { outcome, failure: Some(error) }
    }

    fn allows(&self, mechanism: Mechanism) -> bool {
        self.mechanism.is_none_or(|first| first == mechanism)
    }

    fn mechanisms(&self) -> impl Iterator<Item = Mechanism> {
        self.listener.mechanisms().filter(|mechanism| self.allows(*mechanism))
    }

    fn enabled(&self) -> String {
        self.mechanisms().map(Mechanism::name).collect::<Vec<_>>().join(", ")
    }
}

impl<'a> GatedRequest<'a> {
    /// The bodies have one field each, so they need neither the guard nor the generated decoder.
    fn body(self) -> Result<Reader<'a>, Malformed> {
        let flexible = self.api.is_flexible(self.version);
        let (_, body_at) = RequestHead::parse_rest(self.frame, flexible)?;
        Ok(Reader::at(self.frame, body_at, flexible))
    }

    fn client_id(self) -> String {
        let (client_id, _) = RequestHead::parse_rest(self.frame, false).unwrap_or_default();
        shortened(&String::from_utf8_lossy(client_id))
    }
}

fn respond(response: Encoded) -> Reply {
    Reply { outcome: response.into(), failure: None }
}

fn close(error: LoginError) -> Reply {
    Reply { outcome: Outcome::NoReply, failure: Some(error) }
}

fn shortened(text: &str) -> String {
    text.chars().take(LOGGED_CHARS_MAX).collect()
}

/// Receives the exchange when the step has succeeded.
#[derive(Clone, Debug, Default)]
struct Suspended(Arc<Mutex<Option<Box<Exchange>>>>);

impl Suspended {
    fn has_succeeded(&self) -> bool {
        self.0.lock().is_some()
    }

    fn resume(&self) -> Option<Box<Exchange>> {
        self.0.lock().take()
    }
}

/// Runs a step of an exchange on the blocking pool, if it reads files or takes milliseconds.
///
/// Such a step never completes a login, so all that it hands back to the gate is the exchange. The
/// connection starts no other request in the meantime.
struct BlockingStep {
    listener: Arc<SaslListener>,
    session: Session,
    suspended: Suspended,
    framing: Framing,
    is_reauthentication: bool,
}

impl BlockingStep {
    async fn run(self, mut exchange: Box<Exchange>, token: Vec<u8>) -> Outcome {
        let mechanism = exchange.mechanism();
        let session = self.session.clone();
        let permit = self.listener.blocking_permit().await;
        let stepped = off_thread(move || {
            // The job keeps running if the connection is closed.
            let _permit = permit;
            match session.sasl_step(&mut exchange, &token)? {
                Step::Challenge(challenge) => Ok((exchange, challenge)),
                Step::Refused { rejection, .. } => Err(rejection),
                Step::Authenticated { .. } => {
                    Err(RejectionCause::Malformed("the login ended too early").into())
                }
            }
        });
        let rejection = match stepped.await {
            Ok((exchange, challenge)) => {
                *self.suspended.0.lock() = Some(exchange);
                return messages::token(challenge, None, self.framing).into();
            }
            Err(rejection) => rejection,
        };
        let host = self.session.caller().address.ip();
        let clock = self.session.clock();
        self.listener.audit(host, mechanism, &rejection, clock.monotonic());
        match self.is_reauthentication {
            false => self.listener.counters.failed.increment(),
            true => self.listener.counters.reauthentication_failed.increment(),
        }
        clock.sleep(self.listener.failure_delay).await;
        let response = messages::rejection(mechanism, &rejection.cause, self.framing);
        response.map_or(Outcome::NoReply, Outcome::from)
    }
}
