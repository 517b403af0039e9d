//! SASL on a connection (Kafka's `SaslServerAuthenticator`).
//!
//! Every request of a SASL listener passes the connection's [`Gate`], which decides what may be
//! sent in each state and runs the exchanges. `network::login` feeds it until the first login has
//! succeeded. Re-authentication takes place among the ordinary requests, so its responses keep
//! their place behind those that are still owed.

mod blocking_step;
mod error;
mod gate;
mod messages;

pub(super) use self::error::{LoginError, LoginErrorKind};
pub(super) use self::gate::{Gate, GatedRequest, Reply};
