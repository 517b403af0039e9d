//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677, KIP-84).
//!
//! As in Kafka there is no channel binding and no SASLprep: names and passwords are their UTF-8.

mod client;
mod credential;
pub mod password;
mod server;
mod user_spec;

pub use self::client::SaltedPassword;
pub(super) use self::client::{ScramLogin, ServerSignature};
pub use self::credential::{
    Credentials, InvalidCredential, ScramCredential, ScramMechanism, ScramUser,
};
pub(crate) use self::server::ScramExchange;
pub use self::user_spec::{parse_user, parse_users, write_credential, write_user};

#[cfg(test)]
mod tests;
