//! Asks a producer's service for the outcome of a transaction, at a URL that the operator allows.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::off_thread;
use highwater_env::Clock;
use highwater_observe::warn;
use highwater_security::http_client::Endpoint;
use highwater_security::tls::NO_SYSTEM_AUTHORITIES;
use highwater_types::TransactionResult;
use hyper::Uri;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;

use crate::error::ApiError;

pub(super) const SETTING: &str = "highwater.gateway.transactions.check.allowed.urls";

/// The limits of one call.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 4096;

const URL_BYTES_MAX: usize = 2048;

/// The error code for a URL that is not allowed.
const NOT_ALLOWED: u32 = 42210;

#[derive(Debug)]
pub(super) struct AllowList {
    targets: Vec<Target>,
    /// The first HTTPS endpoint, whose CA certificates the others share.
    https: OnceCell<Option<Endpoint>>,
}

/// The parts of a URL that are compared. The path is not normalized, as it is sent as it is.
#[derive(Debug, PartialEq, Eq)]
struct Target {
    is_https: bool,
    host: String,
    port: u16,
    path: String,
}

/// The body of the request.
#[derive(Debug, Serialize)]
pub(super) struct Question<'a> {
    pub(super) id: &'a str,
    pub(super) principal: String,
    pub(super) records: u64,
    pub(super) check: u32,
    pub(super) max_checks: u32,
}

/// The body of the response.
#[derive(Deserialize)]
#[serde(tag = "decision", rename_all = "snake_case")]
enum Answer {
    Commit,
    Rollback,
    Unknown,
}

impl AllowList {
    pub(super) fn new(entries: &[String]) -> Self {
        let targets = entries.iter().filter_map(|entry| {
            let target = parse(entry).map(|(_, target)| target);
            if target.is_none() {
                warn!(entry, "ignoring an invalid URL in {SETTING}");
            }
            target
        });
        Self { targets: targets.collect(), https: OnceCell::new() }
    }

    pub(super) fn admit(&self, url: &str) -> Result<Uri, ApiError> {
        let message = match parse(url) {
            Some((url, target)) if self.targets.contains(&target) => return Ok(url),
            Some(_) => format!("check_url is not in {SETTING}"),
            None => format!(
                "check_url must be http[s]://host[:port][/path][?query], at most {URL_BYTES_MAX} bytes"
            ),
        };
        Err(ApiError::new(NOT_ALLOWED, message))
    }

    /// Returns `None` if the service does not know the outcome yet.
    pub(super) async fn ask(
        &self,
        url: &str,
        question: &Question<'_>,
        clock: &Arc<dyn Clock>,
    ) -> Result<Option<TransactionResult>, String> {
        // The list may have changed with a restart.
        let endpoint = self.endpoint(self.admit(url).map_err(|error| error.message)?).await?;
        let body = serde_json::to_string(question).expect("numbers and strings are valid JSON");
        let response = clock.timeout(CALL_TIMEOUT, endpoint.post(body, RESPONSE_BYTES_MAX)).await;
        let response = response.map_err(|_| format!("{endpoint} did not respond in time"))?;
        let response = response.map_err(|error| format!("{endpoint}: {error}"))?;
        match serde_json::from_slice(&response) {
            Ok(Answer::Commit) => Ok(Some(TransactionResult::Commit)),
            Ok(Answer::Rollback) => Ok(Some(TransactionResult::Abort)),
            Ok(Answer::Unknown) => Ok(None),
            Err(error) => Err(format!("{endpoint} sent an invalid response: {error}")),
        }
    }

    async fn endpoint(&self, url: Uri) -> Result<Endpoint, &'static str> {
        if url.scheme_str() != Some("https") {
            return Ok(Endpoint::http(url));
        }
        let first = url.clone();
        let load = || off_thread(move || Endpoint::https_with_system_trust(first));
        let trusted = self.https.get_or_init(load).await.as_ref();
        trusted.map(|endpoint| endpoint.with_url(url)).ok_or(NO_SYSTEM_AUTHORITIES)
    }
}

fn parse(text: &str) -> Option<(Uri, Target)> {
    if text.len() > URL_BYTES_MAX || text.contains('#') {
        return None;
    }
    let url: Uri = text.parse().ok()?;
    let (is_https, default_port) = match url.scheme_str()? {
        "https" => (true, 443),
        "http" => (false, 80),
        _ => return None,
    };
    let authority = url.authority()?.as_str();
    if authority.contains('@') {
        return None;
    }
    let host = url.host()?;
    // `Uri` takes a port that is out of range for none.
    let port = match authority.strip_prefix(host)? {
        "" => default_port,
        _ => url.port_u16()?,
    };
    let target =
        Target { is_https, host: host.to_ascii_lowercase(), port, path: url.path().into() };
    Some((url, target))
}

#[cfg(test)]
mod tests {
    use highwater_env::{Random, SeededRandom};

    use super::*;

    fn list() -> AllowList {
        AllowList::new(&["https://shop.example/check".into(), "http://[::1]:8080".into()])
    }

    #[test]
    fn only_the_query_and_the_spelling_may_differ() {
        for url in [
            "https://shop.example/check",
            "HTTPS://Shop.Example:443/check?order=1&next=//other.example",
            "http://[::1]:8080/",
        ] {
            assert!(list().admit(url).is_ok(), "{url}");
            assert!(AllowList::new(&[]).admit(url).is_err());
        }
        for url in [
            "http://shop.example/check",
            "http://shop.example:443/check",
            "https://shop.example:8443/check",
            "https://shop.example:65979/check",
            "https://shop.example.other.example/check",
            "https://shop.example@other.example/check",
            "https://shop.example:443@shop.example/check",
            "https://other.example#@shop.example/check",
            "https://shop.example/check/",
            "https://shop.example/checkout",
            "https://shop.example/check/../admin",
            "https://shop.example/%63heck",
            "https://shop.example/check?a\r\nHost: other.example",
            "//shop.example/check",
            "file:///check",
            "",
        ] {
            assert!(list().admit(url).is_err(), "{url}");
        }
    }

    #[test]
    fn no_mutation_leads_to_another_place() {
        let random = SeededRandom::new(1);
        let list = list();
        let pick = |count: usize| random.next_u64() as usize % count;
        for _ in 0..20_000 {
            let mut text = String::from("https://shop.example:443/check?a");
            for _ in 0..=pick(3) {
                text.insert(pick(text.len() + 1), b"@:/\\?#.%0[] x"[pick(13)].into());
            }
            let Ok(url) = list.admit(&text) else { continue };
            let place = (url.host(), url.port_u16().unwrap_or(443), url.path());
            assert_eq!(place, (Some("shop.example"), 443, "/check"), "{text}");
        }
    }
}
