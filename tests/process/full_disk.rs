//! A broker with default settings on a real volume that a topic, a backup or another program fills.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use highwater_env::{Disk, FileSystem};

use crate::server::get;
use crate::support::group_requests::{commit_request, offsets_with};
use crate::support::process::{Process, run_command, run_failing};
use crate::support::raw::Connection;
use crate::support::small_volume::{VOLUME_BYTES, on_small_volumes};

const TIMEOUT: Duration = Duration::from_secs(60);

struct Broker(Process);

impl Broker {
    /// The volume is too small for the files of 50 coordinator shards.
    fn start(volume: &Path, log_level: &str) -> Self {
        let variables = [
            ("RUST_LOG", log_level),
            ("KAFKA_HIGHWATER_HTTP_LISTEN", "127.0.0.1:0"),
            ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"),
        ];
        Self(Process::start(&volume.join("data"), &variables))
    }

    fn run(&self, words: &str, input: &str) -> String {
        let words = format!("{words} --broker {}", self.0.address());
        run_command(&Vec::from_iter(words.split(' ')), input)
    }

    /// Writes records that do not compress, until the broker refuses them.
    fn fill(&self, topic: &str) {
        self.run(&format!("topic create {topic}"), "");
        let words = format!(
            "bench produce {topic} --records 20000 --record-size 1024 --timeout 2 --broker {}",
            self.0.address()
        );
        let (code, error) = run_failing(&Vec::from_iter(words.split(' ')));
        assert_eq!(code, Some(1), "{error}");
        assert!(error.contains("highwater.disk.floor.bytes"), "{error}");
    }

    fn get(&self, path: &str) -> String {
        let (_, rest) = self.0.first_line().split_once("http on ").unwrap();
        get(rest.split(',').next().unwrap().parse().unwrap(), path)
    }

    fn await_readiness(&self, is_expected: impl Fn(&str) -> bool) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let response = self.get("/readyz");
            if is_expected(&response) {
                return response;
            }
            assert!(Instant::now() < deadline, "{response}");
        }
    }
}

fn usable_bytes(volume: &Path) -> u64 {
    Disk.space(volume).unwrap().usable_bytes
}

#[test]
fn a_runaway_topic_stops_only_producers_until_it_is_trimmed() {
    on_small_volumes(|volume| {
        let mut broker = Broker::start(&volume, "info");
        broker.run("produce orders", "a\nb\nc\n");
        broker.fill("runaway");
        let report = broker.await_readiness(|report| report.contains("producers are refused"));
        assert!(report.contains(" 200 OK") && report.contains("topics: runaway ("), "{report}");
        assert!(broker.get("/metrics").contains(r#"data",topic="runaway"}"#));
        assert_eq!(broker.run("consume orders --group g --max 1", ""), "a\n");
        broker.run("topic alter orders --set retention.ms=30d", "");
        broker.0.stop_and_read_log();

        // A warning would precede the startup line.
        let broker = Broker::start(&volume, "error");
        assert_eq!(broker.run("consume orders --group g", ""), "b\nc\n");
        broker.await_readiness(|report| report.contains("topics: runaway ("));
        broker.run("topic trim runaway --before end --execute", "");
        broker.await_readiness(|report| !report.contains("log directory"));
        broker.run("produce orders", "d\n");
        assert!(usable_bytes(&volume) > VOLUME_BYTES as u64 / 2);
        assert_eq!(broker.run("consume orders --group g", ""), "d\n");
    });
}

#[test]
fn a_deleted_topic_and_a_lowered_retention_free_their_space_at_once() {
    on_small_volumes(|volume| {
        let mut broker = Broker::start(&volume, "info");
        for (topic, remedy) in
            [("one", "topic delete one"), ("two", "topic alter two --set retention.ms=1")]
        {
            broker.fill(topic);
            broker.await_readiness(|report| report.contains(&format!("topics: {topic} (")));
            broker.run(remedy, "");
            broker.await_readiness(|report| !report.contains("log directory"));
        }
        let log = broker.0.stop_and_read_log();
        assert_eq!(log.matches("no longer short of space").count(), 2, "{log}");
    });
}

#[test]
fn a_size_limit_frees_space_also_in_a_topic_that_was_not_used_since_the_restart() {
    on_small_volumes(|volume| {
        let mut broker = Broker::start(&volume, "info");
        broker.fill("runaway");
        broker.0.stop_and_read_log();
        let broker = Broker::start(&volume, "error");
        broker.await_readiness(|report| report.contains("topics: runaway ("));
        broker.run("topic alter runaway --set retention.bytes=1", "");
        broker.await_readiness(|report| !report.contains("log directory"));
        broker.run("produce orders", "a\n");
    });
}

#[test]
fn commits_go_on_below_the_floor_after_they_have_written_more_than_it_holds() {
    on_small_volumes(|volume| {
        let broker = Broker::start(&volume, "error");
        broker.run("topic create orders --partitions 50", "");
        broker.run("group reset-offsets g --topic orders --to-earliest --execute", "");
        broker.fill("runaway");
        broker.await_readiness(|report| report.contains("producers are refused"));
        let mut connection = Connection::open(&broker.0.address().to_string(), TIMEOUT).unwrap();
        let commit = commit_request("g", "orders", offsets_with(50, &"m".repeat(1_000)));
        let floor_bytes = VOLUME_BYTES as u64 / 10;
        for _ in 0..2 * floor_bytes / (50 * 1_000) {
            // The test commits faster than the reviews, which come once a second.
            let deadline = Instant::now() + TIMEOUT;
            while usable_bytes(&volume) < floor_bytes / 4 {
                assert!(Instant::now() < deadline, "{}", broker.get("/readyz"));
            }
            let response = connection.call(8, &commit).unwrap();
            assert!(response.topics[0].partitions.iter().all(|result| result.error_code == 0));
        }
    });
}

#[test]
fn records_are_trimmed_on_a_volume_that_another_program_has_filled() {
    on_small_volumes(|volume| {
        let mut broker = Broker::start(&volume, "info");
        broker.fill("runaway");
        broker.await_readiness(|report| report.contains("log directory"));
        fs::write(volume.join("other"), vec![1; VOLUME_BYTES]).unwrap_err();
        broker.run("topic trim runaway --before end --execute", "");
        broker.await_readiness(|report| !report.contains("log directory"));
        broker.run("produce orders", "a\n");
        assert!(broker.0.stop_and_read_log().contains("deleted records"));
    });
}

#[test]
fn a_backup_leaves_the_floor_and_removes_its_unfinished_files() {
    on_small_volumes(|volume| {
        let broker = Broker::start(&volume, "info");
        broker.run("produce orders", "a\n");
        let space = Disk.space(&volume).unwrap();
        let other = vec![1; (space.usable_bytes - space.total_bytes / 8) as usize];
        fs::write(volume.join("other"), other).unwrap();
        let data = volume.join("data");
        let backups = volume.join("backups");
        fs::create_dir(&backups).unwrap();
        let archive = backups.join("all.tar.zst");
        for target in [&[archive.to_str().unwrap()][..], &[backups.to_str().unwrap(), "--keep=7"]] {
            let (code, error) =
                run_failing(&[&["backup", "--data-dir", data.to_str().unwrap()], target].concat());
            assert!(code == Some(1) && error.contains("another volume"), "{error}");
            let mut names = fs::read_dir(&backups).unwrap().map(|entry| entry.unwrap().file_name());
            assert!(names.all(|name| name == ".highwater-backup.lock"));
        }
        broker.run("produce orders", "b\n");
    });
}

#[test]
fn many_partitions_are_trimmed_with_few_descriptors() {
    const PARTITIONS: usize = 1_000;
    let data = tempfile::tempdir().unwrap();
    let mut broker = Broker(Process::start_with_descriptors(data.path(), 1_024));
    broker.run(&format!("topic create wide -p {PARTITIONS} --set file.delete.delay.ms=0"), "");
    let record = |partition| format!("{{\"partition\":{partition},\"value\":\"v\"}}\n");
    broker.run("produce wide --json", &String::from_iter((0..PARTITIONS).map(record)));
    broker.run("topic trim wide --before end --execute", "");
    let deadline = Instant::now() + TIMEOUT;
    for partition in 0..PARTITIONS {
        while data.path().join(format!("wide-{partition}/{:020}.log", 0)).exists() {
            assert!(Instant::now() < deadline, "partition {partition} keeps its segment");
        }
    }
    let log = broker.0.stop_and_read_log();
    assert!(!log.contains("retention failed"), "{log}");
}
