//! The check of `Host` that every HTTP port applies.
//!
//! A web page can rebind its own DNS name to the broker's address. Its visitor's browser then takes
//! the broker for the page's site, and only that name in `Host` shows it.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Request, Uri, header};
use highwater_config::gateway::{ADVERTISED_URL, ALLOWED_HOSTS};
use highwater_config::{BrokerSettings, Layers};

/// The names under which a port may be addressed, besides `localhost` and IP addresses.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts(Vec<String>);

impl AllowedHosts {
    /// The configured names, and the hosts that the broker advertises.
    pub fn of(settings: &BrokerSettings) -> Self {
        let layers = Layers::from_statics(&settings.statics);
        let mut hosts = layers.list(ALLOWED_HOSTS);
        let url = layers.text(ADVERTISED_URL).and_then(|url| url.parse::<Uri>().ok());
        hosts.extend(url.as_ref().and_then(Uri::host).map(str::to_owned));
        hosts.extend(settings.listeners.iter().map(|listener| listener.advertised_host.clone()));
        Self(hosts)
    }

    /// True if `request` is addressed to one of these names or of `others`. An IP address is safe,
    /// because only a name can be rebound. Browsers always name a host.
    pub fn allow<B>(&self, request: &Request<B>, others: &[String]) -> bool {
        let Some(authority) = authority_of(request) else { return true };
        let Ok(authority) = Authority::try_from(authority) else { return false };
        let host = authority.host().trim_matches(['[', ']']);
        host.parse::<IpAddr>().is_ok()
            || host.eq_ignore_ascii_case("localhost")
            || self.0.iter().chain(others).any(|allowed| allowed.eq_ignore_ascii_case(host))
    }
}

/// The host and port to which `request` is addressed, in HTTP/1 or HTTP/2.
pub fn authority_of<B>(request: &Request<B>) -> Option<&[u8]> {
    let in_uri = request.uri().authority().map(|authority| authority.as_str().as_bytes());
    in_uri.or(request.headers().get(header::HOST).map(HeaderValue::as_bytes))
}

/// A page can suppress `Referer`, and can change but not remove `Accept-Language`. Node's `fetch`
/// sends that header too, but with `Sec-Fetch-Mode`, which a page cannot set and a browser sends
/// only together with `Sec-Fetch-Site`.
pub fn is_from_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ORIGIN)
        || headers.contains_key(header::REFERER)
        || headers.contains_key("sec-fetch-site")
        || headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode")
}

pub fn refusal(port: &str) -> String {
    format!("{port} is not served under this host name; see {ALLOWED_HOSTS}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_browser(names: &[&'static str]) -> bool {
        let mut headers = HeaderMap::new();
        for name in names {
            headers.insert(*name, HeaderValue::from_static("x"));
        }
        is_from_browser(&headers)
    }

    #[test]
    fn a_page_cannot_pass_for_another_client() {
        assert!(is_browser(&["accept-language"]));
        assert!(is_browser(&["accept-language", "sec-fetch-mode", "sec-fetch-site"]));
        assert!(is_browser(&["origin"]) && is_browser(&["referer"]));
        assert!(!is_browser(&["user-agent", "accept"]));
        assert!(!is_browser(&["accept-language", "sec-fetch-mode"]));
    }
}
