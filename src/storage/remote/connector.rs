//! Builds the HTTP clients of the `object_store` crate, so that they verify a server as all other
//! clients of the broker do. The crate's own reject a self-signed CA certificate that is trusted.
//! Their requests follow the policy in `retry`.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_config::read_text_file;
use highwater_env as env;
use highwater_security::tls::{ClientTls, system_authorities};
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{ClientBuilder, NoProxy, Proxy};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::objects::{Patience, StoreError};
use super::retry::Retrying;

const CA_BUNDLE_BYTES_MAX: u64 = 16 << 20;

type Built<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Setter<T> = fn(ClientBuilder, T) -> ClientBuilder;

const DURATIONS: [(Key, Setter<Duration>); 6] = [
    (Key::Timeout, ClientBuilder::timeout),
    (Key::ConnectTimeout, ClientBuilder::connect_timeout),
    (Key::ReadTimeout, ClientBuilder::read_timeout),
    (Key::PoolIdleTimeout, ClientBuilder::pool_idle_timeout),
    (Key::Http2KeepAliveInterval, ClientBuilder::http2_keep_alive_interval),
    (Key::Http2KeepAliveTimeout, ClientBuilder::http2_keep_alive_timeout),
];

#[derive(Debug)]
pub(super) struct Connector {
    patience: Patience,
    /// Trusted besides the system's.
    authorities: Vec<CertificateDer<'static>>,
}

impl Connector {
    pub(super) fn new(patience: &Patience) -> Self {
        Self { patience: patience.clone(), authorities: Vec::new() }
    }

    /// Also trusts `AWS_CA_BUNDLE`, as AWS's own clients do. Blocks.
    pub(super) fn for_s3(patience: &Patience) -> Result<Self, StoreError> {
        let Some(path) = env::variable("AWS_CA_BUNDLE") else { return Ok(Self::new(patience)) };
        let authorities = read_authorities(path.as_ref()).map_err(|cause| {
            StoreError::Rejected(format!("cannot use AWS_CA_BUNDLE={path}: {cause}"))
        })?;
        Ok(Self { authorities, ..Self::new(patience) })
    }

    fn build(&self, options: &ClientOptions) -> Built<HttpClient> {
        if is_set(options, Key::AllowInvalidCertificates)? {
            return Ok(ReqwestConnector::default().connect(options)?);
        }
        let builder = with_options(ClientBuilder::new(), options)?;
        let mut authorities = self.authorities.clone();
        if !is_set(options, Key::NoSystemCertificates)? {
            authorities.extend(system_authorities());
        }
        if let Some(pem) = options.get_config_value(&Key::ProxyCaCertificate) {
            authorities.extend(certificates_in(pem.as_bytes())?);
        }
        let mut tls = Arc::unwrap_or_clone(ClientTls::for_store(authorities).config);
        let builder = if is_set(options, Key::Http2Only)? {
            tls.alpn_protocols = vec![b"h2".into()];
            builder.http2_prior_knowledge()
        } else if is_set(options, Key::Http1Only)? {
            builder.http1_only()
        } else {
            tls.alpn_protocols = vec![b"h2".into(), b"http/1.1".into()];
            builder
        };
        Ok(HttpClient::new(builder.tls_backend_preconfigured(tls).build()?))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self
            .build(options)
            .map_err(|source| object_store::Error::Generic { store: "HTTP client", source })?;
        Ok(HttpClient::new(Retrying::new(client, self.patience.clone())))
    }
}

/// Blocks.
pub(super) fn read_authorities(path: &Path) -> Built<Vec<CertificateDer<'static>>> {
    certificates_in(read_text_file(path, CA_BUNDLE_BYTES_MAX)?.as_bytes())
}

fn certificates_in(pem: &[u8]) -> Built<Vec<CertificateDer<'static>>> {
    let certificates = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>()?;
    if certificates.is_empty() { Err("it has no PEM certificate".into()) } else { Ok(certificates) }
}

/// Applies the options that concern neither trust nor the version of HTTP.
fn with_options(mut builder: ClientBuilder, options: &ClientOptions) -> Built<ClientBuilder> {
    for (key, set) in DURATIONS {
        if let Some(duration) = parsed(options, key, |text| humantime::parse_duration(text).ok())? {
            builder = set(builder, duration);
        }
    }
    if let Some(idle_max) = parsed(options, Key::PoolMaxIdlePerHost, |text| text.parse().ok())? {
        builder = builder.pool_max_idle_per_host(idle_max);
    }
    if let Some(proxy) = parsed(options, Key::ProxyUrl, |url| Proxy::all(url).ok())? {
        let excluded = options.get_config_value(&Key::ProxyExcludes);
        builder = builder.proxy(proxy.no_proxy(excluded.as_deref().and_then(NoProxy::from_string)));
    }
    if is_set(options, Key::RandomizeAddresses)? {
        builder = builder.dns_resolver(RotatingResolver::default());
    }
    let frame_bytes_max = parsed(options, Key::Http2MaxFrameSize, |text| text.parse::<u32>().ok())?;
    let user_agent = options.get_config_value(&Key::UserAgent);
    Ok(builder
        .user_agent(user_agent.as_deref().unwrap_or("highwater"))
        .http2_max_frame_size(frame_bytes_max)
        .http2_keep_alive_while_idle(is_set(options, Key::Http2KeepAliveWhileIdle)?)
        .https_only(!is_set(options, Key::AllowHttp)?))
}

fn is_set(options: &ClientOptions, key: Key) -> Built<bool> {
    let boolean = |text: &str| match text.to_ascii_lowercase().as_str() {
        "1" | "true" | "on" | "yes" | "y" => Some(true),
        "0" | "false" | "off" | "no" | "n" => Some(false),
        _ => None,
    };
    Ok(parsed(options, key, boolean)?.unwrap_or(false))
}

/// The error omits the value, because the URL of a proxy may have a password.
fn parsed<T>(options: &ClientOptions, key: Key, parse: fn(&str) -> Option<T>) -> Built<Option<T>> {
    let Some(text) = options.get_config_value(&key) else { return Ok(None) };
    Ok(Some(parse(&text).ok_or_else(|| format!("the option {} is invalid", key.as_ref()))?))
}

/// Spreads connections over the addresses of a host, as AWS recommends for S3.
#[derive(Debug, Default)]
struct RotatingResolver(AtomicUsize);

impl Resolve for RotatingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let turn = self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let mut addresses: Vec<_> =
                tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            let first = turn.checked_rem(addresses.len()).unwrap_or(0);
            addresses.rotate_left(first);
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}
