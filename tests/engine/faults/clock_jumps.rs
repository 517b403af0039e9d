//! Steps the wall clock forward or back by hours under a running broker. Timeouts use the monotonic
//! clock, timestamps follow the wall clock, and retention and expiry follow it gradually. The
//! coordinators' unit tests cover group and transaction timeouts in detail.

use std::sync::Arc;

use highwater_broker::{Acks, OffsetQuery, ProduceError};
use highwater_env::{Clock, ManualClock};
use highwater_log::Isolation;
use highwater_types::{TransactionResult, TransactionVersion};

use crate::support::batches::{Sender, batch};
use crate::support::broker::{BrokerRun, Node, RETENTION_CHECK_MS, only};
use crate::support::transactions::Producer;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const YEAR_MS: i64 = 365 * DAY_MS;
const EXPIRY_PASS_MS: i64 = 600_000;
const STEPS: [i64; 2] = [6 * HOUR_MS, -6 * HOUR_MS];

/// Starts a broker with one record in topic `t`.
async fn start_with_record(configs: &[(&str, &str)]) -> (Node, Arc<ManualClock>, BrokerRun) {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, configs);
    run.send_value("t", "first").await;
    (node, clock, run)
}

async fn offset(run: &BrokerRun, query: OffsetQuery) -> i64 {
    only(run.list("t", query).finish().await).unwrap().offset.get()
}

/// Runs a retention check. The probe record waits out any sync that retention depends on.
async fn run_retention(run: &BrokerRun, clock: &ManualClock) {
    clock.advance_ms(RETENTION_CHECK_MS);
    run.broker.background.run_due_jobs();
    run.send_value("probe", "synced").await;
    run.broker.background.run_due_jobs();
}

fn sequenced(clock: &ManualClock, sequence: i32) -> Vec<u8> {
    let sender = Sender { id: 7, epoch: 0, sequence, transactional: false };
    batch(&[(b"v", clock.wall().get())], Some(sender))
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_follows_a_lasting_step() {
    for (step, earliest) in [(6 * HOUR_MS, 1), (-6 * HOUR_MS, 0)] {
        let (_node, clock, run) = start_with_record(&[("retention.ms", "7200000")]).await;
        run.create("probe", 1, &[]);
        clock.step_wall_ms(step);
        while offset(&run, OffsetQuery::Earliest).await != earliest {
            run_retention(&run, &clock).await;
        }
        run_retention(&run, &clock).await;
        assert_eq!(offset(&run, OffsetQuery::Earliest).await, earliest, "{step}");
        // A record written now must survive the step back to the original time.
        run.send_value("t", "second").await;
        clock.step_wall_ms(-step);
        run_retention(&run, &clock).await;
        assert!(run.values("t", 0, earliest).await.iter().any(|(at, _)| *at == 1), "{step}");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_roll_by_record_timestamps_regardless_of_the_clock() {
    for step in STEPS {
        let (node, clock, run) = start_with_record(&[("segment.ms", "7200000")]).await;
        let segments = || {
            let entries = std::fs::read_dir(node.path().join("t-0")).unwrap();
            entries
                .filter(|entry| entry.as_ref().unwrap().path().extension() == Some("log".as_ref()))
                .count()
        };
        let begin = clock.wall().get();
        clock.step_wall_ms(step);
        let same_time = batch(&[(b"v", begin)], None);
        let sent = run.send("t", 0, Acks::All, &same_time).await;
        if step > 0 {
            sent.unwrap();
            assert_eq!(segments(), 1, "both records have the same timestamp");
            run.send_value("t", "six hours later").await;
            assert_eq!(segments(), 2);
        } else {
            // A producer with a correct clock now appears six hours ahead, and
            // `message.timestamp.after.max.ms` allows one.
            assert!(matches!(sent, Err(ProduceError::Rejected(_))), "{sent:?}");
            run.send_value("t", "six hours earlier").await;
            assert_eq!(segments(), 1);
        }
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_append_time_follows_the_wall_clock_and_lookups_still_work() {
    for step in STEPS {
        let (_node, clock, run) =
            start_with_record(&[("message.timestamp.type", "LogAppendTime")]).await;
        let begin = clock.wall();
        clock.step_wall_ms(step);
        let appended = run.send("t", 0, Acks::All, &batch(&[(b"v", 0)], None)).await.unwrap();
        assert_eq!(appended.log_append_time, clock.wall());
        // As in Kafka, a lookup returns the lowest offset whose timestamp is at or after the
        // target.
        assert_eq!(offset(&run, OffsetQuery::At(begin)).await, 0, "{step}");
        let later = clock.wall().max(begin);
        let found = offset(&run, OffsetQuery::At(later)).await;
        assert_eq!(found, i64::from(step > 0), "{step}");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_expiry_follows_a_lasting_step() {
    for (step, is_known) in [(6 * HOUR_MS, true), (-6 * HOUR_MS, true), (30 * HOUR_MS, false)] {
        let (_node, clock, run) = start_with_record(&[]).await;
        run.send("t", 0, Acks::All, &sequenced(&clock, 0)).await.unwrap();
        clock.step_wall_ms(step);
        clock.advance_ms(EXPIRY_PASS_MS);
        run.broker.background.run_due_jobs();
        if is_known {
            let gap = run.send("t", 0, Acks::All, &sequenced(&clock, 7)).await;
            assert!(gap.is_err(), "{step}: {gap:?}");
            run.send("t", 0, Acks::All, &sequenced(&clock, 1)).await.unwrap();
        } else {
            // The expiry check runs either here or on the housekeeping thread.
            while run.send("t", 0, Acks::All, &sequenced(&clock, 7)).await.is_err() {
                clock.advance_ms(EXPIRY_PASS_MS);
                run.broker.background.run_due_jobs();
            }
        }
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_step_does_not_time_out_an_open_transaction() {
    for step in STEPS {
        let (_node, clock, run) = start_with_record(&[]).await;
        let mut producer = Producer::init(&run, "p", TransactionVersion::V2).await;
        producer.send_at(&run, clock.wall().get()).await;
        clock.step_wall_ms(step);
        run.broker.background.run_due_jobs();
        producer.end(&run, TransactionResult::Commit).await;
        let request = run.fetch_of("t", 0, 0);
        let fetched = only(run.fetch_as(Isolation::ReadCommitted, request, None).finish().await);
        assert_eq!(fetched.unwrap().aborted, Some(Vec::new()), "{step}");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_files_are_still_removed_after_a_clock_step() {
    let deleted = |node: &Node| {
        let entries = std::fs::read_dir(node.path().join("t-0")).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.ends_with(".deleted")).count()
    };
    for step in STEPS {
        let (node, clock, run) = start_with_record(&[("retention.ms", "1000")]).await;
        run.create("probe", 1, &[]);
        while deleted(&node) == 0 {
            run_retention(&run, &clock).await;
        }
        clock.step_wall_ms(step);
        // After a step back, the removal is delayed by the size of the step.
        while deleted(&node) > 0 {
            clock.advance_ms(HOUR_MS);
            run.broker.background.run_due_jobs();
        }
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_step_forward_deletes_no_record_and_no_producer() {
    for configs in [&[][..], &[("retention.ms", "604800000")]] {
        let (_node, clock, run) = start_with_record(configs).await;
        run.create("probe", 1, &[]);
        let sent = sequenced(&clock, 0);
        run.send("t", 0, Acks::All, &sent).await.unwrap();
        clock.step_wall_ms(YEAR_MS);
        for _ in 0..3 {
            run_retention(&run, &clock).await;
        }
        clock.step_wall_ms(-YEAR_MS);
        run.send("t", 0, Acks::All, &sent).await.unwrap();
        assert_eq!(offset(&run, OffsetQuery::Earliest).await, 0, "{configs:?}");
        assert_eq!(offset(&run, OffsetQuery::Latest).await, 2, "the retry is a duplicate");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_with_old_timestamps_stay_for_the_default_retention_after_their_append() {
    let (node, clock) = Node::with_manual_clock();
    let mut run = node.start();
    run.create("probe", 1, &[]);
    // The file system's clock is now behind too, as after a wrong step backward.
    clock.advance_ms(30 * DAY_MS);
    run.create("t", 1, &[]);
    let old = batch(&[(b"v", clock.wall().get() - 30 * DAY_MS)], None);
    run.send("t", 0, Acks::All, &old).await.unwrap();
    for _ in 0..2 {
        clock.advance_ms(3 * DAY_MS);
        run_retention(&run, &clock).await;
        run_retention(&run, &clock).await;
        assert_eq!(offset(&run, OffsetQuery::Earliest).await, 0);
        run.stop().await;
        run = node.start();
    }
    clock.advance_ms(DAY_MS);
    let deadline = clock.wall().get() + DAY_MS;
    while offset(&run, OffsetQuery::Earliest).await == 0 {
        assert!(clock.wall().get() < deadline, "the record has not expired");
        run_retention(&run, &clock).await;
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_that_is_set_counts_from_the_timestamps() {
    let week = "604800000";
    let cases = [
        (&[][..], &[("retention.ms", week)][..]),
        (&[("log.retention.hours", "168")], &[]),
        (&[("highwater.defaults", "kafka")], &[]),
    ];
    for (settings, configs) in cases {
        let (mut node, clock) = Node::with_manual_clock();
        node.set(settings);
        let run = node.start();
        run.create("probe", 1, &[]);
        run.create("t", 1, configs);
        let old = batch(&[(b"v", clock.wall().get() - 30 * DAY_MS)], None);
        run.send("t", 0, Acks::All, &old).await.unwrap();
        let deadline = clock.wall().get() + DAY_MS;
        while offset(&run, OffsetQuery::Earliest).await == 0 {
            assert!(clock.wall().get() < deadline, "{settings:?} {configs:?}");
            run_retention(&run, &clock).await;
        }
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_expires_by_its_timestamp_under_the_defaults_of_kafka() {
    for is_crash in [false, true] {
        let (mut node, clock) = Node::with_manual_clock();
        node.set(&[("highwater.defaults", "kafka")]);
        let run = node.start();
        run.create("t", 1, &[]);
        let sender = Sender { id: 7, epoch: 0, sequence: 0, transactional: false };
        let old = batch(&[(b"v", clock.wall().get() - 2 * DAY_MS)], Some(sender));
        run.send("t", 0, Acks::All, &old).await.unwrap();
        if is_crash {
            run.crash().await
        } else {
            run.stop().await
        }

        let run = node.start();
        clock.advance_ms(HOUR_MS);
        run.broker.background.run_due_jobs();
        run.send("t", 0, Acks::All, &sequenced(&clock, 7)).await.expect("an unknown producer");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_with_old_timestamps_is_remembered_for_a_day_after_its_append() {
    for is_crash in [false, true] {
        let (node, clock, run) = start_with_record(&[]).await;
        let sender = Sender { id: 7, epoch: 0, sequence: 0, transactional: false };
        let old = batch(&[(b"v", clock.wall().get() - 2 * DAY_MS)], Some(sender));
        run.send("t", 0, Acks::All, &old).await.unwrap();
        clock.advance_ms(20 * HOUR_MS);
        run.broker.background.run_due_jobs();
        if is_crash {
            run.crash().await
        } else {
            run.stop().await
        }

        let run = node.start();
        run.send("t", 0, Acks::All, &old).await.unwrap();
        assert_eq!(offset(&run, OffsetQuery::Latest).await, 2, "crash: {is_crash}");
        run.stop().await;
        clock.advance_ms(5 * HOUR_MS);
        let run = node.start();
        run.send("t", 0, Acks::All, &sequenced(&clock, 7)).await.expect("an unknown producer");
        run.stop().await;
    }
}
