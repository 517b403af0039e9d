//! Coordinators in a running broker: memory pressure, batch sizes, recreated topics, and their
//! metrics and readiness.

use std::sync::Arc;

use highwater_broker::session::SessionFactory;
use highwater_broker::{CONSUMER_OFFSETS, CoordinatorError};
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_coordinator::runtime::CallError;
use highwater_coordinator::transactions::{
    InitProducer, TransactionCommand, TransactionError, TransactionReply,
};
use highwater_monitoring::BoundGateway;
use highwater_observe::Phase;
use highwater_types::{TransactionResult, TransactionVersion};
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::broker::{BrokerRun, Node, exempt_metadata};
use crate::support::group_requests::{call, commit_request, join_request, offsets_with};
use crate::support::settings::parse_settings;
use crate::support::transactions::Producer;

/// Commits the first partitions of `t`; returns the error code of the first.
async fn commit(run: &BrokerRun, group: &str, partitions: i32) -> Result<i16, CoordinatorError> {
    let request =
        commit_request(group, "t", offsets_with(partitions, "")).with_retention_time_ms(-1);
    let reply = run.group_call(group, GroupCommand::CommitOffsets(call(8, request))).await?;
    let GroupReply::CommitOffsets(response) = reply else { panic!("{reply:?}") };
    Ok(response.topics[0].partitions[0].error_code)
}

async fn get(run: &BrokerRun, path: &str) -> String {
    let gateway = BoundGateway::bind("127.0.0.1:0")
        .await
        .unwrap()
        .serve(SessionFactory::new(Arc::clone(&run.broker)));
    let mut stream = tokio::net::TcpStream::connect(gateway.address()).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    gateway.stop().await;
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_transactional_ids_are_evicted_for_new_ones_after_a_grace_period() {
    let (node, clock) = Node::with_manual_clock();
    let settings = parse_settings(&[("transaction.state.log.num.partitions", "1")]);
    let node = Node { budget_bytes: 85_000, settings, ..node };
    let run = node.start();
    run.broker.coordinators.ensure_producer_ids().finish().await.unwrap();
    let name = |number: usize| format!("{number:01000}");
    let init = |number| {
        let id = name(number).as_str().into();
        let request = InitProducer {
            id,
            timeout_ms: 60_000,
            current: None,
            version: 4,
            two_phase: Default::default(),
        };
        run.broker
            .coordinators
            .transaction_call(&name(number), TransactionCommand::InitProducer(request))
    };
    let mut count = 0;
    let refused = loop {
        match init(count).await {
            Ok(_) => count += 1,
            Err(error) => break error,
        }
        clock.advance_ms(1);
    };
    assert!(matches!(refused, CoordinatorError::Call(CallError::NoMemory)), "{refused}");
    assert!((40..50).contains(&count), "{count} ids of 1 KB in 50 KB");

    clock.advance_ms(30_000);
    let is_known = async |number| {
        let describe = TransactionCommand::Describe(name(number).as_str().into());
        let reply =
            run.broker.coordinators.transaction_call(&name(number), describe).await.unwrap();
        matches!(reply, TransactionReply::Describe(Ok(_)))
    };
    while is_known(0).await {}
    assert!(is_known(count - 1).await);
    assert!(matches!(init(count).await, Ok(TransactionReply::InitProducer(Ok(_)))));
    let evicted = format!("\nhighwater_transactional_ids_evicted_total {}\n", count.div_ceil(8));
    assert!(get(&run, "/metrics").await.contains(&evicted));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn assignments_stop_growing_while_the_pool_is_full() {
    // The offsets at which groups start in a new topic would fill the pool first.
    let settings = parse_settings(&[
        ("group.consumer.assignment.interval.ms", "0"),
        ("highwater.group.protect.positions", "false"),
    ]);
    let node = Node { budget_bytes: 780 << 10, settings, ..Node::new() };
    let run = node.start();
    exempt_metadata(&run.broker);
    let heartbeat = async |group: usize, epoch: i32| {
        let id = StrBytes::from(group.to_string());
        let topics = vec![StrBytes::from("t").into()];
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(id.clone().into())
            .with_member_id("member".into())
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(topics))
            .with_topic_partitions(Some(Vec::new()));
        let reply = run.group_call(&id, GroupCommand::ConsumerHeartbeat(call(1, request)));
        let Ok(GroupReply::ConsumerHeartbeat(response)) = reply.await else { panic!("refused") };
        assert_eq!(response.error_code, 0);
        response
    };
    let mut epochs = Vec::new();
    for group in 0..40 {
        epochs.push(heartbeat(group, 0).await.member_epoch);
    }
    run.create("t", 2_000, &[]);
    let mut assigned = 0;
    for (group, epoch) in epochs.into_iter().enumerate() {
        let assignment = heartbeat(group, epoch).await.assignment;
        assigned += usize::from(
            assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty()),
        );
    }
    // An assignment takes at least 40 bytes per partition, out of a pool of 512 KiB.
    assert!((1..=7).contains(&assigned), "{assigned} groups were assigned the topic");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_size_of_a_commit_follows_max_message_bytes_and_its_batches_are_bounded() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 200, &[]);
    let group = "g".repeat(32_000);
    assert_eq!(commit(&run, &group, 200).await.unwrap(), 28, "INVALID_COMMIT_OFFSET_SIZE");
    run.configure(CONSUMER_OFFSETS, &[("max.message.bytes", "10000000")]);
    assert_eq!(commit(&run, &group, 200).await.unwrap(), 0);
    run.group_call(&group, GroupCommand::DeleteGroup(group.as_str().into())).await.unwrap();
    let shard = run.broker.coordinators.group_shard(&group).unwrap();
    run.stop().await;

    let segment = node.path().join(format!("{CONSUMER_OFFSETS}-{shard}/{:020}.log", 0));
    let bytes = std::fs::read(segment).unwrap();
    assert!(bytes.len() > 2 * 200 * 32_000, "commits and tombstones");
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        let size = 12 + u32::from_be_bytes(rest[8..12].try_into().unwrap()) as usize;
        assert!(size <= 1_048_588, "a batch of {size} bytes");
        rest = &rest[size..];
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_inherits_neither_offsets_nor_the_marker_of_an_open_transaction() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    commit(&run, "g", 1).await.unwrap();
    let mut producer = Producer::init(&run, "id", TransactionVersion::V1).await;
    producer.add(&run, &[("t", 0)]).await;
    producer.send(&run).await.unwrap();
    // Stop the group coordinator so that it writes no offset tombstones.
    run.broker.stop_groups();
    run.delete("t");
    run.create("t", 1, &[]);
    producer.end(&run, TransactionResult::Commit).await;
    assert_eq!(run.send_value("t", "first").await.get(), 0);
    run.crash().await;

    let run = node.start();
    assert_eq!(run.broker.coordinators.group_lags().await.groups.len(), 0);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_have_series_for_a_bounded_number_of_groups_and_totals_for_all() {
    let node = Node {
        settings: parse_settings(&[("highwater.metrics.group.series.max", "20")]),
        ..Node::new()
    };
    let run = node.start();
    run.create("t", 1, &[]);
    for number in 0..10 {
        commit(&run, &format!("idle-{number}"), 1).await.unwrap();
    }
    let join =
        join_request("live", 1).with_session_timeout_ms(60_000).with_rebalance_timeout_ms(60_000);
    run.group_call("live", GroupCommand::Join(call(3, join))).await.unwrap();
    let metrics = get(&run, "/metrics").await;
    // Two series for the group with a member, eight for each of two others.
    assert_eq!(metrics.matches("{consumergroup=").count(), 18, "{metrics}");
    for line in [
        "kafka_consumergroup_members{consumergroup=\"live\"} 1",
        "highwater_consumergroups_omitted 8",
        "kafka_server_group_coordinator_metrics_group_count{protocol=\"classic\"} 11",
        "kafka_server_group_coordinator_metrics_offset_count 10",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}\n{metrics}");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_that_cannot_be_loaded_is_named_by_the_readiness_probe() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    for _ in 0..3 {
        commit(&run, "g", 1).await.unwrap();
    }
    let shard = run.broker.coordinators.group_shard("g").unwrap();
    run.stop().await;
    let segment = node.path().join(format!("{CONSUMER_OFFSETS}-{shard}/{:020}.log", 0));
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[80] ^= 1;
    std::fs::write(&segment, &bytes).unwrap();

    let run = node.start();
    run.broker.health.enter(Phase::Ready);
    assert!(commit(&run, "g", 1).await.is_err());
    let ready = get(&run, "/readyz").await;
    assert!(ready.starts_with("HTTP/1.1 503 "), "{ready}");
    assert!(ready.contains(&format!("{CONSUMER_OFFSETS}-{shard} is offline")), "{ready}");
    assert!(ready.contains("highwater repair"), "{ready}");
    assert!(get(&run, "/healthz").await.starts_with("HTTP/1.1 200 "));
    // Undo the damage, because the node verifies its logs when it is dropped.
    bytes[80] ^= 1;
    std::fs::write(&segment, &bytes).unwrap();
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_new_producers_beyond_one_id_block_are_all_admitted() {
    let node = Node {
        settings: parse_settings(&[("transaction.state.log.num.partitions", "2")]),
        ..Node::new()
    };
    let run = node.start();
    run.broker.coordinators.ensure_transaction_topic().finish().await.unwrap();
    let init = |number: usize| {
        let id = number.to_string();
        let request = InitProducer {
            id: id.as_str().into(),
            timeout_ms: 60_000,
            current: None,
            version: 4,
            two_phase: Default::default(),
        };
        run.broker.coordinators.transaction_call(&id, TransactionCommand::InitProducer(request))
    };
    for reply in (0..1_100).map(init).collect::<Vec<_>>() {
        let reply = reply.await;
        assert!(matches!(reply, Ok(TransactionReply::InitProducer(Ok(_)))), "{reply:?}");
    }
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_init_that_waits_for_producer_ids_never_fences_a_later_one() {
    let settings = parse_settings(&[("transaction.state.log.num.partitions", "1")]);
    let node = Node { settings, ..Node::with_manual_clock().0 };
    let run = node.start();
    run.broker.coordinators.ensure_transaction_topic().finish().await.unwrap();
    let init = |id: &str| {
        let request = InitProducer {
            id: id.into(),
            timeout_ms: 60_000,
            current: None,
            version: 4,
            two_phase: Default::default(),
        };
        let reply =
            run.broker.coordinators.transaction_call(id, TransactionCommand::InitProducer(request));
        async move {
            let TransactionReply::InitProducer(result) = reply.await.unwrap() else { panic!() };
            result
        }
    };
    // No block is reserved yet, and a request is sent again only while it is polled.
    let (timed_out, unrelated, retry) = (init("a"), init("b"), init("a"));
    let producer = retry.await.unwrap();
    assert_eq!(timed_out.await, Err(TransactionError::NotAvailable));
    assert_ne!(unrelated.await.unwrap().id, producer.id);
    Producer::known("a", producer, TransactionVersion::V2).add(&run, &[("t", 0)]).await;
    run.stop().await;
}
