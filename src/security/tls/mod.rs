//! The TLS configuration of listeners: certificates, client authentication, principals and reloads.

mod client;
mod client_auth;
mod context;
mod listeners;
mod principal_mapping;
mod protocols;
mod trust;

pub(crate) use self::client::ClientTls;
pub(crate) use self::client_auth::RejectedCertificate;
pub(crate) use self::context::UnmappedCertificate;
pub(crate) use self::listeners::{Prepared, TlsListener, TlsListeners};
