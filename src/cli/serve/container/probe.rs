//! The image's health check, and `cub` for init containers.
//!
//! The listeners may come from flags or from variables that a start script exported, and the health
//! check sees neither. The broker therefore leaves its address in a file.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser};
use highwater_cli_base::{CommandError, connect, failed, usage};
use highwater_config::{BrokerSettings, resolve_client_placeholders};
use highwater_env::{self as env, Env, FileSystem, OpenMode};
use highwater_kafka_client::{Backoff, Client, ClientError, Connect, Topics};
use highwater_security::{ClientProperties, ClientSecurity};

use super::security::is_plaintext;
use super::start::warn;
use super::variables::Variables;

/// Checked if the broker has left no file, as when the image's entry point was replaced.
const DEFAULT_ADDRESS: &str = "127.0.0.1:9092";

/// Marks the address of a secure listener. The check has no credentials, so it only connects.
const CONNECT_ONLY: &str = "tcp://";

/// The timeout for connecting and for each response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The file named by `HIGHWATER_ADDRESS_FILE`. It is empty while the broker starts, and then holds
/// `host:port`.
#[derive(Debug)]
pub(crate) struct AddressFile(pub(crate) Option<PathBuf>);

/// The broker of this container, according to its address file and `HIGHWATER_BROKER`.
#[derive(Debug)]
enum OwnBroker {
    Unknown,
    Starting,
    Plaintext(String),
    /// It has only listeners that need credentials.
    Secure(String),
}

/// Waits for a Kafka cluster, like the Confluent utility of this name.
#[derive(Debug, Parser)]
#[command(name = "cub")]
enum Cub {
    /// Wait until the cluster has enough brokers
    KafkaReady(KafkaReady),
    /// Succeed at once, because no ZooKeeper is needed
    ZkReady {
        /// ZooKeeper's address
        address: String,
        /// Timeout in seconds
        timeout: u32,
    },
}

#[derive(Debug, Args)]
struct KafkaReady {
    /// The least number of brokers
    brokers: usize,
    /// Timeout in seconds
    timeout: u32,
    /// Broker addresses as host:port, separated by commas
    #[arg(
        short,
        long = "bootstrap_broker_list",
        visible_alias = "bootstrap-servers",
        value_name = "ADDRESS",
        required_unless_present = "zookeeper"
    )]
    bootstrap: Option<String>,
    /// Without addresses, wait for the broker of this container
    #[arg(short, long = "zookeeper_connect", value_name = "ADDRESS")]
    zookeeper: Option<String>,
    /// Security protocol of the listener
    #[arg(short, long = "security-protocol", value_name = "PROTOCOL")]
    security_protocol: Option<String>,
    /// Client properties with the TLS and SASL settings
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl KafkaReady {
    fn security(&self) -> Result<ClientSecurity, String> {
        let properties = self.config.as_deref().map(connect::read_properties).transpose()?;
        let mut properties = properties.unwrap_or_default();
        let variables = env::variables();
        resolve_client_placeholders(&mut properties, &variables)?;
        if let Some(protocol) = &self.security_protocol {
            properties.entry("security.protocol".to_owned()).or_insert(protocol.clone());
        }
        let security = ClientSecurity::load(ClientProperties::take(&mut properties, &variables));
        security.map_err(|error| error.to_string())
    }
}

impl AddressFile {
    pub(super) fn named_in(variables: &Variables) -> Self {
        Self(variables.get("HIGHWATER_ADDRESS_FILE").map(PathBuf::from))
    }

    pub(super) fn mark_starting(&self, files: &dyn FileSystem) {
        self.write(files, "");
    }

    /// Records the address at which this host reaches the first plaintext listener, or else the
    /// first listener. `bound` has the address of each listener.
    pub(crate) fn publish(
        &self,
        files: &dyn FileSystem,
        settings: &BrokerSettings,
        bound: &[SocketAddr],
    ) {
        let plaintext = settings.listeners.iter().position(|one| is_plaintext(settings, one));
        let Some(mut address) = bound.get(plaintext.unwrap_or(0)).copied() else {
            return;
        };
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let prefix = if plaintext.is_some() { "" } else { CONNECT_ONLY };
        self.write(files, &format!("{prefix}{address}"));
    }

    fn write(&self, files: &dyn FileSystem, text: &str) {
        let Some(path) = &self.0 else { return };
        let file = files.open(path, OpenMode::CreateOrTruncate);
        if let Err(error) = file.and_then(|file| file.write_all_at(text.as_bytes(), 0)) {
            warn(&format!(
                "failed to write {}: {error}; the health check uses HIGHWATER_BROKER, or \
                 {DEFAULT_ADDRESS}",
                path.display()
            ));
        }
    }

    fn read(&self, files: &dyn FileSystem) -> Option<String> {
        String::from_utf8(files.read(self.0.as_ref()?).ok()??).ok()
    }
}

impl OwnBroker {
    fn named() -> Option<Self> {
        Variables::new(env::variables()).get("HIGHWATER_BROKER").map(Self::at)
    }

    fn published(env: &Env) -> Self {
        let file = AddressFile::named_in(&Variables::new(env::variables()));
        file.read(env.files.as_ref()).as_deref().map_or(Self::Unknown, Self::at)
    }

    fn at(address: &str) -> Self {
        match address.strip_prefix(CONNECT_ONLY) {
            Some(address) => Self::Secure(address.to_owned()),
            None if address.is_empty() => Self::Starting,
            None => Self::Plaintext(address.to_owned()),
        }
    }
}

/// Succeeds if the container's broker has started and responds to a Metadata request.
pub(super) fn health(env: &Env) -> Result<(), CommandError> {
    let broker = match OwnBroker::published(env) {
        OwnBroker::Starting => OwnBroker::Starting,
        published => OwnBroker::named().unwrap_or(published),
    };
    let address = match broker {
        OwnBroker::Starting => return Err(failed("the broker is starting")),
        OwnBroker::Secure(address) => {
            return TcpStream::connect(&address)
                .map(drop)
                .map_err(|error| failed(format!("cannot connect to {address}: {error}")));
        }
        OwnBroker::Plaintext(address) => address,
        OwnBroker::Unknown => DEFAULT_ADDRESS.to_owned(),
    };
    connect::run(async {
        count_brokers(&address, &ClientSecurity::default()).await.map(drop).map_err(failed)
    })
}

/// Returns the broker for a command that names only ZooKeeper. It is never guessed, because a
/// change must not reach another cluster.
pub(crate) fn broker_instead_of_zookeeper(env: &Env) -> Result<String, CommandError> {
    let cause = match OwnBroker::named().unwrap_or_else(|| OwnBroker::published(env)) {
        OwnBroker::Plaintext(address) => return Ok(address),
        OwnBroker::Unknown => "no broker runs in this container",
        OwnBroker::Starting => {
            return Err(usage(
                "Highwater does not use ZooKeeper, and the broker of this container is not ready. \
                 Run the command with --bootstrap-server once it is. Until then, only \
                 KAFKA_CREATE_TOPICS creates topics, and KAFKA_CLIENT_USERS or CUSTOM_INIT_SCRIPT \
                 SCRAM users",
            ));
        }
        OwnBroker::Secure(_) => "the broker of this container has no plaintext listener",
    };
    Err(usage(format!(
        "Highwater does not use ZooKeeper, and {cause}. Name a broker in place of ZooKeeper, or in \
         HIGHWATER_BROKER. To create users before the first start, set KAFKA_CLIENT_USERS and \
         KAFKA_CLIENT_PASSWORDS on the broker"
    )))
}

/// Runs `cub` with the arguments of the process.
pub(super) fn cub(env: &Env) -> Result<(), CommandError> {
    let Cub::KafkaReady(arguments) = Cub::parse() else {
        warn("ZooKeeper is not contacted, because Highwater does not use it");
        return Ok(());
    };
    let security = arguments.security().map_err(CommandError::Usage)?;
    let KafkaReady { brokers, timeout, bootstrap, .. } = arguments;
    let bootstrap = bootstrap.map_or_else(|| broker_instead_of_zookeeper(env), Ok)?;
    let deadline = env.clock.monotonic() + Duration::from_secs(timeout.into());
    connect::run(async {
        let mut backoff = Backoff::default();
        loop {
            let problem = match count_brokers(&bootstrap, &security).await {
                Ok(found) if found >= brokers => return Ok(()),
                Ok(found) => format!("expected {brokers} brokers but found {found}"),
                Err(error) if error.is_rejected_client() => return Err(failed(error)),
                Err(error) => error.to_string(),
            };
            if env.clock.monotonic() >= deadline {
                return Err(failed(format!("not ready after {timeout} s: {problem}")));
            }
            backoff.wait().await;
        }
    })
}

async fn count_brokers(address: &str, security: &ClientSecurity) -> Result<usize, ClientError> {
    let connect = Connect { address, client_id: "highwater-probe", timeout: PROBE_TIMEOUT };
    Ok(Client::connect_with(connect, security).await?.describe(Topics::None).await?.brokers.len())
}
