//! Parses a user in the notation of `kafka-storage format --add-scram` (Kafka's `ScramParser`).
//!
//! ```text
//! SCRAM-SHA-256=[name=alice,password=secret]
//! SCRAM-SHA-512=[name="bob",iterations=8192,salt="BASE64",saltedpassword="BASE64"]
//! ```

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_env::Random;

use super::client::SaltedPassword;
use super::credential::{
    ITERATIONS_MIN, InvalidCredential, ScramMechanism, ScramUser, random_text,
};
use crate::Secret;

const KEYS: [&str; 5] = ["name", "password", "iterations", "salt", "saltedpassword"];

/// It quotes nothing, because any part of a mistyped user may be a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidUserSpec {
    #[error("expected SCRAM-SHA-256=[name=NAME,password=PASSWORD] or the same with SCRAM-SHA-512")]
    Syntax,
    #[error("expected each of {} at most once, as KEY=VALUE without a comma", KEYS.join(", "))]
    Field,
    #[error("expected either password, or salt and saltedpassword")]
    Password,
    #[error("the value of {0} is invalid")]
    Value(&'static str),
    #[error(transparent)]
    Credential(#[from] InvalidCredential),
}

/// Parses users that are separated by semicolons. Takes milliseconds for each.
pub fn parse_users(text: &str, random: &dyn Random) -> Result<Vec<ScramUser>, InvalidUserSpec> {
    let specs = text.split_inclusive("];").map(str::trim).filter(|spec| !spec.is_empty());
    specs.map(|spec| parse_user(spec.strip_suffix(';').unwrap_or(spec), random)).collect()
}

/// Parses one user. `random` provides the salt if none is given. Takes milliseconds.
pub fn parse_user(spec: &str, random: &dyn Random) -> Result<ScramUser, InvalidUserSpec> {
    let parts = spec.strip_suffix(']').and_then(|spec| spec.split_once("=["));
    let (mechanism, fields) = parts.ok_or(InvalidUserSpec::Syntax)?;
    let mechanism = ScramMechanism::ALL.into_iter().find(|known| known.name() == mechanism);
    let mechanism = mechanism.ok_or(InvalidUserSpec::Syntax)?;
    let fields = parse_fields(fields)?;
    let bytes = |key| {
        let decode = |text| STANDARD.decode(text).map_err(|_| InvalidUserSpec::Value(key));
        fields.get(key).map(decode).transpose()
    };
    let iterations = fields.get("iterations").map_or(Ok(ITERATIONS_MIN), |text| text.parse());
    let iterations = iterations.map_err(|_| InvalidUserSpec::Value("iterations"))?;
    let (salt, salted) = match (fields.get("password"), bytes("salt")?, bytes("saltedpassword")?) {
        (Some(&""), ..) => return Err(InvalidCredential::EmptyPassword.into()),
        (Some(password), salt, None) => {
            let salt = salt.unwrap_or_else(|| random_text(random).into_bytes());
            let salted = mechanism.salt_password(password.as_bytes(), &salt, iterations);
            (salt, salted)
        }
        (None, Some(salt), Some(salted)) => (salt, Secret::from(salted)),
        _ => return Err(InvalidUserSpec::Password),
    };
    let name = fields.get("name").copied().unwrap_or_default();
    Ok(ScramUser::new(name, mechanism as i8, &salt, salted.expose(), iterations)?)
}

/// Writes a user with a credential for each of `mechanisms`, as [`parse_users`] reads it. Salting
/// lets the password have any character. Takes milliseconds.
pub fn write_user(
    name: &str,
    password: &Secret,
    mechanisms: &[ScramMechanism],
    random: &dyn Random,
) -> String {
    let salt = |mechanism| SaltedPassword::new(mechanism, password, ITERATIONS_MIN, random);
    mechanisms.iter().map(|mechanism| write_credential(name, &salt(*mechanism))).collect()
}

/// Writes one credential of a user, as [`parse_users`] reads it.
pub fn write_credential(name: &str, password: &SaltedPassword) -> String {
    let SaltedPassword { mechanism, iterations, salt, salted } = password;
    let [salt, salted] = [salt.as_bytes(), salted.expose()].map(|bytes| STANDARD.encode(bytes));
    let fields = format!("iterations={iterations},salt={salt},saltedpassword={salted}");
    format!("{}=[name=\"{name}\",{fields}];", mechanism.name())
}

fn parse_fields(text: &str) -> Result<HashMap<&str, &str>, InvalidUserSpec> {
    let mut fields = HashMap::new();
    for field in text.split(',') {
        let (key, value) = field.split_once('=').ok_or(InvalidUserSpec::Field)?;
        let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        if !KEYS.contains(&key) || fields.insert(key, unquoted.unwrap_or(value)).is_some() {
            return Err(InvalidUserSpec::Field);
        }
    }
    Ok(fields)
}
