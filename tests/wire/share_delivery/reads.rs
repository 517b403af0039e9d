//! Which records a fetch gets, and when.

use highwater_env::Clock;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};

use super::*;
use crate::calls::{DELETE_RECORDS, PRODUCE};
use crate::transactional::{ADD_PARTITIONS_TO_TXN, END_TXN, Producer};

#[tokio::test(flavor = "multi_thread")]
async fn a_long_poll_wakes_for_the_first_record_of_a_partition_and_ends_at_its_deadline() {
    let mut queue = Queue::start(&[]).await;
    let poll = queue.idle(queue.worker("a").await).await;
    queue.produce(&[2]).await;
    let (mut worker, acquired) = poll.await.unwrap();
    assert_eq!(acquired, [(0..=1, 1)]);

    assert_eq!(worker.acknowledge(&[(0..=1, ACCEPT)]).await, 0);
    let poll = queue.idle(worker).await;
    queue.clock.advance_ms(3_600_000);
    assert_eq!(poll.await.unwrap().1, []);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_woken_worker_wakes_the_next_for_the_records_that_it_leaves() {
    let mut queue = Queue::start(&[("share.isolation.level", "read_committed")]).await;
    let mut polls = Vec::new();
    // The first one waits for more bytes, so it must not take the turn of another.
    for (waiting, (id, bytes_min)) in
        (1..).zip([("patient", 1 << 20), ("a", 1), ("b", 1), ("c", 1)])
    {
        let mut worker = queue.worker(id).await;
        assert_eq!(worker.fetch(1).await, []);
        let records_max = if bytes_min == 1 { 1 } else { 500 };
        let request = worker.member.fetch(records_max, &[]).with_max_wait_ms(3_600_000);
        let request = request.with_min_bytes(bytes_min);
        polls.push(tokio::spawn(async move { (acquired(&worker.send(request).await), worker) }));
        queue.wait_for_metric("highwater_fetches_waiting", Some(f64::from(waiting))).await;
    }
    // The commit reveals three batches at once.
    let producer = Producer::init(&mut queue.admin, "id", 60_000).await;
    let _: AddPartitionsToTxnResponse =
        queue.admin.call(ADD_PARTITIONS_TO_TXN, 3, &producer.add("t", 0)).await;
    for sequence in 0..3 {
        let produce = producer.produce(("t", 0), sequence, &[queue.clock.wall()]);
        let _: ProduceResponse = queue.admin.call(PRODUCE, 9, &produce).await;
    }
    let _: EndTxnResponse = queue.admin.call(END_TXN, 3, &producer.end(true)).await;
    let mut workers = Vec::new();
    let mut offsets = Vec::new();
    for poll in polls.drain(1..) {
        let (acquired, worker) = poll.await.unwrap();
        offsets.extend(acquired.into_iter().map(|(offsets, _)| *offsets.start()));
        workers.push(worker);
    }
    offsets.sort_unstable();
    assert_eq!(offsets, [0, 1, 2]);
    queue.clock.advance_ms(3_600_000);
    for poll in polls {
        poll.await.unwrap();
    }
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_acquired_below_min_bytes_until_the_deadline() {
    let mut queue = Queue::start(&[]).await;
    let bytes_min = 2 * batch(&[b"value"]).len() as i32;
    let mut worker = queue.worker("a").await;
    assert_eq!(worker.fetch(10).await, []);
    queue.produce(&[1]).await;
    let request = worker.member.fetch(10, &[]).with_min_bytes(bytes_min);
    let poll = queue.long_poll(worker, request).await;
    assert_eq!(queue.group_metric("records_in_flight").await, Some(0.0));
    queue.produce(&[1]).await;
    let (mut worker, acquired) = poll.await.unwrap();
    assert_eq!(acquired, [(0..=1, 1)]);

    queue.produce(&[1]).await;
    let request = worker.member.fetch(10, &[(0..=1, ACCEPT)]).with_min_bytes(bytes_min);
    let poll = queue.long_poll(worker, request).await;
    queue.clock.advance_ms(3_600_000);
    assert_eq!(poll.await.unwrap().1, [(2..=2, 1)]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_batches_with_acquired_records_are_sent_from_files_and_from_the_tail_cache() {
    for segment_bytes in ["200", "1000000"] {
        let mut queue =
            Queue::start_with(&[], &[("internal.segment.bytes", segment_bytes)], &[]).await;
        let mut worker = queue.worker("a").await;
        queue.produce(&[2]).await;
        assert_eq!(worker.fetch(10).await, [(0..=1, 1)]);
        queue.produce(&[2; 5]).await;
        let request = worker.member.fetch(7, &[]);
        assert_eq!(base_offsets(&worker.send(request).await.records), [2, 4, 6, 8]);

        let request = worker.member.fetch(4, &[(1..=1, RELEASE), (6..=6, RELEASE)]);
        let partition = worker.send(request).await;
        assert_eq!(acquired(&partition), [(1..=1, 2), (6..=6, 2), (10..=11, 1)]);
        assert_eq!(base_offsets(&partition.records), [0, 6, 10]);

        queue.produce(&[2; 2]).await;
        let request = worker.member.fetch(10, &[]).with_max_bytes(1);
        assert_eq!(base_offsets(&worker.send(request).await.records), [12], "the first is whole");
        queue.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fetched_records_count_against_the_consumer_byte_rate() {
    use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
    const ALTER_CLIENT_QUOTAS: i16 = 49;
    let mut queue = Queue::start(&[]).await;
    queue.produce(&[50, 50]).await;
    let any_client =
        EntityData::default().with_entity_type(text("client-id")).with_entity_name(None);
    let rate = OpData::default().with_key(text("consumer_byte_rate")).with_value(10.0);
    let entry = EntryData::default().with_entity(vec![any_client]).with_ops(vec![rate]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let altered: AlterClientQuotasResponse =
        queue.admin.call(ALTER_CLIENT_QUOTAS, 1, &request).await;
    assert_eq!(altered.entries[0].error_code, 0);
    let mut worker = queue.worker("a").await;
    let request = worker.member.fetch(500, &[]);
    let response = worker.call(&request).await;
    assert!(response.throttle_time_ms > 0);
    assert_eq!(acquired(&first_partition(response)), [(0..=49, 1)], "the quota limits the size");
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_take_turns() {
    let mut queue = Queue::start(&[]).await;
    let mut worker = queue.worker("a").await;
    for partition in [0, 1] {
        worker.member.partition = partition;
        assert_eq!(worker.fetch(1).await, []);
    }
    for partition in [0, 0, 1, 1] {
        queue.admin.produce("t", partition, batch(&[b"value"])).await;
    }
    let mut served = Vec::new();
    for _ in 0..4 {
        let request = worker.member.fetch(1, &[]);
        served.push(worker.send(request).await.partition_index);
    }
    assert_eq!(served, [0, 1, 0, 1]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_committed_waits_for_transactions_and_skips_aborted_records() {
    let mut queue = Queue::start(&[("share.isolation.level", "read_committed")]).await;
    let producer = Producer::init(&mut queue.admin, "id", 60_000).await;
    let mut worker = queue.worker("a").await;
    // No marker is acquired: librdkafka never acknowledges one that arrives alone.
    for (sequence, is_commit) in [(0, false), (2, true)] {
        while {
            let added: AddPartitionsToTxnResponse =
                queue.admin.call(ADD_PARTITIONS_TO_TXN, 3, &producer.add("t", 0)).await;
            added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code != 0
        } {}
        let produce = producer.produce(("t", 0), sequence, &[queue.clock.wall(); 2]);
        let _: ProduceResponse = queue.admin.call(PRODUCE, 9, &produce).await;
        assert_eq!(worker.fetch(500).await, []);
        if !is_commit {
            let _: EndTxnResponse = queue.admin.call(END_TXN, 3, &producer.end(false)).await;
        }
    }
    let poll = queue.idle(worker).await;
    let _: EndTxnResponse = queue.admin.call(END_TXN, 3, &producer.end(true)).await;
    assert_eq!(poll.await.unwrap().1, [(3..=4, 1)]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_of_a_delay_topic_is_delivered_when_it_is_due() {
    let mut queue = Queue::start_with(&[], &[("highwater.delivery.delay.ms", "5000")], &[]).await;
    queue.produce(&[2]).await;
    queue.clock.advance_ms(4_999);
    let poll = queue.idle(queue.worker("a").await).await;
    queue.clock.advance_ms(100);
    assert_eq!(poll.await.unwrap().1, [(0..=1, 1)]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_are_skipped_but_their_locks_stay_valid() {
    let mut queue = Queue::start(&[]).await;
    queue.produce(&[2, 4]).await;
    let mut worker = queue.worker("a").await;
    assert_eq!(worker.fetch(2).await, [(0..=1, 1)]);
    let partition = DeleteRecordsPartition::default().with_offset(4);
    let topic = DeleteRecordsTopic::default().with_name(text("t").into());
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic.with_partitions(vec![partition])])
        .with_timeout_ms(30_000);
    let _: DeleteRecordsResponse = queue.admin.call(DELETE_RECORDS, 2, &request).await;
    assert_eq!(worker.fetch(10).await, [(4..=5, 1)]);
    assert_eq!(worker.acknowledge(&[(0..=0, ACCEPT), (1..=1, RELEASE)]).await, 0);
    assert_eq!(worker.fetch(10).await, []);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reset_rule_applies_at_the_first_fetch() {
    let append_time = [("message.timestamp.type", "LogAppendTime")];
    let mut queue = Queue::start_with(&[], &append_time, &[]).await;
    queue.produce(&[1]).await;
    queue.clock.advance_ms(120_000);
    queue.produce(&[1]).await;
    let mut worker = queue.worker("a").await;
    for (rule, first) in [("earliest", 0), ("by_duration:PT1M", 1)] {
        queue.configure(&[("share.auto.offset.reset", rule)]).await;
        queue.reset(0, -1).await;
        assert_eq!(worker.fetch(10).await, [(first..=1, 1)], "{rule}");
    }
    queue.configure(&[("share.auto.offset.reset", "latest")]).await;
    queue.reset(0, -1).await;
    assert_eq!(worker.fetch(10).await, []);
    queue.produce(&[1]).await;
    assert_eq!(worker.fetch(10).await, [(2..=2, 1)]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_beyond_the_log_end_does_not_hide_new_records() {
    const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    let mut queue = Queue::start(&[]).await;
    queue.produce(&[2]).await;
    queue.reset(0, 10).await;
    let mut worker = queue.worker("a").await;
    let request = worker.member.fetch(10, &[]);
    assert_eq!(worker.send(request).await.error_code, NOT_LEADER_OR_FOLLOWER);
    queue.produce(&[1]).await;
    assert_eq!(worker.fetch(10).await, [(2..=2, 1)]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_topic_ends_a_long_poll() {
    let mut queue = Queue::start(&[]).await;
    let poll = queue.idle(queue.worker("a").await).await;
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![text("t").into()])
        .with_timeout_ms(30_000);
    let _: DeleteTopicsResponse = queue.admin.call(20, 5, &request).await;
    let (mut worker, _) = poll.await.unwrap();
    let request = worker.member.fetch(10, &[]);
    assert_eq!(worker.send(request).await.error_code, 100);
    queue.stop().await;
}
