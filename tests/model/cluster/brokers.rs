//! The brokers of a case, and the choice of the one that gets a request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use highwater_broker::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use highwater_config::BrokerSettings;
use highwater_coordinator::java;
use highwater_env::{Env, ManualClock, Random, SeededRandom};
use highwater_metadata::Image;
use highwater_metadata::leaders::LiveBrokers;
use highwater_types::{BrokerId, PartitionIndex};
use kafka_protocol::messages::ListGroupsRequest;
use parking_lot::Mutex;

use super::HANG_TIMEOUT;
use super::audit::Audit;
use super::gates::{Gates, LEASE_MS};
use super::links::Outside;
use super::process::{Ending, Incarnation, Process, Status};
use super::writers::Writers;
use crate::client::{TopicPartition, data};
use crate::settings::{self, Flags};
use crate::support::fake_etcd::FakeEtcd;
use crate::support::fake_s3::FakeS3;
use crate::support::raw::Connection;
use crate::support::simulated_disk::{SimulatedDisk, below};
use crate::trace;

pub const WAL_STORE_URL: &str = "s3://bucket/fast";
pub const STORE_URL: &str = "s3://bucket/cluster";

/// The broker that a request is for.
#[derive(Clone, Copy, Debug)]
pub enum Recipient {
    Any,
    /// Any that takes itself for the controller.
    Controller,
    /// Any that some broker names for the key with this hash, in this internal topic.
    Coordinator(&'static str, i32),
    /// Any that takes itself for the leader.
    Leader(TopicPartition),
    /// Of those, the one in the highest epoch. A deposed leader may serve an old state to a fetch.
    NewestLeader(TopicPartition),
}

impl Recipient {
    pub fn of_group(id: &str) -> Self {
        Self::Coordinator(CONSUMER_OFFSETS, java::string_hash(id))
    }

    pub fn of_transaction(id: &str) -> Self {
        Self::Coordinator(TRANSACTION_STATE, java::string_hash(id))
    }
}

/// The running processes by node id, for all clients.
#[derive(Clone, Default)]
pub struct Directory(Arc<Mutex<BTreeMap<i32, Arc<Status>>>>);

pub struct Brokers {
    pub outside: Arc<Outside>,
    pub directory: Directory,
    pub writers: Option<Writers>,
    /// The node ids are 1 to this.
    pub count: i32,
    pub processes: BTreeMap<i32, Process>,
    /// Who gets the requests that any broker can serve.
    pub default_recipient: Recipient,
    ended: Vec<Process>,
    flags: Flags,
    clock: Arc<ManualClock>,
    random: SeededRandom,
    /// The sum of all departures when the cluster last settled.
    known_departures: usize,
    driver: Option<JoinHandle<()>>,
}

impl Brokers {
    /// For the brokers that start from now on.
    pub fn set_flag(&mut self, key: &str, value: &str) {
        self.flags.extend(settings::owned([(key, value)]));
    }

    /// Starts none of them. `clock` is the brokers' own, not that of the network.
    pub fn new(seed: u64, flags: Flags, clock: Arc<ManualClock>) -> Self {
        let random = SeededRandom::new(seed.rotate_left(9));
        let replay_bytes = ["4096", "4096", "512MiB"][below(&random, 3)];
        let count = 3 + below(&random, 3) as i32;
        let wal_store = if seed % 5 < 2 { WAL_STORE_URL } else { "" };
        trace::line(format!(
            "{count} brokers, highwater.wal.replay.bytes={replay_bytes}, \
             highwater.wal.store={wal_store}"
        ));
        let own = settings::owned([
            ("highwater.etcd.lease.ms", &*LEASE_MS.to_string()),
            ("highwater.wal.interval.ms", "1"),
            ("highwater.wal.replay.bytes", replay_bytes),
            ("highwater.wal.store", wal_store),
        ]);
        let flags =
            [own, flags, settings::owned([("highwater.store", STORE_URL), ("log.dirs", "/cache")])]
                .concat();
        let outside = Arc::new(Outside {
            gates: Gates::new(seed),
            etcd: FakeEtcd::start(),
            store: FakeS3::default(),
            audit: Audit::default(),
        });
        let driven = Arc::clone(&outside);
        Self {
            outside,
            directory: Directory::default(),
            writers: None,
            count,
            processes: BTreeMap::new(),
            default_recipient: Recipient::Any,
            ended: Vec::new(),
            flags,
            clock,
            random,
            known_departures: 0,
            driver: Some(thread::spawn(move || driven.gates.drive(&driven.etcd))),
        }
    }

    /// The node ids without a process.
    pub fn absent(&self) -> Vec<i32> {
        (1..=self.count).filter(|id| !self.processes.contains_key(id)).collect()
    }

    /// Does not wait for the broker to join.
    pub fn start(&mut self, id: i32, disk: SimulatedDisk) {
        self.disturb();
        let process = self.start_process(id, disk, &[]);
        self.directory.0.lock().insert(id, Arc::clone(&process.status));
        self.processes.insert(id, process);
    }

    /// Starts a process that no client knows, with further settings.
    pub fn start_process(&self, id: i32, disk: SimulatedDisk, more: &[(&str, &str)]) -> Process {
        disk.fail_after_power_cut();
        let env = Env {
            clock: Arc::<ManualClock>::clone(&self.clock),
            random: Arc::new(SeededRandom::new(self.random.next_u64())),
            files: Arc::new(disk),
        };
        let settings = |etcd: String| -> BrokerSettings {
            let own = [("node.id", &*id.to_string()), ("highwater.etcd", &etcd)]
                .map(|(key, value)| (key.to_owned(), value.to_owned()));
            let more = settings::owned(more.iter().copied());
            settings::parse([self.flags.clone(), own.to_vec(), more].concat())
        };
        Process::start(&self.outside, env, settings)
    }

    /// Does not wait for the process to end.
    pub fn end(&mut self, id: i32, ending: Ending) {
        let Some(process) = self.processes.remove(&id) else { return };
        self.disturb();
        self.directory.0.lock().remove(&id);
        self.retire(process, ending);
        trace::cover("takeovers");
    }

    pub fn retire(&mut self, process: Process, ending: Ending) {
        process.end(ending);
        self.ended.push(process);
    }

    /// Requests may fail from now on, until [`Self::settle`].
    pub fn disturb(&self) {
        self.outside.gates.set_disturbed(true);
    }

    pub fn is_disturbed(&self) -> bool {
        self.outside.gates.is_disturbed() || self.has_had_departure()
    }

    /// Since the cluster has settled. A broker can leave for trouble that has just ended.
    pub fn has_had_departure(&self) -> bool {
        self.departures() != self.known_departures
    }

    /// Ends all trouble in the network, and waits until the running brokers serve all partitions.
    pub fn settle(&mut self) {
        self.disturb();
        self.outside.gates.end_trouble();
        self.wait_until("the cluster settles", |this| this.ended.iter().all(Process::has_ended));
        self.ended.clear();
        self.wait_until("the cluster settles", |this| {
            this.known_departures = this.departures();
            this.processes.is_empty() || this.is_settled().is_some()
        });
        self.outside.gates.set_disturbed(false);
    }

    /// The progress oracle.
    pub fn wait_until(&mut self, what: &str, holds: impl Fn(&mut Self) -> bool) {
        let deadline = Instant::now() + HANG_TIMEOUT;
        while !holds(self) {
            assert!(Instant::now() < deadline, "timed out waiting until {what}");
            assert!(trace::first_panic().is_none(), "a thread has panicked");
            self.outside.gates.wait(100, Duration::from_millis(10));
        }
    }

    /// `None` if no broker serves.
    pub fn choose(&self, recipient: Recipient) -> Option<Arc<Incarnation>> {
        let is_any = matches!(recipient, Recipient::Any);
        self.directory.choose(if is_any { self.default_recipient } else { recipient }, &self.random)
    }

    fn departures(&self) -> usize {
        self.processes
            .values()
            .map(|process| process.status.departures.load(Ordering::Acquire))
            .sum()
    }

    fn is_settled(&self) -> Option<()> {
        let serving =
            self.processes.iter().map(|(id, process)| Some((*id, process.status.serving()?)));
        let serving: BTreeMap<_, _> = serving.collect::<Option<_>>()?;
        let image = serving.values().next()?.broker.metadata.image();
        let live = image.brokers.values().filter(|broker| !broker.fenced);
        live.map(|broker| broker.broker_id.get()).eq(serving.keys().copied()).then_some(())?;
        let leaders = desired_leaders(&image)?;
        let mut connections = BTreeMap::new();
        for (id, incarnation) in &serving {
            let mut connection = incarnation.connect(0, HANG_TIMEOUT).ok()?;
            // Any response proves that the broker is not fenced, and brings it up to date.
            let code = connection.call(4, &ListGroupsRequest::default()).ok()?.error_code;
            (code == 0 && incarnation.broker.is_settled()).then_some(())?;
            connections.insert(*id, connection);
        }
        for (topic, index, leader) in leaders {
            let request = data::list_offsets_request(&topic, index, data::LATEST);
            let response = connections.get_mut(&leader)?.call(7, &request).ok()?;
            (response.topics[0].partitions[0].error_code == 0).then_some(())?;
        }
        let mut images = serving.values().map(|incarnation| incarnation.broker.metadata.image());
        images.all(|other| other.end_offset == image.end_offset).then_some(())
    }
}

/// Each partition with its leader, unless one of them is about to move.
fn desired_leaders(image: &Image) -> Option<Vec<(String, i32, i32)>> {
    let live = LiveBrokers::of(image);
    let mut leaders = Vec::new();
    for topic in image.topics.values() {
        for (index, state) in (0..).zip(&topic.partitions) {
            let name = topic.name.as_str();
            let desired = live.desired_leader(name, PartitionIndex::new(index), &state.replicas)?;
            (desired == state.leader).then_some(())?;
            leaders.push((name.to_owned(), index, desired.get()));
        }
    }
    Some(leaders)
}

impl Drop for Brokers {
    fn drop(&mut self) {
        for id in 1..=self.count {
            self.end(id, Ending::Kill);
        }
        self.writers = None;
        self.outside.audit.finish();
        self.outside.gates.end_trouble();
        let deadline = Instant::now() + HANG_TIMEOUT;
        while !self.ended.iter().all(Process::has_ended) && Instant::now() < deadline {
            self.outside.gates.wait(100, Duration::from_millis(10));
        }
        self.outside.gates.close();
        self.outside.etcd.close();
        drop(self.driver.take().map(JoinHandle::join));
    }
}

impl Directory {
    pub fn serving(&self) -> Vec<Arc<Incarnation>> {
        self.0.lock().values().filter_map(|status| status.serving()).collect()
    }

    /// As a client whose metadata may be old. If no broker is the recipient, it is any.
    pub fn choose(&self, recipient: Recipient, random: &SeededRandom) -> Option<Arc<Incarnation>> {
        let mut serving = self.serving();
        let named = Vec::from_iter(serving.iter().filter_map(|other| other.names(recipient)));
        let claims = Vec::from_iter(serving.iter().map(|incarnation| {
            let is_named = named.contains(&incarnation.broker.settings.node_id);
            incarnation.claim(recipient).or(is_named.then_some(0))
        }));
        let required = match recipient {
            Recipient::NewestLeader(_) => claims.iter().copied().max()?,
            _ => claims.iter().copied().max()?.min(Some(0)),
        };
        let mut claims = claims.into_iter();
        serving.retain(|_| claims.next().unwrap() >= required);
        Some(serving.swap_remove(below(random, serving.len())))
    }
}

impl Incarnation {
    pub fn connect(&self, listener: usize, wait: Duration) -> std::io::Result<Connection> {
        Connection::open(&self.addresses[listener].to_string(), wait)
    }

    pub fn leads(&self, at: TopicPartition) -> bool {
        self.claim(Recipient::Leader(at)).is_some()
    }

    /// What this broker responds to FindCoordinator.
    fn names(&self, recipient: Recipient) -> Option<BrokerId> {
        let Recipient::Coordinator(topic, hash) = recipient else { return None };
        let image = self.broker.metadata.image();
        let topic = image.topic(topic)?;
        let shard = PartitionIndex::new(hash.abs() % topic.partitions.len() as i32);
        Some(image.coordinator_of(topic, shard)?.0)
    }

    /// The epoch in which this broker takes itself for the recipient, or 0 if that has none.
    fn claim(&self, recipient: Recipient) -> Option<i32> {
        let image = self.broker.metadata.image();
        let own_id = self.broker.settings.node_id;
        match recipient {
            Recipient::Any => Some(0),
            Recipient::Controller => (image.controller() == Some(own_id)).then_some(0),
            Recipient::Coordinator(..) => None,
            Recipient::Leader(at) | Recipient::NewestLeader(at) => {
                let state = image.topic(at.topic)?.partitions.get(at.index as usize)?;
                (state.leader == own_id).then_some(state.leader_epoch.get())
            }
        }
    }
}
