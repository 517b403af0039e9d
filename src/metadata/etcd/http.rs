//! The HTTP client for etcd. A build without the feature `store` has none.

/// The status and the body of a response.
pub(super) type Reply = (u16, Vec<u8>);

#[cfg(feature = "store")]
pub(super) use self::client::Http;

#[cfg(feature = "store")]
mod client {
    use std::error::Error;
    use std::path::Path;

    use highwater_config::EtcdSettings;
    use highwater_config::decode_text;
    use highwater_env::read_regular_file;
    use reqwest::redirect::Policy;
    use reqwest::{Certificate, Client, Identity};

    use super::Reply;
    use crate::etcd::watch::has_events;

    /// The keys of one broker take about 1 KiB.
    const BODY_BYTES_MAX: usize = 4 << 20;
    const PEM_BYTES_MAX: u64 = 1 << 20;

    #[derive(Debug)]
    pub(in crate::etcd) struct Http(Client);

    impl Http {
        /// Blocks to read certificates.
        pub(in crate::etcd) fn new(settings: &EtcdSettings) -> Result<Self, String> {
            #[expect(
                deprecated,
                reason = "ring has no post-quantum key exchange; see docs/security/tls.md"
            )]
            let _ = rustls::crypto::ring::default_provider().install_default();
            let mut builder = Client::builder().no_proxy().redirect(Policy::none());
            if let Some(path) = &settings.ca_file {
                builder = builder.tls_certs_only(read_pem(path, Certificate::from_pem_bundle)?);
            } else if settings.endpoints.iter().all(|endpoint| endpoint.starts_with("http://")) {
                // A minimal image has no CA certificates to load.
                builder = builder.tls_certs_only([]);
            }
            if let Some(path) = &settings.certificate_file {
                builder = builder.identity(read_pem(path, Identity::from_pem)?);
            }
            builder.build().map(Self).map_err(|error| describe(&error))
        }

        pub(in crate::etcd) async fn post(
            &self,
            url: String,
            token: Option<&str>,
            body: String,
        ) -> Result<Reply, String> {
            self.post_until(url, token, body, |_| false).await
        }

        /// Returns true when the watch reports an event, or false if it ends without one.
        pub(in crate::etcd) async fn watch(
            &self,
            url: String,
            token: Option<&str>,
            body: String,
        ) -> bool {
            let reply = self.post_until(url, token, body, has_events).await;
            reply.is_ok_and(|(_, stream)| has_events(&stream))
        }

        /// Reads the response to its end, or until `is_enough` holds for the body.
        async fn post_until(
            &self,
            url: String,
            token: Option<&str>,
            body: String,
            is_enough: fn(&[u8]) -> bool,
        ) -> Result<Reply, String> {
            let mut request = self.0.post(url).body(body);
            if let Some(token) = token {
                request = request.header("authorization", token);
            }
            let mut response = request.send().await.map_err(|error| describe(&error))?;
            let mut body = Vec::new();
            while !is_enough(&body)
                && let Some(chunk) = response.chunk().await.map_err(|error| describe(&error))?
            {
                body.extend_from_slice(&chunk);
                if body.len() > BODY_BYTES_MAX {
                    return Err(format!("the response has more than {BODY_BYTES_MAX} bytes"));
                }
            }
            Ok((response.status().as_u16(), body))
        }
    }

    fn read_pem<T>(path: &Path, parse: fn(&[u8]) -> reqwest::Result<T>) -> Result<T, String> {
        let failed = |cause| format!("cannot read {}: {cause}", path.display());
        let bytes =
            read_regular_file(path, PEM_BYTES_MAX).map_err(|error| failed(error.to_string()))?;
        let text = decode_text(&bytes).map_err(|error| failed(error.to_string()))?;
        parse(text.as_bytes()).map_err(|error| failed(describe(&error)))
    }

    fn describe(error: &reqwest::Error) -> String {
        let cause = std::iter::successors(error.source(), |cause| Error::source(*cause)).last();
        cause.map_or_else(|| error.to_string(), ToString::to_string)
    }
}

#[cfg(not(feature = "store"))]
#[derive(Debug)]
pub(super) enum Http {}

#[cfg(not(feature = "store"))]
impl Http {
    pub(super) fn new(_: &highwater_config::EtcdSettings) -> Result<Self, String> {
        Err(highwater_config::NO_CLIENT.to_owned())
    }

    pub(super) async fn post(
        &self,
        _: String,
        _: Option<&str>,
        _: String,
    ) -> Result<Reply, String> {
        match *self {}
    }

    pub(super) async fn watch(&self, _: String, _: Option<&str>, _: String) -> bool {
        match *self {}
    }
}
