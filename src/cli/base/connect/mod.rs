//! Connects commands to a broker, and turns client errors into messages with advice.

mod properties;
#[cfg(feature = "gateway")]
pub mod registry;
mod security;

use std::io::ErrorKind::{ConnectionReset, InvalidData, UnexpectedEof};
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use highwater_config::{advice_for_group_range, resolve_client_placeholders};
use highwater_env as env;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{ClientError, Cluster, ClusterOptions};
use highwater_security::{ClientProperties, ClientSecurity};
use tokio::runtime::{Builder, Runtime};

pub use self::properties::read_properties;
use self::properties::{Origins, PropertyFlags};
#[cfg(feature = "gateway")]
use self::registry::RegistryProperties;
use self::security::SecurityFlags;
use super::datetime::parse_timeout;
use super::output::OutputArguments;
use super::output::table::printable;
use super::{CommandError, failed, usage};

/// The heading in `--help` of the options that secure a connection.
pub const HEADING: &str = "TLS, SASL and profiles";

/// The client id that appears in the broker's logs and quotas.
const CLIENT_ID: &str = "highwater-cli";
pub const DEFAULT_BROKER: &str = "127.0.0.1:9092";

// The connection options shared by all commands that talk to a broker.
#[derive(Clone, Debug, Args)]
pub struct ConnectionArguments {
    #[command(flatten)]
    origins: Origins,
    /// Bootstrap address as host:port, or a comma-separated list; the other brokers are learned
    /// from the first that responds
    #[arg(
        long,
        short,
        visible_alias = "bootstrap-server",
        value_name = "ADDRESS",
        env = "HIGHWATER_BROKER",
        hide_env_values = true,
        default_value = DEFAULT_BROKER
    )]
    pub broker: String,
    /// Timeout for connecting, for each response, and for retrying while a leader or coordinator
    /// moves; a plain number means seconds
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = request_timeout)]
    pub timeout: Duration,
    #[command(flatten)]
    properties: PropertyFlags,
    #[command(flatten)]
    security: SecurityFlags,
}

// The options of a command that connects to a cluster, and prints its result as text or JSON.
#[derive(Debug, Args)]
pub struct RequestArguments {
    #[command(flatten)]
    pub output: OutputArguments,
    #[command(flatten)]
    pub address: ConnectionArguments,
}

fn request_timeout(text: &str) -> Result<Duration, String> {
    let timeout = parse_timeout(text)?;
    if timeout.is_zero() || timeout > Duration::from_hours(1) {
        return Err("expected a duration above zero and of at most 1h".to_owned());
    }
    Ok(timeout)
}

/// The connection options, with the contents of the files that they name.
#[derive(Clone)]
pub struct Connection {
    pub options: ClusterOptions,
    #[cfg(feature = "gateway")]
    pub registry: RegistryProperties,
}

impl Connection {
    pub async fn cluster(self) -> Result<Cluster, CommandError> {
        let security = Arc::clone(&self.options.security);
        Cluster::connect(self.options).await.map_err(|error| match error {
            // A listener closes the connection of a client that lacks what it requires.
            ClientError::Closed { .. } if security.login.is_none() => {
                let tls = if security.tls.is_none() { "TLS (--tls) or " } else { "" };
                let advice = format!("The listener may require {tls}a login (--sasl-user).");
                failed(format!("{}\n{advice}", printable(&error.to_string())))
            }
            error => error.into(),
        })
    }
}

impl ConnectionArguments {
    pub async fn cluster(&self) -> Result<Cluster, CommandError> {
        self.resolve()?.cluster().await
    }

    /// Reads the files that the options name, which may be pipes. Blocks.
    pub fn resolve(&self) -> Result<Connection, CommandError> {
        self.read().map_err(|text| usage(printable(&text)))
    }

    /// True if a flag, rather than a variable or the default, names the cluster.
    pub fn is_on_command_line(&self) -> bool {
        self.origins.has_flag()
    }

    fn read(&self) -> Result<Connection, String> {
        let variables = env::variables();
        let mut properties = self.properties.read(self.origins, &self.broker, &variables)?;
        resolve_client_placeholders(&mut properties, &variables)?;
        let mut security = ClientProperties::take(&mut properties, &variables);
        self.security.apply(&mut security).map_err(|error| error.to_string())?;
        properties.extend(security.ineffective().map(|key| (key, String::new())));
        let security = ClientSecurity::load(security);
        let options = ClusterOptions {
            memory: None,
            bootstrap: properties.remove("bootstrap.servers").unwrap_or(self.broker.clone()),
            client_id: properties.remove("client.id").unwrap_or(CLIENT_ID.to_owned()),
            timeout: self.timeout,
            security: Arc::new(security.map_err(|error| with_escape_advice(error.to_string()))?),
        };
        let connection = Connection {
            options,
            #[cfg(feature = "gateway")]
            registry: RegistryProperties::take(&mut properties),
        };
        if !properties.is_empty() {
            let keys = unused_keys(properties.into_keys());
            // If writing to standard error fails, there is nowhere left to report it.
            let _ = writeln!(io::stderr(), "highwater: these properties have no effect: {keys}");
        }
        Ok(connection)
    }
}

/// librdkafka takes the password of a key literally, but Java's files have the same keys.
fn with_escape_advice(text: String) -> String {
    if text.contains("password is missing or wrong") {
        return format!("{text}; in a properties file, write a backslash as \\\\");
    }
    text
}

/// Lists the keys of properties for a warning. What does not look like one may be a part of a
/// password or private key on a line of its own, and is hidden.
pub(super) fn unused_keys(keys: impl Iterator<Item = String>) -> String {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || ".-_".contains(c);
    let shown = keys.map(|key| if key.chars().all(is_plain) { key } else { "[hidden]".into() });
    shown.collect::<Vec<_>>().join(", ")
}

/// Runs an asynchronous command on a new single-threaded runtime. It is boxed, so that the
/// runtime's loop is not compiled again for each command.
pub fn run<E: From<io::Error>>(future: impl Future<Output = Result<(), E>>) -> Result<(), E> {
    let future: Pin<Box<dyn Future<Output = _> + '_>> = Box::pin(future);
    runtime()?.block_on(future)
}

/// A runtime on the current thread.
pub fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Adds advice where there is any.
impl From<ClientError> for CommandError {
    fn from(error: ClientError) -> Self {
        let text = match &error {
            ClientError::Broker { what, code: ErrorCode::UnknownTopicOrPartition, .. } => {
                format!("{what}: no such topic or partition")
            }
            _ => error.to_string(),
        };
        let text = printable(&text);
        let advice = advice(&error).map(str::to_owned).or_else(|| advice_for_group_range(&text));
        Self::Failed(match advice {
            Some(advice) => format!("{text}\n{advice}"),
            None => text.into_owned(),
        })
    }
}

fn advice(error: &ClientError) -> Option<&'static str> {
    match error {
        // These come from the TLS handshake, and have their own advice.
        ClientError::Connect { source, .. }
            if matches!(source.kind(), InvalidData | UnexpectedEof | ConnectionReset) =>
        {
            None
        }
        ClientError::Connect { .. } => Some(
            "Is a broker running there? Start one with `highwater`, or use --broker HOST:PORT.",
        ),
        ClientError::Timeout { .. } => Some(
            "The broker may be overloaded, or this is not a Kafka listener. Try a higher \
             --timeout.",
        ),
        ClientError::Closed { .. } => Some(
            "The broker may have shut down, or its listener needs other --tls or --sasl options.",
        ),
        ClientError::Malformed { .. } => Some("Check that this is a Kafka listener."),
        ClientError::Broker { code, .. } => advice_for_code(*code),
        ClientError::Io { .. } | ClientError::Unsupported { .. } => None,
    }
}

/// Advice for the error codes that users of these commands can act on.
fn advice_for_code(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition => {
            "List topics with `highwater topic list`; create one with `highwater topic create \
             NAME`."
        }
        ErrorCode::MessageTooLarge => {
            "Raise the topic's max.message.bytes, or compress with --codec zstd."
        }
        ErrorCode::GroupIdNotFound => "Check the id with `highwater group list`.",
        ErrorCode::TransactionalIdNotFound => "Check the id with `highwater txn list`.",
        ErrorCode::NonEmptyGroup => {
            "Stop its members first; list them with `highwater group describe GROUP --members`. A \
             share group must also have no unwritten dead letters."
        }
        ErrorCode::InconsistentGroupProtocol => {
            "The group's members must be consumers that offer the range or roundrobin assignor. For \
             a share group, use `highwater queue receive`."
        }
        ErrorCode::SaslAuthenticationFailed => {
            "Check the user and the password or token. In a properties file, a backslash may \
             begin an escape; write it as \\\\. The broker's audit log has the cause."
        }
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            "An administrator can find the missing ACL with `highwater acl explain`."
        }
        _ => return None,
    })
}
