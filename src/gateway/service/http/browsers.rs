//! Keeps the web pages of other sites from using the gateway through their visitor's browser.
//!
//! `Host` exposes DNS rebinding, `Origin` exposes cross-site writes, and `Sec-Fetch-Site` exposes
//! cross-site GETs. Browsers send the last only to HTTPS and localhost, so `Referer` stands in for
//! it. Other clients send none but `Host`.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use highwater_config::gateway::{ALLOWED_HOSTS, ALLOWED_ORIGINS};
use highwater_monitoring::hosts::{self, AllowedHosts};

use super::{Connection, Context, reply};
use crate::error::ApiError;

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; \
    form-action 'none'; frame-ancestors 'none'";

/// The headers of every response, unless its handler has set them.
const PROTECTIONS: [(HeaderName, &str); 6] = [
    (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    // A page that has opened the console keeps no handle with which to navigate it.
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
];

/// The headers of a response to an allowed origin.
const CORS: [(HeaderName, &str); 5] = [
    (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, "true"),
    (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, PUT, PATCH, DELETE"),
    (header::ACCESS_CONTROL_ALLOW_HEADERS, "accept, authorization, content-type, last-event-id"),
    (header::ACCESS_CONTROL_EXPOSE_HEADERS, "highwater-next-offset, highwater-end-offset"),
    (header::VARY, "origin"),
];

#[derive(Debug)]
pub struct Policy {
    origins: Vec<String>,
    hosts: AllowedHosts,
    /// Whether `hosts` applies beyond loopback to other clients than browsers.
    always_checks_host: bool,
}

/// The poll of a consumer instance is the only GET that changes something. A page can suppress
/// `Referer`, but neither of these two headers.
fn is_poll_by_browser(request: &Request) -> bool {
    let headers = request.headers();
    let path = request.uri().path();
    path.starts_with("/consumers/")
        && path.trim_end_matches('/').ends_with("/records")
        && headers.contains_key(header::ACCEPT_LANGUAGE)
        && headers
            .get(header::USER_AGENT)
            .is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}

/// The console's page is static, changes nothing until its user acts, and cannot be framed. So a
/// link on any site may lead to it.
fn is_link_to_console(request: &Request) -> bool {
    let headers = request.headers();
    request.method() == Method::GET
        && request.uri().path() == "/"
        && headers.get(header::ACCEPT).is_some_and(|list| list.as_bytes().starts_with(b"text/html"))
        && headers.get("sec-fetch-dest").is_none_or(|destination| destination == "document")
}

/// Refuses requests of foreign pages, responds to CORS preflights, and adds the protective headers.
pub async fn guard(
    State(policy): State<Arc<Policy>>,
    Extension(connection): Extension<Connection>,
    request: Request,
    next: Next,
) -> Response {
    let origin = request.headers().get(header::ORIGIN);
    let allowed_origin = origin.filter(|origin| policy.allows_origin(origin)).cloned();
    let mut response = match policy.check(&request, &connection) {
        Err(message) => {
            reply::refuse(request, ApiError::new(403, message), connection.session.clock())
        }
        Ok(()) if allowed_origin.is_some() && request.method() == Method::OPTIONS => {
            (StatusCode::NO_CONTENT, [(header::ACCESS_CONTROL_MAX_AGE, "600")]).into_response()
        }
        Ok(()) => next.run(request).await,
    };
    add_missing(response.headers_mut(), PROTECTIONS);
    if let Some(origin) = allowed_origin {
        response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        add_missing(response.headers_mut(), CORS);
    }
    response
}

impl Policy {
    pub fn new(context: &Context) -> Arc<Self> {
        let hosts = AllowedHosts::of(&context.settings);
        let always_checks_host = !context.layers().list(ALLOWED_HOSTS).is_empty();
        let origins = context.layers().list(ALLOWED_ORIGINS);
        Arc::new(Self { origins, hosts, always_checks_host })
    }

    fn check(&self, request: &Request, connection: &Connection) -> Result<(), String> {
        let headers = request.headers();
        let checks_host = self.always_checks_host
            || connection.local_address.is_loopback()
            || hosts::is_from_browser(headers);
        if checks_host && !self.hosts.allow(request, &connection.hosts) {
            return Err(hosts::refusal("the gateway"));
        }
        let authority = hosts::authority_of(request);
        let is_own = |url: &HeaderValue| {
            // A proxy in front of a plaintext gateway may add TLS.
            let plain =
                if connection.has_tls { None } else { url.as_bytes().strip_prefix(b"http://") };
            let rest = plain.or(url.as_bytes().strip_prefix(b"https://"));
            let site = rest.and_then(|rest| rest.split(|byte| *byte == b'/').next());
            site.zip(authority).is_some_and(|(site, own)| site.eq_ignore_ascii_case(own))
        };
        let is_allowed = match (headers.get(header::ORIGIN), headers.get("sec-fetch-site")) {
            (Some(origin), _) if self.allows_origin(origin) => true,
            (Some(origin), _) if !is_own(origin) => false,
            (None, _) if is_link_to_console(request) => true,
            (_, Some(site)) => site == "same-origin" || site == "none",
            (Some(_), None) => headers.get(header::REFERER).is_none_or(is_own),
            (None, None) => {
                headers.get(header::REFERER).map_or(!is_poll_by_browser(request), is_own)
            }
        };
        if !is_allowed {
            return Err(format!(
                "requests from other web sites are refused; see {ALLOWED_ORIGINS}"
            ));
        }
        Ok(())
    }

    fn allows_origin(&self, origin: &HeaderValue) -> bool {
        self.origins
            .iter()
            .any(|allowed| allowed.as_bytes().eq_ignore_ascii_case(origin.as_bytes()))
    }
}

fn add_missing(
    headers: &mut HeaderMap,
    added: impl IntoIterator<Item = (HeaderName, &'static str)>,
) {
    for (name, value) in added {
        headers.entry(name).or_insert_with(|| HeaderValue::from_static(value));
    }
}
