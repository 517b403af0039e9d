//! The password-based encryption of keys and stores: PBES2 (RFC 8018), the older schemes of PKCS#12
//! (RFC 7292, appendices B and C), and the key protection of JKS.

use std::num::NonZeroU32;

use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use des::TdesEde3;
use rc2::Rc2;
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN};
use ring::pbkdf2;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::StoreError;
use crate::Secret;
use crate::der::{self, Reader};

/// Bounds the time of one key derivation to about a second. The tools use 2,048 to 600,000.
const ITERATIONS_MAX: u32 = 5_000_000;

/// Decrypts with a key and an initialization vector. Returns `None` if the padding is invalid.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Secret>;

/// Decrypts an encoded sequence under an `AlgorithmIdentifier`. Returns `None` if the password is
/// wrong.
pub(super) fn decrypt(
    (scheme, mut parameters): (String, Reader<'_>),
    encrypted: &[u8],
    password: &Secret,
) -> Result<Option<Secret>, StoreError> {
    let mut pkcs12 = |cipher: Cipher, key_len| -> Result<_, StoreError> {
        let derivation = Derivation::read(&mut parameters.sequence()?)?;
        let key = derivation.pkcs12(&SHA1, password, Purpose::Key, key_len);
        let iv = derivation.pkcs12(&SHA1, password, Purpose::Iv, 8);
        Ok(cipher(key.expose(), iv.expose(), encrypted))
    };
    let decrypted = match scheme.as_str() {
        "1.2.840.113549.1.12.1.3" => pkcs12(cbc::<TdesEde3>, 24)?,
        "1.2.840.113549.1.12.1.5" => pkcs12(cbc::<Rc2>, 16)?,
        "1.2.840.113549.1.12.1.6" => pkcs12(cbc::<Rc2>, 5)?,
        "1.2.840.113549.1.5.13" => pbes2(parameters.sequence()?, encrypted, password)?,
        "1.3.6.1.4.1.42.2.17.1.1" => jks(encrypted, password),
        _ => return Err(StoreError::Algorithm(scheme)),
    };
    // One wrong password in 256 yields valid padding.
    Ok(decrypted.filter(|decrypted| {
        let mut reader = Reader(decrypted.expose());
        reader.sequence().is_ok() && reader.is_empty()
    }))
}

fn pbes2(
    mut parameters: Reader<'_>,
    encrypted: &[u8],
    password: &Secret,
) -> Result<Option<Secret>, StoreError> {
    let (function, mut function_parameters) = parameters.identified()?;
    if function != "1.2.840.113549.1.5.12" {
        return Err(StoreError::Algorithm(function));
    }
    let mut fields = function_parameters.sequence()?;
    let Derivation { salt, iterations } = Derivation::read(&mut fields)?;
    let _key_len = fields.optional(der::INTEGER)?;
    let hmac = fields.optional(der::SEQUENCE)?.map(|hmac| Reader(hmac).oid()).transpose()?;
    let algorithm = match hmac.as_deref() {
        None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
        Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
        Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
        Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(other) => return Err(StoreError::Algorithm(other.to_owned())),
    };
    let (cipher, mut iv) = parameters.identified()?;
    let (cipher, key_len): (Cipher, usize) = match cipher.as_str() {
        "2.16.840.1.101.3.4.1.2" => (cbc::<Aes128>, 16),
        "2.16.840.1.101.3.4.1.22" => (cbc::<Aes192>, 24),
        "2.16.840.1.101.3.4.1.42" => (cbc::<Aes256>, 32),
        "1.2.840.113549.3.7" => (cbc::<TdesEde3>, 24),
        _ => return Err(StoreError::Algorithm(cipher)),
    };
    let mut key = Zeroizing::new(vec![0; key_len]);
    pbkdf2::derive(algorithm, iterations, salt, password.expose(), &mut key);
    Ok(cipher(&key, iv.read(der::OCTET_STRING)?, encrypted))
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], encrypted: &[u8]) -> Option<Secret> {
    let mut buffer = Zeroizing::new(encrypted.to_vec());
    let decryptor = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    Some(decryptor.decrypt_padded::<Pkcs7>(&mut buffer).ok()?.to_vec().into())
}

/// Java's `KeyProtector`: a salt, the key XORed with a chain of digests, and a digest of the key.
fn jks(encrypted: &[u8], password: &Secret) -> Option<Secret> {
    let (salt, rest) = encrypted.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (body, expected) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let password = password.to_utf16();
    let mut key = body.to_vec();
    let mut pad = hash(&SHA1, &[password.expose(), salt]);
    for block in key.chunks_mut(SHA1_OUTPUT_LEN) {
        block.iter_mut().zip(pad.as_ref()).for_each(|(byte, pad)| *byte ^= pad);
        pad = hash(&SHA1, &[password.expose(), pad.as_ref()]);
    }
    let key = Secret::from(key);
    let digest = hash(&SHA1, &[password.expose(), key.expose()]);
    bool::from(digest.as_ref().ct_eq(expected)).then_some(key)
}

pub(super) fn hash(algorithm: &'static digest::Algorithm, parts: &[&[u8]]) -> digest::Digest {
    let mut context = digest::Context::new(algorithm);
    parts.iter().for_each(|part| context.update(part));
    context.finish()
}

/// The parameters for deriving a key from a password.
pub(super) struct Derivation<'a> {
    salt: &'a [u8],
    iterations: NonZeroU32,
}

/// The diversifier of PKCS#12's key derivation.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

impl<'a> Derivation<'a> {
    pub(super) fn read(fields: &mut Reader<'a>) -> Result<Self, StoreError> {
        let salt = fields.read(der::OCTET_STRING)?;
        let count = if fields.is_empty() { 1 } else { fields.u32()? };
        match NonZeroU32::new(count) {
            Some(iterations) if count <= ITERATIONS_MAX => Ok(Self { salt, iterations }),
            _ => Err(StoreError::Iterations(count, ITERATIONS_MAX)),
        }
    }

    /// Derives `len` bytes as in appendix B.2 of RFC 7292.
    pub(super) fn pkcs12(
        &self,
        algorithm: &'static digest::Algorithm,
        password: &Secret,
        purpose: Purpose,
        len: usize,
    ) -> Secret {
        let block_len = algorithm.block_len();
        let password = Zeroizing::new([password.to_utf16().expose(), &[0, 0]].concat());
        let filled = [self.salt, &password]
            .map(|part| part.iter().copied().cycle().take(part.len().next_multiple_of(block_len)));
        let mut input = Zeroizing::new(filled.into_iter().flatten().collect::<Vec<u8>>());
        let mut output = Vec::with_capacity(len + algorithm.output_len());
        while output.len() < len {
            let mut digest = hash(algorithm, &[&vec![purpose as u8; block_len], &input]);
            for _ in 1..self.iterations.get() {
                digest = digest::digest(algorithm, digest.as_ref());
            }
            output.extend_from_slice(digest.as_ref());
            input.chunks_mut(block_len).for_each(|block| add_plus_one(block, digest.as_ref()));
        }
        output.truncate(len);
        output.into()
    }
}

/// Adds one and `pattern`, repeated to the length of `block`, as big-endian integers.
fn add_plus_one(block: &mut [u8], pattern: &[u8]) {
    let mut carry = 1;
    for (at, byte) in block.iter_mut().enumerate().rev() {
        let sum = u16::from(*byte) + u16::from(pattern[at % pattern.len()]) + u16::from(carry);
        [carry, *byte] = sum.to_be_bytes();
    }
}
