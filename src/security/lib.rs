//! Who a client is, how it proves it and what it may do: principals, secrets, key and trust stores,
//! the TLS and SASL configuration of listeners, ACLs and quotas. Sockets are the front ends'
//! concern.
//!
//! All cryptography is `ring`'s, except for the block ciphers that decrypt key stores. Nothing here
//! runs unless a listener is secured or an authorizer is configured.

#![deny(unsafe_code)]

pub mod acl;
pub mod audit;
mod client;
mod client_properties;
mod der;
pub mod http_client;
mod java_regex;
mod principal;
pub mod quota;
pub mod sasl;
mod secret;
mod settings;
pub(crate) mod stores;
#[cfg(test)]
mod test_fixtures;
pub mod tls;
pub mod usable;
mod x509;

pub use self::client::ClientSecurity;
pub use self::client_properties::{ClientProperties, read_secret};
pub use self::principal::Principal;
pub use self::secret::Secret;
pub use self::settings::{InvalidSetting, ListenerSettings, Lookup};
