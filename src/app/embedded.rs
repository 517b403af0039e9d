//! A durable broker inside another program.

#![warn(missing_docs)]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use highwater_env::Env;
use highwater_observe::error;

use super::{Blueprint, BrokerError, HostOptions, Hosted, StartArgs, Topic};

/// A broker that runs on its own threads and keeps its data across restarts.
///
/// It has the defaults of the `highwater` binary, including `fsync` durability, except that it
/// listens on a free loopback port until `listeners` is set. It does not read environment
/// variables or install a logger; its events go to the program's `tracing` subscriber. The only
/// signal that it handles is a SIGBUS in one of its mapped indexes. All calls block, and work
/// inside or outside an async runtime. Dropping it shuts it down cleanly.
///
/// ```
/// use highwater::app::EmbeddedBroker;
///
/// # let directory = tempfile::tempdir()?;
/// let broker = EmbeddedBroker::builder(&directory)
///     .set("log.retention.hours", 24)
///     .topic("orders", 6)
///     .start()?;
/// println!("bootstrap.servers={}", broker.bootstrap_servers());
/// broker.stop()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct EmbeddedBroker {
    /// `None` only while the broker is being stopped.
    hosted: Option<Hosted>,
    bootstrap_servers: String,
    http_address: Option<SocketAddr>,
}

/// Configures an [`EmbeddedBroker`].
#[derive(Clone, Debug)]
#[must_use]
pub struct EmbeddedBrokerBuilder {
    data_dir: PathBuf,
    blueprint: Blueprint,
}

impl EmbeddedBroker {
    /// Begins to configure a broker that stores its data in `data_dir`, which is created if needed.
    pub fn builder(data_dir: impl AsRef<Path>) -> EmbeddedBrokerBuilder {
        let data_dir = data_dir.as_ref().to_owned();
        EmbeddedBrokerBuilder { data_dir, blueprint: Blueprint::default() }
    }

    /// Returns the advertised `host:port` of the first listener.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// Returns the address of the HTTP listener, if `highwater.http.listen` is set.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// True if the broker cannot continue, because no log directory is online.
    pub fn has_failed(&self) -> bool {
        self.hosted.as_ref().is_some_and(|hosted| hosted.running().shutdown.is_requested())
    }

    /// Completes the requests in flight, syncs all logs and shuts down.
    ///
    /// # Errors
    ///
    /// Fails if the logs cannot be synced and closed. The next startup then runs recovery.
    pub fn stop(mut self) -> Result<(), BrokerError> {
        self.hosted.take().map_or(Ok(()), Hosted::stop)
    }
}

impl Drop for EmbeddedBroker {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.hosted.take().map(Hosted::stop) {
            error!("{error}");
        }
    }
}

impl EmbeddedBrokerBuilder {
    /// Sets a broker setting by its Kafka name, such as `num.partitions`.
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.blueprint.set(key, value);
        self
    }

    /// Creates a topic at startup, unless it exists.
    pub fn topic(self, name: &str, partitions: i32) -> Self {
        self.topic_with(Topic::new(name, partitions))
    }

    /// Like [`topic`](Self::topic), for a topic with configs.
    pub fn topic_with(mut self, topic: Topic) -> Self {
        self.blueprint.topics.push(topic);
        self
    }

    /// Starts the broker. It accepts requests once this returns.
    ///
    /// # Errors
    ///
    /// Fails if a setting or topic is invalid, a port is in use, or the data cannot be opened.
    pub fn start(mut self) -> Result<EmbeddedBroker, BrokerError> {
        let data_dir = as_setting(&self.data_dir)?;
        let own = [("listeners", "PLAINTEXT://127.0.0.1:0"), ("log.dirs", data_dir)];
        self.blueprint.settings.splice(..0, own.map(|(key, value)| (key.into(), value.into())));
        let settings = self.blueprint.resolve(&[])?;
        let options = HostOptions { topics: self.blueprint.topics, ..HostOptions::default() };
        let hosted = Hosted::start(StartArgs { env: Env::system(), settings }, options)?;
        Ok(EmbeddedBroker {
            bootstrap_servers: hosted.running().bootstrap_servers(),
            http_address: hosted.running().http_address(),
            hosted: Some(hosted),
        })
    }
}

/// `log.dirs` is a comma-separated list of text, which cannot hold every path.
fn as_setting(data_dir: &Path) -> Result<&str, BrokerError> {
    data_dir.to_str().filter(|text| !text.contains(',')).ok_or_else(|| {
        let reason = format!("the path {data_dir:?} must be valid UTF-8 and contain no comma");
        BrokerError::setting("log.dirs", reason)
    })
}
