//! The client's side of SCRAM: the login, and the salting of a new password.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_env::Random;

use super::credential::{
    ITERATIONS_MAX, ITERATIONS_MIN, InvalidCredential, ScramMechanism, ScramUser, random_text, xor,
};
use crate::Secret;

/// The GS2 header `n,,` in Base64.
const CHANNEL_BINDING: &str = "biws";

/// A password in the form that AlterUserScramCredentials carries.
#[derive(Clone, Debug)]
pub struct SaltedPassword {
    pub mechanism: ScramMechanism,
    pub iterations: i32,
    pub salt: String,
    pub salted: Secret,
}

/// A login whose first message has been sent.
#[derive(Debug)]
pub(in crate::sasl) struct ScramLogin {
    mechanism: ScramMechanism,
    nonce: String,
    /// The first message without its header.
    first_bare: String,
}

/// The signature with which the server proves that it knows the user's credential.
#[derive(Debug)]
pub(in crate::sasl) struct ServerSignature(Secret);

impl SaltedPassword {
    pub const DEFAULT_ITERATIONS: i32 = ITERATIONS_MIN;

    /// Takes milliseconds. Iterations outside Kafka's limits are rejected by whoever stores it.
    pub fn new(
        mechanism: ScramMechanism,
        password: &Secret,
        iterations: i32,
        random: &dyn Random,
    ) -> Self {
        let salt = random_text(random);
        let salted = mechanism.salt_password(password.expose(), salt.as_bytes(), iterations);
        Self { mechanism, iterations, salt, salted }
    }

    /// Derives what the broker stores.
    pub fn for_user(&self, name: &str) -> Result<ScramUser, InvalidCredential> {
        let salt = self.salt.as_bytes();
        let salted = self.salted.expose();
        ScramUser::new(name, self.mechanism as i8, salt, salted, self.iterations)
    }
}

impl ScramLogin {
    /// `extensions` is empty or starts with a comma.
    pub(in crate::sasl) fn new(
        mechanism: ScramMechanism,
        user: &str,
        extensions: &str,
        random: &dyn Random,
    ) -> Self {
        Self::with_nonce(mechanism, user, extensions, random_text(random))
    }

    fn with_nonce(mechanism: ScramMechanism, user: &str, extensions: &str, nonce: String) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Self { mechanism, first_bare: format!("n={user},r={nonce}{extensions}"), nonce }
    }

    pub(in crate::sasl) fn first_message(&self) -> String {
        format!("n,,{}", self.first_bare)
    }

    /// Returns the final message for the server's first.
    pub(in crate::sasl) fn prove(
        &self,
        password: &Secret,
        challenge: &[u8],
    ) -> Result<(String, ServerSignature), &'static str> {
        const MALFORMED: &str = "the broker's SCRAM challenge is malformed";
        let challenge = str::from_utf8(challenge).map_err(|_| MALFORMED)?;
        let mut fields = challenge.split(',');
        let mut field =
            |key: &str| fields.next().and_then(|field| field.strip_prefix(key)).ok_or(MALFORMED);
        let nonce = field("r=")?;
        let salt = field("s=")?;
        let iterations = field("i=")?;
        let salt = STANDARD.decode(salt).map_err(|_| MALFORMED)?;
        let iterations = iterations.parse().map_err(|_| MALFORMED)?;
        if nonce.strip_prefix(self.nonce.as_str()).is_none_or(str::is_empty) {
            return Err("the broker's SCRAM nonce does not extend the client's");
        }
        // With few iterations, an impostor could cheaply guess the password from the proof.
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
            return Err("the broker's SCRAM iteration count is not between 4096 and 16384");
        }
        let mechanism = self.mechanism;
        let salted = mechanism.salt_password(password.expose(), &salt, iterations);
        let without_proof = format!("c={CHANNEL_BINDING},r={nonce}");
        let signed = format!("{},{challenge},{without_proof}", self.first_bare);
        let sign = |key: &Secret| mechanism.hmac(key.expose(), signed.as_bytes());
        let client_key = mechanism.hmac(salted.expose(), b"Client Key");
        let signature = sign(&mechanism.hash(client_key.expose()));
        let proof = STANDARD.encode(xor(client_key.expose(), &signature));
        let expected = ServerSignature(sign(&mechanism.hmac(salted.expose(), b"Server Key")));
        Ok((format!("{without_proof},p={proof}"), expected))
    }
}

impl ServerSignature {
    pub(in crate::sasl) fn verify(&self, message: &[u8]) -> Result<(), &'static str> {
        let first = message.split(|byte| *byte == b',').next().unwrap_or_default();
        let signature = first.strip_prefix(b"v=").and_then(|text| STANDARD.decode(text).ok());
        match signature.is_some_and(|signature| Secret::from(signature) == self.0) {
            true => Ok(()),
            false => Err("the broker did not prove that it knows this user's SCRAM credential"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    fn prove(challenge: &str) -> Result<(String, ServerSignature), &'static str> {
        let login = ScramLogin::with_nonce(ScramMechanism::Sha256, "user", "", NONCE[..20].into());
        assert_eq!(login.first_message(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        login.prove(&"pencil".to_owned().into(), challenge.as_bytes())
    }

    #[test]
    fn the_exchange_of_rfc_7677_succeeds_only_with_the_servers_signature() {
        let (message, server) =
            prove(&format!("r={NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")).unwrap();
        let proof = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(message, format!("c=biws,r={NONCE},p={proof}"));
        assert_eq!(server.verify(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(()));
        for forged in ["v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", "v=", "e=other-error", ""]
        {
            assert!(server.verify(forged.as_bytes()).is_err(), "{forged}");
        }
    }

    #[test]
    fn a_foreign_nonce_and_unsafe_iteration_counts_get_no_proof() {
        for (nonce, iterations) in
            [("other", 4096), (&NONCE[..20], 4096), (NONCE, 1), (NONCE, 1 << 30)]
        {
            assert!(prove(&format!("r={nonce},s=c2FsdA==,i={iterations}")).is_err());
        }
    }

    proptest! {
        #[test]
        fn a_malformed_challenge_is_an_error(challenge in "(r=|s=|i=|,|rOprNGfwEbeRWgbNEkqO|-1|é|=){0,9}") {
            prop_assert!(prove(&challenge).is_err());
        }
    }
}
