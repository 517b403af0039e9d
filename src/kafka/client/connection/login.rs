//! The SASL login of a connection, and its renewal before the session expires (KIP-368).
//!
//! A rejected login is a [`ClientError::Broker`] with a code that no caller retries.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_env::SystemRandom;
use highwater_kafka::ErrorCode;
use highwater_security::sasl::{Login, Mechanism};
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};

use super::Connection;
use crate::{ClientError, Deadline};

const HANDSHAKE_VERSION: i16 = 1;
const AUTHENTICATE_VERSION: i16 = 2;

/// The part of a session's lifetime after which it is renewed. Java's client uses 85 to 95 %.
const RENEWAL_FRACTION: f64 = 0.85;

/// A login that the broker has limited in time.
#[derive(Debug)]
pub(super) struct Session {
    login: Login,
    renewal: Deadline,
}

impl Connection {
    pub(super) fn log_in<'a>(
        &'a mut self,
        login: &'a Login,
    ) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            self.select_mechanism(login.mechanism).await?;
            let (mut message, mut pending) = login.start(&SystemRandom);
            loop {
                let request = SaslAuthenticateRequest::default()
                    .with_auth_bytes(Bytes::copy_from_slice(message.expose()));
                let response: SaslAuthenticateResponse =
                    self.sasl_call(&request, AUTHENTICATE_VERSION).await?;
                let reason = response.error_message.as_deref();
                ClientError::check(response.error_code, reason, || self.login_subject())?;
                match pending.step(&response.auth_bytes) {
                    Ok(Some(next)) => message = next,
                    Ok(None) => {
                        self.session = Session::limited(login, response.session_lifetime_ms);
                        return Ok(());
                    }
                    Err(reason) => {
                        return Err(self.login_error(ErrorCode::SaslAuthenticationFailed, reason));
                    }
                }
            }
        })
    }

    /// Logs in again if the session is about to expire. The broker allows that even afterwards, so
    /// an idle connection needs no timer.
    pub(super) async fn renew_session(&mut self) -> Result<(), ClientError> {
        let Some(due) = self.session.take_if(|session| session.renewal.has_passed()) else {
            return Ok(());
        };
        let renewed = self.log_in(&due.login).await;
        self.has_failed_login = renewed.is_err();
        renewed
    }

    async fn select_mechanism(&mut self, mechanism: Mechanism) -> Result<(), ClientError> {
        let name = StrBytes::from_static_str(mechanism.name());
        let request = SaslHandshakeRequest::default().with_mechanism(name);
        let response = self.sasl_call(&request, HANDSHAKE_VERSION).await?;
        match ErrorCode::from_number(response.error_code) {
            Some(code @ ErrorCode::UnsupportedSaslMechanism) => {
                let enabled: Vec<&str> =
                    response.mechanisms.iter().map(|mechanism| mechanism.as_str()).collect();
                let reason = format!(
                    "the listener does not offer {mechanism}; set --sasl-mechanism or \
                     sasl.mechanism to {}",
                    enabled.join(" or ")
                );
                Err(self.login_error(code, reason))
            }
            Some(code @ ErrorCode::IllegalSaslState) => {
                let reason = "the listener does not expect SASL; remove the --sasl options or \
                              change security.protocol";
                Err(self.login_error(code, reason))
            }
            _ => ClientError::check(response.error_code, None, || self.login_subject()),
        }
    }

    /// Like [`Connection::call`], without renewing the session.
    async fn sasl_call<R: Request>(
        &mut self,
        request: &R,
        version_max: i16,
    ) -> Result<R::Response, ClientError> {
        let version = self.negotiate_version::<R>(version_max)?;
        self.exchange(request, version, Duration::ZERO).await
    }

    fn login_error(&self, code: ErrorCode, reason: impl Into<String>) -> ClientError {
        ClientError::Broker { what: self.login_subject(), code, message: Some(reason.into()) }
    }

    fn login_subject(&self) -> String {
        format!("cannot log in to {}", self.address)
    }
}

impl Session {
    /// Returns `None` for a lifetime of 0, which is unlimited.
    fn limited(login: &Login, lifetime_ms: i64) -> Option<Box<Self>> {
        let lifetime = Duration::from_millis(u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?);
        let renewal = Deadline::after(lifetime.mul_f64(RENEWAL_FRACTION));
        Some(Box::new(Self { login: login.clone(), renewal }))
    }
}
