//! What the broker stores for a SCRAM user, and how it is derived.

use std::num::NonZeroU32;

use highwater_env::Random;
use ring::{digest, hmac, pbkdf2};

use crate::Secret;
use crate::sasl::delegation::DelegationToken;

/// Kafka's default, and its lower limit.
pub(super) const ITERATIONS_MIN: i32 = 4096;
/// Kafka's upper limit. It also bounds the work that a server can demand of a client.
pub(super) const ITERATIONS_MAX: i32 = 16_384;

/// The limit on a new name or salt, which keeps the messages of a login within their own limit.
const FIELD_BYTES_MAX: usize = 1024;

/// The numbers are Kafka's, in requests and in metadata records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScramMechanism {
    Sha256 = 1,
    Sha512 = 2,
}

/// Enough to verify a client's proof, but not to create one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Secret,
    pub server_key: Secret,
    pub iterations: i32,
}

/// A credential with its key. A user has at most one for each mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramUser {
    pub name: String,
    pub mechanism: ScramMechanism,
    pub credential: ScramCredential,
}

pub trait Credentials {
    fn find(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential>;

    /// Returns a delegation token and its password, even if it has expired.
    fn find_token(&self, _id: &str) -> Option<(DelegationToken, Secret)> {
        None
    }
}

/// A credential that cannot be created. The messages are Kafka's where it has the same rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCredential {
    #[error("Username must not be empty")]
    EmptyName,
    #[error("Username must have at most {FIELD_BYTES_MAX} bytes and no NUL character")]
    UnusableName,
    #[error("Unknown SCRAM mechanism")]
    UnknownMechanism,
    #[error("Too few iterations")]
    TooFewIterations,
    #[error("Too many iterations")]
    TooManyIterations,
    #[error("Salt must have between 1 and {FIELD_BYTES_MAX} bytes")]
    Salt,
    #[error("Password must not be empty")]
    EmptyPassword,
}

impl ScramMechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    pub fn from_number(number: i8) -> Result<Self, InvalidCredential> {
        let found = Self::ALL.into_iter().find(|mechanism| *mechanism as i8 == number);
        found.ok_or(InvalidCredential::UnknownMechanism)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    pub(super) fn hash(self, bytes: &[u8]) -> Secret {
        digest::digest(self.algorithm().digest_algorithm(), bytes).as_ref().to_vec().into()
    }

    pub(super) fn hmac(self, key: &[u8], bytes: &[u8]) -> Secret {
        hmac::sign(&hmac::Key::new(self.algorithm(), key), bytes).as_ref().to_vec().into()
    }

    /// The RFC's `Hi`. Takes milliseconds.
    pub(super) fn salt_password(self, password: &[u8], salt: &[u8], iterations: i32) -> Secret {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = iterations.clamp(1, ITERATIONS_MAX).unsigned_abs();
        let iterations = NonZeroU32::new(iterations).expect("clamped to at least 1");
        let mut salted = vec![0; self.algorithm().digest_algorithm().output_len()];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted.into()
    }

    pub(super) fn credential(
        self,
        salt: &[u8],
        salted_password: &[u8],
        iterations: i32,
    ) -> ScramCredential {
        ScramCredential {
            salt: salt.to_vec(),
            stored_key: self.hash(self.hmac(salted_password, b"Client Key").expose()),
            server_key: self.hmac(salted_password, b"Server Key"),
            iterations,
        }
    }

    fn algorithm(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

impl ScramUser {
    /// Validates a new credential in Kafka's order, and derives its keys.
    pub fn new(
        name: &str,
        mechanism: i8,
        salt: &[u8],
        salted_password: &[u8],
        iterations: i32,
    ) -> Result<Self, InvalidCredential> {
        let mechanism = Self::validate_key(name, mechanism)?;
        let checks = [
            (iterations < ITERATIONS_MIN, InvalidCredential::TooFewIterations),
            (iterations > ITERATIONS_MAX, InvalidCredential::TooManyIterations),
            (name.len() > FIELD_BYTES_MAX || name.contains('\0'), InvalidCredential::UnusableName),
            (salt.is_empty() || salt.len() > FIELD_BYTES_MAX, InvalidCredential::Salt),
            (salted_password.is_empty(), InvalidCredential::EmptyPassword),
        ];
        if let Some((_, error)) = checks.into_iter().find(|(has_failed, _)| *has_failed) {
            return Err(error);
        }
        let credential = mechanism.credential(salt, salted_password, iterations);
        Ok(Self { name: name.to_owned(), mechanism, credential })
    }

    /// Validates what identifies a credential.
    pub fn validate_key(name: &str, mechanism: i8) -> Result<ScramMechanism, InvalidCredential> {
        if name.is_empty() {
            return Err(InvalidCredential::EmptyName);
        }
        ScramMechanism::from_number(mechanism)
    }
}

/// The proof from the client's key and signature, or the key from the proof and the signature.
pub(super) fn xor(bytes: &[u8], signature: &Secret) -> Vec<u8> {
    bytes.iter().zip(signature.expose()).map(|(a, b)| a ^ b).collect()
}

/// Formats 130 random bits as a number in base 36, which is the form of Kafka's salts and nonces
/// (`ScramFormatter.secureRandomString`). The number is big-endian, and its top 6 bits are ignored.
pub(super) fn printable(mut number: [u8; 17]) -> String {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    number[0] &= 0b11;
    let mut digits = Vec::new();
    while number != [0; 17] || digits.is_empty() {
        let mut remainder = 0;
        for byte in &mut number {
            let dividend = remainder << 8 | usize::from(*byte);
            *byte = u8::try_from(dividend / 36).expect("the remainder is below 36");
            remainder = dividend % 36;
        }
        digits.push(char::from(DIGITS[remainder]));
    }
    digits.into_iter().rev().collect()
}

pub(super) fn random_text(random: &dyn Random) -> String {
    let words = [(); 3].map(|()| random.next_u64().to_be_bytes());
    printable(*words.as_flattened().first_chunk().expect("three words have 24 bytes"))
}
