//! The metrics of quotas, and the memory of their counters.

use super::*;
use crate::operator::{metrics, value};

const POOL_BYTES: &str = "highwater_memory_pool_used_bytes{pool=\"quotas\"}";

#[tokio::test(flavor = "multi_thread")]
async fn usage_and_throttling_are_exported_until_the_tenant_has_been_idle_for_an_hour() {
    let (mut admin, clock) = start(&[]).await;
    set(&mut admin, &[("client-id", None)], PRODUCE_RATE, Some(100.0)).await;
    let mut tenant = Tenant::connect(admin.broker.address, "a\"\nb").await;
    assert_eq!(tenant.produce(1_250).await, 2_500);
    let labels = r#"{quota="producer_byte_rate",user="",client_id="a\"\nb",address=""}"#;
    let scrape = metrics(&admin.broker).await;
    for (series, expected) in [
        (format!("highwater_quota_tenant_limit{labels}"), 100.0),
        (format!("highwater_quota_tenant_usage_total{labels}"), 1_250.0),
        (format!("highwater_quota_tenant_throttle_seconds_total{labels}"), 2.5),
        (format!("highwater_quota_throttled_total{{quota=\"{PRODUCE_RATE}\"}}"), 1.0),
        (format!("highwater_quota_throttle_seconds_total{{quota=\"{PRODUCE_RATE}\"}}"), 2.5),
        ("highwater_quota_counters".to_owned(), 1.0),
    ] {
        assert_eq!(value(&scrape, &series), Some(expected), "{series}");
    }
    clock.advance_ms(3_700_000);
    let scrape = metrics(&admin.broker).await;
    assert_eq!(
        [POOL_BYTES, "highwater_quota_counters"].map(|name| value(&scrape, name)),
        [Some(0.0); 2]
    );
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_beyond_the_memory_for_counters_share_one_until_others_have_repaid() {
    let (mut admin, clock) = start(&[("highwater.memory.bytes", "16MiB")]).await;
    set(&mut admin, &[("client-id", None)], PRODUCE_RATE, Some(4_000.0)).await;
    let produce = async |number: usize| {
        let client_id = format!("{number:030000}");
        Tenant::connect(admin.broker.address, &client_id).await.produce(31_000).await
    };
    let mut throttled = 0;
    for number in 0..60 {
        throttled += usize::from(produce(number).await > 0);
    }
    // The pool of 1 MiB holds 34 of these counters, and one more request fits the shared bucket.
    assert_eq!(throttled, 25);
    let scrape = metrics(&admin.broker).await;
    assert!(value(&scrape, POOL_BYTES).unwrap() <= f64::from(1 << 20));
    assert!(value(&scrape, "highwater_quota_counter_overflows_total").unwrap() > 0.0);

    clock.advance_ms(10_000);
    assert_eq!(produce(60).await, 0);
    assert_eq!(value(&metrics(&admin.broker).await, "highwater_quota_counters"), Some(2.0));
    admin.broker.stop().await;
}
