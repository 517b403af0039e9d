//! The data path without sockets: acknowledgements and syncs, long polls, faults and restarts.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use highwater_broker::{
    Acks, DeleteRecords, FetchError, Lookup, OffsetQuery, Partition, PartitionAppendError, Produce,
    ProduceBatch, ProduceError, Step,
};
use highwater_env::ManualClock;
use highwater_log::AppendError;
use highwater_types::{LeaderEpoch, Offset};

use crate::support::batches::{Sender, batch};
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node, now, only};

const OS: &[(&str, &str)] = &[("highwater.durability", "os")];

fn value(text: &str) -> Vec<u8> {
    batch(&[(text.as_bytes(), now())], None)
}

fn sequenced(text: &str, sequence: i32) -> Vec<u8> {
    let sender = Sender { id: 7, epoch: 0, sequence, transactional: false };
    batch(&[(text.as_bytes(), now())], Some(sender))
}

fn is_pending<T>(step: &Step<T>) -> bool {
    matches!(step, Step::Later(_))
}

/// Starts a broker with topic `t` and writes one record to each partition, which opens and prepares
/// its log.
async fn start_with_topic(node: &Node, partitions: usize, configs: &[(&str, &str)]) -> BrokerRun {
    let run = node.start();
    run.create("t", partitions, configs);
    for partition in 0..partitions {
        run.send("t", partition as i32, Acks::All, &value("first")).await.expect("acknowledged");
    }
    run
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acks_all_reply_waits_for_the_sync_and_consumers_see_nothing_before() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    node.faults.hold_syncs();
    let reply = run.produce("t", 0, Acks::All, &value("second"));
    assert!(is_pending(&reply));
    assert_eq!(run.values("t", 0, 0).await.len(), 1, "not durable, not visible");
    let latest = run.list("t", OffsetQuery::Latest);
    assert!(is_pending(&latest), "ListOffsets waits for the sync too");
    node.faults.release_syncs();
    assert_eq!(only(reply.finish().await).unwrap().base_offset, Offset::new(1));
    assert_eq!(only(latest.finish().await).unwrap().offset, Offset::new(2));
    assert_eq!(run.values("t", 0, 0).await, [(0, "first".into()), (1, "second".into())]);
    run.stop().await;
}

/// Records the synced offset at the moment when a fetch is woken, on the thread that wakes it.
struct SyncedAtWake {
    partition: Arc<Partition>,
    seen: OnceLock<Offset>,
}

impl Wake for SyncedAtWake {
    fn wake(self: Arc<Self>) {
        self.seen.get_or_init(|| self.partition.synced_offset());
    }
}

/// A producer that has not begun to wait is acknowledged by the synced offset alone.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_visible_before_it_can_be_acknowledged() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    let Lookup::Open(partition) = run.find("t", 0) else { panic!("it has a record") };
    let observer = Arc::new(SyncedAtWake { partition, seen: OnceLock::new() });
    let mut fetch = Box::pin(run.fetch(run.fetch_of("t", 0, 1), Some(1)).finish());
    let waker = Waker::from(Arc::clone(&observer));
    assert!(fetch.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    run.send_value("t", "second").await;
    assert_eq!(observer.seen.get(), Some(&Offset::new(1)));
    assert_eq!(only(fetch.await).unwrap().high_watermark, Offset::new(2));
    drop((waker, observer));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acks_1_does_not_wait_for_the_sync_but_is_still_synced() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    node.faults.hold_syncs();
    assert!(matches!(run.produce("t", 0, Acks::Leader, &value("second")), Step::Now(_)));
    let waiting = run.fetch(run.fetch_of("t", 0, 1), Some(1));
    assert!(is_pending(&waiting));
    node.faults.release_syncs();
    let fetched = only(waiting.finish().await).unwrap();
    assert_eq!(fetched.high_watermark, Offset::new(2));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn durability_os_neither_waits_nor_syncs() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, OS).await;
    node.faults.hold_syncs();
    assert!(matches!(run.produce("t", 0, Acks::All, &value("second")), Step::Now(_)));
    assert_eq!(run.values("t", 0, 1).await, [(1, "second".into())]);
    node.faults.release_syncs();
    run.stop().await;
}

/// Starts a broker with a manual clock and topic `t`.
async fn start_with_manual_clock(configs: &[(&str, &str)]) -> (Node, Arc<ManualClock>, BrokerRun) {
    let (node, clock) = Node::with_manual_clock();
    let run = start_with_topic(&node, 1, configs).await;
    run.create("probe", 1, &[]);
    (node, clock, run)
}

#[tokio::test(flavor = "multi_thread")]
async fn durability_interval_bounds_the_time_without_a_sync() {
    let configs = [
        ("highwater.durability", "interval"),
        ("highwater.durability.interval.ms", "200"),
        ("highwater.durability.interval.bytes", "1000000000"),
    ];
    let (_node, clock, run) = start_with_manual_clock(&configs).await;
    let synced = async |run: &BrokerRun| {
        run.broker.background.run_due_jobs();
        run.wait_for_syncs().await;
        run.synced_offset("t", 0)
    };
    let begin = synced(&run).await;
    assert!(matches!(run.produce("t", 0, Acks::All, &value("second")), Step::Now(_)));
    assert_eq!(synced(&run).await, begin, "no time has passed");
    clock.advance_ms(199);
    assert_eq!(synced(&run).await, begin);
    clock.advance_ms(1);
    // The housekeeping thread may have taken the job without having requested the sync yet.
    while synced(&run).await != Offset::new(2) {}
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn durability_interval_bounds_the_bytes_without_a_sync() {
    let batch = value("as large as the others");
    let most = (3 * batch.len()).to_string();
    let configs = [
        ("highwater.durability", "interval"),
        ("highwater.durability.interval.ms", "3600000"),
        ("highwater.durability.interval.bytes", &most),
    ];
    let (_node, _clock, run) = start_with_manual_clock(&configs).await;
    run.wait_for_syncs().await;
    let begin = run.synced_offset("t", 0);
    for sent in 1..=2 {
        assert!(matches!(run.produce("t", 0, Acks::All, &batch), Step::Now(_)));
        run.wait_for_syncs().await;
        assert_eq!(run.synced_offset("t", 0), begin, "{sent} are below the bound");
    }
    for _ in 0..2 {
        assert!(matches!(run.produce("t", 0, Acks::All, &batch), Step::Now(_)), "none waits");
    }
    run.wait_for_syncs().await;
    assert!(run.synced_offset("t", 0) > begin);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn appends_to_a_stalling_disk_temporarily_move_to_the_blocking_pool() {
    const STALL_PERIOD_MS: i64 = 100;
    let (node, clock, run) = start_with_manual_clock(OS).await;
    let send = |run: &BrokerRun| run.produce("t", 0, Acks::All, &value("x"));
    node.faults.slow_writes(&clock, 5);
    assert!(matches!(send(&run), Step::Now(_)));
    assert!(matches!(send(&run), Step::Now(_)), "5 ms is not a stall");
    node.faults.slow_writes(&clock, 6);
    assert!(matches!(send(&run), Step::Now(_)), "no stall was seen yet");
    assert!(matches!(send(&run), Step::Now(_)), "one slow write is tolerated");
    node.faults.slow_writes(&clock, 0);
    for _ in 0..3 {
        let pooled = send(&run);
        assert!(matches!(pooled, Step::Serial(_)), "runs on the blocking pool");
        only(pooled.finish().await).unwrap();
    }
    clock.advance_ms(STALL_PERIOD_MS);
    assert!(matches!(send(&run), Step::Now(_)), "the disk is trusted again");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_messages_holds_every_reply_for_the_sync() {
    let node = Node::new();
    let configs = [("highwater.durability", "os"), ("flush.messages", "2")];
    let run = start_with_topic(&node, 1, &configs).await;
    node.faults.hold_syncs();
    let reply = run.produce("t", 0, Acks::Leader, &value("second"));
    assert!(is_pending(&reply), "two records are not synced");
    node.faults.release_syncs();
    only(reply.finish().await).unwrap();
    assert!(matches!(run.produce("t", 0, Acks::Leader, &value("third")), Step::Now(_)));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_to_fsync_durability_syncs_the_earlier_records() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[("highwater.durability", "os")]).await;
    run.create("probe", 1, &[]);
    run.wait_for_syncs().await;
    run.send_value("t", "second").await;
    assert!(run.synced_offset("t", 0) < Offset::new(2));
    run.configure("t", &[("highwater.durability", "fsync")]);
    run.wait_for_syncs().await;
    assert_eq!(run.synced_offset("t", 0), Offset::new(2));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_ends_the_wait_but_keeps_the_append() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    node.faults.hold_syncs();
    let reply = run.produce_within("t", 0, Acks::All, &value("second"), Duration::ZERO);
    assert!(matches!(only(reply.finish().await), Err(ProduceError::TimedOut)));
    node.faults.release_syncs();
    let latest = only(run.list("t", OffsetQuery::Latest).finish().await).unwrap();
    assert_eq!(latest.offset, Offset::new(2));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_appended_while_earlier_replies_wait() {
    // In real time, a busy machine looks like a stalled disk, which defers the appends.
    let (node, _clock) = Node::with_manual_clock();
    let run = start_with_topic(&node, 1, &[]).await;
    node.faults.hold_syncs();
    let replies: Vec<_> =
        (0..50).map(|n| run.produce("t", 0, Acks::All, &value(&format!("v{n}")))).collect();
    let syncs_before = node.faults.syncs.load(Ordering::SeqCst);
    node.faults.release_syncs();
    for (n, reply) in replies.into_iter().enumerate() {
        let appended = only(reply.finish().await).unwrap();
        assert_eq!(appended.base_offset, Offset::new(n as i64 + 1));
    }
    let syncs = node.faults.syncs.load(Ordering::SeqCst) - syncs_before;
    assert!(syncs <= 2, "fifty appends formed at most two groups, not {syncs}");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_returns_the_original_offset_once_that_is_durable() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    node.faults.hold_syncs();
    let first = run.produce("t", 0, Acks::All, &sequenced("a", 0));
    let again = run.produce("t", 0, Acks::All, &sequenced("a", 0));
    assert!(is_pending(&first) && is_pending(&again));
    node.faults.release_syncs();
    let first = only(first.finish().await).unwrap();
    let again = only(again.finish().await).unwrap();
    assert_eq!((first.base_offset, again.base_offset), (Offset::new(1), Offset::new(1)));
    assert!(again.duplicate);
    let gap = run.send("t", 0, Acks::All, &sequenced("c", 2)).await;
    let refused = AppendError::OutOfOrderSequence(String::new());
    let Err(ProduceError::Append(PartitionAppendError::Log(error))) = gap else {
        panic!("a gap is refused: {gap:?}")
    };
    assert_eq!(std::mem::discriminant(&error), std::mem::discriminant(&refused));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dynamic_producer_id_expiration_takes_effect_promptly() {
    const EXPIRY_PASS_MS: i64 = 600_000;
    let (_node, clock, run) = start_with_manual_clock(&[]).await;
    run.send("t", 0, Acks::All, &sequenced("a", 0)).await.expect("the first batch");
    clock.advance_ms(EXPIRY_PASS_MS);
    run.broker.background.run_due_jobs();
    assert!(run.send("t", 0, Acks::All, &sequenced("b", 7)).await.is_err(), "a day has not passed");
    // Under the old setting, the next expiry check is minutes away.
    run.set_for_all_brokers("producer.id.expiration.ms", "1000");
    clock.advance_ms(1_250);
    // The check runs either here or on the housekeeping thread.
    let expired = async {
        while run.send("t", 0, Acks::All, &sequenced("b", 7)).await.is_err() {
            run.broker.background.run_due_jobs();
        }
    };
    tokio::time::timeout(LONG_TIMEOUT, expired).await.expect("the producer expires");
    run.stop().await;
}

/// Kafka's `ProducerIdExpirationTest` allows five seconds beyond an expiration of ten.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_producer_expires_within_150_percent_of_its_expiration_time() {
    let (mut node, clock) = Node::with_manual_clock();
    node.settings.producer_id_expiration_ms = 10_000;
    let run = start_with_topic(&node, 1, &[]).await;
    // The producer's last write falls between two expiry checks.
    let sender = Sender { id: 7, epoch: 0, sequence: 0, transactional: false };
    let last = batch(&[(b"a", now() + 1_000)], Some(sender));
    run.send("t", 0, Acks::All, &last).await.expect("the first batch");
    for _ in 0..6 {
        clock.advance_ms(2_500);
        run.broker.background.run_due_jobs();
    }
    // The housekeeping thread may have taken the check that was due.
    let expired = async {
        while run.send("t", 0, Acks::All, &sequenced("b", 7)).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LONG_TIMEOUT, expired).await.expect("the producer expires");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_is_final() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    node.faults.hold_syncs();
    let reply = run.produce("t", 0, Acks::All, &value("lost"));
    let delayed = run.fetch(run.fetch_of("t", 0, 1), Some(1));
    node.faults.sync_fails.store(true, Ordering::SeqCst);
    node.faults.release_syncs();
    assert!(matches!(only(reply.finish().await), Err(ProduceError::SyncFailed)));
    assert_eq!(only(delayed.finish().await).unwrap_err(), FetchError::Storage);
    node.faults.sync_fails.store(false, Ordering::SeqCst);
    let next = run.send("t", 0, Acks::All, &value("refused")).await;
    assert!(matches!(next, Err(ProduceError::Append(PartitionAppendError::Offline))), "{next:?}");
    assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::Storage);
    assert!(run.shutdown.is_requested(), "no log directory is left");
    run.stop().await;
    assert!(node.names(".kafka_cleanshutdown").is_empty(), "never marked as clean");
}

/// Another operation fails the directory during a sync; the sync's waiters must get an error.
#[tokio::test(flavor = "multi_thread")]
async fn a_directory_failure_during_a_sync_fails_its_waiters() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "100")]);
    // The next batch rolls a segment, which needs a directory sync.
    run.send_value("t", "first").await;
    let directory = Arc::clone(&run.broker.partitions.directories()[0]);
    node.faults.before_directory_sync("t-0", move || directory.fail("a write elsewhere failed"));
    let record = value("lost");
    let sent = run.send("t", 0, Acks::All, &record);
    let sent = tokio::time::timeout(Duration::from_secs(20), sent).await.expect("a response");
    assert!(matches!(sent, Err(ProduceError::SyncFailed)), "{sent:?}");
    run.crash().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_error_fails_only_that_fetch() {
    let (node, clock, run) = start_with_manual_clock(&[]).await;
    // Wait until the log is idle and has released its tail cache.
    while run.broker.partitions.tail_bytes() > 0 {
        clock.advance_ms(10_000);
        run.broker.background.run_due_jobs();
    }
    node.faults.fail_next_read(|| ());
    let mut results = Vec::new();
    for _ in 0..3 {
        results.push(run.read("t", 0, 0).await.map(|fetched| fetched.records.len > 0));
    }
    assert_eq!(results, [Err(FetchError::Storage), Ok(true), Ok(true)]);
    assert!(!run.is_offline());
    assert!(run.send_value("t", "second").await == Offset::new(1));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_appends_serves_reads_and_recovers() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    node.faults.full.store(true, Ordering::SeqCst);
    for _ in 0..3 {
        let refused = run.send("t", 0, Acks::All, &value("no room")).await;
        let Err(ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_)))) = refused
        else {
            panic!("the disk is full: {refused:?}")
        };
        assert_eq!(run.values("t", 0, 0).await.len(), 1);
    }
    assert_eq!(run.broker.metrics.no_room.get(), 3);
    node.faults.full.store(false, Ordering::SeqCst);
    assert_eq!(run.send_value("t", "room again").await, Offset::new(1));
    run.stop().await;
    let run = node.start();
    assert_eq!(run.values("t", 0, 0).await, [(0, "first".into()), (1, "room again".into())]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_fetch_completes_when_appends_reach_min_bytes() {
    let node = Node::new();
    let run = start_with_topic(&node, 2, OS).await;
    let one_size = run.read("t", 0, 0).await.unwrap().records.len;
    let fetch = highwater_broker::Fetch {
        wait: LONG_TIMEOUT,
        bytes_min: 2 * one_size,
        bytes_max: 1 << 20,
        reader: highwater_broker::Reader::Consumer,
        isolation: highwater_log::Isolation::ReadUncommitted,
        partitions: vec![run.fetch_of("t", 0, 1), run.fetch_of("t", 1, 1)],
    };
    let delayed = run.broker.data_plane.fetch(fetch);
    assert!(is_pending(&delayed));
    let delayed = tokio::spawn(delayed.finish());
    run.send("t", 0, Acks::All, &value("third")).await.unwrap();
    assert!(!delayed.is_finished(), "half of min_bytes is available");
    run.send("t", 1, Acks::All, &value("third")).await.unwrap();
    let results = delayed.await.unwrap();
    let lens: Vec<usize> = results.into_iter().map(|result| result.unwrap().records.len).collect();
    assert_eq!(lens, [one_size, one_size]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_fetch_expires_at_its_deadline() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, OS).await;
    let fetch = highwater_broker::Fetch {
        wait: Duration::from_millis(20),
        bytes_min: 1,
        bytes_max: 1 << 20,
        reader: highwater_broker::Reader::Consumer,
        isolation: highwater_log::Isolation::ReadUncommitted,
        partitions: vec![run.fetch_of("t", 0, 1)],
    };
    let fetched = only(run.broker.data_plane.fetch(fetch).finish().await).unwrap();
    assert_eq!((fetched.records.len, fetched.high_watermark), (0, Offset::new(1)));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_read_below_min_bytes_waits_without_polling() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, OS).await;
    run.stop().await;
    let run = node.start();
    // The tail cache is empty after startup, so the record is read from its file.
    let delayed = run.fetch(run.fetch_of("t", 0, 0), Some(100));
    let delayed = tokio::spawn(delayed.finish());
    while run.broker.metrics.fetches_waiting.get() == 0 {
        tokio::task::yield_now().await;
    }
    let reads = run.broker.metrics.reads.of(highwater_observe::ReadFrom::Files).get();
    assert_eq!(reads, 1, "one read before waiting");
    run.send("t", 0, Acks::All, &value(&"x".repeat(100))).await.unwrap();
    let fetched = only(delayed.await.unwrap()).unwrap();
    assert!(fetched.records.len > 200, "both records");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_fetches_fail_without_waiting() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, OS).await;
    let mut ahead = run.fetch_of("t", 0, 0);
    ahead.current_leader_epoch = LeaderEpoch::new(1000);
    let mut behind = ahead.clone();
    behind.current_leader_epoch = LeaderEpoch::new(-2);
    let cases = [
        (run.fetch_of("t", 0, 2), FetchError::OutOfRange),
        (run.fetch_of("t", 0, -5), FetchError::OutOfRange),
        (run.fetch_of("t", 1, 0), FetchError::UnknownPartition),
        (run.fetch_of("nothing", 0, 0), FetchError::UnknownPartition),
        (ahead, FetchError::UnknownLeaderEpoch),
        (behind, FetchError::FencedLeaderEpoch),
    ];
    for (request, error) in cases {
        let result = run.fetch(request, Some(1)).finish().await;
        assert_eq!(only(result).unwrap_err(), error, "an error does not wait");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_producers_and_consumers_agree_on_one_order() {
    const PRODUCERS: usize = 8;
    const EACH: usize = 60;
    let node = Node::new();
    let run = Arc::new(start_with_topic(&node, 2, &[]).await);
    let mut tasks = Vec::new();
    for producer in 0..PRODUCERS {
        let run = Arc::clone(&run);
        tasks.push(tokio::spawn(async move {
            let mut acknowledged = Vec::new();
            for n in 0..EACH {
                let partition = n % 2;
                let text = format!("{producer}/{n}");
                let acks = if n % 3 == 0 { Acks::Leader } else { Acks::All };
                let sent = run.send("t", partition as i32, acks, &value(&text)).await;
                acknowledged.push((partition, sent.unwrap().base_offset.get(), text));
            }
            acknowledged
        }));
    }
    let consumers = [0, 1].map(|partition| {
        let run = Arc::clone(&run);
        tokio::spawn(async move { consume(&run, partition, PRODUCERS * EACH / 2 + 1).await })
    });
    let mut acknowledged = Vec::new();
    for task in tasks {
        let sent = task.await.unwrap();
        let order: Vec<_> = sent.iter().filter(|(partition, ..)| *partition == 0).collect();
        assert!(order.windows(2).all(|pair| pair[0].1 < pair[1].1), "appended in order");
        acknowledged.extend(sent);
    }
    let [zero, one] = consumers;
    let read = [zero.await.unwrap(), one.await.unwrap()];
    for (partition, offset, text) in acknowledged {
        assert_eq!(read[partition][offset as usize], (offset, text));
    }
    Arc::into_inner(run).expect("all tasks have ended").stop().await;
}

/// Long-polls until `count` records have been read.
async fn consume(run: &BrokerRun, partition: i32, count: usize) -> Vec<(i64, String)> {
    let mut read: Vec<(i64, String)> = Vec::new();
    while read.len() < count {
        let from = read.len() as i64;
        let fetch = run.fetch(run.fetch_of("t", partition, from), Some(1));
        let fetched = only(fetch.finish().await).expect("readable");
        let bytes = crate::support::logs::bytes_of(&fetched.records);
        assert!(!bytes.is_empty(), "a long poll returns records");
        read.extend(crate::support::broker::values_in(&bytes));
    }
    read
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_survive_a_shutdown_and_a_crash() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    run.send_value("t", "a").await;
    run.stop().await;
    let run = node.start();
    let earlier = run.values("t", 0, 0).await;
    assert_eq!(earlier, [(0, "first".into()), (1, "a".into())]);
    assert_eq!(run.send_value("t", "b").await, Offset::new(2));
    run.crash().await;
    let run = node.start();
    assert_eq!(run.values("t", 0, 1).await, [(1, "a".into()), (2, "b".into())]);
    assert_eq!(run.send_value("t", "c").await, Offset::new(3));
    run.stop().await;
    assert_eq!(node.names(".kafka_cleanshutdown").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_stay_deleted_after_a_crash() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    for text in ["a", "b", "c"] {
        run.send_value("t", text).await;
    }
    let delete = |run: &BrokerRun, before| {
        let request = DeleteRecords { partition: run.find("t", 0), before: Offset::new(before) };
        run.broker.data_plane.delete_records(vec![request], LONG_TIMEOUT)
    };
    assert_eq!(only(delete(&run, 2).finish().await), Ok(Offset::new(2)));
    assert_eq!(run.read("t", 0, 1).await.unwrap_err(), FetchError::OutOfRange);
    assert!(only(delete(&run, 5).finish().await).is_err(), "beyond the end");
    assert_eq!(only(delete(&run, 1).finish().await), Ok(Offset::new(2)), "never decreases");
    run.crash().await;
    let run = node.start();
    let earliest = only(run.list("t", OffsetQuery::Earliest).finish().await).unwrap();
    assert_eq!(earliest.offset, Offset::new(2));
    assert_eq!(only(delete(&run, -1).finish().await), Ok(Offset::new(4)), "all of it");
    assert_eq!(run.values("t", 0, 4).await, []);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoints_that_are_damaged_count_as_lost() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    run.send_value("t", "a").await;
    let delete = DeleteRecords { partition: run.find("t", 0), before: Offset::new(1) };
    assert!(
        only(run.broker.data_plane.delete_records(vec![delete], LONG_TIMEOUT).finish().await)
            .is_ok()
    );
    run.stop().await;
    for is_clean in [true, false] {
        for name in node.names("").iter().filter(|name| name.ends_with("-checkpoint")) {
            std::fs::write(node.path().join(name), "0\n1\nt 0 many\n").unwrap();
        }
        let run = node.start();
        assert_eq!(run.values("t", 0, 1).await, [(1, "a".into())], "clean: {is_clean}");
        assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::OutOfRange);
        run.crash().await;
    }
    // A clean shutdown rewrites all checkpoints, even if nothing changed.
    node.start().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_log_start_offsets_are_recovered_for_unopened_logs_too() {
    let node = Node::new();
    let run = start_with_topic(&node, 3, &[]).await;
    for partition in 0..3 {
        run.send("t", partition, Acks::All, &value("kept")).await.expect("acknowledged");
        let delete = DeleteRecords { partition: run.find("t", partition), before: Offset::new(1) };
        assert!(
            only(run.broker.data_plane.delete_records(vec![delete], LONG_TIMEOUT).finish().await)
                .is_ok()
        );
    }
    run.stop().await;
    std::fs::remove_file(node.path().join("log-start-offset-checkpoint")).unwrap();
    let run = node.start();
    assert_eq!(run.values("t", 1, 1).await, [(1, "kept".into())]);
    run.stop().await;
    let run = node.start();
    for partition in 0..3 {
        let deleted = run.read("t", partition, 0).await;
        assert_eq!(deleted.unwrap_err(), FetchError::OutOfRange, "{partition}");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_has_none_of_the_old_data() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    let old = run.find("t", 0);
    let delayed = run.fetch(run.fetch_of("t", 0, 1), Some(1));
    run.delete("t");
    assert_eq!(only(delayed.finish().await).unwrap_err(), FetchError::UnknownPartition);
    assert!(matches!(run.find("t", 0), Lookup::Unknown));
    run.create("t", 1, &[]);
    let Lookup::Open(old) = old else { panic!("the log is not open") };
    let checked = value("too late");
    let late = highwater_broker::ProduceBatch::new(Lookup::Open(old), checked.into());
    let late = run.broker.data_plane.produce(highwater_broker::Produce {
        acks: Acks::All,
        timeout: LONG_TIMEOUT,
        zstd_allowed: true,
        transaction: None,
        batches: vec![late],
    });
    let late = only(late.finish().await);
    assert!(matches!(late, Err(ProduceError::Append(PartitionAppendError::Retired))), "{late:?}");
    assert_eq!(run.values("t", 0, 0).await, []);
    assert_eq!(run.send_value("t", "new").await, Offset::ZERO);
    assert_eq!(node.names("t-0.").len(), 1, "the old directory waits for its removal");
    run.crash().await;
    let run = node.start();
    assert_eq!(run.values("t", 0, 0).await, [(0, "new".into())]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_unknown_to_the_metadata_become_strays() {
    let node = Node::new();
    node.directories.skip_verification();
    let run = start_with_topic(&node, 1, &[]).await;
    run.stop().await;
    std::fs::create_dir(node.path().join("unknown-0")).unwrap();
    std::fs::create_dir(node.path().join("t-1")).unwrap();
    let run = node.start();
    assert!(node.names("unknown-0").iter().all(|name| name.ends_with("-stray")));
    assert!(node.names("t-1").iter().all(|name| name.ends_with("-stray")));
    assert_eq!(run.values("t", 0, 0).await.len(), 1);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_with_a_foreign_topic_id_is_not_served() {
    let node = Node::new();
    node.directories.skip_verification();
    let run = start_with_topic(&node, 1, &[]).await;
    run.stop().await;
    // A topic id that is not in the metadata log.
    let named = "version: 0\ntopic_id: Z29sZGVuLWNsdXN0ZXItMQ";
    std::fs::write(node.path().join("t-0/partition.metadata"), named).unwrap();
    let run = node.start();
    let read = run.read("t", 0, 0).await;
    assert_eq!(read.unwrap_err(), FetchError::Storage, "the topic's own log is missing");
    run.stop().await;
    // Without the manifest, nothing shows that the current topic ever had a log.
    std::fs::remove_file(node.path().join("highwater-partition-manifest")).unwrap();
    let run = node.start();
    assert_eq!(run.values("t", 0, 0).await, []);
    let strays = node.names("t-0.").into_iter().filter(|name| name.ends_with("-stray"));
    assert_eq!(strays.count(), 1, "set aside");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_ids_are_never_given_twice() {
    let node = Node::new();
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..3 {
        let run = node.start();
        for _ in 0..1500 {
            let id = run.broker.coordinators.next_producer_id().finish().await.unwrap();
            assert!(seen.insert(id), "{id} twice");
        }
        run.crash().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_applies_to_unopened_logs() {
    let mut node = Node::new();
    let run = start_with_topic(&node, 1, &[("retention.ms", "1")]).await;
    run.create("kept", 1, &[]);
    run.send_value("kept", "stays").await;
    run.stop().await;
    node.settings.log_retention_check_interval_ms = 20;
    let run = node.start();
    while run.broker.metrics.segments_deleted.get() == 0 {
        tokio::task::yield_now().await;
    }
    let earliest = only(run.list("t", OffsetQuery::Earliest).finish().await).unwrap();
    assert_eq!(earliest.offset, Offset::new(1), "the one record is gone");
    let open = run.broker.partitions.open_partitions();
    assert_eq!(open.len(), 1, "logs with nothing to delete stay closed");
    drop(open);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn starting_opens_no_log() {
    let node = Node::new();
    let run = start_with_topic(&node, 20, OS).await;
    run.stop().await;
    let run = node.start();
    assert!(run.broker.partitions.open_partitions().is_empty());
    let usage = run.broker.admin().directory_usage().remove(0);
    let sizes: Vec<u64> = usage
        .partitions
        .iter()
        .filter(|held| held.name.topic.as_str() == "t")
        .map(|held| held.bytes)
        .collect();
    assert_eq!(sizes.len(), 20);
    assert!(sizes.iter().all(|size| *size > 0));
    run.stop().await;
}

/// Returns two closures that each block until the other one runs.
fn rendezvous() -> [impl FnOnce() + Send + use<>; 2] {
    let (to_first, first) = std::sync::mpsc::channel();
    let (to_second, second) = std::sync::mpsc::channel();
    [(to_second, first), (to_first, second)].map(|(sender, receiver)| {
        move || {
            _ = sender.send(());
            receiver
                .recv_timeout(Duration::from_secs(20))
                .expect("the other log is prepared at the same time");
        }
    })
}

/// Produces one record to each of three partitions of `t` in a single request.
async fn produce_to_three(run: &BrokerRun) {
    let batches = (0..3).map(|partition| {
        let text = format!("of {partition}");
        ProduceBatch::new(run.find("t", partition), value(&text).into())
    });
    let request = Produce {
        acks: Acks::All,
        timeout: LONG_TIMEOUT,
        zstd_allowed: true,
        transaction: None,
        batches: batches.collect(),
    };
    let produced = run.broker.data_plane.produce(request).finish().await;
    assert!(produced.iter().all(Result::is_ok), "{produced:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_new_logs_of_one_request_are_created_concurrently() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 3, &[]);
    let [first, second] = rendezvous();
    node.faults.before_directory_sync("t-0.", first);
    node.faults.before_directory_sync("t-2.", second);
    produce_to_three(&run).await;
    for partition in 0..3 {
        let expected = (0, format!("of {partition}"));
        assert_eq!(run.values("t", partition, 0).await, [expected], "to its own partition");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_logs_of_one_request_write_a_new_leader_epoch_concurrently() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 3, &[]);
    produce_to_three(&run).await;
    for partition in 0..3 {
        let Lookup::Open(partition) = run.find("t", partition) else {
            panic!("the log is not open")
        };
        partition.set_leader_epoch(LeaderEpoch::new(partition.leader_epoch().get() + 1));
    }
    let [first, second] = rendezvous();
    node.faults.before_directory_sync("t-0", first);
    node.faults.before_directory_sync("t-2", second);
    produce_to_three(&run).await;
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_yields_if_its_partition_was_opened_after_the_lookup() {
    let node = Node::new();
    // First with a log that was never written, then with one on disk from the previous run.
    for end in [1, 3] {
        let run = node.start();
        if end == 1 {
            run.create("t", 1, &[]);
        }
        let request = run.fetch_of("t", 0, end);
        assert!(matches!(request.partition, Lookup::Closed(_)));
        run.send_value("t", "opens it").await;
        let step = run.fetch(request, Some(1));
        let (sender, asleep) = std::sync::mpsc::channel();
        let fetch = tokio::spawn(async move {
            // The second future is polled only after the first has yielded.
            tokio::join!(biased; step.finish(), async { sender.send(()) }).0
        });
        let slept = asleep.recv_timeout(LONG_TIMEOUT / 60).is_ok();
        run.send_value("t", "wakes it").await;
        assert!(only(fetch.await.unwrap()).unwrap().records.len > 0);
        assert!(slept, "the fetch did not yield its thread");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_are_checkpointed_although_the_checkpoint_was_lost_and_other_logs_are_closed()
 {
    let node = Node::new();
    let run = node.start();
    for topic in ["a", "b"] {
        run.create(topic, 1, &[]);
        run.send_value(topic, "value").await;
    }
    run.stop().await;
    let checkpoint = node.path().join("log-start-offset-checkpoint");
    std::fs::remove_file(&checkpoint).unwrap();
    let run = node.start();
    let delete = DeleteRecords { partition: run.find("a", 0), before: Offset::new(1) };
    assert!(
        only(run.broker.data_plane.delete_records(vec![delete], LONG_TIMEOUT).finish().await)
            .is_ok()
    );
    assert_eq!(std::fs::read_to_string(checkpoint).unwrap(), "0\n1\na 0 1\n");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_digit_in_the_log_start_checkpoint_neither_deletes_nor_revives_records() {
    let node = Node::new();
    let run = start_with_topic(&node, 1, &[]).await;
    for _ in 0..8 {
        run.send_value("t", "value").await;
    }
    let delete = DeleteRecords { partition: run.find("t", 0), before: Offset::new(1) };
    assert!(
        only(run.broker.data_plane.delete_records(vec![delete], LONG_TIMEOUT).finish().await)
            .is_ok()
    );
    run.crash().await;
    let checkpoint = node.path().join("log-start-offset-checkpoint");
    for entry in ["t 0 9", "t 0 0", "t 1 1"] {
        std::fs::write(&checkpoint, format!("0\n1\n{entry}\n")).unwrap();
        let run = node.start();
        assert_eq!(run.values("t", 0, 1).await.len(), 8, "{entry}");
        assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::OutOfRange, "{entry}");
        assert_eq!(std::fs::read_to_string(&checkpoint).unwrap(), "0\n1\nt 0 1\n");
        run.crash().await;
    }
}
