//! Checks a password against SCRAM credentials, for HTTP's Basic authentication.
//!
//! A check takes milliseconds and every request brings the password, so successes are cached. An
//! entry is a keyed hash of the password and the stored key: it stops matching as soon as the
//! credential is changed or deleted.

use std::collections::VecDeque;

use highwater_env::Random;
use parking_lot::Mutex;

use super::credential::{
    Credentials, ITERATIONS_MIN, ScramCredential, ScramMechanism, random_text,
};
use crate::Secret;
use crate::sasl::step::RejectionCause;

/// Beyond this many passwords, the oldest is forgotten.
const CACHED_MAX: usize = 1024;

/// The passwords that were recently found to be right.
#[derive(Debug)]
pub struct PasswordCache {
    key: Secret,
    /// Nobody can predict these without the key, so comparing them leaks nothing.
    fingerprints: Mutex<VecDeque<u128>>,
}

#[derive(Debug)]
pub struct PasswordCheck {
    password: Secret,
    credentials: Vec<(ScramMechanism, ScramCredential)>,
    /// The mechanism whose work is done for an unknown user, so that both take a similar time.
    decoy: ScramMechanism,
}

impl PasswordCache {
    pub fn new(random: &dyn Random) -> Self {
        Self { key: random_text(random).into(), fingerprints: Mutex::default() }
    }

    fn fingerprint(&self, credential: &ScramCredential, password: &Secret) -> u128 {
        let hmac = |key: &Secret, bytes: &Secret| {
            ScramMechanism::Sha256.hmac(key.expose(), bytes.expose())
        };
        let hash = hmac(&hmac(&self.key, &credential.stored_key), password);
        u128::from_be_bytes(*hash.expose().first_chunk().expect("a digest has at least 16 bytes"))
    }

    fn insert(&self, fingerprint: u128) {
        let mut fingerprints = self.fingerprints.lock();
        fingerprints.truncate(CACHED_MAX - 1);
        fingerprints.push_front(fingerprint);
    }
}

impl PasswordCheck {
    /// Returns `None` if there are no `mechanisms`.
    pub fn new(
        stored: impl Credentials,
        mechanisms: &[ScramMechanism],
        user: &str,
        password: Secret,
    ) -> Option<Self> {
        let credentials = mechanisms
            .iter()
            .filter_map(|mechanism| Some((*mechanism, stored.find(user, *mechanism)?)));
        Some(Self { decoy: *mechanisms.first()?, credentials: credentials.collect(), password })
    }

    /// The mechanism to name in the audit log.
    pub fn mechanism(&self) -> ScramMechanism {
        self.credentials.first().map_or(self.decoy, |(mechanism, _)| *mechanism)
    }

    pub fn is_cached(&self, cache: &PasswordCache) -> bool {
        self.credentials.iter().any(|(_, credential)| {
            let fingerprint = cache.fingerprint(credential, &self.password);
            cache.fingerprints.lock().contains(&fingerprint)
        })
    }

    /// Takes milliseconds, unless the password is cached.
    pub fn verify(&self, cache: &PasswordCache) -> Result<(), RejectionCause> {
        if self.is_cached(cache) {
            return Ok(());
        }
        let password = self.password.expose();
        if self.credentials.is_empty() {
            std::hint::black_box(self.decoy.salt_password(password, b"decoy", ITERATIONS_MIN));
            return Err(RejectionCause::UnknownUser);
        }
        let found = self.credentials.iter().find(|(mechanism, credential)| {
            let ScramCredential { salt, iterations, stored_key, .. } = credential;
            let salted = mechanism.salt_password(password, salt, *iterations);
            mechanism.credential(salt, salted.expose(), *iterations).stored_key == *stored_key
        });
        let (_, credential) = found.ok_or(RejectionCause::WrongPassword)?;
        cache.insert(cache.fingerprint(credential, &self.password));
        Ok(())
    }
}
