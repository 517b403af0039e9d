//! Steps the wall clock forward or back by hours under a running broker. Timeouts use the monotonic
//! clock; retention, delete horizons and timestamps follow the wall clock, as in Kafka. The
//! coordinators' unit tests cover group and transaction timeouts in detail.

use std::sync::Arc;

use highwater::broker::{Acks, OffsetQuery, ProduceError};
use highwater::env::{Clock, ManualClock};
use highwater::log::Isolation;
use highwater::types::{TransactionResult, TransactionVersion};

use crate::support::batches::{Sender, batch};
use crate::support::broker::{BrokerRun, Node, RETENTION_CHECK_MS, only};
use crate::support::transactions::Producer;

const HOUR_MS: i64 = 3_600_000;
const EXPIRY_PASS_MS: i64 = 600_000;
const STEPS: [i64; 2] = [6 * HOUR_MS, -6 * HOUR_MS];

/// Starts a broker with one record in topic `t`.
async fn started(configs: &[(&str, &str)]) -> (Node, Arc<ManualClock>, BrokerRun) {
    let (node, clock) = Node::with_manual_clock();
    let life = node.start();
    life.create("t", 1, configs);
    life.send_value("t", "first").await;
    (node, clock, life)
}

async fn offset(life: &BrokerRun, query: OffsetQuery) -> i64 {
    only(life.list("t", query).finish().await).unwrap().offset.get()
}

/// Runs a retention check. The probe record waits out any sync that retention depends on.
async fn pass(life: &BrokerRun, clock: &ManualClock) {
    clock.advance_ms(RETENTION_CHECK_MS);
    life.broker.run_due_jobs();
    life.send_value("probe", "synced").await;
    life.broker.run_due_jobs();
}

fn sequenced(clock: &ManualClock, sequence: i32) -> Vec<u8> {
    let sender = Sender { id: 7, epoch: 0, sequence, transactional: false };
    batch(&[(b"v", clock.wall().get())], Some(sender))
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_takes_what_is_too_old_by_the_new_time_and_nothing_more() {
    for (step, earliest) in [(6 * HOUR_MS, 1), (-6 * HOUR_MS, 0)] {
        let (_node, clock, life) = started(&[("retention.ms", "7200000")]).await;
        life.create("probe", 1, &[]);
        clock.step_wall_ms(step);
        while offset(&life, OffsetQuery::Earliest).await != earliest {
            pass(&life, &clock).await;
        }
        pass(&life, &clock).await;
        assert_eq!(offset(&life, OffsetQuery::Earliest).await, earliest, "{step}");
        // A record written now must survive the step back to the original time.
        life.send_value("t", "second").await;
        clock.step_wall_ms(-step);
        pass(&life, &clock).await;
        assert!(life.values("t", 0, earliest).await.iter().any(|(at, _)| *at == 1), "{step}");
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_ends_by_the_times_of_its_records_whatever_the_clock_says() {
    for step in STEPS {
        let (node, clock, life) = started(&[("segment.ms", "7200000")]).await;
        let segments = || {
            let entries = std::fs::read_dir(node.path().join("t-0")).unwrap();
            entries
                .filter(|entry| entry.as_ref().unwrap().path().extension() == Some("log".as_ref()))
                .count()
        };
        let begin = clock.wall().get();
        clock.step_wall_ms(step);
        let same_time = batch(&[(b"v", begin)], None);
        let sent = life.send("t", 0, Acks::All, &same_time).await;
        if step > 0 {
            sent.unwrap();
            assert_eq!(segments(), 1, "both records have the same timestamp");
            life.send_value("t", "six hours later").await;
            assert_eq!(segments(), 2);
        } else {
            // A producer with a correct clock now appears six hours ahead, and
            // `message.timestamp.after.max.ms` allows one.
            assert!(matches!(sent, Err(ProduceError::Rejected(_))), "{sent:?}");
            life.send_value("t", "six hours earlier").await;
            assert_eq!(segments(), 1);
        }
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn append_times_follow_the_clock_and_look_ups_by_time_go_on() {
    for step in STEPS {
        let (_node, clock, life) = started(&[("message.timestamp.type", "LogAppendTime")]).await;
        let begin = clock.wall();
        clock.step_wall_ms(step);
        let appended = life.send("t", 0, Acks::All, &batch(&[(b"v", 0)], None)).await.unwrap();
        assert_eq!(appended.log_append_time, clock.wall());
        // As in Kafka, a lookup returns the lowest offset whose timestamp is at or after the
        // target.
        assert_eq!(offset(&life, OffsetQuery::At(begin)).await, 0, "{step}");
        let later = clock.wall().max(begin);
        let found = offset(&life, OffsetQuery::At(later)).await;
        assert_eq!(found, i64::from(step > 0), "{step}");
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_producer_is_known_as_long_as_the_wall_clock_says() {
    for (step, is_known) in [(6 * HOUR_MS, true), (-6 * HOUR_MS, true), (30 * HOUR_MS, false)] {
        let (_node, clock, life) = started(&[]).await;
        life.send("t", 0, Acks::All, &sequenced(&clock, 0)).await.unwrap();
        clock.step_wall_ms(step);
        clock.advance_ms(EXPIRY_PASS_MS);
        life.broker.run_due_jobs();
        if is_known {
            let gap = life.send("t", 0, Acks::All, &sequenced(&clock, 7)).await;
            assert!(gap.is_err(), "{step}: {gap:?}");
            life.send("t", 0, Acks::All, &sequenced(&clock, 1)).await.unwrap();
        } else {
            // The expiry check runs either here or on the housekeeping thread.
            while life.send("t", 0, Acks::All, &sequenced(&clock, 7)).await.is_err() {
                life.broker.run_due_jobs();
            }
        }
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_is_not_cut_short_and_commits() {
    for step in STEPS {
        let (_node, clock, life) = started(&[]).await;
        let mut producer = Producer::init(&life, "p", TransactionVersion::V2).await;
        producer.send_at(&life, clock.wall().get()).await;
        clock.step_wall_ms(step);
        life.broker.run_due_jobs();
        producer.end(&life, TransactionResult::Commit).await;
        let asked = life.fetch_of("t", 0, 0);
        let fetched = only(life.fetch_as(Isolation::ReadCommitted, asked, None).finish().await);
        assert_eq!(fetched.unwrap().aborted, Some(Vec::new()), "{step}");
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_wait_for_their_removal_go_once_the_delay_is_over_by_the_new_time() {
    let deleted = |node: &Node| {
        let entries = std::fs::read_dir(node.path().join("t-0")).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.ends_with(".deleted")).count()
    };
    for step in STEPS {
        let (node, clock, life) = started(&[("retention.ms", "1000")]).await;
        life.create("probe", 1, &[]);
        while deleted(&node) == 0 {
            pass(&life, &clock).await;
        }
        clock.step_wall_ms(step);
        // After a step back, the removal is delayed by the size of the step.
        while deleted(&node) > 0 {
            clock.advance_ms(HOUR_MS);
            life.broker.run_due_jobs();
        }
        life.stop().await;
    }
}
