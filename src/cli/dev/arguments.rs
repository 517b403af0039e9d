//! The options of `highwater dev`.

use std::convert::Infallible;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use highwater_cli_base::broker_arguments::parse_key_value;
use highwater_security::Secret;
use highwater_testing::{TestBroker, TestBrokerBuilder, Topic};

#[derive(Debug, Args)]
#[command(after_help = "\
The broker listens on a free loopback port. Its data is in a temporary directory under TMPDIR, is \
never synced, and is removed at exit. KAFKA_* variables are not read, and the log goes to standard \
error.

Examples:
  # run a test suite against a new broker
  highwater dev --topic orders:6 -- pytest
  # run a test suite against three brokers
  highwater dev --brokers 3 -- pytest
  # find out whether an application loses or repeats records
  highwater dev --chaos 1 --strict -- pytest
  # run a broker on Kafka's usual port until Ctrl-C
  highwater dev --listen 127.0.0.1:9092
  # run a test suite against SASL_SSL
  highwater dev --tls --user alice:secret -- pytest
  # run a test suite on the records of `highwater mirror copy`
  highwater dev --from-dir fixture -- pytest
  # start a broker from a test fixture
  highwater dev --ready-file - --exit-on-stdin-close")]
pub(crate) struct DevArguments {
    /// Listener address, as for an ordinary start; port 0 picks a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    listen: String,
    /// Run a cluster of this many brokers, with the ids 1 to N, in place of a single node
    #[arg(long, value_name = "N")]
    brokers: Option<u16>,
    /// Add a broker with these advertised listeners, bound to all addresses; may be repeated
    #[arg(long, value_name = "NAME://HOST:PORT,...", conflicts_with_all = ["listen", "brokers"])]
    advertise: Vec<String>,
    /// Create a topic, with any configs; may be repeated
    #[arg(long = "topic", value_name = "NAME[:PARTITIONS][:KEY=VALUE]...", value_parser = parse_topic)]
    topics: Vec<Topic>,
    /// Start with a temporary copy of the data directory of a stopped node, or with the content of
    /// an archive of `highwater backup`
    #[arg(long, value_name = "DIR", conflicts_with_all = ["brokers", "advertise"])]
    pub(super) from_dir: Option<PathBuf>,
    /// Advertise only the APIs and versions of this release of Kafka, such as 2.8, and use Kafka's
    /// defaults
    #[arg(long, value_name = "RELEASE")]
    as_version: Option<String>,
    /// Lose responses, return retriable errors, close connections, move leaders and force
    /// rebalances, as this seed decides, and use Kafka's defaults
    #[arg(long, value_name = "SEED")]
    chaos: Option<u64>,
    /// Exit with 1 if a group has skipped acknowledged records
    #[arg(long)]
    pub(super) strict: bool,
    /// Serve TLS with generated certificates
    #[arg(long)]
    tls: bool,
    /// Require a login, and create this user for PLAIN and SCRAM; may be repeated
    #[arg(long = "user", value_name = "NAME:PASSWORD", value_parser = parse_user)]
    users: Vec<(String, Secret)>,
    /// Override a broker setting; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse_key_value)]
    set: Vec<(String, String)>,
    /// HTTP address for /metrics, /healthz and /readyz; disabled by default
    #[arg(long, value_name = "ADDRESS")]
    http: Option<String>,
    /// Address of the gateway: REST, gRPC, the schema registry and the console
    #[cfg(feature = "gateway")]
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    gateway: String,
    /// HTTP address of the controls: restart, crash, clock and faults. There is no authentication
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    pub(super) control: String,
    /// Write the addresses as JSON once the broker accepts requests; - for standard output
    #[arg(long, value_name = "FILE")]
    pub(super) ready_file: Option<PathBuf>,
    /// Write the address for the health check of a container
    #[arg(long, value_name = "FILE", hide = true)]
    pub(super) address_file: Option<PathBuf>,
    /// Exit when standard input is closed, so that the broker cannot outlive its parent
    #[arg(long, conflicts_with = "command")]
    pub(super) exit_on_stdin_close: bool,
    /// Run this command with KAFKA_BOOTSTRAP_SERVERS set, and exit with its status
    #[arg(last = true, value_name = "COMMAND")]
    pub(super) command: Vec<OsString>,
}

impl DevArguments {
    /// Returns `None` for a single node.
    pub(super) fn brokers(&self) -> Option<u16> {
        let advertised = u16::try_from(self.advertise.len()).unwrap_or(u16::MAX);
        self.brokers.or((advertised > 0).then_some(advertised))
    }

    /// The broker that the options describe. `--set` comes last and so takes precedence.
    pub(super) fn broker(&self) -> TestBrokerBuilder {
        let mut builder =
            if self.tls { TestBroker::builder().tls() } else { TestBroker::builder() };
        for (name, password) in &self.users {
            builder = builder.user(name, &String::from_utf8_lossy(password.expose()));
        }
        if self.advertise.is_empty() {
            let listener = match self.listen.contains("://") {
                true => self.listen.clone(),
                false => format!("{}://{}", builder.protocol(), self.listen),
            };
            builder = builder.set("listeners", listener);
        }
        builder = self.advertise.iter().fold(builder, |builder, list| builder.advertise(list));
        if let Some(directory) = &self.from_dir {
            builder = builder.from_dir(directory);
        }
        if let Some(release) = &self.as_version {
            builder = builder.as_version(release);
        }
        if let Some(seed) = self.chaos {
            builder = builder.chaos(seed);
        }
        if let Some(address) = &self.http {
            builder = builder.set("highwater.http.listen", address);
        }
        #[cfg(feature = "gateway")]
        {
            builder = builder.set(highwater_config::gateway::LISTEN, &self.gateway);
        }
        builder = self.set.iter().fold(builder, |builder, (key, value)| builder.set(key, value));
        self.topics.iter().cloned().fold(builder, TestBrokerBuilder::topic_with)
    }
}

/// A missing password is rejected later, because clap would quote the argument.
fn parse_user(text: &str) -> Result<(String, Secret), Infallible> {
    let (name, password) = text.split_once(':').unwrap_or((text, ""));
    Ok((name.to_owned(), password.to_owned().into()))
}

fn parse_topic(text: &str) -> Result<Topic, String> {
    /// Stands for `num.partitions`.
    const DEFAULT_PARTITIONS: i32 = -1;
    let mut parts = text.split(':').peekable();
    let name = parts.next().unwrap_or_default();
    let mut topic = match parts.next_if(|part| !part.contains('=')).map(str::parse) {
        None => Topic::new(name, DEFAULT_PARTITIONS),
        Some(Ok(partitions @ 1..)) => Topic::new(name, partitions),
        Some(_) => {
            return Err("expected a name and a positive partition count, such as orders:6".into());
        }
    };
    for config in parts {
        let (key, value) = parse_key_value(config)?;
        topic = topic.set(&key, value);
    }
    Ok(topic)
}
