//! The certificate authorities that the operating system trusts.

use std::path::Path;

use highwater_env as env;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::STORE_BYTES_MAX;

/// Where Linux distributions and macOS keep the public certificate authorities.
const BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Reads the bundle in `SSL_CERT_FILE`, or else the system's; `None` if there is none. Blocks.
pub(crate) fn system_authorities() -> Option<Vec<CertificateDer<'static>>> {
    let read = |path: &str| env::read_regular_file(Path::new(path), STORE_BYTES_MAX).ok();
    let bundle = match env::variable("SSL_CERT_FILE") {
        Some(path) => read(&path)?,
        None => BUNDLES.into_iter().find_map(read)?,
    };
    Some(CertificateDer::pem_slice_iter(&bundle).flatten().collect())
}
