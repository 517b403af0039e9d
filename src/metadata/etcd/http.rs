//! The HTTP client for etcd. A build without the feature `store` has none.

pub(super) type Reply = (u16, Vec<u8>);

#[cfg(feature = "store")]
pub(super) use self::client::Http;

#[cfg(feature = "store")]
mod client {
    use std::sync::Arc;

    use highwater_config::EtcdSettings;
    use highwater_env as env;
    use highwater_security::tls::ClientTls;
    use parking_lot::Mutex;
    use reqwest::Client;
    use reqwest::redirect::Policy;

    use super::Reply;
    use crate::etcd::watch::has_events;

    /// The keys of one broker take about 1 KiB.
    const BODY_BYTES_MAX: usize = 4 << 20;

    #[derive(Debug)]
    pub(in crate::etcd) struct Http {
        settings: EtcdSettings,
        client: Mutex<Client>,
    }

    impl Http {
        /// Blocks to read certificates.
        pub(in crate::etcd) fn new(settings: &EtcdSettings) -> Result<Self, String> {
            Ok(Self { settings: settings.clone(), client: Mutex::new(build(settings)?) })
        }

        pub(in crate::etcd) async fn post(
            &self,
            url: String,
            token: Option<&str>,
            body: String,
        ) -> Result<Reply, String> {
            let reply = self.post_until(url, token, body, |_| false).await;
            if reply.is_err() {
                self.reload_certificates().await;
            }
            reply
        }

        /// The files may have been renewed since the last connection was made.
        async fn reload_certificates(&self) {
            let settings = self.settings.clone();
            if (settings.ca_file.is_some() || settings.certificate_file.is_some())
                && let Ok(Ok(client)) = env::spawn_blocking(move || build(&settings)).await
            {
                *self.client.lock() = client;
            }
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
            let mut request = self.client.lock().post(url).body(body);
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

    fn build(settings: &EtcdSettings) -> Result<Client, String> {
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; see docs/security/tls.md"
        )]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let builder = Client::builder().no_proxy().redirect(Policy::none());
        let builder = if settings.endpoints.iter().all(|endpoint| endpoint.starts_with("http://")) {
            builder.tls_certs_only([])
        } else {
            let tls = ClientTls::for_etcd(settings).map_err(|error| error.to_string())?;
            builder.tls_backend_preconfigured(Arc::unwrap_or_clone(tls.config))
        };
        builder.build().map_err(|error| describe(&error))
    }

    fn describe(error: &reqwest::Error) -> String {
        ClientTls::root_cause(error).unwrap_or_else(|| error.to_string())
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
