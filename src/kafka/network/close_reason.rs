//! The reasons for which a connection is closed. Those of TLS tell the operator what to change.

use std::any::Any;
use std::io;
use std::mem::{Discriminant, discriminant};

use highwater_security::tls::{RejectedCertificate, UnmappedCertificate};
use rustls::{AlertDescription as Alert, CertificateError, Error, PeerIncompatible};

use super::frame::FrameError;
use super::sasl::LoginError;
use crate::api_table::Api;
use crate::handler::Disconnect;

#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error("closed by the client")]
    ClientClosed,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("idle for connections.max.idle.ms, or without offsets after AddOffsetsToTxn")]
    Idle,
    #[error("the broker is shutting down")]
    Shutdown,
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// A request is invalid, or its failure is signalled by closing the connection.
    #[error("{1}")]
    Request(Option<&'static Api>, Disconnect),
    #[error("a request handler panicked: {0}")]
    Panic(String),
    #[error("timed out waiting for memory for a request (highwater.memory.bytes)")]
    Memory,
    #[error("a request arrived too slowly while others waited for memory (highwater.memory.bytes)")]
    SlowSender,
    #[error(
        "a response was read too slowly while others waited for memory (highwater.memory.bytes)"
    )]
    SlowReader,
    #[error("{0}")]
    Tls(#[from] TlsError),
    #[error(
        "the client did not complete its handshake and login in time (highwater.authentication.timeout.ms)"
    )]
    AuthenticationTimeout,
    /// A slow handshake held a slot that a new connection was waiting for.
    #[error(
        "too many connections are in their handshake, and this one was the oldest; set max.connections.per.ip, or raise highwater.memory.bytes"
    )]
    AuthenticationEvicted,
    #[error("the client's user or delegation token was deleted")]
    Revoked,
    /// Boxed, because every request's path has room for a reason.
    #[error("{0}")]
    Sasl(Box<LoginError>),
}

impl CloseReason {
    pub(super) fn of_panic(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        Self::Panic(text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default())
    }
}

impl From<LoginError> for CloseReason {
    fn from(error: LoginError) -> Self {
        Self::Sasl(Box::new(error))
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsError {
    #[error(
        "received plaintext on a TLS listener; set the client's security.protocol to SSL (SASL_SSL with a login), or connect it to a PLAINTEXT listener"
    )]
    Plaintext,
    #[error(
        "the client sent no certificate, but ssl.client.auth is required; give it a key store with a certificate from a trusted issuer"
    )]
    NoCertificate,
    #[error("{0}")]
    Rejected(RejectedCertificate),
    #[error("{0}")]
    Unmapped(UnmappedCertificate),
    #[error(
        "the client rejected the broker's certificate ({0:?}); check that the client trusts its issuer, that it names the advertised host, and that it has not expired"
    )]
    BrokerCertificate(Alert),
    #[error(
        "the client has no TLS version, cipher suite or signature scheme in common with the listener ({0:?}); check ssl.enabled.protocols and ssl.cipher.suites on both sides"
    )]
    Incompatible(PeerIncompatible),
    #[error("a TLS handshake message exceeds {0} bytes; shorten the client's certificate chain")]
    TooLarge(usize),
    #[error("the key store of this TLS listener has not been loaded")]
    NotLoaded,
    #[error("TLS failed: {0}")]
    Protocol(Error),
}

/// Failures of one kind share a rate limit in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FailureKind(Discriminant<TlsError>, Option<Discriminant<webpki::Error>>);

impl TlsError {
    pub fn kind(&self) -> FailureKind {
        let cause = if let Self::Rejected(rejected) = self { Some(rejected.kind) } else { None };
        FailureKind(discriminant(self), cause)
    }
}

impl From<Error> for TlsError {
    fn from(error: Error) -> Self {
        match error {
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::InvalidCertificate(CertificateError::Other(ref cause)) => {
                let rejected = cause.0.downcast_ref().cloned();
                rejected.map_or(Self::Protocol(error), Self::Rejected)
            }
            Error::AlertReceived(
                alert @ (Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::CertificateRevoked
                | Alert::CertificateUnknown
                | Alert::UnknownCA
                | Alert::UnsupportedCertificate),
            ) => Self::BrokerCertificate(alert),
            Error::PeerIncompatible(cause) => Self::Incompatible(cause),
            other => Self::Protocol(other),
        }
    }
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}
