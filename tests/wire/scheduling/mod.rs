//! Delay topics and schedule topics.

mod alter_configs;
mod clock;
mod delay;
mod formerly_compacted;
mod index;
mod schedule;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater::testing::TestBroker;
use highwater_app::StartArgs;
use highwater_env::{Clock, Env, ManualClock};
use highwater_records::builder::BatchTemplate;
use highwater_types::Timestamp;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    CreateTopicsRequest, IncrementalAlterConfigsRequest, ListOffsetsRequest,
};

use crate::member::text;
use crate::pipelining::topic_name;
use crate::support::commands::run_line;
use crate::support::raw::Connection;
use crate::support::scheduling::{Message, encode};
use crate::support::serving::settings;

/// A guard against hangs.
const TIMEOUT: Duration = Duration::from_secs(60);
/// 2027-01-15T08:00:00Z.
const START_MS: i64 = 1_800_000_000_000;
/// 2001-09-09T01:46:40Z. A backup runs on the real clock.
const BEFORE_BACKUPS_MS: i64 = 1_000_000_000_000;
const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const INVALID_CONFIG: i16 = 40;
const SCHEDULE: (&str, &str) = ("highwater.delivery.mode", "schedule");
const NOTHING: [&str; 0] = [];

/// A test broker whose time stands still between advances.
struct Fixture {
    broker: TestBroker,
    /// For steps of the wall clock.
    clock: Arc<ManualClock>,
    directory: tempfile::TempDir,
}

impl Fixture {
    fn start() -> Self {
        Self::start_with(&[])
    }

    fn start_with(more: &[(&str, &str)]) -> Self {
        Self::start_at(START_MS, more)
    }

    fn start_at(start_ms: i64, more: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let clock = Arc::new(ManualClock::new(Timestamp::new(start_ms)));
        let env = Env { clock: Arc::clone(&clock) as Arc<dyn Clock>, ..Env::system() };
        let mut flags = vec![
            ("highwater.http.listen", "127.0.0.1:0"),
            ("transaction.state.log.num.partitions", "1"),
        ];
        flags.extend(more);
        let settings = settings(directory.path(), &flags);
        let broker = TestBroker::start_with(StartArgs { env, settings }).unwrap();
        Self { broker, clock, directory }
    }

    /// A broker with the schedule topic `timers`, whose default target is `orders`.
    fn with_timers() -> Self {
        let fixture = Self::start();
        fixture.create_timers();
        fixture
    }

    fn create_timers(&self) {
        self.create("orders", &[]);
        self.create("timers", &[SCHEDULE, ("highwater.delivery.target.topic", "orders")]);
    }

    /// Runs a command against the broker.
    fn run(&self, words: &str) -> Result<String, String> {
        run(&format!("{words} --broker {}", self.broker.bootstrap_servers()))
    }

    /// Stops the broker, and replaces its directory by a restored backup of it.
    fn replace_by_restore(&self, flags: &str) {
        self.broker.stop().unwrap();
        let scratch = tempfile::tempdir().unwrap();
        let archive = scratch.path().join("backup.tar.zst");
        let data = self.broker.data_dir();
        let arguments = format!("{} --data-dir {}", archive.display(), data.display());
        let accepted = if flags.contains("--incomplete") { " --incomplete" } else { "" };
        run(&format!("backup {arguments}{accepted}")).unwrap();
        std::fs::remove_dir_all(data).unwrap();
        run(&format!("restore {arguments}{flags}")).unwrap();
    }

    /// Checks the directory of the stopped broker.
    fn check(&self) -> Result<String, String> {
        run(&format!("check {}", self.broker.data_dir().display()))
    }

    fn connect(&self) -> Connection {
        Connection::open(self.broker.bootstrap_servers(), TIMEOUT).unwrap()
    }

    fn advance(&self, step_ms: i64) {
        self.broker.advance_clock(Duration::from_millis(step_ms.unsigned_abs()));
    }

    /// Returns the error code and message.
    fn try_create(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> (i16, String) {
        let config = |(key, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(1)
            .with_configs(configs.iter().map(config).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let result = self.connect().call(7, &request).unwrap().topics.remove(0);
        (result.error_code, result.error_message.unwrap_or_default().to_string())
    }

    fn create(&self, name: &str, configs: &[(&str, &str)]) {
        assert_eq!(self.try_create(name, 1, configs), (0, String::new()));
    }

    /// Returns the error code.
    fn configure(&self, topic: &str, key: &str, value: &str) -> i16 {
        let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(topic))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.connect().call(1, &request).unwrap().responses[0].error_code
    }

    /// Produces one batch, and returns its base offset.
    fn send(&self, topic: &str, messages: &[Message]) -> i64 {
        let batch = encode(messages, BatchTemplate::default());
        let response = self.connect().produce(topic, batch).unwrap();
        assert_eq!(response.error_code, 0, "{response:?}");
        response.base_offset
    }

    /// The visible values of partition 0.
    fn values(&self, topic: &str) -> Vec<String> {
        values(self.connect().read_all(topic, 0).unwrap())
    }

    /// The log start offset and the log end offset of partition 0.
    fn offsets(&self, topic: &str) -> [i64; 2] {
        [-2, -1].map(|timestamp| {
            let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
            let topic = ListOffsetsTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(vec![partition]);
            let request =
                ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
            self.connect().call(7, &request).unwrap().topics[0].partitions[0].offset
        })
    }

    fn http(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(self.broker.http_address().unwrap()).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    fn metric(&self, series: &str) -> f64 {
        let page = self.http("/metrics");
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no series {series}")).parse().unwrap()
    }

    /// The forward and the backward steps of the clock that were counted.
    fn steps(&self) -> [f64; 2] {
        ["forward", "backward"].map(|direction| {
            self.metric(&format!(
                "highwater_delivery_clock_steps_total{{direction=\"{direction}\"}}"
            ))
        })
    }
}

/// Runs a command, and returns its output or its error.
fn run(words: &str) -> Result<String, String> {
    run_line(words).map_err(|error| error.to_string())
}

/// Repeats a request until its condition holds.
fn wait_until(mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < TIMEOUT);
    }
}

fn values(messages: Vec<Message>) -> Vec<String> {
    messages.into_iter().map(|message| message.value.unwrap_or_default()).collect()
}
