//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): the client presents a JSON Web Token.
//!
//! A JWKS URL always means that signatures are verified. Unsigned tokens, which Kafka accepts
//! unless a handler class is named, need a setting that says so.

mod exchange;
mod jwt;
mod key_source;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;

pub(crate) use self::exchange::OAuthExchange;
use self::jwt::Validator;
pub(crate) use self::key_source::KeySource;
use self::key_source::{Location, Schedule};
use crate::http_client::Endpoint;
use crate::tls::ClientTls;
use crate::{InvalidSetting, Lookup};

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const ALLOW_UNSIGNED: &str = "highwater.oauthbearer.allow.unsigned";

const VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];

/// Reading a file is cheap, so a change is noticed within this time.
const FILE_INTERVAL: Duration = Duration::from_secs(5);

/// No setting can make the refresh spin.
const DELAY_MIN: Duration = Duration::from_millis(10);

/// Builds the validator of a listener from the `sasl.oauthbearer.*` settings. What is missing
/// stops the start; nothing is left unchecked by default.
///
/// `options` are those of the JAAS entry, which may name a trust store for the JWKS URL. Blocks.
pub(crate) fn load(
    settings: &impl Lookup,
    options: &impl Lookup,
    warnings: &mut Vec<String>,
) -> Result<OAuthExchange, InvalidSetting> {
    settings.require_class("sasl.oauthbearer.jwt.validator.class", &VALIDATORS)?;
    let is_set = |name: &str| settings.text(name).is_some_and(|value| value == "true");
    let keys = match settings.text(URL) {
        Some(url) => {
            for (expected, what) in [(AUDIENCE, "audience"), (ISSUER, "issuer")] {
                let waiver = format!("sasl.oauthbearer.allow.unverified.{what}");
                if settings.list(expected).is_empty() && !is_set(&waiver) {
                    let reason = format!("it is required with a JWKS, unless {waiver} is true");
                    return Err(settings.invalid(expected, reason));
                }
            }
            Some(Arc::new(key_source(&url, settings, options, warnings)?))
        }
        None if is_set(ALLOW_UNSIGNED) => {
            warnings
                .push(format!("anyone can log in as any user with OAUTHBEARER ({ALLOW_UNSIGNED})"));
            None
        }
        None => {
            let reason =
                format!("OAUTHBEARER needs this setting, or {ALLOW_UNSIGNED}=true for tests");
            return Err(settings.invalid(URL, reason));
        }
    };
    Ok(OAuthExchange::new(Validator {
        keys,
        audiences: settings.list(AUDIENCE),
        issuer: settings.text(ISSUER),
        subject_claim: settings.text("sasl.oauthbearer.sub.claim.name").unwrap_or_default(),
        clock_skew: Duration::from_secs(
            settings.unsigned("sasl.oauthbearer.clock.skew.seconds").unwrap_or(0),
        ),
    }))
}

fn key_source(
    url: &str,
    settings: &impl Lookup,
    options: &impl Lookup,
    warnings: &mut Vec<String>,
) -> Result<KeySource, InvalidSetting> {
    let millis = |name: &str| {
        let value = settings.unsigned(&format!("sasl.oauthbearer.jwks.endpoint.{name}"));
        Duration::from_millis(value.unwrap_or(0)).max(DELAY_MIN)
    };
    let mut schedule = Schedule {
        interval: millis("refresh.ms"),
        backoff: millis("retry.backoff.ms"),
        backoff_max: millis("retry.backoff.max.ms"),
    };
    let parsed = url
        .parse::<Uri>()
        .ok()
        .filter(|uri| uri.authority().is_some_and(|authority| !authority.as_str().contains('@')));
    let location = match (url.split_once(':'), parsed) {
        (Some(("file", path)), _) => {
            schedule.interval = schedule.interval.min(FILE_INTERVAL);
            Location::File(path.strip_prefix("//").unwrap_or(path).into())
        }
        (Some(("https", _)), Some(url)) => {
            Location::Http(Endpoint::https(url, client_tls(options)?))
        }
        (Some(("http", _)), Some(url)) => {
            warnings.push(format!("{URL} is not HTTPS; whoever can alter its response can log in"));
            Location::Http(Endpoint::http(url))
        }
        _ => {
            return Err(
                settings.invalid(URL, "expected a file:, https: or http: URL without a user")
            );
        }
    };
    KeySource::new(location, schedule).map_err(|reason| settings.invalid(URL, reason))
}

fn client_tls(options: &impl Lookup) -> Result<ClientTls, InvalidSetting> {
    let reason = format!("an HTTPS JWKS needs it, because {}", crate::tls::NO_SYSTEM_AUTHORITIES);
    ClientTls::for_http(options)?.ok_or_else(|| options.invalid("ssl.truststore.location", reason))
}
