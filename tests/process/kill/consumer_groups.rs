//! Kills consumers and the broker alternately with SIGKILL while a producer runs. Every record must
//! be delivered, and no acknowledged commit may be lost.
//!
//! Each consumer is a child process that reruns the test with an environment variable set, so a
//! crash is real and sends no LeaveGroup. It prints a line for every processed record and every
//! acknowledged commit.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::{Message, Offset, TopicPartitionList};

use highwater_env::Random as _;

use crate::harness::{TIMEOUT, config, create_topic, free_address, group_client, seeded, send};
use crate::support::data_directories::DataDirectories;
use crate::support::isolation::rerun_current_test;
use crate::support::process::Process;
use crate::support::tier::short_or_long;

const TOPIC: &str = "shared";
const GROUP: &str = "killed-group";
const PARTITIONS: i32 = 6;
const CONSUMERS: usize = 3;

/// Holds the broker's address in a consumer process.
const CHILD: &str = "HIGHWATER_TEST_CONSUMER";

#[test]
fn classic_consumers_lose_neither_records_nor_commits_over_kills() {
    run("classic");
}

#[test]
fn consumers_of_the_new_protocol_lose_neither_records_nor_commits_over_kills() {
    run("consumer");
}

/// The group waits this long for each killed consumer.
fn session_timeout_ms() -> &'static str {
    short_or_long("3000", "6000")
}

/// The main function of a consumer process.
fn consume_until_killed(address: &str, protocol: &str) -> ! {
    let mut config = config(address);
    config.set("group.id", GROUP).set("group.protocol", protocol);
    config.set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
    if protocol == "classic" {
        config.set("session.timeout.ms", session_timeout_ms());
        config.set("heartbeat.interval.ms", "500");
    }
    let consumer: BaseConsumer = config.create().expect("a consumer");
    consumer.subscribe(&[TOPIC]).expect("a subscription");
    let mut since_commit = 0;
    loop {
        // Errors are expected while the broker is down, and the client retries by itself.
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
            println!("processed {} {}", message.partition(), message.offset());
            since_commit += 1;
        }
        if since_commit >= 50 {
            since_commit = 0;
            commit(&consumer);
        }
    }
}

fn commit(consumer: &BaseConsumer) {
    let Ok(position) = consumer.position() else { return };
    let known = position.elements().into_iter().filter(|p| matches!(p.offset(), Offset::Offset(_)));
    let mut offsets = TopicPartitionList::new();
    for partition in known {
        offsets
            .add_partition_offset(partition.topic(), partition.partition(), partition.offset())
            .expect("an offset");
    }
    if offsets.count() > 0 && consumer.commit(&offsets, CommitMode::Sync).is_ok() {
        for partition in offsets.elements() {
            if let Offset::Offset(offset) = partition.offset() {
                println!("committed {} {offset}", partition.partition());
            }
        }
    }
}

fn run(protocol: &'static str) {
    if let Ok(address) = std::env::var(CHILD) {
        consume_until_killed(&address, protocol);
    }
    let random = seeded();
    let data = DataDirectories::one();
    let address = free_address();
    let session_ms = session_timeout_ms();
    let settings = [
        format!("group.min.session.timeout.ms={session_ms}"),
        format!("group.consumer.min.session.timeout.ms={session_ms}"),
        format!("group.consumer.session.timeout.ms={session_ms}"),
        "group.consumer.min.heartbeat.interval.ms=500".to_owned(),
        "group.consumer.heartbeat.interval.ms=500".to_owned(),
    ];
    let mut broker = Process::launch(data.path(), &address, &settings);
    create_topic(&address, TOPIC, PARTITIONS);
    let seen = Arc::new(Progress::default());
    let mut consumers: Vec<ConsumerProcess> =
        (0..CONSUMERS).map(|_| ConsumerProcess::start(&address, &seen)).collect();
    let load = Load::start(&address);
    let rounds = short_or_long(2, 8);
    for round in 0..rounds {
        seen.wait_for_more(500 + random.next_u64() % 1_500);
        if round % 2 == 0 {
            let victim = usize::try_from(random.next_u64() % CONSUMERS as u64).expect("small");
            consumers[victim] = ConsumerProcess::start(&address, &seen);
        } else {
            let acknowledged = seen.committed();
            broker.kill();
            broker = Process::launch(data.path(), &address, &settings);
            assert_commits_cover(&address, &acknowledged);
        }
    }
    let sent = load.finish();
    seen.wait_for_all(&sent);
    let acknowledged = seen.committed();
    drop(consumers);
    assert_commits_cover(&address, &acknowledged);
    println!("{protocol}: {} records over {rounds} kills", sent.values().sum::<i64>());
}

/// A consumer process; killed when dropped.
struct ConsumerProcess(Child);

impl ConsumerProcess {
    fn start(address: &str, seen: &Arc<Progress>) -> Self {
        let mut process = rerun_current_test()
            .env(CHILD, address)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the consumer starts");
        let lines = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        let seen = Arc::clone(seen);
        std::thread::spawn(move || lines.map_while(Result::ok).for_each(|line| seen.take(&line)));
        Self(process)
    }
}

impl Drop for ConsumerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The progress that the consumers have reported.
#[derive(Default)]
struct Progress {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Processed at least once, by partition: one flag for each offset.
    processed: BTreeMap<i32, Vec<bool>>,
    distinct: u64,
    committed: BTreeMap<i32, i64>,
}

impl Progress {
    fn take(&self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        // The test harness prints lines of its own, and a killed process may leave half of one.
        let [what, partition, offset] = words[..] else { return };
        let (Ok(partition), Ok(offset)) = (partition.parse(), offset.parse::<i64>()) else {
            return;
        };
        let mut state = self.state.lock().expect("no panic");
        match what {
            "processed" => state.process(partition, usize::try_from(offset).expect("not negative")),
            "committed" => {
                let known = state.committed.entry(partition).or_insert(0);
                *known = offset.max(*known);
            }
            _ => return,
        }
        self.changed.notify_all();
    }

    fn committed(&self) -> BTreeMap<i32, i64> {
        self.state.lock().expect("no panic").committed.clone()
    }

    /// Waits until `more` new records have been processed.
    fn wait_for_more(&self, more: u64) {
        let goal = self.state.lock().expect("no panic").distinct + more;
        self.wait_until("no new record", |state| state.distinct >= goal);
    }

    /// Waits until everything that was sent has been processed.
    fn wait_for_all(&self, sent: &BTreeMap<i32, i64>) {
        let count = |state: &State, partition: &i32| {
            let flags = state.processed.get(partition);
            flags.map_or(0, |flags| flags.iter().filter(|done| **done).count())
        };
        self.wait_until("records are missing", |state| {
            sent.iter().all(|(partition, sent)| count(state, partition) as i64 >= *sent)
        });
    }

    fn wait_until(&self, complaint: &str, done: impl Fn(&State) -> bool) {
        let mut state = self.state.lock().expect("no panic");
        let mut limit = Instant::now() + TIMEOUT;
        let mut last = state.distinct;
        while !done(&state) {
            assert!(Instant::now() < limit, "{complaint} for {TIMEOUT:?}, {last} were processed");
            state = self.changed.wait_timeout(state, Duration::from_secs(1)).expect("no panic").0;
            if state.distinct > last {
                last = state.distinct;
                limit = Instant::now() + TIMEOUT;
            }
        }
    }
}

impl State {
    fn process(&mut self, partition: i32, offset: usize) {
        let flags = self.processed.entry(partition).or_default();
        if flags.len() <= offset {
            flags.resize(offset + 1, false);
        }
        if !std::mem::replace(&mut flags[offset], true) {
            self.distinct += 1;
        }
    }
}

/// The producer thread, which sends a few thousand records a second until it is stopped.
struct Load {
    stop: Arc<Mutex<bool>>,
    thread: std::thread::JoinHandle<BTreeMap<i32, i64>>,
}

impl Load {
    fn start(address: &str) -> Self {
        let producer: ThreadedProducer<DefaultProducerContext> = config(address)
            .set("enable.idempotence", "true")
            .set("linger.ms", "5")
            .set("message.timeout.ms", "300000")
            .create()
            .expect("a producer");
        let stop = Arc::new(Mutex::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || produce(&producer, &stopped));
        Self { stop, thread }
    }

    fn finish(self) -> BTreeMap<i32, i64> {
        *self.stop.lock().expect("no panic") = true;
        self.thread.join().expect("the producer did not panic")
    }
}

/// Sends records in bursts and flushes each one, so that acknowledgements limit the rate.
fn produce(
    producer: &ThreadedProducer<DefaultProducerContext>,
    stop: &Mutex<bool>,
) -> BTreeMap<i32, i64> {
    let mut sent = BTreeMap::new();
    while !*stop.lock().expect("no panic") {
        for number in 0..60 {
            let partition = number % PARTITIONS;
            send(producer, TOPIC, partition, "a record");
            *sent.entry(partition).or_insert(0) += 1;
        }
        producer.flush(TIMEOUT).expect("the records are acknowledged");
    }
    sent
}

/// Asserts that the group's offsets are at least the acknowledged ones.
fn assert_commits_cover(address: &str, acknowledged: &BTreeMap<i32, i64>) {
    let consumer = group_client(address, GROUP);
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_range(TOPIC, 0, PARTITIONS - 1);
    let committed = consumer.committed_offsets(partitions, TIMEOUT).expect("the committed offsets");
    for partition in committed.elements() {
        let least = acknowledged.get(&partition.partition()).copied().unwrap_or(0);
        let offset = match partition.offset() {
            Offset::Offset(offset) => offset,
            _ => 0,
        };
        assert!(
            offset >= least,
            "partition {}: {least} was acknowledged, but the committed offset is {offset}",
            partition.partition()
        );
    }
}
