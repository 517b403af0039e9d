//! A broker started on an Apache Kafka directory reports the same transactions as Kafka did, and
//! can continue and end the open ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater::broker::OffsetQuery;
use highwater::coordinator::transactions::{ListFilter, TransactionCommand, TransactionReply};
use highwater::env::ManualClock;
use highwater::log::Isolation;
use highwater::types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionResult, TransactionVersion,
};
use serde_json::{Value, json};

use TransactionVersion::{V1, V2};

use crate::support::broker::{BrokerRun, Node, RETENTION_CHECK_MS, only};
use crate::support::golden::Golden;
use crate::support::transactions::{Producer, describe};

/// Each fixture, with the transaction version of the clients that wrote it.
const FIXTURES: [(&str, TransactionVersion); 4] =
    [("clean-4.4", V2), ("clean-4.3", V2), ("clean-3.9", V1), ("killed-4.4", V2)];

/// The id and topic of the open transaction, which has written three records to one partition.
const OPEN: (&str, &str) = ("txn-left-open", "txn-open");

/// Returns a node on a Kafka directory, and Kafka's description of its transactions.
fn taken(fixture: &str) -> (Node, BTreeMap<String, Value>) {
    let (directory, expected) = Golden::unpack(fixture, "data.tar.gz").into_parts();
    let transactions = match expected.get("transactions") {
        Some(transactions) => transactions,
        None => &expected["afterKafkaStart"]["answers"]["transactions"],
    };
    let transactions = transactions.as_object().expect("transactions").iter();
    let transactions = transactions.map(|(id, told)| (id.clone(), told.clone())).collect();
    let node = Node::on_kafka_directory(directory);
    if fixture.starts_with("killed") {
        // Logs that this test does not open keep the preallocated indexes of the killed Kafka.
        node.directories.skip_verification();
    }
    (node, transactions)
}

/// Describes every transactional id in the format recorded from Kafka's admin client.
async fn printed(life: &BrokerRun) -> BTreeMap<String, Value> {
    let list = || TransactionCommand::List(ListFilter::default());
    let mut ids = Vec::new();
    for reply in life.broker.transaction_call_each(list).await {
        let Ok(TransactionReply::List(listed)) = reply else { panic!("{reply:?}") };
        ids.extend(listed.into_iter().map(|one| one.id.to_string()));
    }
    let mut all = BTreeMap::new();
    for id in ids {
        let told = describe(life, &id).await;
        let mut partitions: Vec<String> = told.partitions.iter().map(ToString::to_string).collect();
        partitions.sort();
        let told = json!({
            "partitions": partitions,
            "producerEpoch": told.producer.epoch.get(),
            "producerId": told.producer.id.get(),
            "state": format!("{:?}", told.state),
            "timeoutMs": told.timeout_ms,
        });
        all.insert(id, told);
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_of_kafka_are_what_kafka_said_they_were() {
    for (fixture, _) in FIXTURES {
        let (node, expected) = taken(fixture);
        assert!(expected.len() >= 5, "{fixture}");
        // The second run reads what the first one wrote.
        for life in 0..2 {
            let broker = node.start();
            assert_eq!(printed(&broker).await, expected, "{fixture}, run {life}");
            broker.stop().await;
        }
    }
}

/// Returns the last stable offset and the high watermark.
async fn ends(life: &BrokerRun) -> [i64; 2] {
    let mut ends = [0; 2];
    for (end, isolation) in
        ends.iter_mut().zip([Isolation::ReadCommitted, Isolation::ReadUncommitted])
    {
        let listed = life.list_as(isolation, OPEN.1, OffsetQuery::Latest).finish().await;
        *end = only(listed).unwrap().offset.get();
    }
    ends
}

/// Returns the producer ids of the aborted transactions in a `read_committed` fetch.
async fn aborted(life: &BrokerRun) -> Vec<i64> {
    let asked = life.fetch_of(OPEN.1, 0, 0);
    let fetched = life.fetch_as(Isolation::ReadCommitted, asked, None).finish().await;
    let aborted = only(fetched).unwrap().aborted.expect("a list");
    aborted.iter().map(|one| one.producer_id.get()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_kafka_left_open_goes_on_and_ends_here() {
    for (fixture, version) in FIXTURES {
        for outcome in [TransactionResult::Commit, TransactionResult::Abort] {
            let (node, expected) = taken(fixture);
            let id = expected[OPEN.0]["producerId"].as_i64().expect("an id");
            let life = node.start();
            let [stable, end] = ends(&life).await;
            assert_eq!(stable, 0, "{fixture}");
            let me = ProducerIdAndEpoch { id: ProducerId::new(id), epoch: ProducerEpoch::new(0) };
            let mut producer = Producer::known(OPEN.0, me, version).with_sequence(3);
            let sent = only(producer.produce(&life, &[(OPEN.1, 0)]).finish().await);
            assert_eq!(
                sent.expect("the transaction continues").base_offset.get(),
                end,
                "{fixture}"
            );
            producer.end(&life, outcome).await;
            // InitProducerId responds only after all markers are written.
            Producer::init(&life, OPEN.0, version).await;
            let skipped = if outcome == TransactionResult::Abort { vec![id] } else { Vec::new() };
            let ended = ([end + 2; 2], skipped);
            assert_eq!((ends(&life).await, aborted(&life).await), ended, "{fixture}");
            life.stop().await;
            let life = node.start();
            assert_eq!((ends(&life).await, aborted(&life).await), ended, "{fixture}");
            life.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_transaction_index_is_back_soon_after_it_was_needed() {
    // Set the clock before the records' timestamps, so that retention deletes no segment.
    let clock = Arc::new(ManualClock::new(Timestamp::new(1_700_000_000_000)));
    let node = Node { clock: clock.clone(), ..taken("clean-4.4").0 };
    let index = node.path().join("txn-0/00000000000000000000.txnindex");
    let kafkas = std::fs::read(&index).unwrap();
    std::fs::remove_file(&index).unwrap();
    let life = node.start();
    let fetch = life.fetch_as(Isolation::ReadCommitted, life.fetch_of("txn", 0, 0), None);
    assert!(!only(fetch.finish().await).unwrap().aborted.expect("a list").is_empty());
    clock.advance_ms(RETENTION_CHECK_MS);
    life.broker.run_due_jobs();
    assert_eq!(std::fs::read(&index).unwrap(), kafkas);
    life.stop().await;
}
