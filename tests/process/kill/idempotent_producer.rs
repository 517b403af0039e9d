//! Kills the broker repeatedly with SIGKILL under an idempotent librdkafka producer with acks=all.
//!
//! One producer runs through all rounds. Each record holds its number within its partition, so the
//! final log must hold 0, 1, 2, … at offsets 0, 1, 2, …: every acknowledged record, in order,
//! exactly once. Each kill comes after a random number of acknowledgements, with more requests in
//! flight.

use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientContext, Message, Offset, TopicPartitionList};

use highwater_env::Random as _;

use crate::harness::{TIMEOUT, config, create_topic, free_address, seeded, send};
use crate::support::data_directories::DataDirectories;
use crate::support::process::Process;
use crate::support::tier::short_or_long;

const PARTITIONS: usize = 4;
/// Maximum number of records in flight.
const OUTSTANDING_MAX: u64 = 2000;
const RECORD_BYTES: usize = 100;
const TOPIC: &str = "killed";
/// Frequent checkpoints and small segments, so that most recoveries start in the middle of a
/// segment.
const SETTINGS: [&str; 2] =
    ["log.flush.offset.checkpoint.interval.ms=10", "log.segment.bytes=1048576"];

#[test]
fn acknowledged_records_survive_kill_9_in_order_and_once() {
    let random = seeded();
    let data = DataDirectories::one();
    let address = free_address();
    let mut broker = Process::launch(data.path(), &address, &SETTINGS.map(String::from));
    create_topic(&address, TOPIC, PARTITIONS as i32);
    let seen = Arc::new(Deliveries::default());
    let load = Load::start(&address, Arc::clone(&seen));
    let rounds = short_or_long(10, 60);
    for round in 0..rounds {
        let more = 1 + random.next_u64() % 3000;
        seen.wait_for_more(more, || broker.assert_alive(round));
        broker.kill();
        broker = Process::launch(data.path(), &address, &SETTINGS.map(String::from));
        if round % 10 == 9 {
            seen.wait_for_more(1, || broker.assert_alive(round));
            assert_high_watermarks_cover(&address, &seen);
        }
    }
    let sent = load.finish();
    let acknowledged = seen.state.lock().expect("no panic").acknowledged.clone();
    assert_eq!(acknowledged, sent, "every record is acknowledged in the end");
    assert_log_is_exactly(&address, &sent);
    println!("{} records over {rounds} kills", sent.iter().sum::<u64>());
}

/// The delivery reports so far.
#[derive(Default)]
struct Deliveries {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Records acknowledged in each partition.
    acknowledged: Vec<u64>,
    sent: u64,
    failures: Vec<String>,
    stopping: bool,
}

impl State {
    fn total(&self) -> u64 {
        self.acknowledged.iter().sum()
    }
}

impl Deliveries {
    /// Waits until `more` records have been acknowledged from now on.
    fn wait_for_more(&self, more: u64, mut while_waiting: impl FnMut()) {
        let mut state = self.state.lock().expect("no panic");
        let goal = state.total() + more;
        let mut limit = Instant::now() + TIMEOUT;
        let mut last = state.total();
        while state.total() < goal {
            assert!(Instant::now() < limit, "no acknowledgement for {TIMEOUT:?}");
            state = self.changed.wait_timeout(state, Duration::from_secs(1)).expect("no panic").0;
            assert!(state.failures.is_empty(), "{:?}", state.failures);
            if state.total() > last {
                last = state.total();
                limit = Instant::now() + TIMEOUT;
            }
            while_waiting();
        }
    }
}

struct Reports(Arc<Deliveries>);

impl ClientContext for Reports {
    fn error(&self, error: KafkaError, reason: &str) {
        // Disconnections are expected. A fatal error means that idempotence was violated.
        if reason.to_lowercase().contains("fatal") {
            let mut state = self.0.state.lock().expect("no panic");
            state.failures.push(format!("{error}: {reason}"));
        }
    }
}

impl ProducerContext for Reports {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let mut state = self.0.state.lock().expect("no panic");
        match result {
            Ok(message) => {
                let count = &mut state.acknowledged[message.partition() as usize];
                let number: u64 = text(message.payload()).parse().expect("a number");
                let expected = *count;
                *count += 1;
                if number != expected || message.offset() != expected as i64 {
                    let offset = message.offset();
                    state.failures.push(format!(
                        "record {number} acknowledged at {offset}, expected {expected}"
                    ));
                }
            }
            Err((error, _)) => state.failures.push(error.to_string()),
        }
        self.0.changed.notify_all();
    }
}

/// The producer thread.
struct Load {
    thread: std::thread::JoinHandle<Vec<u64>>,
    seen: Arc<Deliveries>,
}

impl Load {
    fn start(address: &str, seen: Arc<Deliveries>) -> Self {
        seen.state.lock().expect("no panic").acknowledged = vec![0; PARTITIONS];
        let producer: ThreadedProducer<Reports> = config(address)
            .set("enable.idempotence", "true")
            .set("acks", "all")
            .set("linger.ms", "1")
            .set("batch.num.messages", "100")
            .set("message.timeout.ms", "300000")
            .create_with_context(Reports(Arc::clone(&seen)))
            .expect("a producer");
        let shared = Arc::clone(&seen);
        let thread = std::thread::spawn(move || produce(&producer, &shared));
        Self { thread, seen }
    }

    /// Stops sending and waits for all acknowledgements. Returns the number of records per
    /// partition.
    fn finish(self) -> Vec<u64> {
        self.seen.state.lock().expect("no panic").stopping = true;
        self.seen.changed.notify_all();
        self.thread.join().expect("the producer did not panic")
    }
}

fn produce(producer: &ThreadedProducer<Reports>, seen: &Deliveries) -> Vec<u64> {
    let mut sent = vec![0_u64; PARTITIONS];
    let mut partitions = (0..PARTITIONS).cycle();
    while let Some(partition) = partitions.next().filter(|_| may_send(seen)) {
        let payload = format!("{:0RECORD_BYTES$}", sent[partition]);
        send(producer, TOPIC, partition as i32, &payload);
        sent[partition] += 1;
    }
    producer.flush(TIMEOUT).expect("the last records are acknowledged");
    sent
}

/// Waits until another record may be in flight. Returns false when it is time to stop.
fn may_send(seen: &Deliveries) -> bool {
    let mut state = seen.state.lock().expect("no panic");
    while !state.stopping && state.sent - state.total() >= OUTSTANDING_MAX {
        state = seen.changed.wait(state).expect("no panic");
    }
    state.sent += 1;
    !state.stopping && state.failures.is_empty()
}

fn consumer(address: &str) -> BaseConsumer {
    let mut config = config(address);
    config.set("group.id", "not-used").set("enable.auto.commit", "false");
    config.set("enable.partition.eof", "true").set("check.crcs", "true");
    config.create().expect("a consumer")
}

/// Asserts that every partition's high watermark covers the records acknowledged so far.
fn assert_high_watermarks_cover(address: &str, seen: &Deliveries) {
    let acknowledged = seen.state.lock().expect("no panic").acknowledged.clone();
    let consumer = consumer(address);
    for (partition, count) in acknowledged.into_iter().enumerate() {
        let (low, high) =
            consumer.fetch_watermarks(TOPIC, partition as i32, TIMEOUT).expect("watermarks");
        assert!(
            low == 0 && high >= count as i64,
            "partition {partition}: {low}..{high}, {count} acknowledged"
        );
    }
}

fn assert_log_is_exactly(address: &str, sent: &[u64]) {
    let consumer = consumer(address);
    let mut assigned = TopicPartitionList::new();
    for partition in 0..sent.len() {
        assigned
            .add_partition_offset(TOPIC, partition as i32, Offset::Beginning)
            .expect("an offset");
    }
    consumer.assign(&assigned).expect("an assignment");
    let mut read = vec![0_u64; sent.len()];
    let mut left = sent.len();
    while left > 0 {
        let message = match consumer.poll(TIMEOUT).expect("an end in time") {
            Ok(message) => message,
            Err(KafkaError::PartitionEOF(_)) => {
                left -= 1;
                continue;
            }
            Err(error) => panic!("{error}"),
        };
        let partition = message.partition() as usize;
        let expected = read[partition];
        assert_eq!(message.offset(), expected as i64, "partition {partition}: a gap");
        assert_eq!(
            text(message.payload()),
            format!("{expected:0RECORD_BYTES$}"),
            "partition {partition}"
        );
        read[partition] += 1;
    }
    assert_eq!(read, sent, "the log holds everything that was sent, once");
}

fn text(payload: Option<&[u8]>) -> &str {
    std::str::from_utf8(payload.expect("a payload")).expect("text")
}
