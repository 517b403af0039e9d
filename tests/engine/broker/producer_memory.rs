//! Producer state in a memory budget that is too small for all producers.

use highwater_broker::{Acks, Lookup, PartitionAppendError, ProduceError};
use highwater_log::{AppendError, Appended};

use crate::support::batches::{Sender, batch};
use crate::support::broker::{BrokerRun, Node};

/// Producer state can borrow about two thirds of it, for about 4,000 producers.
const BUDGET_BYTES: usize = 400 << 10;

async fn send(
    run: &BrokerRun,
    topic: &str,
    id: i64,
    sequence: i32,
) -> Result<Appended, ProduceError> {
    // Record timestamps say nothing about when a producer was active.
    let hour_ago = run.broker.env.clock.wall().get() - 3_600_000;
    let sender = Sender { id, epoch: 0, sequence, transactional: false };
    run.send(topic, 0, Acks::Leader, &batch(&[(b"v", hour_ago)], Some(sender))).await
}

/// Writes once from each new producer id, starting at `first_id`, and returns the first id that is
/// rejected.
async fn flood(run: &BrokerRun, topic: &str, first_id: i64) -> i64 {
    for id in first_id..first_id + 10_000 {
        match send(run, topic, id, 0).await {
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
async fn idle_producers_of_any_partition_are_evicted_but_active_ones_are_not() {
    let (node, clock) = Node::with_manual_clock();
    let node = Node { budget_bytes: BUDGET_BYTES, ..node };
    let run = node.start();
    // Without the journal, whose buffers also count against the budget.
    run.create("flooded", 1, &[("highwater.durability", "os")]);
    run.create("other", 1, &[]);
    let refused = flood(&run, "flooded", 0).await;
    assert!(refused > 3_000, "{refused}");
    assert!(run.broker.budget.used_bytes() <= BUDGET_BYTES / 3 * 2);
    clock.advance_ms(30_000);
    run.broker.background.run_due_jobs();
    assert!(send(&run, "other", refused, 0).await.is_err(), "all are recent");
    assert!(send(&run, "flooded", 0, 0).await.unwrap().duplicate);
    assert!(!send(&run, "flooded", 1, 1).await.unwrap().duplicate, "known producers continue");

    clock.advance_ms(31_000);
    run.broker.background.run_due_jobs();
    assert!(!send(&run, "other", refused, 0).await.unwrap().duplicate);
    assert!(send(&run, "flooded", 1, 1).await.unwrap().duplicate, "it wrote 31 seconds ago");
    assert!(send(&run, "flooded", 2, 7).await.is_ok(), "as after Kafka's expiry: any sequence");
    assert!(
        send(&run, "flooded", refused - 1, 0).await.unwrap().duplicate,
        "only as many as needed"
    );
    assert_eq!(run.broker.metrics.no_room.get(), 0, "this is not counted as disk full");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_in_flight_does_not_overtake_the_refused_one_before_it() {
    let (node, clock) = Node::with_manual_clock();
    let node = Node { budget_bytes: BUDGET_BYTES, ..node };
    let run = node.start();
    run.create("t", 1, &[]);
    let id = flood(&run, "t", 0).await;
    clock.advance_ms(59_000);
    assert!(send(&run, "t", id, 0).await.is_err());
    // An eviction that is running during the next advance would schedule its retry after it.
    run.broker.background.run_due_jobs();
    clock.advance_ms(2_000);
    run.broker.background.run_due_jobs();
    assert!(send(&run, "t", id, 1).await.is_err());
    for sequence in 0..2 {
        assert!(!send(&run, "t", id, sequence).await.unwrap().duplicate);
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_loads_only_the_newest_producers_that_fit() {
    for is_clean in [true, false] {
        let (node, clock) = Node::with_manual_clock();
        let run = node.start();
        run.create("t", 1, &[]);
        for id in 0..8_000 {
            clock.advance_ms(10);
            send(&run, "t", id, 0).await.unwrap();
        }
        if is_clean {
            run.stop().await
        } else {
            run.crash().await
        }
        // Producers that were active within the last minute may exceed the limit.
        clock.advance_ms(3_600_000);

        let node = Node { budget_bytes: BUDGET_BYTES, ..node };
        let run = node.start();
        assert!(send(&run, "t", 7_999, 0).await.unwrap().duplicate);
        assert!(matches!(run.find("t", 0), Lookup::Open(_)));
        assert!(run.broker.budget.used_bytes() <= BUDGET_BYTES / 8 * 7, "{is_clean}");
        run.stop().await;
    }
}
