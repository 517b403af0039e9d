//! Schedule topics at scale, on one partition with the default settings:
//!
//! 1. The memory for ten million pending records with ids.
//! 2. The time from a restart after SIGKILL until a consumer receives the first fired record.
//! 3. Lateness at a consumer, at 20,000 firings a second, with the ten million still pending.
//! 4. The latency of a producer to another topic while a million records come due in one second.
//!
//! ```text
//! cargo bench --bench schedules [-- DIVISOR]
//! ```
//!
//! `DIVISOR` scales the record counts and the rate down. `HIGHWATER_BIN` selects another binary.
//! The full size needs about 2 GB in the current directory.
#![allow(
    missing_docs,
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark panics, prints, and uses real files, threads and clocks"
)]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use highwater_env::{Random, SeededRandom};
use highwater_records::builder::BatchTemplate;
use highwater_test_support as support;

use self::support::process::command_of;
use self::support::raw::Connection;
use self::support::scheduling::{Message, encode, fetch_at};

const TIMEOUT: Duration = Duration::from_secs(600);
const BATCH_RECORDS: u64 = 1_000;
const DAY_MS: u64 = 86_400_000;
const VALUE: &str = "a value of thirty-two characters";

fn main() {
    let divisor: u64 =
        std::env::args().skip(1).find_map(|argument| argument.parse().ok()).unwrap_or(1);
    let directory = tempfile::tempdir_in(".").unwrap();
    let broker = Broker::start(directory.path());
    for topic in ["probe", "steady", "burst", "other"] {
        broker.create(topic);
    }
    broker.create("timers --set highwater.delivery.mode=schedule");
    fill(&broker, 10_000_000 / divisor);
    let broker = restart(broker, directory.path());
    lateness(
        &broker,
        20_000 / divisor.min(200),
        Duration::from_secs(if divisor == 1 { 30 } else { 2 }),
    );
    burst(&broker, 1_000_000 / divisor);
}

fn fill(broker: &Broker, count: u64) {
    let random = SeededRandom::new(1);
    let started = Instant::now();
    let mut connection = broker.connect();
    let before = broker.memory_mib();
    let record = |id| {
        let delay_ms = DAY_MS + random.next_u64() % (28 * DAY_MS);
        to("probe", Message::after(delay_ms as i64, VALUE)).with("x-schedule-id", id)
    };
    let mut peak = before;
    for first in (0..count).step_by(BATCH_RECORDS as usize) {
        send(&mut connection, "timers", (first..count.min(first + BATCH_RECORDS)).map(record));
        peak = peak.max(broker.memory_mib());
    }
    // This fires once everything before it has been indexed.
    send(&mut connection, "timers", [to("probe", Message::after(0, VALUE))]);
    receive(&mut connection, "probe", 0, 1, |_| {});
    let elapsed = started.elapsed();
    let now = broker.memory_mib();
    println!(
        "{count} pending after {elapsed:.1?}; anonymous memory of the broker: {before} MiB before, {peak} MiB at most, {now} MiB now"
    );
}

fn restart(broker: Broker, data: &Path) -> Broker {
    const DELAY: Duration = Duration::from_millis(500);
    send(
        &mut broker.connect(),
        "timers",
        [to("probe", Message::after(DELAY.as_millis() as i64, VALUE))],
    );
    drop(broker);
    thread::sleep(DELAY);
    let started = Instant::now();
    let broker = Broker::start(data);
    receive(&mut broker.connect(), "probe", 1, 1, |_| {});
    println!(
        "firing again {:.2?} after the restart, with {} MiB",
        started.elapsed(),
        broker.memory_mib()
    );
    broker
}

/// Records are produced every 10 ms, each due at a random time in the second after the next.
fn lateness(broker: &Broker, per_second: u64, duration: Duration) {
    const TICK: Duration = Duration::from_millis(10);
    let per_tick = per_second / 100;
    let ticks = duration.as_millis() as u32 / 10;
    let mut late = Vec::new();
    thread::scope(|scope| {
        scope.spawn(|| {
            let random = SeededRandom::new(2);
            let started = Instant::now();
            let mut connection = broker.connect();
            let record =
                |_| to("steady", Message::after(1_000 + (random.next_u64() % 1_000) as i64, VALUE));
            for tick in 0..ticks {
                thread::sleep((started + TICK * tick).saturating_duration_since(Instant::now()));
                send(&mut connection, "timers", (0..per_tick).map(record));
            }
        });
        receive(&mut broker.connect(), "steady", 0, per_tick * u64::from(ticks), |lateness| {
            late.push(lateness)
        });
    });
    println!("lateness at {per_second} firings a second: {}", percentiles(late));
}

fn burst(broker: &Broker, count: u64) {
    let random = SeededRandom::new(3);
    let mut connection = broker.connect();
    let due = since_epoch() + Duration::from_secs(3) + Duration::from_micros(10 * count);
    let record = |_| {
        let at_ms = due.as_millis() as u64 + random.next_u64() % 1_000;
        to("burst", Message::new(VALUE).with("x-deliver-at", at_ms))
    };
    for first in (0..count).step_by(BATCH_RECORDS as usize) {
        send(&mut connection, "timers", (first..count.min(first + BATCH_RECORDS)).map(record));
    }
    let is_done = AtomicBool::new(false);
    let mut latencies = [Vec::new(), Vec::new()];
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut producer = broker.connect();
            while !is_done.load(Ordering::Relaxed) {
                let started = Instant::now();
                let is_during = since_epoch() >= due;
                send(&mut producer, "other", [Message::new(VALUE)]);
                latencies[usize::from(is_during)].push(started.elapsed());
                thread::sleep(Duration::from_millis(1));
            }
        });
        receive(&mut connection, "burst", 0, count, |_| {});
        println!(
            "{count} due in one second: all received after {:.2?}",
            since_epoch().saturating_sub(due)
        );
        is_done.store(true, Ordering::Relaxed);
    });
    let [before, during] = latencies.map(percentiles);
    println!("produce with acks=all before: {before}\nproduce with acks=all during: {during}");
}

fn to(topic: &str, message: Message) -> Message {
    message.with("x-deliver-topic", topic)
}

fn send(connection: &mut Connection, topic: &str, messages: impl IntoIterator<Item = Message>) {
    let batch = encode(&Vec::from_iter(messages), BatchTemplate::default());
    let response = connection.produce(topic, batch).unwrap();
    assert_eq!(response.error_code, 0, "{response:?}");
}

/// Consumes `count` fired records from `offset` on, and reports how late each has arrived.
fn receive(
    connection: &mut Connection,
    topic: &str,
    mut offset: i64,
    count: u64,
    mut report: impl FnMut(Duration),
) {
    let end = offset + count as i64;
    while offset < end {
        let (messages, next) = connection.fetch(&fetch_at(topic, 0, offset, TIMEOUT / 2)).unwrap();
        let now = since_epoch();
        for message in messages {
            let due_ms = message.header("x-scheduled-due-at").unwrap().parse().unwrap();
            report(now.checked_sub(Duration::from_millis(due_ms)).expect("no record is early"));
        }
        offset = next.expect("a record is fired");
    }
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

fn percentiles(mut values: Vec<Duration>) -> String {
    values.sort_unstable();
    let at = |permille: usize| {
        values.get(values.len().saturating_sub(1) * permille / 1_000).copied().unwrap_or_default()
    };
    format!(
        "p50 {:.1?}, p99 {:.1?}, p99.9 {:.1?}, max {:.1?} of {}",
        at(500),
        at(990),
        at(999),
        at(1_000),
        values.len()
    )
}

/// Killed when dropped.
struct Broker {
    child: Child,
    address: String,
}

impl Broker {
    fn start(data: &Path) -> Self {
        let mut command = command_of(&binary());
        command.args(["--listen", "127.0.0.1:0", "--data-dir"]).arg(data).env("RUST_LOG", "warn");
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        let address = lines.find_map(|line| {
            Some(line.split_once("listening on ")?.1.split(',').next()?.to_owned())
        });
        thread::spawn(move || lines.for_each(|line| println!("broker: {line}")));
        Self { child, address: address.expect("the startup line") }
    }

    fn connect(&self) -> Connection {
        Connection::open(&self.address, TIMEOUT).unwrap()
    }

    fn create(&self, topic: &str) {
        let mut command = command_of(&binary());
        command.args(["topic", "create", "--broker", &self.address]).args(topic.split(' '));
        assert!(command.output().unwrap().status.success());
    }

    /// The resident memory that is not page cache.
    fn memory_mib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))
            .unwrap_or_default();
        let kib = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
        kib.map_or(0, |kib| kib.parse::<u64>().unwrap() >> 10)
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn binary() -> String {
    std::env::var("HIGHWATER_BIN").unwrap_or_else(|_| support::process::binary().to_owned())
}
