//! Sends a request to one URL over HTTP or HTTPS. Redirects are not followed, and no proxy is used.

use std::error::Error;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use hyper::{Method, Request, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::settings::NoSettings;
use crate::tls::{ClientTls, NO_SYSTEM_AUTHORITIES};

const EXPECTED_URL: &str = "expected http[s]://host[:port][/path]";

type Fetched<T = Bytes> = Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Debug)]
pub struct Endpoint {
    url: Uri,
    /// `None` for plain HTTP.
    tls: Option<Arc<ClientConfig>>,
}

/// A response of any status.
#[derive(Debug)]
pub struct Received {
    pub status: StatusCode,
    /// Only if it is given in seconds.
    pub retry_after: Option<Duration>,
    pub body: Bytes,
}

impl Endpoint {
    pub fn http(url: Uri) -> Self {
        Self { url, tls: None }
    }

    pub(crate) fn https(url: Uri, tls: ClientTls) -> Self {
        Self { url, tls: Some(tls.config) }
    }

    /// Trusts the system's CA certificates; `None` if it has none. Blocks.
    pub fn https_with_system_trust(url: Uri) -> Option<Self> {
        Some(Self::https(url, ClientTls::for_http(&NoSettings).ok()??))
    }

    /// Another URL with the same scheme and trust.
    pub fn with_url(&self, url: Uri) -> Self {
        Self { url, tls: self.tls.clone() }
    }

    /// Returns the body of a successful response. The caller limits the time.
    pub(crate) async fn get(&self, bytes_max: usize) -> Fetched {
        self.send(self.request(Method::GET).body(Body::empty())?, bytes_max).await
    }

    /// Like `Self::get`, but posts a JSON document.
    pub async fn post(&self, json: String, bytes_max: usize) -> Fetched {
        let request = self.request(Method::POST).header(header::CONTENT_TYPE, "application/json");
        self.send(request.body(json.into())?, bytes_max).await
    }

    fn request(&self, method: Method) -> hyper::http::request::Builder {
        // Unlike its `as_str`, the text of an empty path with a query begins with a slash.
        let target = self.url.path_and_query().map_or_else(|| "/".to_owned(), ToString::to_string);
        Request::builder()
            .method(method)
            .uri(target)
            .header(header::HOST, self.authority())
            .header(header::ACCEPT, "application/json")
            .header(header::USER_AGENT, concat!("highwater/", env!("CARGO_PKG_VERSION")))
    }

    async fn send(&self, request: Request<Body>, bytes_max: usize) -> Fetched {
        match self.call(request, bytes_max).await? {
            Received { status: StatusCode::OK, body, .. } => Ok(body),
            Received { status, .. } => Err(format!("the response has the status {status}").into()),
        }
    }

    async fn call(&self, request: Request<Body>, bytes_max: usize) -> Fetched<Received> {
        let host = self.url.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = self.url.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let socket = TcpStream::connect((host, port)).await?;
        let Some(config) = &self.tls else {
            return Self::exchange(socket, request, bytes_max).await;
        };
        let name = ServerName::try_from(host.to_owned())?;
        let stream = TlsConnector::from(Arc::clone(config)).connect(name, socket).await;
        Self::exchange(stream.map_err(explain_handshake)?, request, bytes_max).await
    }

    async fn exchange(
        stream: impl AsyncRead + AsyncWrite + Unpin,
        request: Request<Body>,
        bytes_max: usize,
    ) -> Fetched<Received> {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        let exchange = async move {
            let response = sender.send_request(request).await?;
            let status = response.status();
            let retry_after = response.headers().get(header::RETRY_AFTER);
            let seconds = retry_after.and_then(|value| value.to_str().ok()?.parse().ok());
            let retry_after = seconds.map(Duration::from_secs);
            match to_bytes(Body::new(response.into_body()), bytes_max).await {
                Err(error) if status == StatusCode::OK => Err(error.into()),
                body => Ok(Received { status, retry_after, body: body.unwrap_or_default() }),
            }
        };
        // The exchange sees any failure of the connection, which may end before the body is read.
        let drive = async {
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            fetched = exchange => fetched,
            never = drive => never,
        }
    }
}

/// A client of an API whose paths are below the URL.
impl Endpoint {
    /// An `https` URL uses `tls`, or else the system's CA certificates. Blocks.
    pub fn parse(url: &str, tls: Option<Arc<ClientConfig>>) -> Result<Self, &'static str> {
        if url.contains('?') { Err(EXPECTED_URL) } else { Self::parse_with_query(url, tls) }
    }

    /// As [`Self::parse`], for a URL that is used as it is.
    pub fn parse_with_query(
        url: &str,
        tls: Option<Arc<ClientConfig>>,
    ) -> Result<Self, &'static str> {
        let has_fragment = url.contains('#');
        let url = url.parse::<Uri>().map_err(|_| EXPECTED_URL)?;
        if has_fragment || url.authority().is_some_and(|authority| authority.as_str().contains('@'))
        {
            return Err(EXPECTED_URL);
        }
        match (url.scheme_str(), tls) {
            (Some("http"), _) => Ok(Self::http(url)),
            (Some("https"), tls @ Some(_)) => Ok(Self { url, tls }),
            (Some("https"), None) => {
                Self::https_with_system_trust(url).ok_or(NO_SYSTEM_AUTHORITIES)
            }
            _ => Err(EXPECTED_URL),
        }
    }

    pub fn authority(&self) -> &str {
        self.url.authority().map_or("", |authority| authority.as_str())
    }

    /// Posts `body` to the URL itself. The caller limits the time.
    pub async fn post_bytes(
        &self,
        headers: &hyper::HeaderMap,
        body: Bytes,
        bytes_max: usize,
    ) -> Fetched<Received> {
        let mut request = self.request(Method::POST).body(Body::from(body))?;
        request.headers_mut().remove(header::ACCEPT);
        request.headers_mut().extend(headers.clone());
        self.call(request, bytes_max).await
    }

    /// Returns the status and the body of any response. The caller limits the time.
    pub async fn call_api(
        &self,
        method: &str,
        path: &str,
        authorization: Option<&super::Secret>,
        json: Option<String>,
        bytes_max: usize,
    ) -> Fetched<(u16, Bytes)> {
        let path = format!("{}{path}", self.url.path().trim_end_matches('/'));
        let mut request = self.request(method.parse()?).uri(path);
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization.expose());
        }
        if json.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(json.map_or_else(Body::empty, Body::from))?;
        let Received { status, body, .. } = self.call(request, bytes_max).await?;
        Ok((status.as_u16(), body))
    }
}

fn explain_handshake(error: io::Error) -> Box<dyn Error + Send + Sync> {
    ClientTls::rejection_in(&error).map_or_else(|| error.into(), Into::into)
}

/// Omits the query, which may have a secret.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.authority(), self.url.path())
    }
}
