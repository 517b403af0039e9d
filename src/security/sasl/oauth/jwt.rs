//! Validates a JSON Web Token (RFC 7519) in compact form: `HEADER.CLAIMS.SIGNATURE`.
//!
//! Only the configured keys count; `jku`, `jwk` and `x5u` in a token are ignored. The claims are
//! not parsed until the signature has been verified.

use std::sync::Arc;
use std::time::Duration;

use highwater_types::Timestamp;
use serde_json::Value;

use super::key_source::{KeySource, decode_base64};

/// These limit the JSON that is parsed before and after signature verification.
const HEADER_BYTES_MAX: usize = 16 * 1024;
const TOKEN_BYTES_MAX: usize = 128 * 1024;

/// Why a token is invalid. It quotes nothing of the token.
pub(super) type Reason = &'static str;

#[derive(Debug)]
pub(super) struct Validator {
    /// `None` accepts unsigned tokens, and only those.
    pub(super) keys: Option<Arc<KeySource>>,
    /// A token must be for one of these, unless there is none.
    pub(super) audiences: Vec<String>,
    pub(super) issuer: Option<String>,
    pub(super) subject_claim: String,
    pub(super) clock_skew: Duration,
}

impl Validator {
    /// Returns the user, and how long the token remains valid.
    pub(super) fn validate(
        &self,
        token: &str,
        now: Timestamp,
    ) -> Result<(String, Duration), Reason> {
        let claims = self.verified_claims(token)?;
        let valid_for = self.check_times(&claims, now)?;
        if self.issuer.as_ref().is_some_and(|issuer| claims["iss"] != **issuer) {
            return Err("its issuer is not sasl.oauthbearer.expected.issuer");
        }
        let audiences =
            claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), |all| all);
        let is_named = |expected: &String| audiences.iter().any(|audience| *audience == **expected);
        if !self.audiences.is_empty() && !self.audiences.iter().any(is_named) {
            return Err("its audience is not in sasl.oauthbearer.expected.audience");
        }
        let subject = claims[&self.subject_claim]
            .as_str()
            .map(str::trim)
            .filter(|subject| !subject.is_empty());
        let subject = subject.ok_or("it lacks the claim of sasl.oauthbearer.sub.claim.name")?;
        Ok((subject.to_owned(), valid_for))
    }

    fn verified_claims(&self, token: &str) -> Result<Value, Reason> {
        const NOT_A_JWT: Reason = "it is not a JSON Web Token";
        let (signed, signature) = token.rsplit_once('.').ok_or(NOT_A_JWT)?;
        let (header, claims) = signed.split_once('.').ok_or(NOT_A_JWT)?;
        if header.len() > HEADER_BYTES_MAX || token.len() > TOKEN_BYTES_MAX {
            return Err("it is too long");
        }
        let header = object(header).ok_or(NOT_A_JWT)?;
        if !header["crit"].is_null() {
            return Err("it has critical header parameters");
        }
        match (&self.keys, header["alg"].as_str().ok_or(NOT_A_JWT)?) {
            (None, "none") if signature.is_empty() => {}
            (None, _) => {
                return Err("it is signed, but sasl.oauthbearer.jwks.endpoint.url is not set");
            }
            (Some(_), "none") => return Err("it is not signed"),
            (Some(keys), algorithm) => {
                let signature = decode_base64(signature).ok_or(NOT_A_JWT)?;
                keys.verify(header["kid"].as_str(), algorithm, signed.as_bytes(), &signature)?;
            }
        }
        object(claims).ok_or(NOT_A_JWT)
    }

    /// Times are seconds since the epoch, possibly with a fraction.
    fn check_times(&self, claims: &Value, now: Timestamp) -> Result<Duration, Reason> {
        let now = now.get() as f64 / 1000.0;
        let skew = self.clock_skew.as_secs_f64();
        let left = claims["exp"].as_f64().ok_or("it has no expiration time")? - now;
        if left + skew <= 0.0 {
            return Err("it has expired");
        }
        if self.keys.is_some() && !claims["iat"].is_number() {
            return Err("it has no time of issue");
        }
        if !claims["nbf"].is_null() && claims["nbf"].as_f64().is_none_or(|start| start > now + skew)
        {
            return Err("it is not valid yet");
        }
        // A lifetime of 0 would tell the client that its session never ends.
        let left_ms = (if left > 0.0 { left } else { left + skew } * 1000.0).round().max(1.0);
        Ok(Duration::from_millis(left_ms as u64))
    }
}

fn object(encoded: &str) -> Option<Value> {
    serde_json::from_slice(&decode_base64(encoded)?).ok().filter(Value::is_object)
}
