//! Kills the broker with SIGKILL in every state of a transaction: just begun, with records, during
//! a commit or an abort, and between markers, with the producer surviving or not. After each
//! restart the transaction must end as in Apache Kafka, in both transaction versions.
//!
//! A transaction writes to every partition of a topic and commits a group's offset. After each
//! round, a `read_committed` consumer must see exactly the committed transactions, complete and in
//! order, and the group must have the offset of the last one. A second producer keeps a transaction
//! open across several restarts.
//!
//! A kill during EndTxn comes at a random time, so it may fall before the decision, after it, or
//! between two markers. The long form has enough rounds to reach all three.

use std::path::Path;
use std::time::Duration;

use highwater_env::{Random as _, SeededRandom};

use crate::harness::{committed_offset, create_topic, free_address, group_client, seeded};
use crate::support::data_directories::DataDirectories;
use crate::support::process::Process;
use crate::support::tier::short_or_long;
use crate::transactional::producers::{End, GROUP, Producer, SOURCE, V1};
use crate::transactional::reader::{Log, Reader};
use crate::transactional::version2::V2;

const TOPIC: &str = "whole";
const PARTITIONS: i32 = 12;
/// Records of a transaction, spread over all partitions.
const RECORDS: i32 = 36;
const BYSTANDER: &str = "bystander";
/// Rounds over which a transaction of the bystander stays open.
const BYSTANDER_ROUNDS: usize = 5;
/// Maximum delay between the call that ends a transaction and the kill. EndTxn takes a few
/// milliseconds.
const END_MICROS_MAX: u64 = 6_000;

/// When the broker is killed.
#[derive(Clone, Copy, Debug)]
enum KillPoint {
    /// Before the first record.
    Begun,
    /// Between two records, with some in flight.
    Adding,
    /// While it is being committed.
    Commit,
    /// While it is being aborted.
    Abort,
    /// With records written. The producer never returns, and a new one takes over its id.
    Abandoned,
    /// During the commit. The producer does not wait for the response and never returns.
    AbandonedDuringCommit,
}

const KILL_POINTS: [KillPoint; 6] = [
    KillPoint::Begun,
    KillPoint::Adding,
    KillPoint::Commit,
    KillPoint::Abort,
    KillPoint::Abandoned,
    KillPoint::AbandonedDuringCommit,
];

#[test]
fn v1_transactions_are_atomic_wherever_the_broker_is_killed() {
    run::<V1>();
}

#[test]
fn v2_transactions_are_atomic_wherever_the_broker_is_killed() {
    run::<V2>();
}

fn run<P: Producer>() {
    let data = DataDirectories::one();
    let address = free_address();
    let mut run = Run::<P>::start(data.path(), address, seeded());
    for round in 0..short_or_long(1, 3) * KILL_POINTS.len() {
        let moment = KILL_POINTS[round % KILL_POINTS.len()];
        println!("round {round}: {moment:?}");
        run.round(round, moment);
    }
}

struct Run<'a, P> {
    data: &'a Path,
    address: String,
    random: SeededRandom,
    broker: Process,
    producer: P,
    bystander: Bystander<P>,
    expected: Log,
    /// The group's committed offset.
    offset: Option<i64>,
}

impl<'a, P: Producer> Run<'a, P> {
    fn start(data: &'a Path, address: String, random: SeededRandom) -> Self {
        let broker = Process::launch(data, &address, &[]);
        for (topic, partitions) in [(TOPIC, PARTITIONS), (BYSTANDER, 1), (SOURCE, 1)] {
            create_topic(&address, topic, partitions);
        }
        Self {
            data,
            random,
            broker,
            producer: P::init(&address, "killed"),
            bystander: Bystander::begin(&address, 0),
            expected: Log::new(),
            offset: None,
            address,
        }
    }

    fn round(&mut self, round: usize, moment: KillPoint) {
        self.producer.begin();
        match moment {
            KillPoint::Begun => {
                self.restart();
                self.send(round, 0..RECORDS);
                self.commit(round);
            }
            KillPoint::Adding => {
                self.send(round, 0..RECORDS / 2);
                self.restart();
                self.send(round, RECORDS / 2..RECORDS);
                self.commit(round);
            }
            KillPoint::Commit => {
                self.send_all(round);
                self.kill_during(|producer| producer.end(End::Commit)).expect("the commit");
                self.committed(round);
            }
            KillPoint::Abort => {
                self.send_all(round);
                self.kill_during(|producer| producer.end(End::Abort)).expect("the abort");
            }
            KillPoint::Abandoned => {
                self.send_all(round);
                self.restart();
                let mut old = self.replace_producer();
                assert!(old.end(End::Commit).is_err(), "the old producer is fenced");
            }
            KillPoint::AbandonedDuringCommit => {
                self.send_all(round);
                self.kill_during(P::commit_and_leave);
                self.replace_producer();
                if self.read() != self.expected {
                    self.committed(round);
                }
            }
        }
        self.check(round);
    }

    fn restart(&mut self) {
        self.broker.kill();
        self.broker = Process::launch(self.data, &self.address, &[]);
    }

    /// Kills the broker at a random time during `end`, which then continues against the restarted
    /// broker.
    fn kill_during<T: Send>(&mut self, end: impl FnOnce(&mut P) -> T + Send) -> T {
        let after = Duration::from_micros(self.random.next_u64() % END_MICROS_MAX);
        let data = self.data;
        let address = &self.address;
        let producer = &mut self.producer;
        let broker = &mut self.broker;
        std::thread::scope(|scope| {
            let ending = scope.spawn(move || end(producer));
            // This sleep selects the time of the kill; it does not wait for an event.
            std::thread::sleep(after);
            broker.kill();
            *broker = Process::launch(data, address, &[]);
            ending.join().expect("no panic")
        })
    }

    fn send(&mut self, round: usize, numbers: std::ops::Range<i32>) {
        for number in numbers {
            let value = format!("{round}-{number}");
            self.producer.send(TOPIC, number % PARTITIONS, &value);
        }
    }

    /// Sends all records and the offset, and waits for their acknowledgement.
    fn send_all(&mut self, round: usize) {
        self.send(round, 0..RECORDS);
        self.producer.flush();
        self.producer.send_offset(round as i64 + 1);
    }

    fn commit(&mut self, round: usize) {
        self.producer.send_offset(round as i64 + 1);
        self.producer.end(End::Commit).expect("the commit");
        self.committed(round);
    }

    fn committed(&mut self, round: usize) {
        for number in 0..RECORDS {
            let place = (TOPIC.to_owned(), number % PARTITIONS);
            self.expected.entry(place).or_default().push(format!("{round}-{number}"));
        }
        self.offset = Some(round as i64 + 1);
    }

    /// Fences the producer with a new one, which ends its open transaction. Returns the old
    /// producer.
    fn replace_producer(&mut self) -> P {
        let new = P::init(&self.address, "killed");
        std::mem::replace(&mut self.producer, new)
    }

    fn check(&mut self, round: usize) {
        assert_eq!(self.read(), self.expected, "committed records after round {round}");
        assert_eq!(self.group_offset(), self.offset, "the group's offset after round {round}");
        if round % BYSTANDER_ROUNDS == BYSTANDER_ROUNDS - 1 {
            let value = self.bystander.commit();
            self.expected.entry((BYSTANDER.to_owned(), 0)).or_default().push(value);
            self.bystander = Bystander::begin(&self.address, round + 1);
        }
    }

    fn read(&self) -> Log {
        let places: Vec<_> = (0..PARTITIONS).map(|partition| (TOPIC, partition)).collect();
        let places = [&places[..], &[(BYSTANDER, 0)]].concat();
        Reader { address: &self.address }.read(TOPIC, PARTITIONS, &places)
    }

    fn group_offset(&self) -> Option<i64> {
        committed_offset(&group_client(&self.address, GROUP), SOURCE)
    }
}

/// A transaction that stays open and untouched across several kills.
struct Bystander<P> {
    producer: P,
    round: usize,
}

impl<P: Producer> Bystander<P> {
    fn begin(address: &str, round: usize) -> Self {
        let mut producer = P::init(address, "bystander");
        producer.begin();
        producer.send(BYSTANDER, 0, &value_since(round));
        producer.flush();
        Self { producer, round }
    }

    /// Commits, and returns the value that the transaction wrote.
    fn commit(&mut self) -> String {
        self.producer.end(End::Commit).expect("the commit after several restarts");
        value_since(self.round)
    }
}

fn value_since(round: usize) -> String {
    format!("since round {round}")
}
