//! SASL on a connection (Kafka's `SaslServerAuthenticator`).
//!
//! Every request of a SASL listener passes the connection's [`Gate`], which decides what may be
//! sent in each state and runs the exchanges. `network::authentication` feeds it until the first
//! login has succeeded. Re-authentication takes place among the ordinary requests, so its responses
//! keep their place behind those that are still owed.

mod gate;
mod messages;

use highwater_config::SecurityProtocol;
use highwater_types::wire::Malformed;

pub(super) use self::gate::{Gate, GatedRequest, Reply};

/// Why a connection to a SASL listener is closed. Except for a rejection, which is in the audit
/// log, the text tells the operator what to change.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error(
        "the client (id {client_id:?}) sent {api} without authenticating; set its security.protocol \
         to {protocol}, and its sasl.mechanism to one of {enabled}"
    )]
    NotAuthenticated {
        api: &'static str,
        client_id: String,
        protocol: SecurityProtocol,
        enabled: String,
    },
    #[error(
        "the client (id {client_id:?}) asked for the SASL mechanism {mechanism:?}; set its \
         sasl.mechanism to one of {enabled}, or change sasl.enabled.mechanisms"
    )]
    Mechanism { mechanism: String, client_id: String, enabled: String },
    #[error("the client sent {0} out of turn during SASL authentication")]
    OutOfTurn(&'static str),
    #[error("malformed request during SASL authentication: {0}")]
    Malformed(#[from] Malformed),
    #[error(
        "a SASL message of {length} bytes is outside the limit of {limit} (sasl.server.max.receive.size)"
    )]
    TooLarge { length: usize, limit: usize },
    #[error("large SASL messages have used up their share of highwater.memory.bytes")]
    Memory,
    #[error("the SASL settings of the listener have not been loaded")]
    NotLoaded,
    #[error("authentication failed")]
    Rejected,
    #[error(
        "the client did not re-authenticate before its SASL session expired; upgrade it, or raise \
         connections.max.reauth.ms"
    )]
    Expired,
}

/// Each kind is rate-limited separately in the log.
pub(crate) type LoginErrorKind = std::mem::Discriminant<LoginError>;
