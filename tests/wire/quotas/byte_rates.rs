//! `producer_byte_rate` and `consumer_byte_rate`. Expected throttle times follow Kafka's formula,
//! bytes / quota - 10 s.

use highwater_env::Clock;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::*;
use crate::calls::FETCH;
use crate::fetch;

const Q: Entity<'_> = &[("client-id", Some("q"))];

/// Three connections with the client id `q` send `frame` again as soon as they have a response, for
/// `seconds`. Returns the sum of the bytes that `read` finds next to each throttle time.
async fn saturate(
    admin: &Session,
    clock: &ManualClock,
    seconds: u64,
    frame: impl Fn(&Tenant) -> Vec<u8>,
    read: impl AsyncFn(&mut Tenant) -> (usize, i32),
) -> usize {
    let mut connections = Vec::new();
    let mut total = 0;
    for _ in 0..3 {
        let mut tenant = Tenant::connect(admin.broker.address, "q").await;
        let frame = frame(&tenant);
        tenant.peer.send(&frame).await;
        connections.push((clock.monotonic(), tenant, frame));
    }
    let end = clock.monotonic() + Duration::from_secs(seconds);
    loop {
        let (resumes_at, tenant, frame) =
            connections.iter_mut().min_by_key(|connection| connection.0).unwrap();
        if *resumes_at >= end {
            return total;
        }
        clock.advance_ms((*resumes_at - clock.monotonic()).as_millis() as i64);
        let (bytes, throttle_ms) = read(tenant).await;
        total += bytes;
        assert!(total < 20_000_000, "the client is not slowed down");
        *resumes_at += Duration::from_millis(throttle_ms as u64);
        tenant.peer.send(frame).await;
    }
}

async fn log_end(admin: &mut Session) -> i64 {
    let request = fetch::request("t", vec![fetch::fetch_partition(0, 0)]).with_max_bytes(1);
    let response: FetchResponse = admin.call(FETCH, 12, &request).await;
    response.responses[0].partitions[0].high_watermark
}

fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.flat_map(|partition| &partition.records).map(Bytes::len).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_that_ignore_the_throttle_time_get_their_shared_quota_and_others_full_speed() {
    let (mut admin, clock) = start(&[]).await;
    set(&mut admin, Q, PRODUCE_RATE, Some(100_000.0)).await;
    let frame = |tenant: &Tenant| tenant.produce_frame(20_000, 1);
    let read = async |tenant: &mut Tenant| (20_000, tenant.produced().await.1);
    let acknowledged = saturate(&admin, &clock, 60, frame, read).await;
    let written = log_end(&mut admin).await as usize * 20_000;
    for bytes in [acknowledged, written] {
        assert!((5_500_000..=6_600_000).contains(&bytes), "{bytes} bytes in 60 s");
    }
    let mut other = Tenant::connect(admin.broker.address, "other").await;
    for _ in 0..3 {
        assert_eq!(other.produce(500_000).await, 0);
    }
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_that_ignore_the_throttle_time_get_their_shared_quota() {
    let (mut admin, clock) = start(&[]).await;
    admin.produce("t", 0, batch(&[&[0; 20_000]])).await;
    set(&mut admin, Q, FETCH_RATE, Some(100_000.0)).await;
    let request = encoded(&fetch::request("t", vec![fetch::fetch_partition(0, 0)]), 12);
    let frame = |tenant: &Tenant| framed(&tenant.frame(FETCH, 12, &request));
    let read = async |tenant: &mut Tenant| {
        let response: FetchResponse = decoded(12, &tenant.response(FETCH, 12).await);
        assert_eq!(response.responses.is_empty(), response.throttle_time_ms > 0);
        (record_bytes(&response), response.throttle_time_ms)
    };
    let bytes = saturate(&admin, &clock, 60, frame, read).await;
    assert!((5_500_000..=6_600_000).contains(&bytes), "{bytes} bytes in 60 s");
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_within_its_quota_is_never_throttled() {
    let (mut admin, clock) = start(&[]).await;
    set(&mut admin, Q, PRODUCE_RATE, Some(1_000.0)).await;
    let mut tenant = Tenant::connect(admin.broker.address, "q").await;
    for (bytes, pause_ms) in [(10_000, 10_000), (1_000, 1_000), (5_000, 5_000)] {
        for _ in 0..12 {
            assert_eq!(tenant.produce(bytes).await, 0);
            clock.advance_ms(pause_ms);
        }
    }
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_were_read_ahead_wait_until_the_time_has_passed_or_the_quota_is_removed() {
    let (mut admin, clock) = start(&[]).await;
    set(&mut admin, Q, PRODUCE_RATE, Some(100.0)).await;
    let mut tenant = Tenant::connect(admin.broker.address, "q").await;
    let frames = [1_230, 200, 200, 200].map(|bytes| tenant.produce_frame(bytes, -1));
    tenant.peer.send(&frames.concat()).await;
    assert_eq!(tenant.produced().await, (0, 2_300));
    clock.advance_ms(2_299);
    assert_eq!(log_end(&mut admin).await, 1);
    clock.advance_ms(1);
    assert_eq!(tenant.produced().await, (1, 4_300));
    assert_eq!(log_end(&mut admin).await, 2);

    set(&mut admin, Q, PRODUCE_RATE, None).await;
    assert_eq!([tenant.produced().await, tenant.produced().await], [(2, 0), (3, 0)]);
    set(&mut admin, Q, PRODUCE_RATE, Some(100.0)).await;
    assert_eq!(tenant.produce(1_000).await, 0, "the debt went with the old quota");
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raising_a_quota_shortens_the_pause_of_a_producer_without_acks() {
    let (mut admin, clock) = start(&[]).await;
    set(&mut admin, Q, PRODUCE_RATE, Some(100.0)).await;
    let mut tenant = Tenant::connect(admin.broker.address, "q").await;
    tenant.peer.send(&tenant.produce_frame(13_300, 0)).await;
    tenant.peer.send(&tenant.produce_frame(200, 1)).await;
    wait_for_timer(&clock, 123_000).await;
    set(&mut admin, Q, PRODUCE_RATE, Some(10_000.0)).await;
    wait_for_timer(&clock, 1_230).await;
    clock.advance_ms(1_230);
    assert_eq!(tenant.produced().await.0, 1);
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_window_settings_size_the_burst() {
    let (mut admin, _) =
        start(&[("quota.window.num", "3"), ("quota.window.size.seconds", "2")]).await;
    set(&mut admin, Q, PRODUCE_RATE, Some(1_000.0)).await;
    let mut tenant = Tenant::connect(admin.broker.address, "q").await;
    assert_eq!(tenant.produce(5_000).await, 1_000);
    // Shutdown does not wait for the pause.
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_fetch_is_empty_and_its_session_loses_no_records() {
    let (mut admin, clock) = start(&[]).await;
    for _ in 0..4 {
        admin.produce("t", 0, batch(&[&[0; 12_000]])).await;
    }
    set(&mut admin, Q, FETCH_RATE, Some(1_000.0)).await;
    let mut tenant = Tenant::connect(admin.broker.address, "q").await;
    let from = |offset| fetch::request("t", vec![fetch::fetch_partition(0, offset)]);
    let first: FetchResponse = tenant.call(FETCH, 12, &from(0).with_session_epoch(0)).await;
    assert_eq!((record_bytes(&first) / 12_000, first.throttle_time_ms), (1, 0), "only one batch");

    let next = |request: FetchRequest, epoch| {
        request.with_session_id(first.session_id).with_session_epoch(epoch)
    };
    let refused: FetchResponse = tenant.call(FETCH, 12, &next(from(1), 1)).await;
    assert_eq!((refused.error_code, refused.session_id), (0, first.session_id));
    assert!(refused.responses.is_empty() && refused.throttle_time_ms > 0);

    clock.advance_ms(refused.throttle_time_ms.into());
    let unchanged = next(from(1).with_topics(Vec::new()), 2);
    let served: FetchResponse = tenant.call(FETCH, 12, &unchanged).await;
    let records = served.responses[0].partitions[0].records.as_ref().unwrap();
    assert_eq!(records[..8], 1_i64.to_be_bytes(), "the base offset");
    admin.broker.stop().await;
}
