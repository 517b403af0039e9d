//! The certificate authorities that the operating system trusts.

use std::path::Path;

use highwater_env as env;
use rustls::pki_types::CertificateDer;

use super::STORE_BYTES_MAX;

/// Reads those in `SSL_CERT_FILE` and `SSL_CERT_DIR`, or else the system's. Blocks.
pub fn system_authorities() -> Vec<CertificateDer<'static>> {
    // The library would wait for a pipe, and read a file of any size.
    let is_unreadable =
        |path: String| env::read_regular_file(Path::new(&path), STORE_BYTES_MAX).is_err();
    if env::variable("SSL_CERT_FILE").is_some_and(is_unreadable) {
        return Vec::new();
    }
    rustls_native_certs::load_native_certs().certs
}
