//! The errors of the client.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_kafka::ErrorCode;

/// A leader election, a coordinator load or the recovery of a log is in progress.
const TRANSIENT_CODES: [ErrorCode; 6] = [
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::KafkaStorageError,
];

#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    #[error("cannot connect to {address}: {source}")]
    Connect { address: String, source: Arc<io::Error> },
    #[error("the connection to {address} failed: {source}")]
    Io { address: String, source: Arc<io::Error> },
    /// The broker closed the connection, as it does when it cannot parse a request.
    #[error("{address} closed the connection")]
    Closed { address: String },
    #[error("no response from {address} within {} s", .after.as_secs_f32())]
    Timeout { address: String, after: Duration },
    /// The response is not valid for the request.
    #[error("Kafka protocol error from {address}: {what}")]
    Malformed { address: String, what: String },
    #[error("the broker does not support a compatible version of {api}")]
    Unsupported { api: &'static str },
    /// The broker responded with an error code.
    #[error("{what}: {}", .message.as_deref().unwrap_or(.code.text()))]
    Broker {
        /// The subject of the request, such as `topic orders`.
        what: String,
        code: ErrorCode,
        /// The broker's error message, if the response has one.
        message: Option<String>,
    },
}

impl ClientError {
    /// The error code, if the broker responded with one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Broker { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// True if a response exceeds the memory that the client has for it.
    pub fn is_oversized(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::FileTooLarge)
    }

    /// Whether the broker is down, restarting or recovering, so that a later call may succeed.
    pub fn is_transient(&self) -> bool {
        match self {
            _ if self.is_tls_failure() || self.is_oversized() => false,
            Self::Connect { .. } | Self::Io { .. } | Self::Closed { .. } | Self::Timeout { .. } => {
                true
            }
            Self::Broker { code, .. } => TRANSIENT_CODES.contains(code),
            Self::Malformed { .. } | Self::Unsupported { .. } => false,
        }
    }

    /// Whether the two sides do not agree on TLS, which takes a change of their settings.
    pub fn is_tls_failure(&self) -> bool {
        matches!(self, Self::Connect { source, .. } if source.kind() == io::ErrorKind::InvalidData)
    }

    /// Whether TLS or the login has failed.
    pub fn is_rejected_client(&self) -> bool {
        use ErrorCode::{IllegalSaslState, SaslAuthenticationFailed, UnsupportedSaslMechanism};
        let codes = [IllegalSaslState, SaslAuthenticationFailed, UnsupportedSaslMechanism];
        self.is_tls_failure() || self.code().is_some_and(|code| codes.contains(&code))
    }

    /// Whether the transactional id has a newer producer.
    pub fn is_fenced(&self) -> bool {
        matches!(self.code(), Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch))
    }

    /// Whether the connection failed, so that it is unknown whether a request took effect.
    pub fn is_disconnect(&self) -> bool {
        self.code().is_none() && self.is_transient()
    }

    /// An error about `what` that has no message beyond its code.
    pub(super) fn refused(what: String, code: ErrorCode) -> Self {
        Self::Broker { what, code, message: None }
    }

    /// Returns `Ok` for error code 0, and otherwise an error about `what`.
    pub(super) fn check(
        number: i16,
        message: Option<&str>,
        what: impl FnOnce() -> String,
    ) -> Result<(), Self> {
        // An unknown code is still an error; report its number.
        match ErrorCode::from_number(number) {
            Some(ErrorCode::None) => Ok(()),
            Some(code) => {
                let message = message.filter(|text| !text.is_empty()).map(str::to_owned);
                Err(Self::Broker { what: what(), code, message })
            }
            None => Err(Self::Broker {
                what: what(),
                code: ErrorCode::UnknownServerError,
                message: Some(format!("error code {number}")),
            }),
        }
    }
}
