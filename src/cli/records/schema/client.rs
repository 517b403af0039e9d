//! Calls a schema registry, with the TLS settings of the Kafka connection, and with its login
//! unless the registry has its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use highwater_cli_base::connect::Connection;
use highwater_cli_base::connect::registry::RegistryLogin;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};
use highwater_env::{self as env, Clock, SystemClock};
use highwater_kafka_client::Topics;
use highwater_security::ClientSecurity;
use highwater_security::http_client::Endpoint;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

/// All characters but the unreserved ones of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// The variable in which `highwater dev` passes the address of its gateway.
const URL_VARIABLE: &str = "HIGHWATER_GATEWAY_URL";
const DEFAULT_PORT: u16 = 8082;
const RESPONSE_BYTES_MAX: usize = 128 << 20;

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub struct RegistryArguments {
    /// URL of the schema registry (default: the property schema.registry.url, or else
    /// HIGHWATER_GATEWAY_URL, or else port 8082 on the host of --broker)
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
}

pub struct RegistryClient {
    endpoint: Endpoint,
    security: Arc<ClientSecurity>,
    login: RegistryLogin,
    timeout: Duration,
    /// The URL is that of one context.
    pub(super) has_context: bool,
    /// The cluster that the registry must belong to, if its URL was not given.
    cluster: Option<Connection>,
    /// The registry has been found to belong to `cluster`.
    is_verified: AtomicBool,
}

/// A response with an error status.
#[derive(Debug)]
pub struct Refusal {
    status: u16,
    /// Confluent's `error_code`; 0 if the body has none.
    pub code: u64,
    pub message: String,
}

impl RegistryArguments {
    pub fn client(&self, to: &Connection) -> Result<RegistryClient, CommandError> {
        let security = Arc::clone(&to.options.security);
        let timeout = to.options.timeout;
        let given = self.registry.clone().or(to.registry.url.clone());
        let cluster = given.is_none().then(|| to.clone());
        let url = given
            .or(env::variable(URL_VARIABLE))
            .unwrap_or_else(|| default_url(&to.options.bootstrap, &security));
        let usage = |cause: &str| CommandError::Usage(format!("invalid registry URL: {cause}"));
        let tls = security.tls.as_ref().map(|tls| Arc::clone(&tls.config));
        let endpoint = Endpoint::parse(&url, tls).map_err(usage)?;
        let login = to.registry.login.clone().map_err(CommandError::Usage)?;
        let inherits_login = matches!(login, RegistryLogin::Inherited) && security.login.is_some();
        if security.tls.is_some() && inherits_login && !url.starts_with("https:") {
            return Err(usage("it is not https, so the login would be sent without TLS"));
        }
        Ok(RegistryClient {
            endpoint,
            security,
            login,
            timeout,
            has_context: url.contains("/contexts/"),
            cluster,
            is_verified: AtomicBool::new(false),
        })
    }
}

impl RegistryClient {
    /// For a command that neither names a broker nor needs one.
    pub fn of_any_cluster(self) -> Self {
        Self { cluster: None, ..self }
    }

    /// Returns the body of a successful response.
    pub async fn call(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        Ok(self.try_call(method, path, body).await??)
    }

    pub async fn try_call(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Result<Value, Refusal>, CommandError> {
        self.verify_cluster().await?;
        let (status, body) = self.send(method, path, body).await?;
        let body: Value = serde_json::from_slice(&body)
            .map_err(|_| self.failure(&format!("the response with status {status} is not JSON")))?;
        Ok(if status == 200 { Ok(body) } else { Err(Refusal::of(status, &body)) })
    }

    /// The registry of another cluster has other schemas under the same ids. One without the route
    /// that names its cluster is no gateway, so it was not found by accident.
    async fn verify_cluster(&self) -> Result<(), CommandError> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        if self.is_verified.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (status, body) = self.send("GET", "/v1/metadata/id", None).await?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status != 200 && status != 404 {
            return Err(Refusal::of(status, &body).into());
        }
        if let Some(theirs) = body["scope"]["clusters"]["kafka-cluster"].as_str() {
            let described = cluster.clone().cluster().await?.describe(Topics::None).await?;
            let ours = described.cluster_id.unwrap_or_default();
            if ours != theirs {
                let broker = &cluster.options.bootstrap;
                let cause = format!("it belongs to the cluster {theirs}, and {broker} to {ours}");
                return Err(self.failure(&cause));
            }
        }
        self.is_verified.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Bytes), CommandError> {
        let authorization = match &self.login {
            RegistryLogin::Own(header) => Some(header.clone()),
            RegistryLogin::Inherited => {
                self.security.login.as_ref().map(|login| login.authorization())
            }
        };
        let body = body.map(Value::to_string);
        let login = authorization.as_ref();
        let call = self.endpoint.call_api(method, path, login, body, RESPONSE_BYTES_MAX);
        let clock: &dyn Clock = &SystemClock::default();
        let called = clock.timeout(self.timeout, call).await;
        let called = called.map_err(|_| self.failure("timed out"))?;
        called.map_err(|error| self.failure(&error.to_string()))
    }

    fn failure(&self, cause: &str) -> CommandError {
        let place = self.endpoint.authority();
        let cause = printable(cause);
        let advice = "Start the broker with --gateway, or give its address with --registry URL.";
        failed(format!("cannot use the schema registry at {place}: {cause}\n{advice}"))
    }
}

/// The registry omits the type of an Avro schema, and also the text of one that it cannot use.
pub fn type_of(schema: &Value) -> &str {
    let default = if schema["schema"].is_null() { "UNUSABLE" } else { "AVRO" };
    schema["schemaType"].as_str().unwrap_or(default)
}

impl Refusal {
    fn of(status: u16, body: &Value) -> Self {
        let message = body["message"].as_str().unwrap_or("the request failed").to_owned();
        Self { status, code: body["error_code"].as_u64().unwrap_or(0), message }
    }
}

impl From<Refusal> for CommandError {
    fn from(Refusal { status, code, message }: Refusal) -> Self {
        let advice = match (status, code) {
            (401, _) => "\nLog in with --sasl-user, --sasl-token-file or basic.auth.user.info.",
            (403, _) => "\nAn administrator can find the missing ACL with `highwater acl explain`.",
            (_, 40401) => "\nList the subjects with `highwater schema list`.",
            (_, 404) => "\nCheck that --registry is the address of a gateway.",
            _ => "",
        };
        Self::Failed(format!("{}{advice}", printable(&message)))
    }
}

/// Percent-encodes a segment of a path, or the value of a parameter.
pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

fn default_url(bootstrap: &str, security: &ClientSecurity) -> String {
    let first = bootstrap.split(',').next().unwrap_or_default().trim();
    let address = first.split_once("://").map_or(first, |(_, address)| address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let scheme = if security.tls.is_some() { "https" } else { "http" };
    format!("{scheme}://{host}:{DEFAULT_PORT}")
}
