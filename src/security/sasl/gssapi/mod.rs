//! GSSAPI (RFC 4752) with Kerberos V5.
//!
//! Only `library` needs the Cargo feature `gssapi` and the system's Kerberos library. The broker
//! only accepts tickets, so it needs its keytab but never contacts a KDC.

mod acceptor;
mod exchange;
#[cfg(feature = "gssapi")]
mod library;
mod names;
mod settings;

pub(super) use self::exchange::GssapiExchange;
pub(super) use self::settings::load;

/// Whether this binary supports the mechanism.
pub(super) const IS_BUILT_IN: bool = cfg!(feature = "gssapi");

/// What to do if it does not.
pub(super) const HOW_TO_BUILD: &str =
    "GSSAPI needs a binary built with `cargo build --release --features gssapi`";

#[cfg(test)]
mod tests;
