//! Transactions from the first write to the last marker, without the network layer.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_broker::{
    FetchError, Fetched, Lookup, OffsetQuery, PartitionAppendError, ProduceError, WriteMarker,
    WriteMarkerError,
};
use highwater_coordinator::transactions::TransactionError;
use highwater_env::ManualClock;
use highwater_log::{AppendError, Isolation};
use highwater_types::{
    Offset, Timestamp, TransactionMarker, TransactionResult, TransactionVersion,
};

use TransactionVersion::{V1, V2};

use crate::support::broker::{BrokerRun, Node, now, only};
use crate::support::transactions::{Producer, partition};

const OS: (&str, &str) = ("highwater.durability", "os");

/// Starts a broker with the single-partition topic `t` and a transactional producer that can write
/// to it.
async fn start_with_producer(version: TransactionVersion) -> (Node, BrokerRun, Producer) {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    let producer = init_producer(&run, version).await;
    (node, run, producer)
}

/// Initializes a producer and, in version 1, adds `t-0` to its transaction.
async fn init_producer(run: &BrokerRun, version: TransactionVersion) -> Producer {
    let producer = Producer::init(run, "x", version).await;
    if version == V1 {
        producer.add(run, &[("t", 0)]).await;
    }
    producer
}

/// Waits until a `read_committed` fetch at `from` returns data.
async fn committed(run: &BrokerRun, topic: &str, from: i64) -> Fetched {
    let request = run.fetch_of(topic, 0, from);
    only(run.fetch_as(Isolation::ReadCommitted, request, Some(1)).finish().await).unwrap()
}

async fn last_stable_offset(run: &BrokerRun, topic: &str) -> i64 {
    let listed = run.list_as(Isolation::ReadCommitted, topic, OffsetQuery::Latest);
    only(listed.finish().await).unwrap().offset.get()
}

#[tokio::test]
async fn in_version_1_a_partition_must_have_been_added() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 2, &[]);
    let mut producer = Producer::init(&run, "x", V1).await;
    let refused = producer.send(&run).await;
    assert!(matches!(refused, Err(ProduceError::Transaction(_))), "{refused:?}");
    producer.add(&run, &[("t", 0)]).await;
    assert_eq!(producer.send(&run).await.unwrap().base_offset, Offset::ZERO);
    let other = only(producer.produce(&run, &[("t", 1)]).finish().await);
    assert!(
        matches!(other, Err(ProduceError::Transaction(TransactionError::Abortable))),
        "{other:?}"
    );
    producer.end(&run, TransactionResult::Commit).await;
    assert_eq!(committed(&run, "t", 0).await.last_stable_offset, Offset::new(2));
    let late = producer.send(&run).await;
    assert!(matches!(late, Err(ProduceError::Transaction(_))), "{late:?}");
    run.stop().await;
}

#[tokio::test]
async fn version_2_adds_partitions_implicitly_and_allows_back_to_back_transactions() {
    let (_node, run, mut producer) = start_with_producer(V2).await;
    for round in 0..20 {
        assert_eq!(producer.send(&run).await.unwrap().base_offset, Offset::new(3 * round));
        producer.send(&run).await.unwrap();
        producer
            .end(
                &run,
                if round % 2 == 0 { TransactionResult::Commit } else { TransactionResult::Abort },
            )
            .await;
    }
    let last = committed(&run, "t", 59).await;
    assert_eq!(last.last_stable_offset, Offset::new(60));
    let all = committed(&run, "t", 0).await;
    let aborted = all.aborted.unwrap();
    assert_eq!(aborted.len(), 10);
    assert_eq!(aborted[0].first_offset, Offset::new(3));
    run.stop().await;
}

#[tokio::test]
async fn each_partition_of_a_request_is_verified_separately() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 3, &[]);
    run.create("u", 1, &[]);
    let mut producer = Producer::init(&run, "x", V1).await;
    producer.add(&run, &[("t", 0), ("u", 0)]).await;
    let sent = producer.produce(&run, &[("t", 0), ("t", 2), ("u", 0), ("gone", 0)]).finish().await;
    assert!(sent[0].is_ok() && sent[2].is_ok(), "{sent:?}");
    assert!(matches!(sent[1], Err(ProduceError::Transaction(TransactionError::Abortable))));
    assert!(matches!(sent[3], Err(ProduceError::UnknownPartition)));
    producer.end(&run, TransactionResult::Abort).await;
    for topic in ["t", "u"] {
        committed(&run, topic, 1).await;
        assert_eq!(last_stable_offset(&run, topic).await, 2);
    }
    run.stop().await;
}

#[tokio::test]
async fn consumers_that_wait_for_a_transaction_are_woken_by_its_end() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[OS]);
    let mut producer = Producer::init(&run, "x", V2).await;
    producer.send(&run).await.unwrap();
    run.send_value("t", "held back").await;
    assert_eq!(last_stable_offset(&run, "t").await, 0);
    let waiting = committed(&run, "t", 0);
    let (fetched, ()) = tokio::join!(waiting, producer.end(&run, TransactionResult::Commit));
    assert_eq!(fetched.last_stable_offset, Offset::new(3));
    run.stop().await;
}

#[tokio::test]
async fn the_records_of_a_transaction_are_not_shown_before_its_marker_is_durable() {
    let (node, run, mut producer) = start_with_producer(V1).await;
    producer.send(&run).await.unwrap();
    node.faults.hold_syncs();
    let marker = marker(&producer, TransactionResult::Commit, 0);
    let request = vec![WriteMarker { marker, partitions: vec![partition("t", 0)] }];
    let written = tokio::spawn(run.broker.coordinators.write_transaction_markers(request));
    let ends = loop {
        let highwater_broker::Lookup::Open(open) = run.find("t", 0) else { panic!("open") };
        let ends = open.offsets();
        if ends.view.log_end == Offset::new(2) {
            break ends;
        }
        tokio::task::yield_now().await;
    };
    assert_eq!(ends.high_watermark, Offset::new(1));
    assert_eq!(ends.view.first_open, None, "the transaction has ended");
    assert_eq!(ends.last_stable_offset, Offset::ZERO);
    node.faults.release_syncs();
    assert!(written.await.unwrap()[0][0].is_ok());
    assert_eq!(last_stable_offset(&run, "t").await, 2);
    run.stop().await;
}

fn marker(
    producer: &Producer,
    outcome: TransactionResult,
    coordinator_epoch: i32,
) -> TransactionMarker {
    TransactionMarker {
        producer: producer.identity,
        outcome,
        coordinator_epoch,
        version: producer.version,
    }
}

#[tokio::test]
async fn a_deleted_topic_does_not_keep_a_transaction_from_ending() {
    let (_node, run, mut producer) = start_with_producer(V2).await;
    run.create("gone", 1, &[]);
    let sent = producer.produce(&run, &[("gone", 0), ("t", 0)]).finish().await;
    assert!(sent.iter().all(Result::is_ok), "{sent:?}");
    run.delete("gone");
    producer.end(&run, TransactionResult::Commit).await;
    committed(&run, "t", 0).await;
    producer.send(&run).await.expect("the next transaction can begin");
    run.stop().await;
}

#[tokio::test]
async fn a_prepared_transaction_completes_after_a_crash() {
    let (node, run, mut producer) = start_with_producer(V2).await;
    producer.send(&run).await.unwrap();
    producer.end(&run, TransactionResult::Abort).await;
    // The markers may or may not have been written.
    run.crash().await;
    let run = node.start();
    committed(&run, "t", 1).await;
    assert_eq!(committed(&run, "t", 0).await.aborted.unwrap().len(), 1);
    let mut again = init_producer(&run, V2).await;
    again.send(&run).await.unwrap();
    again.end(&run, TransactionResult::Commit).await;
    run.stop().await;
}

#[tokio::test]
async fn an_open_transaction_holds_the_last_stable_offset_after_a_crash() {
    let (node, run, mut producer) = start_with_producer(V1).await;
    producer.send(&run).await.unwrap();
    run.send_value("t", "held back").await;
    run.crash().await;
    let run = node.start();
    assert_eq!(last_stable_offset(&run, "t").await, 0);
    producer.send(&run).await.expect("the transaction continues");
    producer.end(&run, TransactionResult::Commit).await;
    committed(&run, "t", 1).await;
    assert_eq!(last_stable_offset(&run, "t").await, 4);
    run.stop().await;
}

#[tokio::test]
async fn an_admin_can_find_and_abort_a_hanging_transaction() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    run.set_for_all_brokers("transaction.partition.verification.enable", "false");
    let mut producer = Producer::init(&run, "x", V1).await;
    producer.send(&run).await.expect("verification is disabled");
    let known = |index| run.broker.coordinators.describe_producers(run.find("t", index));
    let open = known(0).unwrap()[0];
    assert_eq!((open.id, open.transaction_start), (producer.identity.id, Some(Offset::ZERO)));
    assert!(known(7).is_err());
    let zombie = TransactionMarker {
        coordinator_epoch: -2,
        ..marker(&producer, TransactionResult::Abort, 0)
    };
    let partitions = vec![partition("t", 0), partition("gone", 0)];
    let end = |marker| vec![WriteMarker { marker, partitions: partitions.clone() }];
    let results = run.broker.coordinators.write_transaction_markers(end(zombie)).await;
    let [
        Err(WriteMarkerError::Append(PartitionAppendError::Log(refusal))),
        Err(WriteMarkerError::Gone),
    ] = &results[0][..]
    else {
        panic!("{results:?}");
    };
    assert!(matches!(refusal, AppendError::CoordinatorFenced(_)), "{refusal}");
    let abort = marker(&producer, TransactionResult::Abort, 0);
    assert!(run.broker.coordinators.write_transaction_markers(end(abort)).await[0][0].is_ok());
    assert_eq!(last_stable_offset(&run, "t").await, 2);
    run.set_for_all_brokers("transaction.partition.verification.enable", "true");
    let refused = producer.send(&run).await;
    assert!(matches!(refused, Err(ProduceError::Transaction(_))), "{refused:?}");
    run.stop().await;
}

/// The maximum transaction timeout is 15 minutes, and Kafka adds a grace period of five.
#[tokio::test]
async fn a_late_transaction_is_counted_until_it_ends() {
    const MINUTE_MS: i64 = 60_000;
    for (age_minutes, late) in [(19, 0), (21, 1)] {
        let clock = ManualClock::new(Timestamp::new(now() + age_minutes * MINUTE_MS));
        let node = Node { clock: Arc::new(clock), ..Node::new() };
        let run = node.start();
        run.create("t", 2, &[]);
        let mut producer = init_producer(&run, V1).await;
        // The record has the real time, so on the broker's clock it is `age_minutes` old.
        producer.send(&run).await.unwrap();
        run.send_value("t", "held back").await;
        assert_eq!(run.broker.coordinators.partitions_with_late_transactions(), late);
        producer.end(&run, TransactionResult::Commit).await;
        committed(&run, "t", 1).await;
        assert_eq!(run.broker.coordinators.partitions_with_late_transactions(), 0);
        run.stop().await;
    }
}

/// As in Kafka, the marker's writer gets a storage error and can retry. Readers see nothing that is
/// not durable.
#[tokio::test]
async fn a_marker_whose_sync_fails_does_not_advance_the_last_stable_offset() {
    let (node, run, mut producer) = start_with_producer(V1).await;
    producer.send(&run).await.unwrap();
    let end = || {
        let marker = marker(&producer, TransactionResult::Commit, 0);
        vec![WriteMarker { marker, partitions: vec![partition("t", 0)] }]
    };
    node.faults.sync_fails.store(true, Ordering::SeqCst);
    let results = run.broker.coordinators.write_transaction_markers(end()).await;
    assert!(matches!(results[0][..], [Err(WriteMarkerError::Offline)]), "{results:?}");
    let results = run.broker.coordinators.write_transaction_markers(end()).await;
    let [Err(WriteMarkerError::Append(PartitionAppendError::Offline))] = &results[0][..] else {
        panic!("{results:?}");
    };
    let listed = run.list_as(Isolation::ReadCommitted, "t", OffsetQuery::Latest).finish().await;
    assert!(matches!(only(listed), Err(FetchError::Storage)));
    let Lookup::Open(log) = run.find("t", 0) else { panic!("the log is not open") };
    assert_eq!(log.offsets().last_stable_offset, Offset::ZERO);
    drop(log);
    run.crash().await;
}

#[tokio::test]
async fn a_fenced_producer_writes_nothing() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    for version in [V1, V2] {
        let mut first = init_producer(&run, version).await;
        first.send(&run).await.unwrap();
        let mut second = Producer::init(&run, "x", version).await;
        let refused = first.send(&run).await;
        assert!(refused.is_err(), "{refused:?}");
        assert_eq!(
            first.try_end(&run, TransactionResult::Commit).await,
            Err(TransactionError::ProducerFenced)
        );
        if version == V1 {
            second.add(&run, &[("t", 0)]).await;
        }
        second.send(&run).await.unwrap();
        second.end(&run, TransactionResult::Commit).await;
    }
    run.stop().await;
}
