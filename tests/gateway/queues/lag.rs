//! Every place that shows the lag of a group has the same total, or marks it as partial.

use std::time::{Duration, Instant};

use highwater::testing::TestBroker;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use serde_json::{Value, json};

use super::{Api, cli, start};
use crate::client::{Client, base64};

/// The topic `wide` has ten records in each of its three partitions.
fn start_with_records() -> (TestBroker, Api) {
    let settings =
        [("highwater.http.listen", "127.0.0.1:0"), ("group.initial.rebalance.delay.ms", "0")];
    let (broker, api) = start(crate::builder(&settings).topic("wide", 3));
    let records = (0..30).map(|number| json!({ "value": base64("x"), "partition": number % 3 }));
    api.0.produce("wide", records.collect()).ok();
    (broker, api)
}

/// The last word of the line of `g` in `group list`.
fn listed_lag(broker: &TestBroker) -> String {
    cli(broker, "group list").unwrap().split_whitespace().last().unwrap().to_owned()
}

fn metric(broker: &TestBroker, name: &str) -> f64 {
    let page = Client::new(broker.http_address().unwrap()).get("/metrics");
    let series = format!("{name}{{consumergroup=\"g\",topic=\"wide\"}} ");
    let value = page.text().lines().find_map(|line| line.strip_prefix(series.as_str()));
    value.unwrap_or_else(|| panic!("no series {series}")).parse().unwrap()
}

/// The lag of the consumer group `g` and its mark, in which all routes must agree.
#[track_caller]
fn lag_over_rest(api: &Api) -> Value {
    let cluster = api.0.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    let path = format!("/v3/clusters/{}/consumer-groups/g/lag-summary", cluster.as_str().unwrap());
    let summary = api.0.get(&path).ok();
    let total = json!([summary["total_lag"], summary["is_lag_partial"]]);
    for group in [api.get("groups").ok()["groups"][0].take(), api.get("groups/g").ok()] {
        assert_eq!(json!([group["lag"], group["is_lag_partial"]]), total);
    }
    total
}

#[test]
fn an_idle_queue_counts_an_added_partition_everywhere() {
    let (broker, api) = start_with_records();
    cli(&broker, "queue reset g --topic wide --to-latest --execute").unwrap();
    cli(&broker, "topic add-partitions wide --total 4").unwrap();
    api.0.produce("wide", json!(vec![json!({ "value": base64("x"), "partition": 3 }); 7])).ok();
    assert_eq!(api.get("~").ok()["lag"], 7);
    assert_eq!(listed_lag(&broker), "7");
    assert_eq!(metric(&broker, "highwater_share_lag_sum"), 7.0);
    assert_eq!(metric(&broker, "highwater_share_lag_partial"), 0.0);
    let received = api.receive(json!({ "topics": ["wide"], "timeout": 60_000 }));
    assert_eq!(received.as_array().unwrap().len(), 7);
}

#[test]
fn a_queue_that_starts_at_earliest_counts_its_untouched_partitions_everywhere() {
    let (broker, api) = start_with_records();
    api.configure(json!({ "share.auto.offset.reset": "earliest" }));
    let first = api.receive(json!({ "topics": ["wide"], "max_records": 1, "timeout": 60_000 }));
    api.acknowledge("accept", &first).ok();
    assert_eq!(api.get("~").ok()["lag"], 29);
    assert_eq!(listed_lag(&broker), "29");
    let listed: Value =
        serde_json::from_str(&cli(&broker, "queue list --output json").unwrap()).unwrap();
    assert_eq!(json!([listed[0]["lag"], listed[0]["lagPartial"]]), json!([29, false]));
    assert_eq!(metric(&broker, "highwater_share_lag_sum"), 29.0);
    assert_eq!(metric(&broker, "highwater_share_lag_partial"), 0.0);

    api.configure(json!({ "share.auto.offset.reset": "latest" }));
    assert_eq!(listed_lag(&broker), ">=9");
    assert_eq!(metric(&broker, "highwater_share_lag_partial"), 1.0);
}

#[test]
fn deleted_records_count_nowhere() {
    let (broker, api) = start_with_records();
    cli(&broker, "queue reset g --topic wide --to-earliest --execute").unwrap();
    cli(&broker, "topic trim wide --before 4 --execute").unwrap();
    assert_eq!(api.get("~").ok()["lag"], 18);
    assert_eq!(listed_lag(&broker), "18");
    assert_eq!(metric(&broker, "highwater_share_lag_sum"), 18.0);
}

#[test]
fn a_consumer_lag_is_partial_everywhere_until_every_partition_has_an_offset() {
    let (broker, api) = start_with_records();
    cli(&broker, "group reset-offsets g --topic wide:0 --to-offset 4 --execute").unwrap();
    assert_eq!(lag_over_rest(&api), json!([6, true]));
    assert_eq!(listed_lag(&broker), ">=6");
    assert_eq!(metric(&broker, "highwater_consumergroup_lag_partial"), 1.0);

    cli(&broker, "group reset-offsets g --topic wide --to-offset 4 --execute").unwrap();
    assert_eq!(lag_over_rest(&api), json!([18, null]));
    assert_eq!(listed_lag(&broker), "18");
    assert_eq!(metric(&broker, "highwater_consumergroup_lag_partial"), 0.0);
}

#[test]
fn an_assigned_topic_without_any_offset_makes_the_lag_partial() {
    let (broker, api) = start_with_records();
    api.produce("t", &["a"]);
    cli(&broker, "group reset-offsets g --topic t --to-earliest --execute").unwrap();
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", broker.bootstrap_servers())
        .set("group.id", "g")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    consumer.subscribe(&["t", "wide"]).unwrap();
    consumer.iter().next().unwrap().unwrap();
    assert_eq!(lag_over_rest(&api), json!([1, true]));
    assert_eq!(listed_lag(&broker), ">=1");
}

#[test]
fn a_fetch_without_records_shows_the_start_offset_that_it_has_chosen() {
    let (broker, api) = start(crate::builder(&[]));
    api.produce("t", &["before"]);
    let deadline = Instant::now() + Duration::from_secs(30);
    while api.get("~").json()["partitions"][0]["start_offset"] != 1 {
        assert_eq!(api.receive(json!({})), json!([]));
        assert!(Instant::now() < deadline);
    }
    let described = cli(&broker, "queue describe g").unwrap();
    let row: Vec<_> = described.lines().last().unwrap().split_whitespace().take(5).collect();
    assert_eq!(row, ["t", "0", "1", "1", "0"]);
}
