//! One of the two nodes, behind the port at which the other one finds it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

use super::PARTITIONS;
use crate::client::TopicPartition;
use crate::client::data::{self, Isolation, LATEST};
use crate::node::{Node, Shutdown};
use crate::settings::Profile;
use crate::support::commands::run_line;
use crate::support::relay::Relay;

/// The mirror keeps real time, and waits up to two seconds between two attempts.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Side {
    pub(super) node: Node,
    relay: Relay,
    file: NamedTempFile,
    is_connected: bool,
}

impl Side {
    pub(super) fn new(seed: u64, profile: Profile) -> Self {
        let mut node = Node::new(seed, profile, None);
        let relay = Relay::new();
        let address = relay.address();
        node.set(
            "advertised.listeners",
            &format!("PLAINTEXT://{address},SASL_PLAINTEXT://{address}"),
        );
        node.set("mirror.metadata.refresh.interval.ms", "20");
        Self { node, relay, file: NamedTempFile::new().unwrap(), is_connected: false }
    }

    /// Takes effect at the next start.
    pub(super) fn mirror(&mut self, source: &Self) {
        std::fs::write(&self.file, format!("bootstrap.servers={}", source.relay.address()))
            .unwrap();
        self.node.set("highwater.mirror.config", self.file.path().to_str().unwrap());
    }

    pub(super) fn start(&mut self) {
        self.node.start().expect("startup");
        self.connect();
    }

    pub(super) fn restart(&mut self, shutdown: Shutdown) {
        self.disconnect();
        self.node.shut_down(shutdown);
        self.start();
    }

    /// A broker goes on after its crash, on a disk that is abandoned. Its responses are lost.
    pub(super) fn connect(&mut self) {
        let disk = self.node.disk.clone();
        if !std::mem::replace(&mut self.is_connected, true) {
            self.relay.connect(self.node.address(), move |_, _| disk.has_power());
        }
    }

    pub(super) fn disconnect(&mut self) {
        self.relay.disconnect();
        self.is_connected = false;
    }

    pub(super) fn try_command(&self, command: &str) -> Result<String, String> {
        let line = format!("mirror {command} --broker {}", self.node.address());
        run_line(&line).map_err(|error| error.to_string())
    }

    /// A promotion that a crash has interrupted goes on by itself.
    pub(super) fn await_promotions(&self) {
        poll(|| {
            let described = self.try_command("describe").unwrap();
            if described.contains("its promotion has not finished") {
                Err(described)
            } else {
                Ok(())
            }
        });
    }

    /// Those that the node serves, unless it has crashed.
    pub(super) fn high_watermarks(&mut self) -> BTreeMap<TopicPartition, i64> {
        let read = |name| {
            Some((
                name,
                data::list_offset(&mut self.node, name, LATEST, Isolation::ReadUncommitted).ok()?,
            ))
        };
        PARTITIONS.into_iter().filter_map(read).collect()
    }
}

/// The protocol offers nothing to wait on.
#[track_caller]
pub(super) fn poll<T, E: Debug>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "timed out: {error:?}"),
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}
