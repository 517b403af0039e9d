//! The TLS configuration of listeners: certificates, client authentication, principals and reloads.

mod client;
mod client_auth;
mod context;
mod listeners;
mod principal_mapping;
mod signatures;
mod trust;

pub use self::client::ClientTls;
pub use self::client_auth::RejectedCertificate;
pub use self::context::UnmappedCertificate;
pub use self::listeners::{Prepared, TlsListener, TlsListeners};
pub use crate::stores::{NO_SYSTEM_AUTHORITIES, system_authorities};
