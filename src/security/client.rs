//! How a client secures its connections.

use super::InvalidSetting;
use super::client_properties::ClientProperties;
use super::sasl::Login;
use super::tls::ClientTls;

/// The TLS configuration and the login of a client. The default is plaintext.
#[derive(Clone, Debug, Default)]
pub struct ClientSecurity {
    pub tls: Option<ClientTls>,
    pub login: Option<Login>,
}

impl ClientSecurity {
    /// Reads the stores and credentials. Blocks.
    pub fn load(mut properties: ClientProperties) -> Result<Self, InvalidSetting> {
        let protocol = properties.protocol()?;
        if protocol.uses_tls() {
            properties.read_pem_files()?;
        }
        Ok(Self {
            tls: protocol.uses_tls().then(|| ClientTls::load(&properties)).transpose()?,
            login: protocol.uses_sasl().then(|| Login::load(&properties)).transpose()?,
        })
    }
}
