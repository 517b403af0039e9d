//! The client's side of SASL: the credentials that its properties name, and the exchanges as state
//! machines without I/O.

use std::path::{Path, PathBuf};

use highwater_config::{FILE_BYTES_MAX, decode_commented_text};
use highwater_env::Random;

use super::Mechanism;
use super::jaas::{self, Entry};
use super::scram::{ScramLogin, ServerSignature};
use crate::client_properties::{ClientProperties, read_secret};
use crate::{InvalidSetting, Lookup, Secret};

const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";
const PASSWORD_FILE: &str = "highwater.sasl.password.file";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const PASSWORD_VARIABLE: &str = "HIGHWATER_SASL_PASSWORD";
const TOKEN_VARIABLE: &str = "HIGHWATER_SASL_TOKEN";

/// Kafka's handlers that read a token from [`TOKEN_URL`].
const LOGIN_HANDLERS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
];

#[derive(Clone, Debug)]
pub struct Login {
    pub mechanism: Mechanism,
    /// Empty for OAUTHBEARER.
    user: String,
    /// The password or the token.
    secret: Secret,
    /// Read again at each login, because a token may be replaced before it expires.
    token_file: Option<PathBuf>,
    /// In the notation of the mechanism.
    extensions: String,
}

/// What the client expects from the broker's next message.
#[derive(Debug)]
pub struct Pending<'a>(State<'a>);

#[derive(Debug)]
enum State<'a> {
    Acceptance,
    /// The failure of the login, after the broker has described it.
    Rejection,
    ScramChallenge(ScramLogin, &'a Secret),
    ScramSignature(ServerSignature),
}

impl Login {
    /// Reads the files that hold credentials. Blocks.
    pub(crate) fn load(settings: &ClientProperties) -> Result<Self, InvalidSetting> {
        settings.require_class("sasl.client.callback.handler.class", &[])?;
        settings.require_class("sasl.login.callback.handler.class", &LOGIN_HANDLERS)?;
        let name = settings.text(MECHANISM).unwrap_or_default().to_ascii_uppercase();
        match Mechanism::from_name(&name) {
            Some(Mechanism::OAuthBearer) => Self::with_token(settings),
            Some(mechanism @ (Mechanism::Plain | Mechanism::Scram(_))) => {
                Self::with_password(mechanism, settings)
            }
            _ => Err(settings
                .invalid(MECHANISM, "expected PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER")),
        }
    }

    fn with_password(
        mechanism: Mechanism,
        settings: &ClientProperties,
    ) -> Result<Self, InvalidSetting> {
        let user = settings.text("sasl.username");
        // The password of a JAAS entry is not for another user.
        let entry = if user.is_some() { None } else { jaas_entry(settings)? };
        let option = |name| entry.as_ref()?.option(name);
        let user = user.or_else(|| option("username")).ok_or_else(|| {
            let reason =
                format!("{mechanism} needs a user; give --sasl-user, sasl.username or {JAAS}");
            settings.invalid(MECHANISM, reason)
        })?;
        let from_file = settings.text(PASSWORD_FILE).map(|path| read_secret(Path::new(&path)));
        let secret = (from_file.transpose().map_err(|why| settings.invalid(PASSWORD_FILE, why))?)
            .or_else(|| settings.secret("sasl.password"))
            .or_else(|| option("password").map(Secret::from))
            .or_else(|| settings.variable(PASSWORD_VARIABLE));
        let secret = secret.ok_or_else(|| {
            let reason = format!(
                "there is no password; give --sasl-password-file or set {PASSWORD_VARIABLE}"
            );
            settings.invalid(if entry.is_some() { JAAS } else { "sasl.username" }, reason)
        })?;
        let token_flag = settings.text("highwater.sasl.tokenauth").or(option("tokenauth"));
        let is_token = token_flag.is_some_and(|text| text.eq_ignore_ascii_case("true"));
        if is_token && mechanism == Mechanism::Plain {
            return Err(settings.invalid(MECHANISM, "a delegation token needs SCRAM"));
        }
        let extensions = if is_token { ",tokenauth=true" } else { "" }.to_owned();
        Ok(Self { mechanism, user, secret, token_file: None, extensions })
    }

    fn with_token(settings: &ClientProperties) -> Result<Self, InvalidSetting> {
        let remedy = format!("give --sasl-token-file, {TOKEN_URL}=file:PATH or {TOKEN_VARIABLE}");
        let (secret, token_file) = match settings.text(TOKEN_URL) {
            None => {
                let missing =
                    || settings.invalid(MECHANISM, format!("there is no token; {remedy}"));
                (settings.variable(TOKEN_VARIABLE).ok_or_else(missing)?, None)
            }
            Some(url) => {
                let path = url.strip_prefix("file:").ok_or_else(|| {
                    settings.invalid(TOKEN_URL, format!("tokens cannot be requested; {remedy}"))
                })?;
                let path = PathBuf::from(path.strip_prefix("//").unwrap_or(path));
                let token = read_secret(&path).map_err(|why| settings.invalid(TOKEN_URL, why))?;
                // A pipe can be read only once.
                (token, Some(path).filter(|path| path.is_file()))
            }
        };
        let options = jaas_entry(settings)?.into_iter().flat_map(|entry| entry.options);
        let extension = |(key, value): (String, Secret)| {
            let value = String::from_utf8_lossy(value.expose()).into_owned();
            Some(format!("{}={value}\x01", key.strip_prefix("extension_")?))
        };
        Ok(Self {
            mechanism: Mechanism::OAuthBearer,
            user: String::new(),
            secret,
            token_file,
            extensions: options.filter_map(extension).collect(),
        })
    }

    /// The value of HTTP's `Authorization` header.
    pub fn authorization(&self) -> Secret {
        use base64::Engine as _;
        if self.mechanism == Mechanism::OAuthBearer {
            return [b"Bearer ", self.token().expose()].concat().into();
        }
        let credentials = [self.user.as_bytes(), b":", self.secret.expose()].concat();
        format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(credentials)).into()
    }

    fn token(&self) -> Secret {
        // While the file is being replaced, the first token may still be valid.
        let fresh = self.token_file.as_deref().and_then(|path| read_secret(path).ok());
        fresh.as_ref().unwrap_or(&self.secret).expose().trim_ascii().to_vec().into()
    }

    /// Begins an exchange, and returns its first message.
    pub fn start(&self, random: &dyn Random) -> (Secret, Pending<'_>) {
        let message = match self.mechanism {
            Mechanism::Scram(mechanism) => {
                let login = ScramLogin::new(mechanism, &self.user, &self.extensions, random);
                let message = login.first_message().into();
                return (message, Pending(State::ScramChallenge(login, &self.secret)));
            }
            Mechanism::OAuthBearer => {
                let token = self.token();
                let extensions = self.extensions.as_bytes();
                [&b"n,,\x01auth=Bearer "[..], token.expose(), b"\x01", extensions, b"\x01"].concat()
            }
            Mechanism::Plain => {
                [&b"\0"[..], self.user.as_bytes(), b"\0", self.secret.expose()].concat()
            }
            Mechanism::Gssapi => unreachable!("`load` has rejected this mechanism"),
        };
        (message.into(), Pending(State::Acceptance))
    }
}

impl Pending<'_> {
    /// Takes the broker's message. Returns the next to send, or `None` if the login is complete.
    pub fn step(&mut self, received: &[u8]) -> Result<Option<Secret>, &'static str> {
        match &self.0 {
            State::Acceptance if received.is_empty() => Ok(None),
            // The broker describes why it rejects a token, and fails the login once the client has
            // acknowledged that (RFC 7628, section 3.2.3).
            State::Acceptance => {
                self.0 = State::Rejection;
                Ok(Some(vec![0x01].into()))
            }
            State::Rejection => Err("the broker rejected the credentials"),
            State::ScramChallenge(login, password) => {
                let (message, signature) = login.prove(password, received)?;
                self.0 = State::ScramSignature(signature);
                Ok(Some(message.into()))
            }
            State::ScramSignature(signature) => signature.verify(received).map(|()| None),
        }
    }
}

/// Parses the inline entry, or else the `KafkaClient` section of the JAAS file.
fn jaas_entry(settings: &ClientProperties) -> Result<Option<Entry>, InvalidSetting> {
    if let Some(text) = settings.text(JAAS) {
        let entry = jaas::parse_entry(&text).map_err(|error| settings.invalid(JAAS, error))?;
        return Ok(Some(entry));
    }
    let Some(path) = settings.jaas_file() else { return Ok(None) };
    let invalid = |reason: String| settings.invalid("KAFKA_OPTS", reason);
    let bytes = highwater_env::read_to_end(Path::new(path), FILE_BYTES_MAX);
    let bytes = Secret::from(bytes.map_err(|e| invalid(format!("cannot read {path}: {e}")))?);
    let text = decode_commented_text(bytes.expose());
    let sections = jaas::parse_file(&text.map_err(|e| invalid(format!("{path}: {e}")))?);
    let sections = sections.map_err(|error| invalid(format!("{path}: {error}")))?;
    let section = sections.into_iter().find(|(name, _)| name == "KafkaClient");
    Ok(section.and_then(|(_, entries)| entries.into_iter().next()))
}
