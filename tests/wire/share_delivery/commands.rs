//! `highwater queue receive`, `dlq` and `trace`.

use serde_json::{Value, json};

use super::dead_letters::{COPY, ENABLED, POINT, TARGET};
use super::*;
use crate::support::scheduling::{Message, encode};

/// A broker on the system clock, because the commands wait in their fetches. The group has given up
/// on the records `a`, `b` and `c`, and has not been given `d`.
async fn failed_jobs(configs: &[(&str, &str)]) -> Queue {
    let broker = TestBroker::start_with_flags(&[("highwater.http.listen", "127.0.0.1:0")]).await;
    let mut admin = Session::with(broker).await;
    let topic_id = Uuid::from_bytes(admin.create("t", 1, &[]).await);
    admin.create("dlq.g", 1, &[ENABLED]).await;
    let clock = Arc::new(ManualClock::with_timers(Default::default()));
    let mut queue = Queue { admin, clock, topic_id };
    queue.configure(configs).await;
    queue.reset(0, 0).await;
    let job =
        |name: &str| Message { key: Some(name.into()), ..Message::new(name) }.with("id", name);
    let batch = encode(&["a", "b", "c", "d"].map(job), Default::default());
    assert_eq!(queue.admin.produce("t", 0, batch.into()).await.error_code, 0);
    assert_eq!(queue.run("queue receive g --topic t --max 3 --ack reject").await, "a\nb\nc\n");
    let written = "highwater_share_dead_letters_total{consumergroup=\"g\"}";
    queue.wait_for_metric(written, Some(3.0)).await;
    queue
}

impl Queue {
    pub(super) async fn run(&self, words: &str) -> String {
        operator::run(&self.admin.broker, words).await.unwrap()
    }

    async fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{words} --output json")).await).unwrap()
    }

    async fn states(&self) -> Vec<Value> {
        let listed = self.json("dlq list --group g").await;
        listed.as_array().unwrap().iter().map(|letter| letter["state"].clone()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn redrives_with_different_filters_restore_each_record_once() {
    for configs in [&[TARGET, COPY][..], &[TARGET, POINT]] {
        let queue = failed_jobs(configs).await;
        let dry_run = queue.run("dlq redrive --group g --dry-run").await;
        assert_eq!(dry_run, "would redrive 3 records to t\n");
        assert_eq!(queue.run("dlq redrive --group g --key b").await, "redrove 1 record to t\n");
        assert_eq!(queue.states().await, ["pending", "redriven", "pending"]);
        let purged = queue.run("dlq purge --group g --redriven").await;
        assert!(purged.ends_with("not redriven\ndeleted 0 dead letters\n"), "{purged}");
        assert_eq!(
            queue.run("dlq redrive --group g --rate 1000").await,
            "redrove 2 records to t\n"
        );
        assert_eq!(queue.run("dlq redrive --group g --key a").await, "redrove 0 records\n");

        let received = queue.run("queue receive g --topic t --print key,headers").await;
        let again = |name| format!("{name}\tid:{name},x-redrive-count:1\t{name}\n");
        assert_eq!(received, format!("d\tid:d\td\n{}", ["b", "a", "c"].map(again).concat()));
        assert_eq!(queue.run("dlq purge --group g --redriven").await, "deleted 3 dead letters\n");
        assert!(queue.states().await.is_empty());
        queue.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pointer_to_a_deleted_record_stops_a_redrive_until_it_is_skipped() {
    let mut queue = failed_jobs(&[TARGET, POINT]).await;
    queue.delete_records(1).await;
    queue.admin.create("retry", 3, &[]).await;
    assert_eq!(queue.states().await, ["lost", "pending", "pending"]);
    let stopped = operator::run(&queue.admin.broker, "dlq redrive --group g --to retry").await;
    assert!(stopped.unwrap_err().to_string().contains("t-0 offset 0, which has been deleted"));
    let skipped = queue.run("dlq redrive --group g --to retry --skip-lost").await;
    assert_eq!(
        skipped,
        "redrove 2 records to retry\nlost: 1 record deleted from the source topic\n"
    );
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_copies_are_redriven_after_their_topic_was_created_again() {
    for (configs, state, expected) in [
        (&[TARGET, POINT][..], "lost", "other\n"),
        (&[TARGET, COPY], "pending", "other\na\nb\nc\n"),
    ] {
        let mut queue = failed_jobs(configs).await;
        queue.run("topic delete t").await;
        queue.admin.create("t", 1, &[]).await;
        let other = encode(&[Message::new("other")], Default::default());
        assert_eq!(queue.admin.produce("t", 0, other.into()).await.error_code, 0);
        assert_eq!(queue.states().await, [state; 3]);
        queue.run("dlq redrive --group g --skip-lost").await;
        assert_eq!(queue.run("consume t").await, expected);
        queue.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_that_keeps_failing_at_one_record_does_not_repeat_the_later_ones() {
    let mut queue = failed_jobs(&[TARGET, COPY]).await;
    queue.run("queue receive g --topic t --max 1 --ack accept").await;
    queue.run("dlq purge --group g").await;
    let keyed =
        |number: i32| Message { key: Some(number.to_string().into()), ..Message::new(number) };
    let jobs = Vec::from_iter([Message::new("keyless")].into_iter().chain((0..40).map(keyed)));
    queue.admin.produce("t", 0, encode(&jobs, Default::default()).into()).await;
    queue.run("queue receive g --topic t --max 41 --ack reject").await;
    let written = "highwater_share_dead_letters_total{consumergroup=\"g\"}";
    queue.wait_for_metric(written, Some(44.0)).await;
    queue.admin.create("retry", 4, &[("cleanup.policy", "compact")]).await;
    for _ in 0..2 {
        operator::run(&queue.admin.broker, "dlq redrive --group g --to retry").await.unwrap_err();
        assert_eq!(queue.run("consume retry").await, "");
    }
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_cannot_be_redriven_is_named_and_earlier_ones_are_not_repeated() {
    let mut queue = failed_jobs(&[TARGET, POINT]).await;
    let large = encode(&[Message::new("x".repeat(5_000))], Default::default());
    queue.admin.produce("t", 0, large.into()).await;
    queue.run("queue receive g --topic t --max 2 --ack reject").await;
    queue
        .wait_for_metric("highwater_share_dead_letters_total{consumergroup=\"g\"}", Some(5.0))
        .await;
    queue.admin.create("retry", 1, &[("max.message.bytes", "1000")]).await;
    for _ in 0..2 {
        let failed = operator::run(&queue.admin.broker, "dlq redrive --group g --to retry").await;
        assert!(failed.unwrap_err().to_string().starts_with("cannot redrive t-0 offset 4"));
        assert_eq!(queue.run("consume retry").await, "a\nb\nc\nd\n");
    }
    let compressed = queue.run("dlq redrive --group g --to retry --codec zstd").await;
    assert_eq!(compressed, "redrove 1 record to retry\n");
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consume_stops_before_the_records_that_a_delay_hides() {
    let mut queue = failed_jobs(&[TARGET, POINT]).await;
    queue.admin.create("later", 1, &[("highwater.delivery.delay.ms", "1h")]).await;
    queue.admin.produce("later", 0, batch(&[b"hidden"])).await;
    assert_eq!(queue.run("consume later").await, "");
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn purging_keeps_the_records_of_others() {
    let queue = failed_jobs(&[TARGET, POINT]).await;
    let purged = queue.run("dlq purge --group other --dlq dlq.g").await;
    assert!(purged.ends_with("deleted 0 dead letters\n"), "{purged}");
    assert_eq!(queue.run("dlq purge --group g --dry-run").await, "would delete 3 dead letters\n");
    assert_eq!(queue.states().await.len(), 3);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_follows_a_record_to_its_dead_letter_and_back() {
    let queue = failed_jobs(&[TARGET, POINT]).await;
    assert_eq!(queue.run("queue receive g --topic t --ack release").await, "d\n");
    let in_group = |state: &str, dead_letter: Value| json!([{"group": "g", "type": "share", "state": state, "deliveryCount": 1, "reason": null, "deadLetter": dead_letter}]);
    let at = |topic: &str| json!({"topic": topic, "partition": 0, "offset": 1});
    assert_eq!(queue.json("trace t 0 3").await["groups"], in_group("unfinished", Value::Null));
    assert_eq!(queue.json("trace dlq.g 0 1").await["origin"], at("t"));
    let started = Instant::now();
    // The record is stored as archived just after its dead letter has been counted.
    while queue.json("trace t 0 1").await["groups"] != in_group("rejected", at("dlq.g")) {
        assert!(started.elapsed() < HANG_GUARD);
    }
    assert!(operator::run(&queue.admin.broker, "trace t 0 4").await.is_err());
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_tells_a_firing_from_its_redriven_copy() {
    let mut queue = failed_jobs(&[TARGET, POINT]).await;
    let firing = Message::new("e")
        .with("x-scheduled-topic", "s")
        .with("x-scheduled-partition", "0")
        .with("x-scheduled-offset", "7");
    let batch = encode(&[firing], Default::default());
    assert_eq!(queue.admin.produce("t", 0, batch.into()).await.error_code, 0);
    assert_eq!(queue.run("queue receive g --topic t --max 2 --ack reject").await, "d\ne\n");
    let written = "highwater_share_dead_letters_total{consumergroup=\"g\"}";
    queue.wait_for_metric(written, Some(5.0)).await;
    assert_eq!(queue.run("dlq redrive --group g").await, "redrove 5 records to t\n");
    for (offset, kind) in [(4, "firing"), (11, "redriven copy of the firing")] {
        let trace = queue.run(&format!("trace t 0 {offset}")).await;
        assert!(trace.contains(&format!("\n{kind} of s-0 offset 7\n")), "{trace}");
    }
    queue.stop().await;
}
