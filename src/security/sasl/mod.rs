//! The server's side of SASL: the mechanisms, and their configuration per listener.
//!
//! A mechanism is a state machine without I/O: an [`Exchange`] takes the client's token and returns
//! the next [`Step`]. The front end carries the tokens. Kafka departs from the RFCs in ways that
//! clients depend on (no SASLprep, extensions, librdkafka's nonce), so no library is used.

mod client;
mod delegation;
mod exchange;
mod gssapi;
mod jaas;
mod listeners;
mod login_modules;
mod oauth;
mod plain;
pub mod scram;
mod step;

pub use self::client::Login;
pub use self::delegation::{DelegationToken, HmacDigest, TokenKey};
pub use self::exchange::{Exchange, Mechanism};
pub use self::listeners::{SaslListener, SaslListeners};
pub use self::login_modules::has_server_section;
pub use self::step::{Context, INVALID_TOKEN, Rejection, RejectionCause, Step, StoredCredential};
