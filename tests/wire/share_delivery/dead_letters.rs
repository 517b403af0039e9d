//! What a dead letter contains, and what happens while it cannot be written. The headers and their
//! texts are those that Kafka 4.4.0 writes.

use std::path::Path;

use highwater_config::Codec;
use highwater_env::Env;
use highwater_records::builder::BatchTemplate;
use highwater_records::compress::Compression;

use super::*;
use crate::support::requests::fetch_request;
use crate::support::scheduling::{Message, decode, encode};

const FETCH: i16 = 1;
const DELETE_RECORDS: i16 = 21;
const POLICY_VIOLATION: i16 = 44;

const FAILURES: &str = "highwater_share_dead_letter_failures_total{consumergroup=\"g\"}";

pub(super) const TARGET: (&str, &str) = ("errors.deadletterqueue.topic.name", "dlq.g");
pub(super) const COPY: (&str, &str) = ("errors.deadletterqueue.copy.record.enable", "true");
pub(super) const POINT: (&str, &str) = (COPY.0, "false");
pub(super) const ENABLED: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

impl Queue {
    /// Appends one batch, and has a member acquire it.
    async fn acquire(&mut self, messages: &[Message], codec: Codec) -> Worker {
        let compression = Compression::default_of(codec);
        let batch = encode(messages, BatchTemplate { compression, ..BatchTemplate::default() });
        assert_eq!(self.admin.produce("t", 0, batch.into()).await.error_code, 0);
        let mut worker = self.worker("a").await;
        assert_eq!(worker.fetch(5_000).await, [(0..=messages.len() as i64 - 1, 1)]);
        worker
    }

    async fn dead_letters(&mut self, count: usize) -> Vec<Message> {
        let series = "highwater_share_dead_letters_total{consumergroup=\"g\"}";
        self.wait_for_metric(series, Some(count as f64)).await;
        let mut request = fetch_request("dlq.g", 1).with_max_bytes(i32::MAX);
        request.topics[0].partitions[0].partition_max_bytes = i32::MAX;
        let mut letters = Vec::new();
        // A response ends with its segment.
        loop {
            request.topics[0].partitions[0].fetch_offset = letters.len() as i64;
            let response: FetchResponse = self.admin.call(FETCH, 12, &request).await;
            let fetched = &response.responses[0].partitions[0];
            letters.extend(decode(fetched.records.as_ref().unwrap()).0);
            if letters.len() as i64 >= fetched.high_watermark {
                break;
            }
        }
        assert_eq!(letters.len(), count);
        letters
    }

    async fn restart(self, change: impl FnOnce(&Path)) -> Self {
        let Self { admin, clock, topic_id } = self;
        let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..Env::system() };
        let admin = Session::with(admin.broker.restart(env, change).await).await;
        Self { admin, clock, topic_id }
    }

    /// Returns the error code.
    pub(super) async fn delete_records(&mut self, before: i64) -> i16 {
        let partition =
            delete_records_request::DeleteRecordsPartition::default().with_offset(before);
        let topic =
            delete_records_request::DeleteRecordsTopic::default().with_name(text("t").into());
        let topics = vec![topic.with_partitions(vec![partition])];
        let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(30_000);
        let response: DeleteRecordsResponse = self.admin.call(DELETE_RECORDS, 2, &request).await;
        response.topics[0].partitions[0].error_code
    }

    async fn readiness(&self) -> String {
        operator::page(&self.admin.broker, "/readyz").await
    }
}

fn job(value: impl ToString) -> Message {
    Message { key: Some(b"key".to_vec()), ..Message::new(value) }
}

/// Adds the headers for a rejected first delivery of `offset`.
fn rejected(message: Message, offset: i64) -> Message {
    message
        .with("__dlq.errors.topic", "t")
        .with("__dlq.errors.partition", 0)
        .with("__dlq.errors.offset", offset)
        .with("__dlq.errors.group", "g")
        .with("__dlq.errors.delivery.count", 1)
        .with("__dlq.errors.message", "Offset rejected by client.")
}

/// Leaves out what Kafka does not write.
fn content(letter: &Message) -> Message {
    let mut headers = letter.headers.clone();
    headers.retain(|(name, _)| name != "__dlq.errors.topic.id");
    Message { offset: 0, timestamp: 0, headers, ..letter.clone() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_keeps_the_records_headers_in_front_of_kafkas() {
    let headers = vec![("traceparent".to_owned(), Some(vec![0, 255])), ("null".to_owned(), None)];
    let record = Message { headers: headers.clone(), ..job("b") };
    let pointer = Message { headers, ..Message::default() };
    for (configs, expected) in [(&[TARGET, COPY][..], record.clone()), (&[TARGET, POINT], pointer)]
    {
        let mut queue = Queue::start(configs).await;
        queue.admin.create("dlq.g", 1, &[ENABLED]).await;
        let earlier_letter = record.clone().with("__dlq.errors.group", "other");
        let mut worker = queue.acquire(&[job("a"), earlier_letter, job("c")], Codec::Lz4).await;
        assert_eq!(worker.acknowledge(&[(0..=0, ACCEPT), (1..=1, REJECT)]).await, 0);
        assert_eq!(content(&queue.dead_letters(1).await[0]), rejected(expected, 1));
        queue.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_range_is_copied_in_order_and_an_oversized_record_becomes_a_pointer() {
    for limit in ["max.message.bytes", "internal.segment.bytes"] {
        let mut queue = Queue::start(&[TARGET, COPY]).await;
        queue.admin.create("dlq.g", 1, &[ENABLED, (limit, "5000")]).await;
        let value = |offset| if offset == 7 { "x".repeat(9_000) } else { format!("{offset:100}") };
        let jobs = Vec::from_iter((0..300).map(value).map(job));
        let mut worker = queue.acquire(&jobs, Codec::None).await;
        assert_eq!(worker.acknowledge(&[(0..=299, REJECT)]).await, 0);
        for (offset, letter) in (0..).zip(queue.dead_letters(300).await) {
            let expected = if offset == 7 { Message::default() } else { job(value(offset)) };
            assert_eq!(content(&letter), rejected(expected, offset));
        }
        queue.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_whose_copies_would_exceed_the_memory_budget_becomes_a_pointer() {
    let many_headers = Message { headers: vec![(String::new(), None); 400_000], ..job("b") };
    for large in [many_headers, job("x".repeat(5 << 20))] {
        let settings = [("highwater.memory.bytes", "32MiB")];
        let mut queue = Queue::start_with(&settings, &[], &[TARGET, COPY]).await;
        queue.admin.create("dlq.g", 1, &[ENABLED]).await;
        let mut worker = queue.acquire(&[job("a"), large, job("c")], Codec::Zstd).await;
        assert_eq!(worker.acknowledge(&[(0..=2, REJECT)]).await, 0);
        let letters = Vec::from_iter(queue.dead_letters(3).await.iter().map(content));
        let pointer = rejected(Message::default(), 1);
        assert_eq!(letters, [rejected(job("a"), 0), pointer, rejected(job("c"), 2)]);
        queue.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scattered_rejections_get_their_own_dead_letters_only() {
    let mut queue = Queue::start(&[TARGET, COPY]).await;
    queue.admin.create("dlq.g", 1, &[ENABLED, ("max.message.bytes", "5000")]).await;
    let mut worker = queue.acquire(&Vec::from_iter((0..1_900).map(job)), Codec::Zstd).await;
    let offsets = Vec::from_iter((3..300).step_by(7).chain([1_898, 1_899]));
    let verdicts = Vec::from_iter(offsets.iter().map(|&offset| (offset..=offset, REJECT)));
    assert_eq!(worker.acknowledge(&verdicts).await, 0);
    let mut letters = Vec::from_iter(queue.dead_letters(offsets.len()).await.iter().map(content));
    letters.sort_by_key(|letter| letter.value.as_ref().unwrap().parse::<i64>().unwrap());
    assert_eq!(
        letters,
        Vec::from_iter(offsets.iter().map(|&offset| rejected(job(offset), offset)))
    );
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_topic_shows_in_health_and_loses_no_dead_letter() {
    let mut queue = Queue::start(&[TARGET, COPY]).await;
    queue.admin.create("dlq.g", 1, &[]).await;
    let mut worker = queue.acquire(&[job("a"), job("b")], Codec::None).await;
    assert_eq!(worker.acknowledge(&[(0..=1, REJECT)]).await, 0);
    queue.wait_for_metric(FAILURES, Some(1.0)).await;
    assert_eq!(queue.group_metric("dead_letters_waiting").await, Some(2.0));
    let readiness = queue.readiness().await;
    assert!(readiness.starts_with("HTTP/1.1 200") && readiness.contains(ENABLED.0), "{readiness}");

    assert_eq!(queue.delete_records(1).await, POLICY_VIOLATION);
    let enable = format!("topic alter dlq.g --set {}=true", ENABLED.0);
    operator::run(&queue.admin.broker, &enable).await.unwrap();

    let letters = Vec::from_iter(queue.dead_letters(2).await.iter().map(content));
    assert_eq!(letters, [rejected(job("a"), 0), rejected(job("b"), 1)]);
    assert_eq!(queue.group_metric("dead_letters_waiting").await, Some(0.0));
    assert!(!queue.readiness().await.contains("dead letters"));
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_that_a_producer_could_not_write_waits() {
    let refusals = [
        (("cleanup.policy", "compact"), "cleanup.policy=delete"),
        (("max.decompressed.message.bytes", "10"), "max.decompressed.message.bytes=100000"),
    ];
    for (config, remedy) in refusals {
        let mut queue = Queue::start(&[TARGET, COPY]).await;
        queue.admin.create("dlq.g", 1, &[ENABLED, config]).await;
        let mut worker = queue.acquire(&[Message::new("a")], Codec::Lz4).await;
        assert_eq!(worker.acknowledge(&[(0..=0, REJECT)]).await, 0);
        queue.wait_for_metric(FAILURES, Some(1.0)).await;
        assert!(queue.readiness().await.contains("rejects them"));
        queue.run(&format!("topic alter dlq.g --set {remedy}")).await;
        assert_eq!(content(&queue.dead_letters(1).await[0]), rejected(Message::new("a"), 0));
        queue.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_dead_letter_does_not_hold_the_records_before_it() {
    let mut queue = Queue::start(&[TARGET, COPY]).await;
    let configs = [ENABLED, ("cleanup.policy", "compact"), ("max.message.bytes", "5000")];
    queue.admin.create("dlq.g", 1, &configs).await;
    let value = "x".repeat(3_000);
    let mut worker = queue.acquire(&[job(&value), Message::new(&value)], Codec::None).await;
    assert_eq!(worker.acknowledge(&[(0..=1, REJECT)]).await, 0);
    queue.wait_for_metric(FAILURES, Some(1.0)).await;
    assert_eq!(queue.delete_records(2).await, POLICY_VIOLATION);
    assert_eq!(queue.delete_records(1).await, 0);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_keeps_a_record_for_a_week_while_its_dead_letter_waits() {
    const DAY_MS: i64 = 24 * 3_600_000;
    for (days, expected) in [(6, job("a")), (8, Message::default())] {
        let expiring = [("retention.ms", "1000"), ("message.timestamp.type", "LogAppendTime")];
        let mut queue = Queue::start_with(&[], &expiring, &[TARGET, COPY]).await;
        let mut worker = queue.acquire(&[job("a")], Codec::None).await;
        assert_eq!(worker.acknowledge(&[(0..=0, REJECT)]).await, 0);
        queue.wait_for_metric(FAILURES, Some(1.0)).await;
        queue.clock.advance_ms(days * DAY_MS);
        queue.wait_for_metric(FAILURES, Some(2.0)).await;
        let held = queue.metric("highwater_log_held_offsets{cause=\"dead_letter\"}").await;
        assert_eq!(held, Some(if days < 7 { 1.0 } else { 0.0 }));
        let broker = Arc::clone(queue.admin.broker.broker());
        tokio::task::spawn_blocking(move || broker.run_expiration()).await.unwrap();
        // The connection has been closed as idle.
        queue.admin.peer = Peer::connect(queue.admin.broker.address).await;
        queue.admin.create("dlq.g", 1, &[ENABLED]).await;
        assert_eq!(content(&queue.dead_letters(1).await[0]), rejected(expected, 0));
        queue.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_kept_while_the_state_of_their_dead_letters_is_offline() {
    const STATE: &str = "__share_group_state-0";
    let settings = [("share.coordinator.state.topic.num.partitions", "1")];
    let mut queue = Queue::start_with(&settings, &[], &[TARGET, COPY]).await;
    let mut worker = queue.acquire(&[job("a")], Codec::None).await;
    assert_eq!(worker.acknowledge(&[(0..=0, REJECT)]).await, 0);
    queue.wait_for_metric(FAILURES, Some(1.0)).await;
    let elsewhere = tempfile::tempdir().unwrap();
    let away = elsewhere.path().join(STATE);
    let mut queue = queue.restart(|root| std::fs::rename(root.join(STATE), &away).unwrap()).await;
    assert_eq!(queue.delete_records(1).await, POLICY_VIOLATION);
    let mut queue = queue.restart(|root| std::fs::rename(&away, root.join(STATE)).unwrap()).await;
    queue.admin.create("dlq.g", 1, &[ENABLED]).await;
    assert_eq!(content(&queue.dead_letters(1).await[0]), rejected(job("a"), 0));
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_or_deletion_changes_nothing_while_dead_letters_wait() {
    const NON_EMPTY_GROUP: i16 = 68;
    let mut queue = Queue::start_in_real_time(&[TARGET, COPY]).await;
    let mut worker = queue.acquire(&[job("a")], Codec::None).await;
    assert_eq!(worker.acknowledge(&[(0..=0, REJECT)]).await, 0);
    let response: AlterShareGroupOffsetsResponse =
        queue.admin.call(ALTER_SHARE_GROUP_OFFSETS, 0, &start_at("g", "t", 0, 1)).await;
    assert_eq!(response.error_code, NON_EMPTY_GROUP);
    assert!(response.error_message.unwrap().contains(TARGET.0));
    let described = queue.run("queue describe g").await;
    for words in ["queue delete g --topic t", "queue delete g"] {
        let refused = operator::run(&queue.admin.broker, words).await.unwrap_err().to_string();
        assert_eq!(queue.run("queue describe g").await, described, "{refused}");
    }
    queue.admin.create("dlq.g", 1, &[ENABLED]).await;
    assert_eq!(content(&queue.dead_letters(1).await[0]), rejected(job("a"), 0));
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topic_is_created_if_the_broker_allows_it() {
    let settings = [("errors.deadletterqueue.auto.create.topics.enable", "true")];
    let mut queue = Queue::start_with(&settings, &[], &[TARGET, POINT]).await;
    let mut worker = queue.acquire(&[job("a")], Codec::None).await;
    assert_eq!(worker.acknowledge(&[(0..=0, REJECT)]).await, 0);
    assert_eq!(content(&queue.dead_letters(1).await[0]), rejected(Message::default(), 0));
    queue.stop().await;
}
