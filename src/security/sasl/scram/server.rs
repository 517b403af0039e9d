//! The server's two steps, and the client's messages that they parse (RFC 5802, section 7).
//!
//! ```text
//! first   n,[a=NAME],n=NAME,r=NONCE[,KEY=VALUE...]
//! final   c=BASE64,r=NONCE[,KEY=VALUE...],p=BASE64
//! ```
//!
//! An unknown user gets a decoy salt and fails at the proof, like a wrong password. Kafka fails at
//! the first message, which tells anyone who can reach the port which users exist.
//!
//! With `tokenauth=true` the user is the id of a delegation token. Its keys are derived for each
//! login, with the decoy's salt, so that nothing has to be stored or kept in step with the tokens.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::credential::{
    Credentials, ITERATIONS_MIN, ScramCredential, ScramMechanism, printable, random_text, xor,
};
use crate::sasl::step::RejectionCause::{self, Malformed};
use crate::sasl::step::{Context, Rejection, Step, StoredCredential};
use crate::{Principal, Secret};

#[derive(Clone, Debug)]
pub struct ScramExchange {
    mechanism: ScramMechanism,
    /// `None` until the client's first message.
    challenge: Option<Challenge>,
    /// The keys of the delegation token that the client has named, or a decoy.
    token_credential: Option<ScramCredential>,
    /// Set when the client has proved that it has this credential.
    proven: Option<StoredCredential>,
}

/// What the final message is checked against.
#[derive(Clone, Debug)]
struct Challenge {
    user: String,
    header: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// Both first messages, which begin the signed text.
    transcript: String,
}

impl ScramExchange {
    pub(crate) fn new(mechanism: ScramMechanism) -> Self {
        Self { mechanism, challenge: None, token_credential: None, proven: None }
    }

    pub(crate) fn mechanism(&self) -> ScramMechanism {
        self.mechanism
    }

    pub(crate) fn proven(&self) -> Option<&StoredCredential> {
        self.proven.as_ref()
    }

    /// Deriving the keys of a delegation token takes milliseconds.
    pub(crate) fn may_block(&self, token: &[u8]) -> bool {
        self.challenge.is_none() && ClientFirst::parse(token).is_ok_and(|first| first.is_token)
    }

    pub(crate) fn step(
        &mut self,
        token: &[u8],
        context: &Context<'_, impl Credentials>,
    ) -> Result<Step, Rejection> {
        match self.challenge.take() {
            None => self.challenge(token, &random_text(context.random), context),
            Some(challenge) => {
                let verified = self.verify(&challenge, token, context);
                let step = verified.map_err(|cause| cause.of(&challenge.user))?;
                self.proven = Some(match self.token_credential {
                    Some(_) => StoredCredential::Token(challenge.user),
                    None => StoredCredential::User(challenge.user),
                });
                Ok(step)
            }
        }
    }

    pub(super) fn challenge(
        &mut self,
        token: &[u8],
        server_nonce: &str,
        context: &Context<'_, impl Credentials>,
    ) -> Result<Step, Rejection> {
        let first = ClientFirst::parse(token)?;
        if first.authorization_id.is_some_and(|id| id != first.user) {
            return Err(RejectionCause::AuthorizationId.of(&first.user));
        }
        self.token_credential =
            first.is_token.then(|| self.derive_token_credential(&first.user, context));
        let ScramCredential { salt, iterations, .. } = self
            .token_credential
            .clone()
            .unwrap_or_else(|| self.credential(&first.user, context).0);
        let nonce = format!("{}{server_nonce}", first.nonce);
        let response = format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt));
        self.challenge = Some(Challenge {
            user: first.user,
            header: first.header.to_owned(),
            client_nonce: first.nonce.to_owned(),
            nonce,
            transcript: format!("{},{response}", first.bare),
        });
        Ok(Step::Challenge(response.into_bytes()))
    }

    /// The user or token is looked up again, so that a stalled login does not outlive it.
    fn verify(
        &self,
        challenge: &Challenge,
        token: &[u8],
        context: &Context<'_, impl Credentials>,
    ) -> Result<Step, RejectionCause> {
        let last = ClientFinal::parse(token)?;
        challenge.check_echo(&last)?;
        if let Some(credential) = &self.token_credential {
            let proven = self.check_proof(challenge, &last, credential);
            let found = context.credentials.find_token(&challenge.user);
            let (delegation, _) = found.ok_or(RejectionCause::UnknownDelegationToken)?;
            let token = proven?;
            let left = delegation.time_left(context.now);
            let valid_for = Some(left.ok_or(RejectionCause::ExpiredDelegationToken)?);
            return Ok(Step::Authenticated { token, principal: delegation.owner, valid_for });
        }
        let (credential, exists) = self.credential(&challenge.user, context);
        let proven = self.check_proof(challenge, &last, &credential);
        if !exists {
            return Err(RejectionCause::UnknownUser);
        }
        let principal = Principal::user(challenge.user.clone());
        Ok(Step::Authenticated { token: proven?, principal, valid_for: None })
    }

    /// Returns the server's final message.
    fn check_proof(
        &self,
        challenge: &Challenge,
        last: &ClientFinal<'_>,
        credential: &ScramCredential,
    ) -> Result<Vec<u8>, RejectionCause> {
        let signed = format!("{},{}", challenge.transcript, last.without_proof);
        let sign = |key: &Secret| self.mechanism.hmac(key.expose(), signed.as_bytes());
        let signature = sign(&credential.stored_key);
        let client_key = Secret::from(xor(&last.proof, &signature));
        let is_proven = self.mechanism.hash(client_key.expose()) == credential.stored_key;
        if !is_proven || last.proof.len() != signature.expose().len() {
            return Err(RejectionCause::WrongPassword);
        }
        Ok(format!("v={}", STANDARD.encode(sign(&credential.server_key).expose())).into_bytes())
    }

    /// Returns the user's credential or a decoy, and whether the user exists. The decoy is always
    /// computed, so that both cases take the same work.
    fn credential(
        &self,
        user: &str,
        context: &Context<'_, impl Credentials>,
    ) -> (ScramCredential, bool) {
        let decoy = self.decoy(user, context.node_secret);
        context
            .credentials
            .find(user, self.mechanism)
            .map_or((decoy, false), |credential| (credential, true))
    }

    /// Only a known id costs the derivation. Ids are random, so the time helps nobody to find one.
    fn derive_token_credential(
        &self,
        id: &str,
        context: &Context<'_, impl Credentials>,
    ) -> ScramCredential {
        let decoy = self.decoy(id, context.node_secret);
        let Some((_, password)) = context.credentials.find_token(id) else { return decoy };
        let salted = self.mechanism.salt_password(password.expose(), &decoy.salt, ITERATIONS_MIN);
        self.mechanism.credential(&decoy.salt, salted.expose(), ITERATIONS_MIN)
    }

    fn decoy(&self, user: &str, node_secret: &[u8]) -> ScramCredential {
        let key = self.mechanism.hmac(node_secret, user.as_bytes());
        let bits = key.expose().first_chunk().expect("a digest has at least 32 bytes");
        ScramCredential {
            salt: printable(*bits).into_bytes(),
            stored_key: key.clone(),
            server_key: key,
            iterations: ITERATIONS_MIN,
        }
    }
}

impl Challenge {
    /// Checks that the final message belongs to this exchange (CVE-2024-56128).
    fn check_echo(&self, last: &ClientFinal<'_>) -> Result<(), RejectionCause> {
        // librdkafka before 2.6.1 repeats its own nonce in front. Both forms have the server's.
        let is_doubled = last.nonce.strip_prefix(&self.client_nonce) == Some(&self.nonce);
        if last.nonce != self.nonce && !is_doubled {
            return Err(RejectionCause::Malformed("the nonce is not the server's"));
        }
        // Kafka does not check this field, and some clients leave out their authorization id.
        if ![self.header.as_bytes(), b"n,,"].contains(&&*last.channel_binding) {
            return Err(RejectionCause::Malformed("the channel binding is not the header"));
        }
        Ok(())
    }
}

/// The first message is kept until the login ends, so its size is limited.
const MESSAGE_BYTES_MAX: usize = 8 * 1024;

#[derive(Debug)]
struct ClientFirst<'a> {
    /// The GS2 header, with both commas.
    header: &'a str,
    /// The rest, which is signed.
    bare: &'a str,
    authorization_id: Option<String>,
    user: String,
    nonce: &'a str,
    /// The user is the id of a delegation token.
    is_token: bool,
}

struct ClientFinal<'a> {
    without_proof: &'a str,
    /// The client's copy of its GS2 header.
    channel_binding: Vec<u8>,
    nonce: &'a str,
    proof: Vec<u8>,
}

impl<'a> ClientFirst<'a> {
    fn parse(token: &'a [u8]) -> Result<Self, RejectionCause> {
        let message = text(token)?;
        let rest = message.strip_prefix("n,").ok_or(Malformed("expected the header n,"))?;
        let (authorization, bare) = rest.split_once(',').ok_or(Malformed("incomplete header"))?;
        let authorization_id = match authorization {
            "" => None,
            field => Some(name(value(Some(field), "a=", "expected an authorization id")?)?),
        };
        let mut fields = bare.split(',');
        let user = name(value(fields.next(), "n=", "expected a user name")?)?;
        let nonce = value(fields.next(), "r=", "expected a nonce")?;
        if !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Malformed("the nonce is not printable"));
        }
        if !fields.clone().all(|extension| extension.contains('=')) {
            return Err(Malformed("expected an extension"));
        }
        let is_token = fields.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true"));
        let header = &message[..message.len() - bare.len()];
        Ok(Self { header, bare, authorization_id, user, nonce, is_token })
    }
}

impl<'a> ClientFinal<'a> {
    fn parse(token: &'a [u8]) -> Result<Self, RejectionCause> {
        let (without_proof, proof) = text(token)?.rsplit_once(',').unwrap_or_default();
        let mut fields = without_proof.split(',');
        let decode = |text| STANDARD.decode(text).map_err(|_| Malformed("invalid Base64"));
        Ok(Self {
            without_proof,
            channel_binding: decode(value(fields.next(), "c=", "expected a channel binding")?)?,
            nonce: value(fields.next(), "r=", "expected a nonce")?,
            proof: decode(value(Some(proof), "p=", "expected a proof")?)?,
        })
    }
}

fn text(token: &[u8]) -> Result<&str, RejectionCause> {
    if token.len() > MESSAGE_BYTES_MAX {
        return Err(Malformed("too long"));
    }
    str::from_utf8(token).map_err(|_| Malformed("not UTF-8"))
}

/// Returns the non-empty value of a field that starts with `key`.
fn value<'a>(
    field: Option<&'a str>,
    key: &str,
    otherwise: &'static str,
) -> Result<&'a str, RejectionCause> {
    let value = field.and_then(|field| field.strip_prefix(key));
    value.filter(|value| !value.is_empty()).ok_or(Malformed(otherwise))
}

/// Decodes a name, in which `=2C` is a comma and `=3D` an equals sign.
fn name(escaped: &str) -> Result<String, RejectionCause> {
    let mut parts = escaped.split('=');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_at_checked(2) {
            Some(("2C", rest)) => name.extend([",", rest]),
            Some(("3D", rest)) => name.extend(["=", rest]),
            _ => return Err(Malformed("a name has an unescaped equals sign")),
        }
    }
    Ok(name)
}
