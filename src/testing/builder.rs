//! The settings of a throwaway broker.

use std::path::{Path, PathBuf};

use highwater_app::cluster::InMemoryServices;
use highwater_app::{Blueprint, BrokerError, StartArgs, Topic};
use highwater_config::{BrokerSettings, Listener, SecurityProtocol};
use highwater_env::{Env, restrict_directory};
use tempfile::TempDir;

use super::TestBroker;
use super::cluster::{Launch, TestCluster, launch};
use super::fixture;
use super::security::{Security, SecurityFiles};

/// The settings that differ from those of an ordinary start.
const DEFAULTS: &[(&str, &str)] = &[
    ("highwater.disk.floor.bytes", "0"),
    ("highwater.durability", "os"),
    ("highwater.log.level", "warn"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    // These checks must come due in any clock advance that is long enough to expire something.
    ("offsets.retention.check.interval.ms", "1000"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", "1000"),
];

/// Groups rebalance at once, and may have short sessions.
const QUICK_GROUPS: &[(&str, &str)] = &[
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "1"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.consumer.heartbeat.interval.ms", "100"),
    ("group.consumer.min.heartbeat.interval.ms", "1"),
    ("group.consumer.min.session.timeout.ms", "1"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.heartbeat.interval.ms", "100"),
    ("group.share.min.heartbeat.interval.ms", "1"),
    ("group.share.min.session.timeout.ms", "1"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.heartbeat.interval.ms", "100"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.min.heartbeat.interval.ms", "1"),
    ("group.streams.min.session.timeout.ms", "1"),
];

/// The further ones of a cluster.
const CLUSTER_DEFAULTS: [(&str, &str); 3] = [
    // A cluster warns that it ignores any other value.
    ("highwater.durability", "fsync"),
    ("highwater.wal.interval.ms", "1"),
    ("highwater.wal.replay.bytes", "16MiB"),
];

/// Each broker has about twenty threads, and a connection to each other one.
const BROKERS_MAX: u16 = 32;

/// The settings that would put data outside the temporary directory.
const DIRECTORY_SETTINGS: [&str; 3] = ["log.dir", "log.dirs", "metadata.log.dir"];

const LISTENER_SETTINGS: [&str; 2] = ["listeners", "advertised.listeners"];

/// Configures a [`TestBroker`], or each broker of a [`TestCluster`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct TestBrokerBuilder {
    blueprint: Blueprint,
    security: Security,
    /// The `advertised.listeners` of each broker, if they are given separately.
    advertised: Vec<String>,
    /// The data directory that the broker starts with.
    fixture: Option<PathBuf>,
    chaos_seed: Option<u64>,
}

/// Returns the defaults that make groups quick, without those whose minimum `is_set`.
pub fn quick_group_defaults(is_set: impl Fn(&str) -> bool) -> Vec<(&'static str, &'static str)> {
    let defaults = QUICK_GROUPS.iter().copied().filter(|(key, _)| {
        let (kind, name) = key["group.".len()..].split_once('.').unwrap_or_default();
        !is_set(&format!("group.{kind}.min.{name}"))
    });
    defaults.collect()
}

impl TestCluster {
    /// Starts `brokers` brokers with the default settings. They accept requests once this returns.
    ///
    /// # Panics
    ///
    /// Panics if they cannot start. [`TestBrokerBuilder::start_cluster`] returns the error instead.
    pub fn start(brokers: u16) -> Self {
        let started = Self::builder().start_cluster(brokers);
        started.unwrap_or_else(|error| panic!("cannot start a cluster: {error}"))
    }

    /// Begins to configure the brokers, which [`TestBrokerBuilder::start_cluster`] starts.
    pub fn builder() -> TestBrokerBuilder {
        TestBrokerBuilder::default()
    }
}

impl TestBrokerBuilder {
    /// Sets a broker setting by its Kafka name, such as `auto.create.topics.enable`.
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.blueprint.set(key, value);
        self
    }

    /// Advertises only the APIs and versions of a release of Kafka, from `2.1` to `4.4`, and
    /// selects Kafka's defaults unless `highwater.defaults` is set.
    pub fn as_version(self, release: &str) -> Self {
        self.set("highwater.advertised.release", release)
    }

    /// Does now and then what a healthy Kafka cluster does rarely: loses responses, returns
    /// retriable errors, closes connections, moves leaders and forces rebalances. The same seed
    /// gives the same requests of a client the same faults, which [`TestCluster::report`] lists.
    /// Selects Kafka's defaults unless `highwater.defaults` is set.
    pub fn chaos(self, seed: u64) -> Self {
        Self { chaos_seed: Some(seed), ..self }
    }

    /// Creates a topic at startup.
    pub fn topic(self, name: &str, partitions: i32) -> Self {
        self.topic_with(Topic::new(name, partitions))
    }

    /// Like [`topic`](Self::topic), for a topic with configs.
    pub fn topic_with(mut self, topic: Topic) -> Self {
        self.blueprint.topics.push(topic);
        self
    }

    /// Starts with a copy of the data directory of a stopped node, such as one that `highwater
    /// mirror copy` has made. The original is only read. By default, neither its committed offsets
    /// nor the records of topics without a `retention.ms` expire. A cluster cannot start this way.
    pub fn from_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.fixture = Some(directory.into());
        self
    }

    /// Serves TLS, with a new certificate authority and a certificate for `localhost` and the
    /// advertised hosts. [`TestCluster::client_settings`] trusts that authority, and has a client
    /// certificate if `ssl.client.auth` is set.
    pub fn tls(mut self) -> Self {
        self.security.tls = true;
        self
    }

    /// Requires a login, and creates a user for PLAIN and both SCRAM mechanisms. The first user is
    /// that of [`TestCluster::client_settings`], and the super user if there is an authorizer.
    pub fn user(mut self, name: &str, password: &str) -> Self {
        self.security.users.push((name.to_owned(), password.to_owned().into()));
        self
    }

    /// Adds a broker with these `advertised.listeners`, which listens on all addresses.
    pub fn advertise(mut self, listeners: &str) -> Self {
        self.advertised.push(listeners.to_owned());
        self
    }

    /// Starts the broker. It accepts requests once this returns.
    ///
    /// # Errors
    ///
    /// Fails if a setting is unknown or invalid, a topic is invalid, or a port is in use.
    pub fn start(self) -> Result<TestBroker, BrokerError> {
        self.launch(None).map(TestBroker)
    }

    /// Starts a cluster of `brokers` brokers, from 1 to 32. They accept requests once this returns.
    ///
    /// If a listener has a fixed port, that is the one of broker 1, and the next ones are those of
    /// the other brokers.
    ///
    /// # Errors
    ///
    /// Fails if a setting is unknown or invalid, a topic is invalid, or a port is in use.
    pub fn start_cluster(self, brokers: u16) -> Result<TestCluster, BrokerError> {
        self.launch(Some(brokers))
    }

    /// Starts a single node if `brokers` is `None`.
    pub fn launch(self, brokers: Option<u16>) -> Result<TestCluster, BrokerError> {
        if let Some(key) = DIRECTORY_SETTINGS.into_iter().find(|key| self.is_set(key)) {
            let reason = "a throwaway broker keeps its data in a temporary directory; set TMPDIR \
                          to choose where";
            return Err(BrokerError::setting(key, reason.to_owned()));
        }
        let is_secure = self.protocol() != SecurityProtocol::Plaintext;
        let files = is_secure.then(SecurityFiles::new).transpose()?;
        let directory = files.as_ref().map_or(Path::new(""), SecurityFiles::path);
        let settings = self.with_security(directory)?.resolve(&self.defaults(brokers)?)?;
        let brokers = brokers.map(|count| self.listeners_of_each(&settings, count)).transpose()?;
        if let Some(files) = &files {
            self.security.check(&settings)?;
            let all =
                brokers.as_ref().map_or_else(|| settings.listeners.clone(), |all| all.concat());
            files.write_for_broker(&self.security, &all)?;
        }
        let directory = TempDir::with_prefix("highwater-")
            .map_err(BrokerError::system("create a temporary directory"))?;
        let path = directory.path().to_owned();
        restrict_directory(&path).map_err(BrokerError::system("restrict a temporary directory"))?;
        self.fixture.iter().try_for_each(|original| fixture::copy(original, &path))?;
        let settings =
            BrokerSettings { log_dirs: vec![path.clone()], metadata_log_dir: path, ..settings };
        let args = StartArgs { env: Env::system(), settings };
        let topics = self.blueprint.topics;
        let chaos_seed = self.chaos_seed;
        let directory = Some(directory);
        let cluster =
            Launch { brokers, topics, directory, chaos_seed, ..Launch::of(args) }.start()?;
        match files {
            Some(files) => cluster.secured(&self.security, files),
            None => Ok(cluster),
        }
    }

    /// The protocol of the default listener.
    pub fn protocol(&self) -> SecurityProtocol {
        self.security.protocol()
    }

    /// Validates and returns the settings, without logging anything.
    pub fn settings(&self, brokers: Option<u16>) -> Result<BrokerSettings, BrokerError> {
        Ok(self.with_security(Path::new(""))?.load(&self.defaults(brokers)?)?.settings)
    }

    fn listeners_of_each(
        &self,
        first: &BrokerSettings,
        count: u16,
    ) -> Result<Vec<Vec<Listener>>, BrokerError> {
        if self.advertised.is_empty() {
            return launch::consecutive(&first.listeners, count);
        }
        if let Some(key) = LISTENER_SETTINGS.into_iter().find(|key| self.is_set(key)) {
            let reason = "it cannot be set if each broker has advertised listeners of its own";
            return Err(BrokerError::setting(key, reason.to_owned()));
        }
        let of_broker = |list: &String| {
            let builder =
                LISTENER_SETTINGS.iter().fold(self.clone(), |all, key| all.set(key, list));
            Ok(builder.settings(Some(count))?.listeners)
        };
        let each: Result<_, BrokerError> = self.advertised.iter().map(of_broker).collect();
        launch::on_one_host(each?)
    }

    fn defaults(&self, brokers: Option<u16>) -> Result<Vec<(&str, &str)>, BrokerError> {
        let mut defaults = [DEFAULTS, &quick_group_defaults(|key| self.is_set(key))].concat();
        if self.chaos_seed.is_some() {
            defaults.push(("highwater.defaults", "kafka"));
        }
        let Some(brokers) = brokers else {
            if self.fixture.is_some() {
                defaults.extend(fixture::defaults(self.is_set("authorizer.class.name")));
            }
            return Ok(defaults);
        };
        if self.fixture.is_some() {
            let reason = "only a single node can start from a directory".to_owned();
            return Err(BrokerError::setting(fixture::OPTION, reason));
        }
        if !(1..=BROKERS_MAX).contains(&brokers) {
            let reason = format!("a test cluster has 1 to {BROKERS_MAX} brokers, not {brokers}");
            return Err(BrokerError::setting("brokers", reason));
        }
        let fixed = InMemoryServices::SETTINGS.map(|(key, _)| key);
        if let Some(key) =
            fixed.into_iter().chain(["node.id", "broker.id"]).find(|key| self.is_set(key))
        {
            let reason = "a test cluster has an etcd and a store of its own, and the ids 1 to N";
            return Err(BrokerError::setting(key, reason.to_owned()));
        }
        Ok([&defaults[..], &CLUSTER_DEFAULTS, &InMemoryServices::SETTINGS].concat())
    }

    /// Adds the defaults for the listeners, and for TLS and SASL, whose files are in `directory`.
    fn with_security(&self, directory: &Path) -> Result<Blueprint, BrokerError> {
        let mut defaults = self.security.defaults(directory)?;
        let first_user =
            self.security.users.first().filter(|_| self.is_set("authorizer.class.name"));
        defaults.extend(first_user.map(|(name, _)| ("super.users", format!("User:{name}"))));
        if let Some(first) = self.advertised.first() {
            defaults.extend(LISTENER_SETTINGS.map(|key| (key, first.clone())));
            let map = launch::protocol_map(&self.advertised, self.protocol());
            defaults.push(("listener.security.protocol.map", map));
        }
        let defaults = defaults.into_iter().map(|(key, value)| (key.to_owned(), value));
        let settings = defaults.chain(self.blueprint.settings.iter().cloned()).collect();
        Ok(Blueprint { settings, topics: Vec::new() })
    }

    fn is_set(&self, key: &str) -> bool {
        self.blueprint.settings.iter().any(|(set, _)| set == key)
    }
}
