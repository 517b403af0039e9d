//! Log cleaning with real transaction markers, on a transactional topic and on
//! `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet};

use highwater_broker::TRANSACTION_STATE;
use highwater_coordinator::transactions::TransactionState;
use highwater_log::{AbortedTransaction, Isolation};
use highwater_records::batch::HEADER_LEN;
use highwater_records::record::Records;
use highwater_records::scan;
use highwater_types::{TransactionResult, TransactionVersion};

use TransactionVersion::{V1, V2};

use crate::support::broker::{BrokerRun, Node, only};
use crate::support::logs::bytes_of;
use crate::support::settings::parse_settings;
use crate::support::transactions::{Producer, describe};

const KEYS: usize = 5;

/// Small segments that are cleaned as soon as any are dirty.
const SMALL: [(&str, &str); 3] = [
    ("internal.segment.bytes", "1000"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("file.delete.delay.ms", "0"),
];

fn node() -> Node {
    let flags = [("log.cleaner.backoff.ms", "0"), ("transaction.state.log.num.partitions", "1")];
    let settings = parse_settings(&flags);
    Node { settings, ..Node::new() }
}

async fn after_stop(node: &Node, run: BrokerRun) -> BrokerRun {
    run.stop().await;
    node.start()
}

async fn after_crash(node: &Node, run: BrokerRun) -> BrokerRun {
    run.crash().await;
    node.start()
}

/// Runs a transaction of two records with consecutive values and rotating keys.
async fn transact(
    run: &BrokerRun,
    producer: &mut Producer,
    number: usize,
    outcome: TransactionResult,
) {
    if producer.version == V1 {
        producer.add(run, &[("t", 0)]).await;
    }
    for number in [number, number + 1] {
        producer.send_keyed(run, &format!("k{}", number % KEYS), &number.to_string()).await;
    }
    producer.end(run, outcome).await;
}

/// Waits for the markers of the producers' last transactions by re-initializing each producer.
async fn wait_for_markers(run: &BrokerRun, producers: &mut [Producer]) {
    for producer in producers {
        *producer = Producer::init(run, producer.id.as_str(), producer.version).await;
    }
}

/// A summary of a log's contents.
#[derive(Debug, Default)]
struct LogSummary {
    /// The latest value of each key that a `read_committed` consumer receives.
    newest: BTreeMap<String, usize>,
    /// All values that it receives.
    committed: BTreeSet<usize>,
    /// The number of data records, including aborted ones.
    records: usize,
    markers: usize,
}

/// Reads a partition with `read_committed` and filters aborted records as Kafka's clients do.
async fn read(run: &BrokerRun, topic: &str) -> LogSummary {
    let mut seen = LogSummary::default();
    let mut from = 0;
    loop {
        let request = run.fetch_of(topic, 0, from);
        let fetched = run.fetch_as(Isolation::ReadCommitted, request, None).finish().await;
        let fetched = only(fetched).expect("readable");
        if fetched.records.len == 0 {
            return seen;
        }
        let aborted = fetched.aborted.expect("a list");
        from = seen.add(&bytes_of(&fetched.records), aborted);
    }
}

impl LogSummary {
    /// Adds the batches of one fetch and returns the next fetch offset.
    fn add(&mut self, bytes: &[u8], mut aborted: Vec<AbortedTransaction>) -> i64 {
        let mut next = 0;
        let mut skipped = BTreeSet::new();
        for (_, stored) in scan::scan(bytes) {
            let header = stored.header().expect("magic 2");
            next = stored.last_offset().get() + 1;
            let begun = aborted.extract_if(.., |one| one.first_offset <= stored.last_offset());
            skipped.extend(begun.map(|one| one.producer_id));
            if header.is_control() {
                self.markers += 1;
                skipped.remove(&header.producer_id);
                continue;
            }
            self.records += header.records_count as usize;
            if !skipped.contains(&header.producer_id) {
                self.deliver(Records::new(&stored.bytes()[HEADER_LEN..], header.records_count));
            }
        }
        next
    }

    fn deliver(&mut self, records: Records<'_>) {
        for record in records {
            let record = record.expect("a whole record");
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            let value = text(record.value.expect("a value")).parse().unwrap();
            self.newest.insert(text(record.key.expect("a key")), value);
            self.committed.insert(value);
        }
    }
}

/// Waits until cleaning has left at most `most` records in the topic.
async fn wait_for_cleaning(node: &Node, run: &BrokerRun, topic: &str, most: usize) -> LogSummary {
    let mut checkpoints = node.faults.cleaner_checkpoints.subscribe();
    loop {
        let seen = read(run, topic).await;
        if seen.records <= most {
            return seen;
        }
        checkpoints.changed().await.expect("the faults outlive the broker");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cleaning_keeps_the_latest_committed_values_and_removes_aborted_ones() {
    let node = node();
    let run = node.start();
    let configs = [&SMALL[..], &[("cleanup.policy", "compact")]].concat();
    run.create("t", 1, &configs);
    let mut producers =
        [Producer::init(&run, "one", V1).await, Producer::init(&run, "two", V2).await];
    let mut newest = BTreeMap::new();
    let mut aborted = BTreeSet::new();
    for number in (0..300).step_by(2) {
        let outcome =
            if number % 3 == 0 { TransactionResult::Abort } else { TransactionResult::Commit };
        transact(&run, &mut producers[number / 2 % 2], number, outcome).await;
        for number in [number, number + 1] {
            match outcome {
                TransactionResult::Abort => drop(aborted.insert(number)),
                TransactionResult::Commit => {
                    newest.insert(format!("k{}", number % KEYS), number);
                }
            }
        }
    }
    wait_for_markers(&run, &mut producers).await;
    // Nothing from the first offset of an open transaction onwards is cleaned.
    let mut open = Producer::init(&run, "open", V2).await;
    open.send_keyed(&run, "k0", "1000").await;
    for number in (300..400).step_by(2) {
        transact(&run, &mut producers[0], number, TransactionResult::Commit).await;
    }
    let seen = wait_for_cleaning(&node, &run, "t", 30).await;
    assert_eq!(seen.newest, newest);
    assert_eq!(seen.committed.intersection(&aborted).count(), 0);
    assert!(seen.markers > 0, "markers stay until their delete horizon");
    let run = after_stop(&node, run).await;
    assert_eq!(read(&run, "t").await.newest, newest, "after a clean shutdown");
    let run = after_crash(&node, run).await;
    assert_eq!(read(&run, "t").await.newest, newest, "after a crash");

    open.end(&run, TransactionResult::Commit).await;
    wait_for_markers(&run, std::slice::from_mut(&mut open)).await;
    transact(&run, &mut producers[1], 400, TransactionResult::Commit).await;
    wait_for_markers(&run, &mut producers).await;
    newest.extend((395..402).map(|number| (format!("k{}", number % KEYS), number)));
    let seen = wait_for_cleaning(&node, &run, "t", 30).await;
    assert_eq!(seen.newest, newest, "later records supersede the open transaction's");
    assert_eq!(seen.committed.intersection(&aborted).count(), 0);
    run.stop().await;
}

async fn records_of_coordinator(run: &BrokerRun) -> usize {
    let mut count = 0;
    let mut from = 0;
    loop {
        let fetched = run.read(TRANSACTION_STATE, 0, from).await.expect("readable");
        if fetched.records.len == 0 {
            return count;
        }
        let bytes = bytes_of(&fetched.records);
        for (_, stored) in scan::scan(&bytes) {
            count += stored.header().expect("magic 2").records_count as usize;
            from = stored.last_offset().get() + 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cleaning_preserves_the_transaction_coordinators_state() {
    let node = node();
    let run = node.start();
    run.create("t", 1, &[]);
    run.broker.coordinators.ensure_transaction_topic().finish().await.expect("a topic");
    run.configure(TRANSACTION_STATE, &SMALL);

    let ids = ["a", "b", "c", "d"];
    let mut producers = Vec::new();
    for (id, version) in ids.into_iter().zip([V1, V2, V1, V2]) {
        producers.push(Producer::init(&run, id, version).await);
    }
    for round in 0..60 {
        let outcome =
            if round % 3 == 0 { TransactionResult::Abort } else { TransactionResult::Commit };
        transact(&run, &mut producers[round % 4], 2 * round, outcome).await;
    }
    wait_for_markers(&run, &mut producers).await;
    let mut open = Producer::init(&run, "open", V1).await;
    open.add(&run, &[("t", 0)]).await;
    open.send_keyed(&run, "k0", "1000").await;
    let mut checkpoints = node.faults.cleaner_checkpoints.subscribe();
    while records_of_coordinator(&run).await > 30 {
        checkpoints.changed().await.expect("the faults outlive the broker");
    }

    let run = after_stop(&node, run).await;
    let mut run = after_crash(&node, run).await;
    for producer in &producers {
        let described = describe(&run, producer.id.as_str()).await;
        assert_eq!(described.producer, producer.identity, "{}", producer.id);
        assert!(described.partitions.is_empty());
        assert_eq!(described.state, TransactionState::Empty);
    }
    let described = describe(&run, "open").await;
    assert_eq!((described.state, described.partitions.len()), (TransactionState::Ongoing, 1));
    open.end(&run, TransactionResult::Commit).await;
    let mut known: BTreeSet<_> = producers.iter().map(|producer| producer.identity.id).collect();
    known.insert(open.identity.id);
    assert_eq!(known.len(), 5, "every transactional id has a producer id of its own");
    for producer in &mut producers {
        let next = Producer::init(&run, producer.id.as_str(), producer.version).await;
        assert_eq!(next.identity.id, producer.identity.id);
        assert!(next.identity.epoch > producer.identity.epoch, "the old epoch is fenced");
        *producer = next;
    }
    run = after_stop(&node, run).await;
    let new = Producer::init(&run, "new", V2).await;
    assert!(!known.contains(&new.identity.id), "no producer id is given twice");
    run.stop().await;
}
