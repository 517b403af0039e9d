//! Java's JKS format (`sun.security.provider.JavaKeyStore`). Integers are big-endian.
//!
//! ```text
//! store:       magic u32, version u32, count u32, entries, digest [20]
//! entry:       tag u32, alias text, creation time u64, then
//!              tag 1: key bytes, count u32, certificates; tag 2: certificate
//! certificate: type text (since version 2), bytes
//! text:        length u16, UTF-8;  bytes: length u32, content
//! digest:      SHA-1 of the password in UTF-16, a fixed phrase, and everything before the digest
//! ```

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::CertificateDer;
use subtle::ConstantTimeEq;

use super::encryption::hash;
use super::{Contents, KeyEncoding, KeyEntry, StoreError};
use crate::Secret;

const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;

/// Parses a store. As in Java, its digest is checked only if there is a password.
pub(super) fn parse(bytes: &[u8], password: Option<&Secret>) -> Result<Contents, StoreError> {
    let (body, digest) =
        bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(StoreError::Malformed)?;
    if let Some(password) = password.map(Secret::to_utf16) {
        let parts = [password.expose(), b"Mighty Aphrodite", body];
        if !bool::from(hash(&SHA1_FOR_LEGACY_USE_ONLY, &parts).as_ref().ct_eq(digest)) {
            return Err(StoreError::StorePassword);
        }
    }
    let mut input = Input(body);
    let (_magic, version @ (1 | 2)) = (input.u32()?, input.u32()?) else {
        return Err(StoreError::Malformed);
    };
    let mut contents = Contents::default();
    for _ in 0..input.u32()? {
        let tag = input.u32()?;
        let _alias = input.text()?;
        let _created = input.array::<8>()?;
        match tag {
            PRIVATE_KEY => {
                let key = input.bytes()?.to_vec().into();
                let chain = (0..input.u32()?).map(|_| input.certificate(version));
                let chain = chain.collect::<Result<_, _>>()?;
                contents.keys.push(KeyEntry { encoding: KeyEncoding::EncryptedPkcs8, key, chain });
            }
            TRUSTED_CERTIFICATE => contents.certificates.push(input.certificate(version)?),
            _ => return Err(StoreError::Malformed),
        }
    }
    Ok(contents)
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], StoreError> {
        self.0.split_off(..len).ok_or(StoreError::Malformed)
    }

    fn array<const LEN: usize>(&mut self) -> Result<[u8; LEN], StoreError> {
        self.take(LEN)?.try_into().map_err(|_| StoreError::Malformed)
    }

    fn u32(&mut self) -> Result<u32, StoreError> {
        self.array().map(u32::from_be_bytes)
    }

    fn text(&mut self) -> Result<&'a [u8], StoreError> {
        let len = u16::from_be_bytes(self.array()?);
        self.take(len.into())
    }

    fn bytes(&mut self) -> Result<&'a [u8], StoreError> {
        let len = self.u32()?;
        self.take(len as usize)
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, StoreError> {
        if version == 2 && self.text()? != b"X.509" {
            return Err(StoreError::Malformed);
        }
        Ok(self.bytes()?.to_vec().into())
    }
}
