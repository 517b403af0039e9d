//! A broker without network listeners, on its own temporary directories.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_app::{Preflight, StartError};
use highwater_broker::configs::{
    AlterConfigs, ConfigOperation, KeyChange, ResourceChange, ResourceName, ResourceType,
};
use highwater_broker::topics::Mode;
use highwater_broker::{
    Acks, Broker, Fetch, FetchError, FetchPartition, Fetched, ListOffsetsPartition, ListedOffset,
    Lookup, OffsetQuery, OpenBroker, Produce, ProduceBatch, ProduceError, Produced, Reader, Step,
};
use highwater_config::BrokerSettings;
use highwater_env::{ByteBudget, Clock, Env, ManualClock, Shutdown, SystemClock};
use highwater_log::{Appended, Isolation};
use highwater_metadata::{ConfigChange, ConfigResource, NewTopic, TopicRef};
use highwater_observe::{Health, Metrics};
use highwater_records::batch::HEADER_LEN;
use highwater_records::record::Records;
use highwater_records::scan;
use highwater_storage::OpenDirectoryError;
use highwater_types::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName};

use super::batches;
use super::data_directories::DataDirectories;
use super::faulty_files::{Faults, FaultyFiles};
use super::logs::bytes_of;
use super::settings::parse_settings;
use super::simulated_disk::SimulatedDisk;

pub const NODE: BrokerId = BrokerId::new(1);
/// A timeout that no test reaches.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(600);
/// The interval between two retention checks.
pub const RETENTION_CHECK_MS: i64 = 300_000;

/// The directories, settings and clock that successive runs of a broker share.
pub struct Node {
    /// Verified when the node is dropped.
    pub directories: DataDirectories,
    pub faults: Arc<Faults>,
    pub settings: BrokerSettings,
    pub clock: Arc<dyn Clock>,
    pub budget_bytes: usize,
}

/// One run of a broker, from startup to shutdown or crash.
pub struct BrokerRun {
    pub broker: Arc<Broker>,
    pub shutdown: Shutdown,
    faults: Arc<Faults>,
}

impl Node {
    pub fn new() -> Self {
        Self {
            directories: DataDirectories::one(),
            faults: Arc::default(),
            settings: BrokerSettings::default(),
            clock: Arc::new(SystemClock::default()),
            budget_bytes: 256 << 20,
        }
    }

    /// A node whose clock stands still until the test moves it.
    pub fn with_manual_clock() -> (Self, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::new(Timestamp::new(now())));
        (Self { clock: Arc::<ManualClock>::clone(&clock), ..Self::new() }, clock)
    }

    /// Replaces the settings with the defaults and these.
    pub fn set(&mut self, settings: &[(&str, &str)]) {
        self.settings = parse_settings(settings);
    }

    pub fn path(&self) -> &Path {
        self.directories.path()
    }

    /// A node on a directory written by Kafka, which may contain ACLs.
    pub fn on_kafka_directory(directory: tempfile::TempDir) -> Self {
        let settings = parse_settings(&[("highwater.allow.unenforced.acls", "true")]);
        Self { directories: directory.into(), settings, ..Self::new() }
    }

    /// A node with `count` log directories.
    pub fn with_directories(count: usize) -> Self {
        Self { directories: DataDirectories::several(count), ..Self::new() }
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        self.directories.paths()
    }

    /// Starts a broker. Must be called inside a runtime, and blocks the calling thread.
    pub fn start(&self) -> BrokerRun {
        self.try_start().expect("free directories")
    }

    /// Creates topics whose logs are on disk and in the manifest, so that the journal's replay
    /// neither syncs nor recreates their directories.
    pub async fn create_synced_logs(&self, topics: &[&str], partitions: i32) {
        let run = self.start();
        for topic in topics {
            run.create(topic, partitions as usize, &[]);
            for partition in 0..partitions {
                let Lookup::Closed(closed) = run.find(topic, partition) else {
                    panic!("it is new")
                };
                closed.ensure_open().expect("created");
            }
        }
        run.stop().await;
    }

    /// Like [`Node::start`], but returns the error if a log directory is rejected.
    pub fn try_start(&self) -> Result<BrokerRun, OpenDirectoryError> {
        self.try_open().map_err(|error| match error {
            StartError::Directory(error) => error,
            error => panic!("usable metadata: {error}"),
        })
    }

    /// Like [`Node::start`], but returns any startup error.
    pub fn try_open(&self) -> Result<BrokerRun, StartError> {
        let files = Arc::new(FaultyFiles(Arc::clone(&self.faults)));
        let env = Env { files, clock: Arc::clone(&self.clock), ..Env::system() };
        let settings = BrokerSettings {
            node_id: NODE,
            log_dirs: self.paths(),
            metadata_log_dir: self.directories.metadata().to_owned(),
            ..self.settings.clone()
        };
        let opened = Preflight::read(&env, settings).and_then(|preflight| preflight.claim(&env))?;
        let shutdown = Shutdown::default();
        let health = Arc::new(Health::default());
        let broker = Broker::open(OpenBroker {
            env,
            settings: Arc::new(opened.settings),
            metadata: Arc::new(opened.metadata),
            directories: opened.directories,
            failed_directories: opened.failed,
            budget: ByteBudget::new(self.budget_bytes),
            shutdown: shutdown.clone(),
            metrics: Arc::new(Metrics::default()),
            health,
        })
        .map_err(StartError::Directory)?;
        Ok(BrokerRun { broker, shutdown, faults: Arc::clone(&self.faults) })
    }

    /// A node on a simulated disk and a manual clock.
    pub fn on_simulated_disk(disk: &SimulatedDisk, clock: &Arc<ManualClock>) -> Self {
        let faults = Arc::new(Faults::of(Arc::new(disk.clone())));
        Self { faults, clock: Arc::<ManualClock>::clone(clock), ..Self::new() }
    }

    /// Verifies the directories. Call it after a run that opened every partition and shut down
    /// cleanly.
    pub fn check(&self) {
        self.directories.check_on(self.faults.inner());
    }

    /// Names in the log directory that begin with `prefix`.
    pub fn names(&self, prefix: &str) -> Vec<String> {
        let entries = self.faults.inner().list(self.path()).unwrap().into_iter();
        let names = entries.map(|entry| entry.name).filter(|name| name.starts_with(prefix));
        let mut names: Vec<String> = names.collect();
        names.sort();
        names
    }
}

impl BrokerRun {
    /// Shuts down, cleanly unless the test has injected a fault. A shutdown that reports success
    /// must have written its clean shutdown markers, unless it has interrupted the reconciliation
    /// of open transactions.
    pub async fn stop(self) {
        let is_reconciled = || self.broker.has_reconciled_transactions();
        let was_reconciled = is_reconciled();
        let broker = Arc::clone(&self.broker);
        let mut healthy = broker.partitions.directories().to_vec();
        healthy.retain(|directory| !directory.needs_recovery());
        let closed = tokio::task::spawn_blocking(move || broker.close()).await.unwrap();
        // A sync in the background can take a directory offline just before the shutdown begins.
        healthy.retain(|directory| !directory.is_offline());
        let markers: Vec<_> = healthy
            .into_iter()
            .map(|directory| directory.path().join(".kafka_cleanshutdown"))
            .collect();
        if closed.is_ok() && was_reconciled && is_reconciled() {
            let is_missing = |mark: &&PathBuf| matches!(self.broker.env.files.stat(mark), Ok(None));
            assert_eq!(markers.iter().find(is_missing), None);
        }
        self.end().await;
    }

    /// Stops without closing anything, like a killed process. Waits until the directories are
    /// unlocked.
    pub async fn crash(self) {
        self.end().await;
    }

    async fn end(self) {
        self.shutdown.request();
        drop(self.broker);
        // Background threads drop the broker once they see the shutdown request. The lock is
        // released last.
        let mut locked = self.faults.locked.subscribe();
        locked.wait_for(|locked| *locked == 0).await.expect("the faults outlive the broker");
    }

    pub fn create(&self, name: &str, partitions: usize, configs: &[(&str, &str)]) {
        let topic = NewTopic {
            name: TopicName::new(name).unwrap(),
            partitions: vec![vec![NODE]; partitions],
            configs: configs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
        };
        for created in self.broker.metadata.add_topics(vec![topic]) {
            created.expect("created");
        }
    }

    /// Changes configs of a topic, bypassing request validation.
    pub fn configure(&self, topic: &str, configs: &[(&str, &str)]) {
        let change = |(key, value): &(&str, &str)| ConfigChange {
            resource: ConfigResource::Topic(TopicName::new(topic).unwrap()),
            key: (*key).to_owned(),
            value: Some((*value).to_owned()),
        };
        let changes = configs.iter().map(change).collect();
        self.broker.metadata.alter_configs(changes).expect("changed");
        self.broker.background.apply_image();
    }

    pub fn set_for_all_brokers(&self, key: &str, value: &str) {
        let set = ConfigOperation::Set(Some(value.to_owned()));
        let change = ResourceChange {
            resource: ResourceName { kind: ResourceType::Broker, name: String::new() },
            change: KeyChange::Incremental(vec![(key.to_owned(), set)]),
        };
        let request = AlterConfigs { resources: vec![change], mode: Mode::Apply };
        for outcome in self.broker.admin().alter_configs(request) {
            outcome.result.expect("changed");
        }
    }

    /// Waits for all syncs requested so far, by queueing others after them. Requires the topic
    /// `probe` with durability `fsync`.
    pub async fn wait_for_syncs(&self) {
        // Within a group the journal is committed first, so only the next group proves its end.
        for _ in 0..2 {
            self.send("probe", 0, Acks::All, &super::batches::batch(&[(b"probe", now())], None))
                .await
                .expect("acknowledged");
        }
    }

    /// Returns the offset up to which the partition is known to be on disk.
    pub fn synced_offset(&self, topic: &str, partition: i32) -> Offset {
        match self.find(topic, partition) {
            Lookup::Open(partition) => partition.synced_offset(),
            other => panic!("{topic}-{partition} is not open: {other:?}"),
        }
    }

    pub fn delete(&self, name: &str) {
        delete(&self.broker, name);
    }

    /// Returns a closure that deletes a topic, for use as a fault hook.
    pub fn deletion(&self, name: &str) -> impl FnOnce() + Send + use<> {
        let broker = Arc::clone(&self.broker);
        let name = name.to_owned();
        move || delete(&broker, &name)
    }

    pub fn is_offline(&self) -> bool {
        self.broker.partitions.directories().iter().any(|directory| directory.is_offline())
    }

    pub fn find(&self, topic: &str, partition: i32) -> Lookup {
        self.broker.partitions.find_by_name(topic, PartitionIndex::new(partition))
    }

    /// Starts to produce one batch.
    pub fn produce(
        &self,
        topic: &str,
        partition: i32,
        acks: Acks,
        records: &[u8],
    ) -> Step<Produced> {
        self.produce_within(topic, partition, acks, records, LONG_TIMEOUT)
    }

    pub fn produce_within(
        &self,
        topic: &str,
        partition: i32,
        acks: Acks,
        records: &[u8],
        timeout: Duration,
    ) -> Step<Produced> {
        let records = Bytes::copy_from_slice(records);
        let batches = vec![ProduceBatch::new(self.find(topic, partition), records)];
        self.broker.data_plane.produce(Produce {
            acks,
            timeout,
            zstd_allowed: true,
            transaction: None,
            batches,
        })
    }

    /// Produces one batch and waits for the result.
    pub async fn send(
        &self,
        topic: &str,
        partition: i32,
        acks: Acks,
        records: &[u8],
    ) -> Result<Appended, ProduceError> {
        only(self.produce(topic, partition, acks, records).finish().await)
    }

    /// Sends one record with this value, acks=all.
    pub async fn send_value(&self, topic: &str, value: &str) -> Offset {
        let now = self.broker.env.clock.wall().get();
        let batch = batches::batch(&[(value.as_bytes(), now)], None);
        self.send(topic, 0, Acks::All, &batch).await.expect("acknowledged").base_offset
    }

    pub fn fetch_of(&self, topic: &str, partition: i32, offset: i64) -> FetchPartition {
        FetchPartition {
            partition: self.find(topic, partition),
            offset: Offset::new(offset),
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            bytes_max: 1 << 20,
        }
    }

    /// Fetches one partition. The fetch is delayed if `bytes_min` is given and not yet available.
    pub fn fetch(&self, request: FetchPartition, bytes_min: Option<usize>) -> Step<FetchResults> {
        self.fetch_as(Isolation::ReadUncommitted, request, bytes_min)
    }

    pub fn fetch_as(
        &self,
        isolation: Isolation,
        request: FetchPartition,
        bytes_min: Option<usize>,
    ) -> Step<FetchResults> {
        self.fetch_many(isolation, vec![request], bytes_min)
    }

    pub fn fetch_many(
        &self,
        isolation: Isolation,
        partitions: Vec<FetchPartition>,
        bytes_min: Option<usize>,
    ) -> Step<FetchResults> {
        self.broker.data_plane.fetch(Fetch {
            wait: if bytes_min.is_some() { LONG_TIMEOUT } else { Duration::ZERO },
            bytes_min: bytes_min.unwrap_or(0),
            bytes_max: 50 << 20,
            reader: Reader::Consumer,
            isolation,
            partitions,
        })
    }

    /// Fetches a partition from `offset` without waiting.
    pub async fn read(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Fetched, FetchError> {
        only(self.fetch(self.fetch_of(topic, partition, offset), None).finish().await)
    }

    /// All values of a partition from `offset` on.
    pub async fn values(&self, topic: &str, partition: i32, offset: i64) -> Vec<(i64, String)> {
        let mut values = Vec::new();
        let mut from = offset;
        loop {
            let fetched = self.read(topic, partition, from).await.expect("readable");
            if fetched.records.len == 0 {
                return values;
            }
            let bytes = bytes_of(&fetched.records);
            // The last batch may be truncated, or emptied by the cleaner.
            let whole = scan::scan(&bytes).last().expect("a whole batch").1;
            from = whole.last_offset().get() + 1;
            values.extend(values_in(&bytes).into_iter().filter(|(at, _)| *at >= offset));
        }
    }

    pub fn list(
        &self,
        topic: &str,
        query: OffsetQuery,
    ) -> Step<Vec<Result<ListedOffset, FetchError>>> {
        self.list_as(Isolation::ReadUncommitted, topic, query)
    }

    pub fn list_as(
        &self,
        isolation: Isolation,
        topic: &str,
        query: OffsetQuery,
    ) -> Step<Vec<Result<ListedOffset, FetchError>>> {
        let query_request = ListOffsetsPartition {
            partition: self.find(topic, 0),
            current_leader_epoch: LeaderEpoch::NONE,
            query,
        };
        self.broker.data_plane.list_offsets(vec![query_request], isolation)
    }
}

type FetchResults = Vec<Result<Fetched, FetchError>>;

pub fn only<T>(mut results: Vec<T>) -> T {
    assert_eq!(results.len(), 1);
    results.remove(0)
}

/// Offsets and values of the uncompressed records in whole batches.
pub fn values_in(bytes: &[u8]) -> Vec<(i64, String)> {
    let mut values = Vec::new();
    for (_, stored) in scan::scan(bytes) {
        let header = stored.header().expect("magic 2");
        let records = Records::new(&stored.bytes()[HEADER_LEN..], header.records_count);
        for record in records {
            let record = record.expect("a whole record");
            let value = String::from_utf8(record.value.unwrap_or_default().to_vec()).unwrap();
            values.push((record.offset(&header).get(), value));
        }
    }
    values
}

pub fn now() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    i64::try_from(since.as_millis()).unwrap()
}

fn delete(broker: &Broker, name: &str) {
    let topic = TopicRef::Name(TopicName::new(name).unwrap());
    for deleted in broker.metadata.delete_topics(vec![topic]) {
        deleted.expect("deleted");
    }
    broker.background.apply_image();
}

/// Lets a test of another pool have more partitions than its small budget allows.
pub fn exempt_metadata(broker: &Broker) {
    broker.metadata.limit_size(&ByteBudget::new(usize::MAX), |_| true);
}
