//! A second directory as the WAL store. `compat/run cluster` has PostgreSQL.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use super::placement::gauge;
use super::{files_below, is_adopted, is_summary};
use crate::support::cluster::TestCluster;
use crate::support::scheduling::Message;
use crate::tiering::commands::{run, word};

const SETTING: &str = "highwater.wal.store";
const IS_LOST: &str = "--wal-store-is-lost";
const NO_DELAY: (&str, &str) = ("log.segment.delete.delay.ms", "0");

struct Fixture {
    cluster: TestCluster,
    root: TempDir,
    /// That of the WAL store's directory.
    name: &'static str,
    produced: usize,
}

impl Fixture {
    /// Broker 2 of two leads `t`, and both are attached.
    fn start(settings: &[(&str, &str)]) -> Self {
        let root = TempDir::new().unwrap();
        fs::create_dir(root.path().join("fast")).unwrap();
        let url = format!("file://{}/fast", root.path().display());
        let mut cluster = TestCluster::start(2, &[settings, &[(SETTING, &url)]].concat());
        cluster.create_topic("t", &[2], &[]);
        let fixture = Self { cluster, root, name: "fast", produced: 0 };
        fixture.wait_until_attached(true);
        fixture
    }

    fn directory(&self) -> PathBuf {
        self.root.path().join(self.name)
    }

    fn wait_until_attached(&self, is_attached: bool) {
        let is_so = |id: &i32| {
            gauge(&self.cluster, *id, "highwater_wal_store_attached") == i64::from(is_attached)
        };
        self.cluster
            .wait_until("the brokers have followed", || self.cluster.ids().iter().all(is_so));
    }

    fn produce(&mut self, count: usize) {
        for _ in 0..count {
            self.cluster.produce("t", 0, &[Message::new(self.produced)]);
            self.produced += 1;
        }
    }

    #[track_caller]
    fn assert_whole(&self) {
        let values = self.cluster.read_all("t", 0).into_iter().flat_map(|message| message.value);
        assert!(values.eq((0..self.produced).map(|number| number.to_string())));
    }

    /// The log objects in the WAL store, and in the bucket.
    fn counts(&self) -> [usize; 2] {
        let is_object = |path: &&PathBuf| !is_summary(path) && !is_adopted(path);
        [self.directory(), self.cluster.store()]
            .map(|store| files_below(store.join("wal")).iter().filter(is_object).count())
    }

    fn take_away(&self) {
        fs::rename(self.directory(), self.root.path().join("away")).unwrap();
    }

    fn bring_back(&self) {
        fs::rename(self.root.path().join("away"), self.directory()).unwrap();
    }

    fn command(&self, words: &[&str], has_setting: bool) -> Result<String, String> {
        let wal_store = (SETTING, format!("file://{}", self.directory().display()));
        let settings = self.cluster.location().into_iter().chain(has_setting.then_some(wal_store));
        let settings = Vec::from_iter(settings.map(|(key, value)| format!("--set={key}={value}")));
        let settings = Vec::from_iter(settings.iter().map(String::as_str));
        run(&[&["cluster"], words, &settings].concat())
    }
}

#[test]
fn records_in_the_wal_store_survive_their_leader_and_leave_with_its_log() {
    let mut fixture = Fixture::start(&[NO_DELAY]);
    fixture.produce(100);
    let [rows, objects] = fixture.counts();
    assert!(rows >= 100 && objects < 50, "{rows} in the WAL store, {objects} in the bucket");
    let folder = fixture.directory().join(fixture.cluster.wal_of(2));
    fixture.cluster.crash(2);
    fixture.assert_whole();
    fixture.cluster.wait_until("they are deleted", || files_below(folder.clone()).is_empty());
}

#[test]
fn the_bucket_takes_over_during_an_outage_and_then_has_everything() {
    let mut fixture = Fixture::start(&[]);
    fixture.produce(5);
    fixture.take_away();
    fixture.produce(5);
    fixture.wait_until_attached(false);
    // Without the setting, a command can read only logs whose summaries name no WAL store.
    fixture.cluster.wait_until("no log needs it", || fixture.command(&["check"], false).is_ok());
    fixture.cluster.crash(2);
    fixture.assert_whole();
    fixture.bring_back();
    fixture.wait_until_attached(true);
    fixture.produce(5);
    fixture.cluster.start_broker(3);
    fixture.cluster.crash(1);
    fixture.assert_whole();
}

#[test]
fn a_log_is_never_read_without_the_wal_store_that_it_names() {
    let mut fixture = Fixture::start(&[]);
    fixture.produce(5);
    fixture.cluster.crash_all();
    let export = fixture.root.path().join("export");
    for words in [&["check"][..], &["repair", "--execute"], &["export", word(&export)]] {
        let error = fixture.command(words, false).unwrap_err();
        assert!(error.contains("set highwater.wal.store"), "{words:?}: {error}");
    }
    fixture.take_away();
    fs::create_dir(fixture.directory()).unwrap();
    let report = fixture.command(&["check", IS_LOST], true).unwrap_err();
    assert!(report.contains("damaged partitions: 1"), "{report}");
    fs::remove_dir(fixture.directory()).unwrap();
    fixture.bring_back();
    fixture.cluster.start_broker(1);
    fixture.assert_whole();
}

#[test]
fn another_wal_store_is_refused_until_the_records_of_the_previous_one_are_given_up() {
    let mut fixture = Fixture::start(&[]);
    fixture.produce(5);
    fixture.cluster.crash_all();
    fixture.name = "other";
    fs::create_dir(fixture.directory()).unwrap();
    let export = fixture.root.path().join("export");
    let commands =
        [&["check"][..], &["repair", "--execute"], &["export", "--skip-damaged", word(&export)]];
    for words in commands {
        let error = fixture.command(words, true).unwrap_err();
        assert!(error.contains("correct highwater.wal.store"), "{words:?}: {error}");
    }
    let url = format!("file://{}", fixture.directory().display());
    fixture.cluster.settings.push((SETTING.to_owned(), url));
    let refusal = fixture.cluster.try_start(1).unwrap_err();
    assert!(
        refusal.contains("correct highwater.wal.store") && refusal.contains(IS_LOST),
        "{refusal}"
    );
    assert!(files_below(fixture.directory()).is_empty());
    fixture.command(&["repair", "--execute", IS_LOST], true).unwrap();
    fixture.cluster.start_broker(1);
    fixture.wait_until_attached(true);
    fixture.produce(1);
}

#[test]
fn an_export_does_not_need_the_wal_store_for_a_log_that_has_been_adopted() {
    let mut fixture = Fixture::start(&[]);
    fixture.produce(5);
    fixture.cluster.start_broker(3);
    fixture.cluster.crash(2);
    fixture.take_away();
    fixture.produce(5);
    fixture.cluster.wait_until("no log needs it", || fixture.command(&["check"], false).is_ok());
    fs::create_dir(fixture.directory()).unwrap();
    fixture.command(&["export", word(&fixture.root.path().join("export"))], true).unwrap();
}

#[test]
fn damage_where_a_summary_names_the_wal_store_does_not_hide_its_loss() {
    let mut fixture = Fixture::start(&[]);
    fixture.produce(5);
    // After this summary, the log is whole if nothing says that it continues.
    fixture.take_away();
    fixture.wait_until_attached(false);
    fixture.bring_back();
    fixture.wait_until_attached(true);
    fixture.produce(5);
    let folder = fixture.cluster.store().join(fixture.cluster.wal_of(2));
    fixture.cluster.crash_all();
    let summary = files_below(folder).into_iter().filter(|path| is_summary(path)).max().unwrap();
    let whole = fs::read(&summary).unwrap();
    let section = whole.windows(5).position(|head| head == [8, 0, 0, 0, 8]).unwrap();
    fixture.take_away();
    fs::create_dir(fixture.directory()).unwrap();
    for at in section..section + 17 {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        fs::write(&summary, bytes).unwrap();
        let report = fixture.command(&["check", IS_LOST], true).unwrap_err();
        assert!(report.contains("damaged partitions: 1"), "byte {}: {report}", at - section);
    }
}

#[test]
fn the_setting_can_be_removed_from_one_broker_at_a_time_or_after_a_full_stop() {
    let mut fixture = Fixture::start(&[]);
    fixture.produce(5);
    fixture.cluster.settings.retain(|(key, _)| key != SETTING);
    fixture.cluster.start_broker(3);
    fixture.wait_until_attached(false);
    fixture.cluster.stop(3);
    fixture.wait_until_attached(true);
    fixture.produce(5);
    [2, 1].into_iter().for_each(|id| fixture.cluster.stop(id));
    fixture.take_away();
    fixture.cluster.start_broker(1);
    fixture.assert_whole();
}

#[test]
fn an_export_of_running_brokers_has_the_records_in_the_wal_store() {
    let mut fixture = Fixture::start(&[]);
    fixture.produce(5);
    let mut node = super::empty_node();
    fixture.command(&["export", word(&node.data())], true).unwrap();
    node.start_with(&[]).unwrap();
    assert_eq!(node.messages().len(), 5);
}

#[test]
fn a_wrong_wal_store_is_refused_and_nothing_is_changed() {
    let used = Fixture::start(&[]);
    let other = super::Cluster::new(&[]);
    for (url, cause) in [
        (format!("file://{}", used.directory().display()), "belongs to another cluster"),
        (format!("file://{}", used.cluster.store().display()), "has other data"),
        ("postgres://me@127.0.0.1:1/wal".to_owned(), "correct highwater.wal.store"),
    ] {
        let [store, etcd] = other.location();
        let settings = [(store.0, &*store.1), (etcd.0, &*etcd.1), (SETTING, &url)];
        let error = super::empty_node().start_with(&settings).unwrap_err();
        assert!(error.contains(cause), "{error}");
        assert!(other.objects("").is_empty() && other.etcd.backup().is_empty());
    }
}
