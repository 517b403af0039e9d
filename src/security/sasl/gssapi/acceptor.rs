//! What the mechanism needs from a GSS-API library (RFC 2743). Errors are the library's text.

use std::fmt::Debug;

/// The broker's keys.
pub(super) trait Acceptor: Debug + Send + Sync {
    /// The realm for the rule `DEFAULT`, from `krb5.conf`.
    fn default_realm(&self) -> Option<String>;

    fn new_context(&self) -> Box<dyn SecurityContext>;
}

/// The security context of one login.
pub(super) trait SecurityContext: Debug + Send + Sync {
    /// `GSS_Accept_sec_context`. Blocks: it reads the keytab and writes the replay cache.
    fn accept(&mut self, token: &[u8]) -> Result<Accepted, String>;

    /// `GSS_Wrap`, with integrity only.
    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String>;

    /// `GSS_Unwrap`.
    fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, String>;
}

#[derive(Debug)]
pub(super) struct Accepted {
    /// Empty if there is nothing to send.
    pub(super) token: Vec<u8>,
    /// The client's Kerberos principal, once the context is established.
    pub(super) client: Option<String>,
}

/// The keys of the keytab that the broker accepts tickets for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ServiceName {
    /// Those of one principal, such as `kafka/broker1.example.com@EXAMPLE.COM`.
    Principal(String),
    /// Those of a service, such as `kafka`, on any host.
    Service(String),
}
