//! A broker started on an Apache Kafka directory reports the same transactions as Kafka did, and
//! can continue and end the open ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker::OffsetQuery;
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::transactions::{
    ListFilter, Transaction, TransactionShard, for_each_listed,
};
use highwater_env::ManualClock;
use highwater_log::Isolation;
use highwater_types::{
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
fn kafka_node(fixture: &str) -> (Node, BTreeMap<String, Value>) {
    let (directory, expected) = Golden::unpack(fixture, "data.tar.gz").into_parts();
    let transactions = match expected.get("transactions") {
        Some(transactions) => transactions,
        None => &expected["afterKafkaStart"]["answers"]["transactions"],
    };
    let transactions = transactions.as_object().expect("transactions").iter();
    let transactions =
        transactions.map(|(id, description)| (id.clone(), description.clone())).collect();
    let node = Node::on_kafka_directory(directory);
    if fixture.starts_with("killed") {
        // Logs that this test does not open keep the preallocated indexes of the killed Kafka.
        node.directories.skip_verification();
    }
    (node, transactions)
}

/// Describes every transactional id in the format recorded from Kafka's admin client.
async fn describe_all(run: &BrokerRun) -> BTreeMap<String, Value> {
    let add_shard = |ids: &mut Vec<String>, shard: &ShardView<'_, TransactionShard>| {
        let add = |id: &str, _: &Transaction| ids.push(id.to_owned());
        for_each_listed(shard.hard, &ListFilter::default(), shard.now.wall, add)
            .expect("only a pattern can fail");
    };
    let (ids, shards) = run.broker.coordinators.fold_shards(Vec::new(), add_shard).await;
    assert!(shards.iter().all(Result::is_ok), "every shard is loaded");
    let mut all = BTreeMap::new();
    for id in ids {
        let description = describe(run, &id).await;
        let mut partitions: Vec<String> =
            description.partitions.iter().map(ToString::to_string).collect();
        partitions.sort();
        let description = json!({
            "partitions": partitions,
            "producerEpoch": description.producer.epoch.get(),
            "producerId": description.producer.id.get(),
            "state": format!("{:?}", description.state),
            "timeoutMs": description.timeout_ms,
        });
        all.insert(id, description);
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_match_kafkas_description() {
    for (fixture, _) in FIXTURES {
        let (node, expected) = kafka_node(fixture);
        assert!(expected.len() >= 5, "{fixture}");
        // The second run reads what the first one wrote.
        for run in 0..2 {
            let broker = node.start();
            assert_eq!(describe_all(&broker).await, expected, "{fixture}, run {run}");
            broker.stop().await;
        }
    }
}

/// Returns the last stable offset and the high watermark.
async fn end_offsets(run: &BrokerRun) -> [i64; 2] {
    let mut end_offsets = [0; 2];
    for (end, isolation) in
        end_offsets.iter_mut().zip([Isolation::ReadCommitted, Isolation::ReadUncommitted])
    {
        let listed = run.list_as(isolation, OPEN.1, OffsetQuery::Latest).finish().await;
        *end = only(listed).unwrap().offset.get();
    }
    end_offsets
}

/// Returns the producer ids of the aborted transactions in a `read_committed` fetch.
async fn aborted(run: &BrokerRun) -> Vec<i64> {
    let request = run.fetch_of(OPEN.1, 0, 0);
    let fetched = run.fetch_as(Isolation::ReadCommitted, request, None).finish().await;
    let aborted = only(fetched).unwrap().aborted.expect("a list");
    aborted.iter().map(|one| one.producer_id.get()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_left_open_by_kafka_continues_and_ends() {
    for (fixture, version) in FIXTURES {
        for outcome in [TransactionResult::Commit, TransactionResult::Abort] {
            let (node, expected) = kafka_node(fixture);
            let id = expected[OPEN.0]["producerId"].as_i64().expect("an id");
            let run = node.start();
            let [stable, end] = end_offsets(&run).await;
            assert_eq!(stable, 0, "{fixture}");
            let identity =
                ProducerIdAndEpoch { id: ProducerId::new(id), epoch: ProducerEpoch::new(0) };
            let mut producer = Producer::known(OPEN.0, identity, version).with_sequence(3);
            let sent = only(producer.produce(&run, &[(OPEN.1, 0)]).finish().await);
            assert_eq!(
                sent.expect("the transaction continues").base_offset.get(),
                end,
                "{fixture}"
            );
            producer.end(&run, outcome).await;
            // InitProducerId responds only after all markers are written.
            Producer::init(&run, OPEN.0, version).await;
            let skipped = if outcome == TransactionResult::Abort { vec![id] } else { Vec::new() };
            let ended = ([end + 2; 2], skipped);
            assert_eq!((end_offsets(&run).await, aborted(&run).await), ended, "{fixture}");
            run.stop().await;
            let run = node.start();
            assert_eq!((end_offsets(&run).await, aborted(&run).await), ended, "{fixture}");
            run.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_transaction_index_is_saved_by_housekeeping() {
    // Set the clock before the records' timestamps, so that retention deletes no segment.
    let clock = Arc::new(ManualClock::new(Timestamp::new(1_700_000_000_000)));
    let node = Node { clock: clock.clone(), ..kafka_node("clean-4.4").0 };
    let index = node.path().join("txn-0/00000000000000000000.txnindex");
    let original = std::fs::read(&index).unwrap();
    std::fs::remove_file(&index).unwrap();
    let run = node.start();
    let fetch = run.fetch_as(Isolation::ReadCommitted, run.fetch_of("txn", 0, 0), None);
    assert!(!only(fetch.finish().await).unwrap().aborted.expect("a list").is_empty());
    run.broker.wait_for_holds().await;
    clock.advance_ms(RETENTION_CHECK_MS);
    run.broker.background.run_due_jobs();
    assert_eq!(std::fs::read(&index).unwrap(), original);
    run.stop().await;
}
