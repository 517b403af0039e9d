//! Verifies the signatures of certificates that Java accepts and `ring` does not: ECDSA with
//! SHA-512, and RSA-PSS with the longest salt, which is the default of OpenSSL 3.0.

use std::sync::LazyLock;

use rsa::sha2::digest::FixedOutputReset;
use rsa::sha2::{Digest, Sha256, Sha384, Sha512};
use rsa::signature::Verifier;
use rsa::signature::hazmat::PrehashVerifier;
use rsa::{BoxedUint, PublicKey, pss};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

use crate::der::{self, INTEGER, Malformed, Reader, SEQUENCE};

/// The sizes of RSA keys in bits. The longest salt, and thus the identifier, depends on the size.
const RSA_KEY_BITS: [u16; 3] = [2_048, 3_072, 4_096];

/// Takes the public key, the message and the signature.
type Verify = Box<dyn Fn(&[u8], &[u8], &[u8]) -> Option<()> + Send + Sync>;

struct Algorithm {
    public_key_id: AlgorithmIdentifier,
    signature_id: AlgorithmIdentifier,
    verify: Verify,
}

static ALGORITHMS: LazyLock<Vec<Algorithm>> = LazyLock::new(|| {
    let ecdsa = |public_key_id, verify| Algorithm {
        public_key_id,
        signature_id: alg_id::ECDSA_SHA512,
        verify,
    };
    let mut all = vec![
        ecdsa(alg_id::ECDSA_P256, Box::new(verify_p256)),
        ecdsa(alg_id::ECDSA_P384, Box::new(verify_p384)),
    ];
    for key_bits in RSA_KEY_BITS {
        all.push(pss_with_longest_salt::<Sha256>(alg_id::RSA_PSS_SHA256, key_bits));
        all.push(pss_with_longest_salt::<Sha384>(alg_id::RSA_PSS_SHA384, key_bits));
        all.push(pss_with_longest_salt::<Sha512>(alg_id::RSA_PSS_SHA512, key_bits));
    }
    all
});

pub(super) fn further_algorithms<'a>()
-> impl Iterator<Item = &'a dyn SignatureVerificationAlgorithm> {
    ALGORITHMS.iter().map(|algorithm| algorithm as _)
}

fn verify_p256(public_key: &[u8], message: &[u8], signature: &[u8]) -> Option<()> {
    let key = p256::ecdsa::VerifyingKey::from_sec1_bytes(public_key).ok()?;
    let signature = p256::ecdsa::Signature::from_der(signature).ok()?;
    key.verify_prehash(&Sha512::digest(message), &signature).ok()
}

fn verify_p384(public_key: &[u8], message: &[u8], signature: &[u8]) -> Option<()> {
    let key = p384::ecdsa::VerifyingKey::from_sec1_bytes(public_key).ok()?;
    let signature = p384::ecdsa::Signature::from_der(signature).ok()?;
    key.verify_prehash(&Sha512::digest(message), &signature).ok()
}

/// `usual_id` is that for a salt of the digest's length. RFC 8017, section 9.1.1, bounds the salt.
fn pss_with_longest_salt<D: Digest + FixedOutputReset>(
    usual_id: AlgorithmIdentifier,
    key_bits: u16,
) -> Algorithm {
    let salt_bytes = key_bits / 8 - <D as Digest>::output_size() as u16 - 2;
    let verify = move |public_key: &[u8], message: &[u8], signature: &[u8]| {
        let key = rsa_public_key(public_key)?;
        let key = pss::VerifyingKey::<D>::new_with_salt_len(key, salt_bytes.into());
        key.verify(message, &pss::Signature::try_from(signature).ok()?).ok()
    };
    let id = with_salt(&usual_id, salt_bytes).expect("the identifier is a constant");
    Algorithm {
        public_key_id: alg_id::RSA_ENCRYPTION,
        // An identifier must borrow static bytes. It is built once, for `ALGORITHMS`.
        signature_id: AlgorithmIdentifier::from_slice(id.leak()),
        verify: Box::new(verify),
    }
}

/// Replaces the last of the `RSASSA-PSS-params` (RFC 4055) by a length that takes two bytes.
fn with_salt(id: &[u8], salt_bytes: u16) -> Result<Vec<u8>, Malformed> {
    let mut id = Reader(id);
    let oid = id.element()?.encoded;
    let mut parameters = id.sequence()?;
    let digest = parameters.element()?.encoded;
    let mask = parameters.element()?.encoded;
    let salt = der::encode(INTEGER, &[&salt_bytes.to_be_bytes()]);
    let salt = der::encode(der::explicit(2), &[&salt]);
    Ok([oid, &der::encode(SEQUENCE, &[digest, mask, &salt])].concat())
}

/// Reads an `RSAPublicKey` (RFC 8017, appendix A.1.1).
fn rsa_public_key(encoded: &[u8]) -> Option<PublicKey> {
    let mut fields = Reader(encoded).sequence().ok()?;
    let mut integer = || {
        let bytes = fields.read(INTEGER).ok()?;
        Some(BoxedUint::from_be_slice_vartime(bytes.strip_prefix(&[0]).unwrap_or(bytes)))
    };
    PublicKey::new(integer()?, integer()?).ok()
}

impl SignatureVerificationAlgorithm for Algorithm {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        (self.verify)(public_key, message, signature).ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.public_key_id
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature_id
    }
}

impl std::fmt::Debug for Algorithm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.signature_alg_id().fmt(f)
    }
}
