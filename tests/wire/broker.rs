//! The library's test broker, with production settings and a data directory that is verified.

use std::net::SocketAddr;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use highwater::testing;
use highwater_app::StartArgs;
use highwater_broker::Broker;
use highwater_config::{BrokerSettings, Listener};
use highwater_env::{Env, ManualClock};

use crate::support::data_directories::DataDirectories;
use crate::support::settings::parse_settings;

/// A running broker. Its directory is removed when it is dropped.
pub(crate) struct TestBroker {
    pub(crate) address: SocketAddr,
    pub(crate) running: Running,
    /// Verified strictly when it is dropped.
    directory: DataDirectories,
}

/// A test broker and its internals.
pub(crate) struct Running {
    internals: Arc<Broker>,
    handle: testing::TestBroker,
}

impl Running {
    pub(crate) fn broker(&self) -> &Arc<Broker> {
        &self.internals
    }

    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        self.handle.addresses()
    }

    pub(crate) fn gateway_address(&self) -> Option<SocketAddr> {
        self.handle.gateway_address()
    }

    pub(crate) fn http_address(&self) -> Option<SocketAddr> {
        self.handle.http_address()
    }
}

impl TestBroker {
    /// Starts a broker with the default settings.
    pub(crate) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Starts a broker whose default settings are modified by `change`.
    pub(crate) async fn start_with(change: impl FnOnce(&mut BrokerSettings)) -> Self {
        Self::start_from(BrokerSettings::default(), change).await
    }

    /// Starts a broker with settings given as on the command line.
    pub(crate) async fn start_with_flags(settings: &[(&str, &str)]) -> Self {
        Self::start_from(parse_settings(settings), |_| {}).await
    }

    /// Starts a broker whose clocks and timers move only when the test advances the returned clock.
    pub(crate) async fn start_on_manual_clock(
        settings: &[(&str, &str)],
    ) -> (Self, Arc<ManualClock>) {
        let system = Env::system();
        let clock = Arc::new(ManualClock::with_timers(system.clock.wall()));
        let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..system };
        (Self::start_in(env, parse_settings(settings), |_| {}).await, clock)
    }

    /// Starts a broker from `base` with a private listener and directory, then modified by
    /// `change`.
    pub(crate) async fn start_from(
        base: BrokerSettings,
        change: impl FnOnce(&mut BrokerSettings),
    ) -> Self {
        Self::start_in(Env::system(), base, change).await
    }

    pub(crate) async fn start_in(
        env: Env,
        base: BrokerSettings,
        change: impl FnOnce(&mut BrokerSettings),
    ) -> Self {
        let directory = DataDirectories::one();
        let mut settings = BrokerSettings {
            listeners: vec![Listener {
                name: "PLAINTEXT".to_owned(),
                host: "127.0.0.1".to_owned(),
                port: 0,
                advertised_host: "127.0.0.1".to_owned(),
                advertised_port: 0,
            }],
            log_dirs: vec![directory.path().to_owned()],
            metadata_log_dir: directory.path().to_owned(),
            ..base
        };
        change(&mut settings);
        Self::start_on(directory, StartArgs { env, settings })
    }

    fn start_on(directory: DataDirectories, args: StartArgs) -> Self {
        let handle = testing::TestBroker::start_with(args).expect("a broker");
        let running = Running { internals: handle.internals().expect("it is running"), handle };
        Self { address: running.addresses()[0], running, directory }
    }

    /// Lists the partition directories in sorted order.
    pub(crate) fn partition_directories(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.directory.path()).expect("the directory is there");
        let entries = entries.map(|entry| entry.expect("an entry"));
        let directories = entries.filter(|entry| entry.path().is_dir());
        let mut names: Vec<String> =
            directories.map(|entry| entry.file_name().into_string().expect("a name")).collect();
        names.retain(|name| name != highwater_storage::JOURNAL_GUARD);
        names.sort();
        names
    }

    /// Shuts the broker down cleanly, lets `change` alter its directory, and starts it again.
    pub(crate) async fn restart(self, env: Env, change: impl FnOnce(&Path)) -> Self {
        let Self { running: Running { internals, handle }, directory, .. } = self;
        let settings = BrokerSettings::clone(&internals.settings);
        drop(internals);
        tokio::task::spawn_blocking(move || handle.stop()).await.unwrap().expect("the logs close");
        change(directory.path());
        Self::start_on(directory, StartArgs { env, settings })
    }

    /// Shuts the broker down cleanly, as SIGTERM would.
    pub(crate) async fn stop(self) {
        // Clients on this runtime must be able to read their last responses meanwhile.
        let stopped = tokio::task::spawn_blocking(move || self.running.handle.stop());
        stopped.await.unwrap().expect("the logs close");
        drop(self.directory);
    }
}

impl Deref for TestBroker {
    type Target = Running;

    fn deref(&self) -> &Running {
        &self.running
    }
}
