//! The client properties of Confluent's tools that name a schema registry and its login.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_security::Secret;
use percent_encoding::percent_decode_str;

const USER_INFO: &str = "basic.auth.user.info";
const BASIC_SOURCE: &str = "basic.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";

#[derive(Clone, Debug)]
pub struct RegistryProperties {
    /// `schema.registry.url`, without a login.
    pub url: Option<String>,
    /// An error matters only to a command that uses the registry.
    pub login: Result<RegistryLogin, String>,
}

#[derive(Clone, Debug)]
pub enum RegistryLogin {
    /// That of the Kafka connection, which a gateway shares.
    Inherited,
    /// The value of HTTP's `Authorization` header.
    Own(Secret),
}

impl RegistryProperties {
    /// Moves them out of `all`.
    pub(super) fn take(all: &mut BTreeMap<String, String>) -> Self {
        let (url, in_url) = take_text(all, "schema.registry.url").map(split_login).unzip();
        Self { url, login: take_login(all, in_url.flatten()) }
    }
}

fn take_login(
    all: &mut BTreeMap<String, String>,
    in_url: Option<String>,
) -> Result<RegistryLogin, String> {
    let user_info = take_text(all, USER_INFO);
    let token = take_text(all, TOKEN);
    let basic_source = take_text(all, BASIC_SOURCE);
    let bearer_source = take_text(all, BEARER_SOURCE);
    let user_info = match basic_source.as_deref() {
        Some("SASL_INHERIT") => return Ok(RegistryLogin::Inherited),
        Some("URL") => in_url.or(user_info),
        _ => user_info.or(in_url),
    };
    let header = match (user_info, token) {
        (Some(_), Some(_)) => {
            return Err(format!("the registry has both a password and {TOKEN}; remove one"));
        }
        (Some(user_info), None) => format!("Basic {}", STANDARD.encode(user_info)),
        (None, Some(token)) => format!("Bearer {token}"),
        (None, None) if basic_source.is_none() && bearer_source.is_none() => {
            return Ok(RegistryLogin::Inherited);
        }
        (None, None) if bearer_source.as_deref() == Some("SASL_OAUTHBEARER_INHERIT") => {
            return Ok(RegistryLogin::Inherited);
        }
        (None, None) => {
            let source = if basic_source.is_some() { BASIC_SOURCE } else { BEARER_SOURCE };
            return Err(format!(
                "{source} says that the registry has its own login; give {USER_INFO} or {TOKEN}"
            ));
        }
    };
    Ok(RegistryLogin::Own(header.into()))
}

fn take_text(all: &mut BTreeMap<String, String>, key: &str) -> Option<String> {
    all.remove(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Splits `https://user:password@host` into the URL and `user:password`.
fn split_login(url: String) -> (String, Option<String>) {
    let parts =
        url.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.split_once('@')?)));
    match parts {
        Some((scheme, (login, address))) if !login.contains('/') => {
            let login = percent_decode_str(login).decode_utf8_lossy().into_owned();
            (format!("{scheme}://{address}"), Some(login))
        }
        _ => (url, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(pairs: &[(&str, &str)]) -> Result<Option<Vec<u8>>, String> {
        let pairs = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Ok(match RegistryProperties::take(&mut pairs.collect()).login? {
            RegistryLogin::Inherited => None,
            RegistryLogin::Own(header) => Some(header.expose().to_vec()),
        })
    }

    #[test]
    fn a_registry_with_its_own_login_never_gets_that_of_the_broker() {
        // The example of RFC 7617.
        let basic = Ok(Some(b"Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==".to_vec()));
        assert_eq!(header(&[(USER_INFO, "Aladdin:open sesame")]), basic);
        assert_eq!(header(&[("schema.registry.url", "https://Aladdin:open%20sesame@r")]), basic);
        assert_eq!(header(&[(TOKEN, "t")]), Ok(Some(b"Bearer t".to_vec())));
        assert_eq!(header(&[(BASIC_SOURCE, "SASL_INHERIT")]), Ok(None));
        assert_eq!(header(&[("schema.registry.url", "https://r")]), Ok(None));
        assert!(header(&[(BASIC_SOURCE, "USER_INFO")]).is_err());
        assert!(header(&[(BEARER_SOURCE, "OAUTHBEARER")]).is_err());
    }
}
