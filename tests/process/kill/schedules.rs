//! Scheduled records reach their target exactly once and in order, although the broker is killed,
//! or backed up and restored, while it fires them.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use highwater_env::Random;
use highwater_records::builder::BatchTemplate;

use crate::harness::{TIMEOUT, seeded};
use crate::support::data_directories::DataDirectories;
use crate::support::process::{Process, run_command};
use crate::support::raw::Connection;
use crate::support::scheduling::{Message, encode, fetch_at};
use crate::support::tier::short_or_long;

const PARTITIONS: i32 = 3;
/// The records of one round come due a millisecond apart, so that the broker is always firing.
const RECORDS_PER_ROUND: u64 = 300;

struct Broker {
    connection: Connection,
    process: Process,
}

impl Broker {
    fn start(data: &Path) -> Self {
        let process = Process::start(data, &[("RUST_LOG", "error")]);
        Self {
            connection: Connection::open(&process.address().to_string(), TIMEOUT).unwrap(),
            process,
        }
    }

    fn create_topics(&self) {
        let address = self.process.address();
        let timers = "timers --set highwater.delivery.mode=schedule --set highwater.delivery.target.topic=orders";
        for topic in [&format!("orders --partitions {PARTITIONS}"), timers] {
            let words = format!("topic create {topic} --broker {address}");
            run_command(&words.split(' ').collect::<Vec<_>>(), "");
        }
    }

    /// Schedules the values of a round, the highest first.
    fn schedule(&mut self, round: u64, records: u64) {
        let record = |index: u64| {
            let value = round * records + index;
            Message::after(index as i64, value)
                .with("x-deliver-partition", index % PARTITIONS as u64)
        };
        let batch =
            encode(&(0..records).rev().map(record).collect::<Vec<_>>(), BatchTemplate::default());
        assert_eq!(self.connection.produce("timers", batch).unwrap().error_code, 0);
    }

    /// Waits until partition 0 has a record at `offset`.
    fn wait_for(&mut self, offset: u64) {
        let started = Instant::now();
        let mut next = 0;
        while next <= offset as i64 {
            assert!(started.elapsed() < TIMEOUT, "firing has stopped at offset {next}");
            let request = fetch_at("orders", 0, next, Duration::from_secs(1));
            next = self.connection.fetch(&request).unwrap().1.unwrap_or(next);
        }
    }

    fn assert_fires_exactly(&mut self, rounds: u64, records_per_round: u64) {
        let count = rounds * records_per_round;
        let started = Instant::now();
        let address = self.process.address().to_string();
        self.wait_for(count / PARTITIONS as u64 - 1);
        while run_command(&["schedule", "list", "timers", "--broker", &address], "")
            .contains("pending")
        {
            assert!(started.elapsed() < TIMEOUT, "records stay pending");
        }
        let mut values = BTreeSet::new();
        for partition in 0..PARTITIONS {
            let fired = self.connection.read_all("orders", partition).unwrap();
            let due = |message: &Message| {
                message.header("x-scheduled-due-at").unwrap().parse::<i64>().unwrap()
            };
            // A round's first records can be overdue by the time that they are appended, and so
            // follow records of earlier rounds that are due later.
            let mut latest_due_by_round = vec![0; rounds as usize];
            for message in &fired {
                let value: u64 = message.value.as_ref().unwrap().parse().unwrap();
                let round = (value / records_per_round) as usize;
                let due = due(message);
                assert!(message.timestamp >= due, "{value} was fired early");
                let overtaken = latest_due_by_round[round..].iter().any(|other| *other > due);
                assert!(!overtaken, "{value} was fired out of order");
                latest_due_by_round[round] = due;
                assert!(values.insert(value), "{value} was fired twice");
            }
        }
        assert!(values.into_iter().eq(0..count), "records were lost");
    }
}

#[test]
fn every_record_fires_exactly_once_across_kills() {
    let data = DataDirectories::one();
    let random = seeded();
    let rounds = short_or_long(8, 60);
    let mut broker = Broker::start(data.path());
    broker.create_topics();
    for round in 0..rounds {
        broker.schedule(round, RECORDS_PER_ROUND);
        let fired = round * RECORDS_PER_ROUND + random.next_u64() % RECORDS_PER_ROUND;
        // A record becomes visible just before its outcome is journaled.
        broker.wait_for(fired / PARTITIONS as u64);
        drop(broker);
        broker = Broker::start(data.path());
    }
    broker.assert_fires_exactly(rounds, RECORDS_PER_ROUND);
}

#[test]
fn a_backup_taken_while_firing_neither_repeats_nor_loses_a_record() {
    const RECORDS: u64 = 1_500;
    let data = DataDirectories::one();
    let scratch = tempfile::tempdir().unwrap();
    let path = |name: String| scratch.path().join(name).to_str().unwrap().to_owned();
    let mut broker = Broker::start(data.path());
    broker.create_topics();
    broker.schedule(0, RECORDS);
    broker.wait_for(0);
    let archives: Vec<_> =
        (0..short_or_long(3, 8)).map(|number| path(format!("{number}.tar.zst"))).collect();
    for archive in &archives {
        run_command(&["backup", archive, "--data-dir", data.path().to_str().unwrap()], "");
    }
    for (number, archive) in archives.iter().enumerate() {
        let restored = path(number.to_string());
        run_command(&["restore", archive, "--data-dir", &restored], "");
        Broker::start(Path::new(&restored)).assert_fires_exactly(1, RECORDS);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn idle_indexes_keep_only_a_sixteenth_of_the_descriptors() {
    const SOURCES: i32 = 20;
    let data = DataDirectories::one();
    let connect = |process: &Process| Connection::open(&process.address().to_string(), TIMEOUT);
    let send_to_all = |process: &Process, messages: &[Message]| {
        let mut connection = connect(process).unwrap();
        for partition in 0..SOURCES {
            let batch = encode(messages, BatchTemplate::default());
            let request = crate::support::requests::produce_batch("timers", partition, batch);
            let response = connection.call(9, &request).unwrap();
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
    };
    let wait_until = |holds: &dyn Fn() -> bool| {
        let started = Instant::now();
        while !holds() {
            assert!(started.elapsed() < TIMEOUT);
        }
    };
    // With this budget, each partition writes its index at once.
    let mut process = Process::start(data.path(), &[("HIGHWATER_MEMORY_BYTES", "16MiB")]);
    let timers = "timers --set highwater.delivery.mode=schedule --set highwater.delivery.target.topic=orders";
    for topic in ["orders", &format!("{timers} --partitions {SOURCES}")] {
        let words = format!("topic create {topic} --broker {}", process.address());
        run_command(&words.split(' ').collect::<Vec<_>>(), "");
    }
    let pending = |id| Message::after(3_600_000, id).with("x-schedule-id", id);
    send_to_all(&process, &(0..500).map(pending).collect::<Vec<_>>());
    let checkpoint = |index| data.path().join(format!("timers-{index}/schedule-index.state"));
    wait_until(&|| (0..SOURCES).all(|index| checkpoint(index).exists()));
    process.stop_and_read_log();

    // Replacing a record reads the index.
    let process = Process::start_with_descriptors(data.path(), 256);
    send_to_all(&process, &[Message::after(0, "now").with("x-schedule-id", 0)]);
    let mut broker = Broker { connection: connect(&process).unwrap(), process };
    broker.wait_for(SOURCES as u64 - 1);
    wait_until(&|| {
        let descriptors = std::fs::read_dir(format!("/proc/{}/fd", broker.process.id())).unwrap();
        let paths = descriptors.filter_map(|entry| entry.ok()?.path().read_link().ok());
        paths.filter(|path| path.to_string_lossy().contains("schedule-index")).count() <= 256 / 16
    });
}

#[test]
fn schedulers_leave_descriptors_to_other_topics() {
    let data = tempfile::tempdir().unwrap();
    let run = |process: &Process, words: &str, input: &str| {
        let words = format!("{words} --broker {}", process.address());
        run_command(&Vec::from_iter(words.split(' ')), input)
    };
    let mut process = Process::start(data.path(), &[]);
    run(&process, "topic create orders", "");
    let timers =
        "--set highwater.delivery.mode=schedule --set highwater.delivery.target.topic=orders";
    run(&process, &format!("topic create timers --partitions 200 {timers}"), "");
    let record = |index| {
        format!(r#"{{"partition":{index},"value":"v","headers":[["x-deliver-after","1h"]]}}"#)
    };
    run(&process, "produce timers --json", &Vec::from_iter((0..200).map(record)).join("\n"));
    process.stop_and_read_log();

    let mut process = Process::start_with_descriptors(data.path(), 128);
    // This waits until every scheduler has read its log.
    let now = |index| record(index).replace("1h", "0");
    run(&process, "produce timers --json", &Vec::from_iter((0..200).map(now)).join("\n"));
    assert_eq!(run(&process, "consume orders --follow --max 200", "").lines().count(), 200);
    run(&process, "produce plain", "a\n");
    process.stop_and_read_log();
}
