//! Finds out who sent a request, by the rules of the Kafka listener whose security the gateway
//! shares.
//!
//! On a SASL listener every request needs `Authorization`: Basic for PLAIN and SCRAM users, Bearer
//! for OAUTHBEARER. On any other listener the header is ignored, and the principal is that of the
//! connection.
//!
//! The requests and streams of a user end when the user is deleted.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use bytes::Bytes;
use highwater_broker::BoxFuture;
use highwater_broker::session::Session;
use highwater_env::{Shutdown, SystemRandom};
use highwater_security::sasl::scram::password::PasswordCache;
use highwater_security::sasl::{
    Mechanism, Rejection, RejectionCause, SaslListener, Step, StoredCredential,
};
use highwater_security::{Principal, Secret};
use hyper::body::{Body as _, Frame};

use super::{Connection, Context, reply};
use crate::error::ApiError;
use crate::open_session;

#[derive(Debug)]
pub struct Authenticator {
    context: Arc<Context>,
    passwords: Arc<PasswordCache>,
}

struct Login {
    principal: Principal,
    /// The time until the credential expires.
    valid_for: Option<Duration>,
    /// Requested when the user is deleted.
    revoked: Option<Shutdown>,
}

enum Failure {
    /// The request has no credentials of a kind that the listener accepts.
    Missing,
    Rejected(Mechanism, Rejection),
}

/// Puts the caller's [`Session`] into the extensions of the request, or refuses it. A
/// fenced broker refuses every request.
pub async fn authenticate(
    State(authenticator): State<Arc<Authenticator>>,
    Extension(Connection { session, .. }): Extension<Connection>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Some(confirmed) = session.confirm_leadership()
        && let Err(deposed) = confirmed.await
    {
        return reply::refuse(request, ApiError::new(503, deposed), session.clock());
    }
    let Login { principal, valid_for, revoked } = match session.sasl_listener() {
        None => {
            Login { principal: session.caller().principal.clone(), valid_for: None, revoked: None }
        }
        Some(listener) => {
            let credentials = request.headers_mut().remove(header::AUTHORIZATION);
            match authenticator.identify(&session, credentials).await {
                Ok(login) => login,
                Err(failure) => return refuse(request, &session, listener, failure).await,
            }
        }
    };
    request
        .extensions_mut()
        .insert(open_session(&session, principal).with_credential_lifetime(valid_for));
    match revoked {
        Some(revoked) => run_until(revoked, request, next).await,
        None => next.run(request).await,
    }
}

impl Authenticator {
    pub fn new(context: &Arc<Context>) -> Arc<Self> {
        let passwords = Arc::new(PasswordCache::new(&SystemRandom));
        Arc::new(Self { context: Arc::clone(context), passwords })
    }

    async fn identify(
        &self,
        session: &Session,
        header: Option<HeaderValue>,
    ) -> Result<Login, Failure> {
        let text = header.as_ref().and_then(|header| header.to_str().ok());
        match text.and_then(|text| text.split_once(' ')) {
            Some((scheme, encoded)) if scheme.eq_ignore_ascii_case("Basic") => {
                let decoded = STANDARD_PAD_INDIFFERENT.decode(encoded.trim());
                let decoded = Secret::from(decoded.map_err(|_| Failure::Missing)?);
                let pair =
                    str::from_utf8(decoded.expose()).ok().and_then(|text| text.split_once(':'));
                let (user, password) = pair.ok_or(Failure::Missing)?;
                self.check_password(session, user, password).await
            }
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("Bearer") => {
                let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
                exchange(session, Mechanism::OAuthBearer, message.into())
            }
            _ => Err(Failure::Missing),
        }
    }

    async fn check_password(
        &self,
        session: &Session,
        user: &str,
        password: &str,
    ) -> Result<Login, Failure> {
        let plain = exchange(session, Mechanism::Plain, format!("\0{user}\0{password}").into());
        let Err(plain_failure) = plain else { return plain };
        let Some(check) = session.password_check(user, password.to_owned().into()) else {
            return Err(plain_failure);
        };
        if !check.is_cached(&self.passwords) {
            let mechanism = check.mechanism();
            let cache = Arc::clone(&self.passwords);
            let verified = self.context.before_login(move || check.verify(&cache)).await;
            verified.map_err(|cause| match (cause, plain_failure) {
                (RejectionCause::UnknownUser, plain @ Failure::Rejected(..)) => plain,
                (cause, _) => Failure::Rejected(Mechanism::Scram(mechanism), cause.of(user)),
            })?;
        }
        let revoked = session.watch_credential(&StoredCredential::User(user.to_owned()));
        Ok(Login { principal: Principal::user(user.to_owned()), valid_for: None, revoked })
    }
}

/// Runs a mechanism in which the client sends one message.
fn exchange(session: &Session, mechanism: Mechanism, message: Secret) -> Result<Login, Failure> {
    let exchange = session.sasl_listener().and_then(|listener| listener.begin(mechanism.name()));
    match session.sasl_step(&mut exchange.ok_or(Failure::Missing)?, message.expose()) {
        Ok(Step::Authenticated { principal, valid_for, .. }) => {
            Ok(Login { principal, valid_for, revoked: None })
        }
        Ok(Step::Challenge(_)) => Err(Failure::Missing),
        Ok(Step::Refused { rejection, .. }) | Err(rejection) => {
            Err(Failure::Rejected(mechanism, rejection))
        }
    }
}

async fn refuse(
    request: Request,
    session: &Session,
    listener: &SaslListener,
    failure: Failure,
) -> Response {
    let clock = session.clock();
    let message = match failure {
        Failure::Missing => "authentication is required; WWW-Authenticate lists the schemes",
        Failure::Rejected(mechanism, rejection) => {
            listener.counters.failed.increment();
            listener.audit(session.caller().address.ip(), mechanism, &rejection, clock.monotonic());
            clock.sleep(listener.failure_delay).await;
            "authentication failed: invalid credentials"
        }
    };
    let mut response = reply::refuse(request, ApiError::new(40101, message), clock);
    let has_tokens = listener.mechanisms().any(|mechanism| mechanism == Mechanism::OAuthBearer);
    let has_passwords = listener
        .mechanisms()
        .any(|mechanism| matches!(mechanism, Mechanism::Plain | Mechanism::Scram(_)));
    let challenges = [
        has_passwords.then_some(r#"Basic realm="highwater", charset="UTF-8""#),
        has_tokens.then_some(r#"Bearer realm="highwater""#),
    ];
    for challenge in challenges.into_iter().flatten().map(HeaderValue::from_static) {
        response.headers_mut().append(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Runs `request`, and sends its response, until `revoked` is requested.
async fn run_until(revoked: Shutdown, request: Request, next: Next) -> Response {
    // A user may delete itself, and no deletion returns records.
    if request.method() == Method::DELETE {
        return next.run(request).await;
    }
    let is_grpc = reply::is_grpc(request.headers());
    let response = tokio::select! {
        biased;
        () = revoked.requested() => {
            return if is_grpc { reply::grpc_error(deleted()) } else { deleted().into_response() };
        }
        response = next.run(request) => response,
    };
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let revoked: BoxFuture<()> = Box::pin(async move { revoked.requested().await });
    response.map(|body| Body::new(Revocable { body: Some(body), revoked, is_grpc }))
}

fn deleted() -> ApiError {
    ApiError::new(40101, "the user was deleted")
}

/// A streamed response.
struct Revocable {
    /// `None` after the revocation. Dropping it ends the operation behind it.
    body: Option<Body>,
    revoked: BoxFuture<()>,
    is_grpc: bool,
}

impl hyper::body::Body for Revocable {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        if this.revoked.as_mut().poll(cx).is_pending() {
            return Pin::new(body).poll_frame(cx);
        }
        this.body = None;
        let status = tonic::Status::from(deleted());
        let mut trailers = HeaderMap::new();
        if this.is_grpc && status.add_header(&mut trailers).is_ok() {
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
        // An error aborts the response, so that it does not pass for a complete one.
        Poll::Ready(Some(Err(axum::Error::new(status))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}
