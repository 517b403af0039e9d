//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): the client presents a JSON Web Token.
//!
//! A JWKS URL always means that signatures are verified. Unsigned tokens, which Kafka accepts
//! unless a handler class is named, need a setting that says so.

mod exchange;
mod jwks;
mod jwt;
mod key_source;
mod settings;

pub(crate) use self::exchange::OAuthExchange;
pub(crate) use self::key_source::KeySource;
pub(super) use self::settings::load;

#[cfg(test)]
mod tests;
