//! Several brokers of one cluster in this process, with a directory as their store, a fake etcd and
//! the real clock. A lease ends only when the test says so.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use highwater_app::cluster::{Join, JoinState, Network, join};
use highwater_app::{Running, StartArgs};
use highwater_config::{Sources, load};
use highwater_env::Env;
use highwater_metadata::leaders::is_led_by_controller;
use highwater_metadata::{Image, PartitionState};
use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, FindCoordinatorRequest,
    ListOffsetsRequest,
};
use tempfile::TempDir;

use super::fake_etcd::FakeEtcd;
use super::group_requests::text;
pub use super::instance::HANG_TIMEOUT;
use super::instance::{Instance, finish};
use super::raw::Connection;
use super::requests::produce_batch;
use super::scheduling::{Message, encode};

const SETTINGS: [(&str, &str); 9] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ("highwater.http.listen", "127.0.0.1:0"),
    ("highwater.etcd.lease.ms", "600000"),
    ("highwater.wal.interval.ms", "1"),
    ("log.retention.ms", "-1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    ("share.coordinator.state.topic.num.partitions", "2"),
];

/// Every method that changes the brokers or the replicas returns once the cluster has settled.
pub struct TestCluster {
    /// By node id. The controller is the one that has run for the longest.
    brokers: BTreeMap<i32, Instance>,
    pub etcd: FakeEtcd,
    root: TempDir,
    /// For the brokers that start from now on.
    pub settings: Vec<(String, String)>,
}

impl TestCluster {
    /// Starts the brokers 1 to `count`. The first one is the controller.
    pub fn start(count: i32, settings: &[(&str, &str)]) -> Self {
        let settings = SETTINGS
            .iter()
            .chain(settings)
            .map(|(key, value)| (key.to_string(), value.to_string()));
        let mut cluster = Self {
            brokers: BTreeMap::new(),
            etcd: FakeEtcd::start(),
            root: TempDir::new().expect("a temporary directory"),
            settings: settings.collect(),
        };
        std::fs::create_dir(cluster.store()).expect("a directory");
        (1..=count).for_each(|id| cluster.start_broker(id));
        cluster
    }

    pub fn store(&self) -> PathBuf {
        self.root.path().join("store")
    }

    /// The settings that say where the cluster is.
    pub fn location(&self) -> [(&'static str, String); 2] {
        let store = format!("file://{}", self.store().display());
        [("highwater.store", store), ("highwater.etcd", self.etcd.url())]
    }

    /// Starts a broker on an empty directory.
    pub fn start_broker(&mut self, id: i32) {
        self.try_start(id).expect("the broker starts");
        self.settle();
    }

    /// As [`Self::start_broker`], without waiting until every partition has its leader.
    pub fn try_start(&mut self, id: i32) -> Result<(), String> {
        let directory = TempDir::new_in(self.root.path()).expect("a directory").keep();
        let own = [("node.id", id.to_string()), ("log.dirs", directory.display().to_string())];
        let own =
            own.into_iter().chain(self.location()).map(|(key, value)| (key.to_owned(), value));
        let flags = self.settings.iter().cloned().chain(own).collect();
        let settings = load(Sources { flags, ..Sources::default() }).expect("valid").settings;
        let args = StartArgs { env: Env::system(), settings };
        let startup = join(args, Network::default(), Join::First, JoinState::default());
        self.brokers.insert(id, Instance::start(startup)?);
        Ok(())
    }

    /// A clean shutdown.
    pub fn stop(&mut self, id: i32) {
        self.brokers.remove(&id).expect("a running broker").stop().expect("a clean shutdown");
        self.settle();
    }

    /// The other brokers fence this one, which then shuts down without acknowledging anything more.
    pub fn crash(&mut self, id: i32) {
        let instance = self.brokers.remove(&id).expect("a running broker");
        self.etcd.expire_lease_of(id);
        self.settle();
        // Its cache is offline by now.
        let _ = instance.stop();
    }

    /// The broker ends as a killed process does: its ports close, and its lease remains.
    pub fn kill(&mut self, id: i32) {
        let Instance { runtime, running } = self.brokers.remove(&id).expect("a running broker");
        runtime.shutdown_timeout(HANG_TIMEOUT);
        drop(running);
        self.settle();
    }

    /// All brokers end at once, so that none takes over from another.
    pub fn crash_all(&mut self) {
        self.etcd.expire_leases();
        for Instance { runtime, running } in std::mem::take(&mut self.brokers).into_values() {
            drop(running);
            runtime.shutdown_timeout(HANG_TIMEOUT);
        }
    }

    pub fn ids(&self) -> Vec<i32> {
        self.brokers.keys().copied().collect()
    }

    pub fn running(&self, id: i32) -> &Running {
        &self.brokers[&id].running
    }

    pub fn connect(&self, id: i32) -> Connection {
        Connection::open(&self.running(id).bootstrap_servers(), HANG_TIMEOUT).expect("a connection")
    }

    pub fn connect_to_leader(&self, topic: &str, partition: i32) -> Connection {
        self.connect(self.leader(topic, partition))
    }

    pub fn group_coordinator(&self, group: &str) -> i32 {
        self.find_coordinator(0, group)
    }

    pub fn transaction_coordinator(&self, id: &str) -> i32 {
        self.find_coordinator(1, id)
    }

    pub fn connect_to_group(&self, group: &str) -> Connection {
        self.connect(self.group_coordinator(group))
    }

    fn find_coordinator(&self, key_type: i8, key: &str) -> i32 {
        let request = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text(key));
        let response = self.connect(self.controller()).call(3, &request).expect("a response");
        assert_eq!(response.error_code, 0, "{response:?}");
        response.node_id.0
    }

    /// Gives every partition of a coordinator's topic these replicas. The topic must exist.
    pub fn place_shards(&mut self, topic: &str, replicas: &[i32]) {
        let count = self.image().topic(topic).expect("a topic").partitions.len() as i32;
        (0..count).for_each(|shard| self.set_replicas(topic, shard, replicas));
        self.settle();
    }

    /// The newest image that any broker has.
    pub fn image(&self) -> Arc<Image> {
        let images =
            self.brokers.values().map(|instance| instance.running.broker().metadata.image());
        images.max_by_key(|image| image.end_offset).expect("a running broker")
    }

    pub fn controller(&self) -> i32 {
        let image = self.image();
        let live = image.brokers.values().filter(|broker| !broker.fenced);
        live.min_by_key(|broker| broker.broker_epoch).expect("a live broker").broker_id.get()
    }

    pub fn leader(&self, topic: &str, partition: i32) -> i32 {
        self.image().topic(topic).expect("a topic").partitions[partition as usize].leader.get()
    }

    /// Creates a topic whose partition `i` has the only replica `leaders[i]`.
    pub fn create_topic(&mut self, name: &str, leaders: &[i32], configs: &[(&str, &str)]) {
        let assignment = |(index, leader): (i32, &i32)| {
            let assignment = CreatableReplicaAssignment::default().with_partition_index(index);
            assignment.with_broker_ids(vec![BrokerId(*leader)])
        };
        let config = |(key, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(text(name).into())
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments((0..).zip(leaders).map(assignment).collect())
            .with_configs(configs.iter().map(config).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let response = self.connect(self.controller()).call(7, &request).expect("a response");
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        self.settle();
    }

    /// Makes `leader` the only replica of a partition.
    pub fn reassign(&mut self, topic: &str, partition: i32, leader: i32) {
        self.begin_reassignment(topic, partition, leader);
        self.settle();
    }

    /// As [`Self::reassign`], without waiting.
    pub fn begin_reassignment(&self, topic: &str, partition: i32, leader: i32) {
        self.set_replicas(topic, partition, &[leader]);
    }

    /// Waits until the old leader has stopped serving the partition, and etcd holds a write that
    /// `adopter` needs to take it. The old leader takes it back after some seconds.
    pub fn hold_adoption(&self, topic: &str, partition: i32, adopter: i32) {
        let wal = self.wal_of(adopter);
        self.etcd.hold_writes(move |key, value| key == wal && value.contains(r#""open":true"#));
        self.begin_reassignment(topic, partition, adopter);
        let leader = self.leader(topic, partition);
        self.wait_until("it is withheld", || !self.serves(leader, topic, partition));
        self.etcd.wait_until_holding();
    }

    /// The name of a broker's write-ahead log, in etcd and in the store.
    pub fn wal_of(&self, id: i32) -> String {
        let member = self.etcd.get(&format!("live/{id}")).expect("a live broker");
        let member: serde_json::Value = serde_json::from_str(&member).expect("JSON");
        member["wal"].as_str().expect("the key of its log").to_owned()
    }

    /// Does not wait for the leader to move.
    pub fn set_replicas(&self, topic: &str, partition: i32, replicas: &[i32]) {
        let partition = ReassignablePartition::default().with_partition_index(partition);
        let replicas = replicas.iter().copied().map(BrokerId).collect();
        let partitions = vec![partition.with_replicas(Some(replicas))];
        let topic =
            ReassignableTopic::default().with_name(text(topic).into()).with_partitions(partitions);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = self.connect(self.controller()).call(0, &request).expect("a response");
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
    }

    /// Appends one batch through the leader, and returns its base offset.
    pub fn produce(&self, topic: &str, partition: i32, messages: &[Message]) -> i64 {
        let request = produce_batch(topic, partition, encode(messages, BatchTemplate::default()));
        let response =
            self.connect_to_leader(topic, partition).call(11, &request).expect("a response");
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(result.error_code, 0, "{result:?}");
        result.base_offset
    }

    pub fn read_all(&self, topic: &str, partition: i32) -> Vec<Message> {
        self.connect_to_leader(topic, partition).read_all(topic, partition).expect("records")
    }

    /// Waits until exactly the running brokers are live, each serves the partitions that it should,
    /// and all have the same metadata.
    pub fn settle(&mut self) {
        if self.brokers.is_empty() {
            return;
        }
        self.wait_until("the cluster has settled", || self.is_settled());
    }

    /// For a change that nothing announces.
    pub fn wait_until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let started = Instant::now();
        let runtime = &self.brokers.values().next().expect("a broker").runtime;
        while !holds() {
            assert!(started.elapsed() < HANG_TIMEOUT, "timed out waiting until {what}");
            runtime.block_on(async { tokio::time::sleep(HANG_TIMEOUT / 6_000).await });
        }
    }

    fn is_settled(&self) -> bool {
        let image = self.image();
        let live = image
            .brokers
            .values()
            .filter(|broker| !broker.fenced)
            .map(|broker| broker.broker_id.get());
        let is_current =
            |running: &Running| running.broker().metadata.image().end_offset == image.end_offset;
        live.eq(self.ids())
            && image.topics.values().all(|topic| {
                let mut partitions = (0..).zip(&topic.partitions);
                partitions.all(|(index, state)| self.is_served(topic.name.as_str(), index, state))
            })
            && self.brokers.values().all(|instance| is_current(&instance.running))
    }

    fn is_served(&self, topic: &str, index: i32, state: &PartitionState) -> bool {
        let leader = state.leader.get();
        let is_running = |id: &i32| self.brokers.contains_key(id);
        let expected = match is_led_by_controller(topic) {
            true => Some(self.controller()),
            false => state.replicas.iter().map(|id| id.get()).find(is_running),
        };
        is_running(&leader)
            && expected.is_none_or(|expected| expected == leader)
            && self.serves(leader, topic, index)
    }

    pub fn serves(&self, id: i32, topic: &str, index: i32) -> bool {
        let partition =
            ListOffsetsPartition::default().with_partition_index(index).with_timestamp(-1);
        let topic = ListOffsetsTopic::default()
            .with_name(text(topic).into())
            .with_partitions(vec![partition]);
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let response = self.connect(id).call(7, &request);
        response.is_ok_and(|response| response.topics[0].partitions[0].error_code == 0)
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        for Instance { runtime, running } in std::mem::take(&mut self.brokers).into_values().rev() {
            if !std::thread::panicking() {
                let _ = finish(&runtime, running.stop());
            }
            runtime.shutdown_background();
        }
    }
}
