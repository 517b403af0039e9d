//! A broker on a directory of its own, and the commands that an operator sends to it.

use std::fmt::Debug;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use highwater::testing::TestBroker;
use highwater_app::StartArgs;
use highwater_cli::CommandError;
use highwater_env::Env;
use highwater_records::scan::scan;
use serde_json::Value;
use tempfile::TempDir;

use super::contents::Contents;
use crate::operator;
pub(super) use crate::support::commands::run_line as run;
use crate::support::golden;
use crate::support::raw::Connection;
use crate::support::settings::parse_settings;

pub(super) type Settings<'a> = &'a [(&'a str, &'a str)];

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

const DEFAULTS: Settings = &[
    ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ("highwater.http.listen", "127.0.0.1:0"),
    ("mirror.metadata.refresh.interval.ms", "50"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// Keeps what Kafka has written long ago from expiring.
const OF_FIXTURE: Settings = &[
    ("highwater.allow.unenforced.acls", "true"),
    ("log.retention.ms", "-1"),
    ("log.cleaner.enable", "false"),
    ("offsets.retention.minutes", "2147483647"),
    ("transaction.max.timeout.ms", "2147483647"),
];

pub(super) struct Node {
    broker: TestBroker,
    settings: Vec<(String, String)>,
    directory: TempDir,
    /// For the mirror's file and other files of the test.
    pub(super) files: TempDir,
}

impl Node {
    pub(super) fn start(settings: Settings) -> Self {
        Self::start_on(TempDir::new().unwrap(), TempDir::new().unwrap(), settings)
    }

    /// Starts on a directory that Apache Kafka has written.
    pub(super) fn of_fixture(name: &str, settings: Settings) -> Self {
        let directory = golden::unpack(name, "data.tar.gz");
        Self::start_on(directory, TempDir::new().unwrap(), &[OF_FIXTURE, settings].concat())
    }

    /// Starts a broker with the topic `t`, which has one partition.
    pub(super) fn with_topic() -> Self {
        let node = Self::start(&[]);
        node.run("topic create t");
        node
    }

    /// Starts a mirror of this broker.
    pub(super) fn mirror(&self) -> Self {
        Self::mirror_of(self.bootstrap_servers(), "", &[])
    }

    /// `lines` are further lines of the mirror's file.
    pub(super) fn mirror_of(source: &str, lines: &str, settings: Settings) -> Self {
        let files = TempDir::new().unwrap();
        let path = write_file(files.path(), source, lines);
        let file = [("highwater.mirror.config", path.to_str().unwrap())];
        Self::start_on(TempDir::new().unwrap(), files, &[settings, &file].concat())
    }

    pub(super) fn start_on(directory: TempDir, files: TempDir, settings: Settings) -> Self {
        let own = [("log.dirs", directory.path().to_str().unwrap())];
        let parsed = parse_settings(&[DEFAULTS, &own, settings].concat());
        let args = StartArgs { env: Env::system(), settings: parsed };
        let broker = TestBroker::start_with(args).unwrap();
        let settings = settings.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        Self { broker, settings, directory, files }
    }

    /// Restarts on another port, as the mirror of `source` or of nothing.
    pub(super) fn restart_as_mirror_of(self, source: Option<&Self>) -> Self {
        let file = |source: &Self| write_file(self.files.path(), source.bootstrap_servers(), "");
        let path = source.map(file).unwrap_or_default();
        self.restart_with(&[("highwater.mirror.config", path.to_str().unwrap())])
    }

    /// Restarts on another port, with further settings.
    pub(super) fn restart_with(self, further: Settings) -> Self {
        let Self { broker, settings, directory, files } = self;
        broker.stop().unwrap();
        drop(broker);
        let settings = settings.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        Self::start_on(directory, files, &Vec::from_iter(settings.chain(further.iter().copied())))
    }

    /// Restarts with another file.
    pub(super) fn restart_with_file(&self, source: &Self, lines: &str) {
        write_file(self.files.path(), source.bootstrap_servers(), lines);
        self.restart().unwrap();
    }

    pub(super) fn crash_and_restart(&self) {
        self.crash().unwrap();
        self.restart().unwrap();
    }

    /// The batches in the segment files of a partition such as `t-0`, in order.
    pub(super) fn stored_batches(&self, partition: &str) -> Vec<Vec<u8>> {
        let entries = std::fs::read_dir(self.directory.path().join(partition));
        let mut paths =
            Vec::from_iter(entries.into_iter().flatten().map(|entry| entry.unwrap().path()));
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
        paths.sort();
        let mut batches = Vec::new();
        for path in paths {
            let segment = std::fs::read(path).unwrap();
            batches.extend(scan(&segment).map(|(_, batch)| batch.bytes().to_vec()));
        }
        batches
    }

    /// Returns an archive of the broker.
    pub(super) fn back_up(&self) -> PathBuf {
        let archive = self.files.path().join("backup.tar.zst");
        let directory = self.directory.path().display();
        run(&format!("backup {} --strict --data-dir {directory}", archive.display())).unwrap();
        archive
    }

    /// Restarts at the same address with the contents of `archive`, or without any.
    pub(super) fn replace_directory(&self, archive: Option<&Path>) {
        self.stop().unwrap();
        let directory = self.directory.path();
        std::fs::remove_dir_all(directory).unwrap();
        if let Some(archive) = archive {
            run(&format!("restore {} --data-dir {}", archive.display(), directory.display()))
                .unwrap();
        }
        self.restart().unwrap();
    }

    pub(super) fn connect(&self) -> Connection {
        Connection::open(&self.addresses()[0].to_string(), TIMEOUT).unwrap()
    }

    #[track_caller]
    pub(super) fn run(&self, words: &str) -> String {
        self.try_run(words).unwrap()
    }

    pub(super) fn try_run(&self, words: &str) -> Result<String, CommandError> {
        run(&format!("{words} --broker {}", self.addresses()[0]))
    }

    /// The command must exit with 1, and say all of `causes`.
    #[track_caller]
    pub(super) fn assert_refuses(&self, words: &str, causes: &[&str]) {
        let error = self.try_run(words).unwrap_err();
        assert_eq!(error.exit_code(), 1, "{error}");
        assert!(causes.iter().all(|cause| error.to_string().contains(cause)), "{error}");
    }

    pub(super) fn describe(&self) -> Value {
        serde_json::from_str(&self.run("mirror describe --json")).unwrap()
    }

    /// What `describe` says about the first partition of `topic`; null if nothing.
    pub(super) fn row(&self, topic: &str) -> Value {
        let described = self.describe();
        let mut rows = described["partitions"].as_array().unwrap().iter();
        rows.find(|row| row["topic"] == topic).cloned().unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn await_error(&self, topic: &str, state: &str, error: &str) -> Value {
        let has_error =
            |row: &Value| row["error"].as_str().is_some_and(|text| text.contains(error));
        wait_for(|| self.row(topic), |row| row["state"] == state && has_error(row))
    }

    #[track_caller]
    pub(super) fn await_end(&self, topic: &str, offset: i64) {
        wait_for(|| self.row(topic), |row| row["destinationOffset"] == offset);
    }

    #[track_caller]
    pub(super) fn await_metric(&self, series: &str, expected: f64) {
        let scrape = || operator::get(self.http_address().unwrap(), "/metrics");
        wait_for(|| operator::value(&scrape(), series), |value| *value == Some(expected));
    }

    pub(super) fn contents(&self) -> Contents {
        Contents::read(&mut self.connect())
    }

    /// Waits until clients cannot tell this broker from `source`.
    #[track_caller]
    pub(super) fn await_copy_of(&self, source: &Self) {
        let difference = || self.contents().difference_from(&source.contents());
        wait_for(|| difference().map(|text| (text, self.describe())), Option::is_none);
    }
}

impl Deref for Node {
    type Target = TestBroker;

    fn deref(&self) -> &TestBroker {
        &self.broker
    }
}

pub(super) fn write_file(directory: &Path, source: &str, lines: &str) -> PathBuf {
    let path = directory.join("source.properties");
    std::fs::write(&path, format!("bootstrap.servers={source}\n{lines}\n")).unwrap();
    path
}

/// The protocol offers nothing to wait on, so this polls, as an operator does.
#[track_caller]
pub(super) fn wait_for<T: Debug>(mut read: impl FnMut() -> T, holds: impl Fn(&T) -> bool) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let value = read();
        if holds(&value) {
            return value;
        }
        assert!(Instant::now() < deadline, "timed out with {value:#?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}
