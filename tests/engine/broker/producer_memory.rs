//! Producer state in a memory budget that is too small for all producers.

use highwater::broker::{Acks, Lookup, PartitionAppendError, ProduceError};
use highwater::log::{AppendError, Appended};

use crate::support::batches::{Sender, batch};
use crate::support::broker::{BrokerRun, Node};

/// A quarter of it is for producer state: about 4,000 producers.
const BUDGET_BYTES: usize = 1 << 20;

async fn send(
    life: &BrokerRun,
    topic: &str,
    id: i64,
    sequence: i32,
) -> Result<Appended, ProduceError> {
    // Record timestamps say nothing about when a producer was active.
    let hour_ago = life.broker.env.clock.wall().get() - 3_600_000;
    let sender = Sender { id, epoch: 0, sequence, transactional: false };
    life.send(topic, 0, Acks::Leader, &batch(&[(b"v", hour_ago)], Some(sender))).await
}

/// Writes once from each new producer id, starting at `first_id`, and returns the first id that is
/// rejected.
async fn flood(life: &BrokerRun, topic: &str, first_id: i64) -> i64 {
    for id in first_id..first_id + 10_000 {
        match send(life, topic, id, 0).await {
            Ok(_) => {}
            Err(ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_)))) => {
                return id;
            }
            Err(other) => panic!("not retriable: {other}"),
        }
    }
    panic!("the state of 10,000 producers does not fit the budget");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_producers_of_any_partition_make_way_and_active_ones_never_do() {
    let (node, clock) = Node::with_manual_clock();
    let node = Node { budget_bytes: BUDGET_BYTES, ..node };
    let life = node.start();
    life.create("flooded", 1, &[]);
    life.create("other", 1, &[]);
    let refused = flood(&life, "flooded", 0).await;
    assert!(refused > 3_000, "{refused}");
    assert!(life.broker.budget.used_bytes() <= BUDGET_BYTES / 4);
    clock.advance_ms(30_000);
    life.broker.run_due_jobs();
    assert!(send(&life, "other", refused, 0).await.is_err(), "all are recent");
    assert!(send(&life, "flooded", 0, 0).await.unwrap().duplicate);
    assert!(!send(&life, "flooded", 1, 1).await.unwrap().duplicate, "known producers continue");

    clock.advance_ms(31_000);
    life.broker.run_due_jobs();
    assert!(!send(&life, "other", refused, 0).await.unwrap().duplicate);
    assert!(send(&life, "flooded", 1, 1).await.unwrap().duplicate, "it wrote 31 seconds ago");
    assert!(send(&life, "flooded", 2, 7).await.is_ok(), "as after Kafka's expiry: any sequence");
    assert!(
        send(&life, "flooded", refused - 1, 0).await.unwrap().duplicate,
        "only as many as needed"
    );
    assert_eq!(life.broker.metrics.no_room.get(), 0, "this is not counted as disk full");
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_in_flight_does_not_overtake_the_refused_one_before_it() {
    let (node, clock) = Node::with_manual_clock();
    let node = Node { budget_bytes: BUDGET_BYTES, ..node };
    let life = node.start();
    life.create("t", 1, &[]);
    let id = flood(&life, "t", 0).await;
    clock.advance_ms(59_000);
    assert!(send(&life, "t", id, 0).await.is_err());
    clock.advance_ms(2_000);
    life.broker.run_due_jobs();
    assert!(send(&life, "t", id, 1).await.is_err());
    for sequence in 0..2 {
        assert!(!send(&life, "t", id, sequence).await.unwrap().duplicate);
    }
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_loads_no_more_producers_than_fit_and_keeps_the_newest() {
    for is_clean in [true, false] {
        let (node, clock) = Node::with_manual_clock();
        let life = node.start();
        life.create("t", 1, &[]);
        for id in 0..8_000 {
            clock.advance_ms(10);
            send(&life, "t", id, 0).await.unwrap();
        }
        if is_clean {
            life.stop().await
        } else {
            life.crash().await
        }

        let node = Node { budget_bytes: BUDGET_BYTES, ..node };
        let life = node.start();
        assert!(send(&life, "t", 7_999, 0).await.unwrap().duplicate);
        assert!(matches!(life.find("t", 0), Lookup::Open(_)));
        assert!(life.broker.budget.used_bytes() <= BUDGET_BYTES / 4 * 5 / 4, "{is_clean}");
        life.stop().await;
    }
}
