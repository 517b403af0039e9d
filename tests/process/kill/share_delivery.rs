//! Share consumers work while the broker is killed. No record whose acknowledgement was confirmed
//! is delivered again, and none is lost.

use std::collections::BTreeSet;
use std::io;
use std::sync::Mutex;
use std::sync::mpsc::{self, Sender};
use std::time::Instant;

use highwater_env::Random;
use kafka_protocol::messages::{MetadataRequest, ShareFetchResponse};
use uuid::Uuid;

use super::share_state::highwater;
use crate::harness::{TIMEOUT, create_topic, free_address, seeded};
use crate::support::batches::batch;
use crate::support::data_directories::DataDirectories;
use crate::support::process::Process;
use crate::support::raw::Connection;
use crate::support::requests::produce_batch;
use crate::support::share::{ACCEPT, RELEASE, ShareMember, Verdict, acquired, start_at};
use crate::support::tier::short_or_long;

const BATCH_RECORDS: i64 = 7;
/// More than the members take in a round.
const BATCHES_PER_ROUND: i64 = 60;

#[derive(Default)]
struct Ledger {
    /// Offsets whose acceptance was sent.
    sent: BTreeSet<i64>,
    /// Offsets whose acceptance the broker has confirmed.
    confirmed: BTreeSet<i64>,
}

#[test]
fn a_confirmed_acknowledgement_survives_a_kill() {
    let data = DataDirectories::one();
    let address = free_address();
    let random = seeded();
    let mut broker = Process::launch(data.path(), &address, &[]);
    create_topic(&address, "jobs", 1);
    let metadata = connect(&address).call(12, &MetadataRequest::default().with_topics(None));
    let topic_id = metadata.unwrap().topics[0].topic_id;
    let started = connect(&address).call(0, &start_at("g", "jobs", 0, 0)).unwrap();
    assert_eq!(started.responses[0].partitions[0].error_code, 0);
    run(&address, "queue alter g --set highwater.share.redelivery.backoff.ms=0");

    let ledger = Mutex::new(Ledger::default());
    let rounds = short_or_long(6, 40);
    for _ in 0..rounds {
        produce(&address);
        let (progress, confirmations) = mpsc::channel();
        std::thread::scope(|scope| {
            for id in ["a", "b", "c"] {
                let ledger = &ledger;
                let address = &address;
                let progress = progress.clone();
                scope.spawn(move || work(address, topic_id, id, ledger, &progress));
            }
            drop(progress);
            confirmations.iter().nth(random.next_u64() as usize % 30);
            broker.kill();
        });
        broker = Process::launch(data.path(), &address, &[]);
    }
    drop(connect(&address));
    work(&address, topic_id, "last", &ledger, &mpsc::channel().0).unwrap();
    let all = BTreeSet::from_iter(0..rounds * BATCHES_PER_ROUND * BATCH_RECORDS);
    assert_eq!(ledger.into_inner().unwrap().sent, all);
    broker.stop();
}

#[test]
fn records_that_refill_a_shortened_log_are_delivered_under_any_durability() {
    const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    const RECORDS: i64 = BATCHES_PER_ROUND * BATCH_RECORDS;
    let data = DataDirectories::one();
    let address = free_address();
    // No journal restores the records that the test removes.
    let mut broker = Process::launch(data.path(), &address, &["highwater.durability=os".into()]);
    create_topic(&address, "jobs", 1);
    let metadata = connect(&address).call(12, &MetadataRequest::default().with_topics(None));
    let topic_id = metadata.unwrap().topics[0].topic_id;
    connect(&address).call(0, &start_at("g", "jobs", 0, 0)).unwrap();
    run(&address, "queue alter g --set highwater.share.redelivery.backoff.ms=0");
    let accept_all = || {
        let ledger = Mutex::new(Ledger::default());
        work(&address, topic_id, "a", &ledger, &mpsc::channel().0).unwrap();
        ledger.into_inner().unwrap().sent
    };
    produce(&address);
    assert_eq!(accept_all(), BTreeSet::from_iter(0..RECORDS));
    broker.kill();
    let segment = data.path().join("jobs-0/00000000000000000000.log");
    let bytes = std::fs::read(&segment).unwrap();
    std::fs::write(&segment, &bytes[..bytes.len() / 2]).unwrap();

    broker = Process::launch(data.path(), &address, &[]);
    produce(&address);
    // The truncation of the state is a reset, which makes the member fetch again.
    let fetch = ShareMember::new("g", "b", topic_id, 0).fetch(5, &[]);
    let response = connect(&address).call(1, &fetch).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(accept_all(), BTreeSet::from_iter(RECORDS / 2..RECORDS / 2 + RECORDS));
    broker.stop();
}

pub(super) fn connect(address: &str) -> Connection {
    let started = Instant::now();
    loop {
        match Connection::open(address, TIMEOUT) {
            Ok(connection) => return connection,
            Err(error) => assert!(started.elapsed() < TIMEOUT, "{error}"),
        }
        std::thread::yield_now();
    }
}

fn run(address: &str, words: &str) {
    highwater(&Vec::from_iter(words.split(' ').chain(["--broker", address])));
}

fn produce(address: &str) {
    let mut connection = connect(address);
    let records = batch(&[(&b"job"[..], 1_700_000_000_000); BATCH_RECORDS as usize], None);
    let request = produce_batch("jobs", 0, records);
    (0..BATCHES_PER_ROUND).for_each(|_| connection.send(9, &request).unwrap());
    for _ in 0..BATCHES_PER_ROUND {
        let response = connection.receive::<kafka_protocol::messages::ProduceRequest>(9).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}

/// Accepts records, every fifth only at its second delivery, until there are none or the broker is
/// gone.
fn work(
    address: &str,
    topic_id: Uuid,
    id: &str,
    ledger: &Mutex<Ledger>,
    progress: &Sender<()>,
) -> io::Result<()> {
    let mut connection = Connection::open(address, TIMEOUT)?;
    let mut member = ShareMember::new("g", id, topic_id, 0);
    let mut verdicts: Vec<Verdict> = Vec::new();
    loop {
        let accepted = verdicts.iter().filter(|(_, kind)| *kind == ACCEPT);
        let accepted = Vec::from_iter(accepted.map(|(offsets, _)| *offsets.start()));
        ledger.lock().unwrap().sent.extend(&accepted);
        let response: ShareFetchResponse = connection.call(1, &member.fetch(5, &verdicts))?;
        assert_eq!(response.error_code, 0);
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.acknowledge_error_code), (0, 0));
        let mut ledger = ledger.lock().unwrap();
        ledger.confirmed.extend(accepted);
        verdicts.clear();
        for (offsets, count) in acquired(partition) {
            for offset in offsets {
                assert!(!ledger.confirmed.contains(&offset), "{offset} is delivered again");
                let kind = if offset % 5 == 0 && count == 1 { RELEASE } else { ACCEPT };
                verdicts.push((offset..=offset, kind));
            }
        }
        if verdicts.is_empty() {
            return Ok(());
        }
        let _ = progress.send(());
    }
}
