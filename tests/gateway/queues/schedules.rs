//! Creating, listing and cancelling schedules.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater::testing::{TestBroker, Topic};
use serde_json::{Value, json};

use super::{Api, cli, start, values};
use crate::client::{base64, column};

const HOUR: Duration = Duration::from_secs(3600);

/// The schedule topic `s` has three partitions and the target `t`.
pub(super) fn schedule_topic() -> Topic {
    let topic = Topic::new("s", 3).set("highwater.delivery.mode", "schedule");
    topic.set("highwater.delivery.target.topic", "t")
}

fn start_with_schedules(settings: &[(&str, &str)]) -> (TestBroker, Api) {
    start(crate::builder(settings).topic("u", 2).topic_with(schedule_topic()))
}

impl Api {
    #[track_caller]
    fn schedule(&self, schedules: Value) -> Value {
        let mut created =
            self.post("schedules/s", json!({ "format": "text", "schedules": schedules })).ok();
        assert_eq!(created["failed"], 0);
        created["results"].take()
    }

    /// All pages.
    fn schedules(&self, query: &str) -> Value {
        let mut all = Vec::new();
        let mut cursor = String::new();
        loop {
            let page = self.get(&format!("schedules/s?{query}{cursor}")).ok();
            all.extend_from_slice(page["schedules"].as_array().unwrap());
            let Some(next) = page["cursor"].as_str() else { return all.into() };
            cursor = format!("&cursor={next}");
        }
    }
}

fn place(created: &Value) -> String {
    format!("schedules/s/partitions/{}/offsets/{}", created["partition"], created["offset"])
}

#[test]
fn a_record_fires_when_it_is_due_also_after_a_crash() {
    let (broker, api) = start_with_schedules(&[]);
    let header = json!({ "key": "h", "value": "v" });
    let created = api.schedule(json!([
        { "after": "PT2H", "id": "a/b", "key": "k", "value": "later", "headers": [header] },
        { "after": 3_600_000, "value": "sooner", "target": "u", "target_partition": 1 },
        { "at": "2001-09-09T01:46:40Z", "expires_at": 1_000_000_000_001_u64, "value": "stale" },
    ]));
    assert_eq!(created[2]["due_at"], 1_000_000_000_000_u64);
    let pending = api.get("schedules/s/ids/a%2Fb").ok();
    assert_eq!(pending["due_at"], pending["timestamp"].as_i64().unwrap() + 7_200_000);
    assert_eq!(pending["due_at"], created[0]["due_at"]);
    assert_eq!([&pending["state"], &pending["target"]], ["pending", "t"]);
    assert_eq!(column(&pending["headers"], "key"), json!(["h"]));
    api.wait_for(&place(&created[2]), |body| body["state"] == "expired");
    let topic = json!({ "topic": "s", "target": "t", "partitions": 3, "pending": 2 });
    api.wait_for("schedules", |body| body["topics"] == json!([topic]));

    broker.crash().unwrap();
    broker.restart().unwrap();
    broker.advance_clock(HOUR + HOUR / 2);
    let fired = api.wait_for(&place(&created[1]), |body| body["state"] == "fired");
    assert_eq!(fired["fired_to"], json!({ "topic": "u", "partition": 1, "offset": 0 }));
    assert_eq!(values(&api.schedules("")), json!(["later"]));
    assert_eq!(api.0.read("t", "timeout=0").ok(), json!([]));
    broker.advance_clock(HOUR);
    assert_eq!(column(&api.0.read("t", "timeout=60000").ok(), "value"), json!([base64("later")]));
    api.wait_for("schedules/s/ids/a%2Fb", |body| body["state"] == "fired");
    assert_eq!(values(&api.schedules("state=all&limit=1")), json!(["stale", "sooner", "later"]));
}

#[test]
fn a_replaced_or_cancelled_record_never_fires() {
    let (broker, api) = start_with_schedules(&[]);
    let one = |id: &str, value: &str| {
        api.schedule(json!([{ "after": "PT1H", "id": id, "key": value, "value": value }]))[0].take()
    };
    let [old, _, by_id, by_place, _] =
        [("a", "old"), ("a", "new"), ("b", "1"), ("c", "2"), ("d", "3")]
            .map(|pair| one(pair.0, pair.1));
    assert_eq!(api.get(&place(&old)).ok()["state"], "replaced");
    assert_eq!(api.get("schedules/s/ids/a").ok()["value"]["data"], "new");
    let cancelled = api.delete("schedules/s/ids/b").ok();
    assert_eq!(
        (&cancelled["state"], &cancelled["offset"]),
        (&json!("cancelled"), &by_id["offset"])
    );
    assert_eq!(api.get("schedules/s/ids/b").ok(), cancelled);
    api.delete(&place(&by_place)).ok();
    cli(&broker, "schedule cancel s --id d").unwrap();
    for path in [&place(&old), "schedules/s/ids/c", "schedules/s/ids/d"] {
        assert_eq!(api.delete(path).error(), (409, 40920), "{path}");
    }
    broker.advance_clock(2 * HOUR);
    assert_eq!(column(&api.0.read("t", "timeout=60000").ok(), "value"), json!([base64("new")]));
}

#[test]
fn an_id_that_kafka_producers_have_put_in_several_partitions_is_cancelled_in_all() {
    let (_broker, api) = start_with_schedules(&[]);
    let headers = [("x-schedule-id", "a"), ("x-deliver-after", "P1D")]
        .map(|(key, value)| json!({ "key": key, "value": base64(value) }));
    let record = |partition| json!({ "partition": partition, "value": "", "headers": headers });
    api.0.produce("s", json!([record(0), record(2)])).ok();
    api.delete("schedules/s/ids/a").ok();
    assert_eq!(column(&api.schedules("state=all"), "state"), json!(["cancelled", "cancelled"]));
}

#[test]
fn pages_are_complete_and_in_order_when_the_records_do_not_fit_in_memory() {
    let (_broker, api) = start_with_schedules(&[("highwater.memory.bytes", "32MiB")]);
    // About 3 MiB of state in each partition, of which a request may keep 1 MiB.
    let padding = "x".repeat(4000);
    let mut pending = BTreeMap::new();
    let base =
        api.schedule(json!([{ "after": "P1D", "id": "0", "value": "" }]))[0]["due_at"].take();
    api.delete("schedules/s/ids/0").ok();
    for chunk in (0..1200_i64).collect::<Vec<_>>().chunks(100) {
        let schedules = chunk.iter().map(|number| {
            let id = number % 1000;
            let at = base.as_i64().unwrap() + number * 7919 % 1201;
            pending.insert(id, (at, number.to_string()));
            json!({ "at": at, "id": format!("{id}{padding}"), "value": number.to_string() })
        });
        api.schedule(schedules.collect());
    }
    let by_due_time: BTreeMap<_, _> = pending.into_values().collect();
    assert_eq!(values(&api.schedules("limit=1000")), Value::from_iter(by_due_time.into_values()));
}

#[test]
fn bad_requests_name_their_cause_and_write_nothing() {
    let (_broker, api) = start_with_schedules(&[]);
    let reserved = json!([{ "key": "x-deliver-topic", "value": "u" }]);
    for (schedule, cause) in [
        (json!({ "value": 1 }), "schedule 1: give either at or after"),
        (json!({ "at": 1, "after": 1 }), "either at or after"),
        (json!({ "at": "tomorrow" }), "RFC 3339"),
        (json!({ "after": "P1M" }), "ISO 8601"),
        (json!({ "after": -1 }), "milliseconds"),
        (json!({ "after": 1, "id": "a" }), "cancellation"),
        (json!({ "after": 1, "headers": reserved }), "reserved"),
        (json!({ "after": 1, "target": "missing" }), "missing"),
        (json!({ "after": "P31D" }), "max.delay.ms"),
    ] {
        let schedules = json!([{ "after": "P1D", "value": 0 }, schedule]);
        let reply = api.post("schedules/s", json!({ "schedules": schedules }));
        assert!(reply.status == 422 && reply.text().contains(cause), "{cause}: {reply:?}");
    }
    assert_eq!(api.schedules("state=all"), json!([]));
    let valid = json!({ "schedules": [{ "after": 1, "value": 1 }] });
    assert_eq!(api.post("schedules/t", valid.clone()).status, 409);
    assert_eq!(api.post("schedules/missing", valid).error(), (404, 40401));
    assert_eq!(api.get("schedules/s?cursor=x").status, 400);
    assert_eq!(api.get("schedules/s/partitions/3/offsets/0").error(), (404, 40402));
    for path in ["ids/a", "partitions/0/offsets/5", "partitions/0/offsets/-1"] {
        assert_eq!(api.delete(&format!("schedules/s/{path}")).error(), (404, 40420), "{path}");
    }
}

fn orders(value: &str) -> Value {
    let one = |id| json!({ "after": "PT1H", "id": format!("order-{id}"), "value": value });
    (0..20).map(one).collect()
}

#[test]
fn partitions_are_added_only_while_no_id_is_pending() {
    let (broker, api) = start_with_schedules(&[]);
    api.schedule(json!([{ "after": "PT1H", "value": "without an id" }]));
    cli(&broker, "topic add-partitions s --total 4").unwrap();
    api.schedule(orders("old"));
    let partitions = column(&api.schedules(""), "partition");
    assert!(partitions.as_array().unwrap().contains(&json!(3)), "ids use the added partitions");
    let error = cli(&broker, "topic add-partitions s --total 5").unwrap_err();
    assert!(error.contains("pending records with an x-schedule-id"), "{error}");
    let error = cli(&broker, "topic add-partitions s --total 3").unwrap_err();
    assert!(error.contains("would not be an increase"), "{error}");
    broker.advance_clock(2 * HOUR);
    // The scheduler reports its progress after it has fired the records.
    let deadline = Instant::now() + Duration::from_secs(60);
    while let Err(error) = cli(&broker, "topic add-partitions s --total 5") {
        assert!(Instant::now() < deadline, "{error}");
    }
}

#[test]
fn ids_count_as_pending_while_the_mode_is_off() {
    let (broker, api) = start_with_schedules(&[]);
    api.schedule(orders("old"));
    cli(&broker, "topic alter s --unset highwater.delivery.mode").unwrap();
    let error = cli(&broker, "topic add-partitions s --total 7").unwrap_err();
    assert!(error.contains("unset highwater.delivery.was.schedule"), "{error}");
    cli(&broker, "topic alter s --set highwater.delivery.mode=schedule").unwrap();
    api.schedule(orders("new"));
    assert_eq!(values(&api.schedules("")), json!(vec!["new"; 20]));

    cli(&broker, "topic alter s --unset highwater.delivery.mode").unwrap();
    cli(&broker, "topic alter s --unset highwater.delivery.was.schedule").unwrap();
    cli(&broker, "topic add-partitions s --total 7").unwrap();
}

#[test]
fn the_produce_command_replaces_an_id_without_a_key() {
    let (broker, api) = start_with_schedules(&[]);
    cli(&broker, "topic add-partitions s --total 7").unwrap();
    api.schedule(orders("old"));
    for id in 0..20 {
        let words = format!(
            "produce s -H x-deliver-after=1h -H x-schedule-id=order-{id} --broker {}",
            broker.bootstrap_servers()
        );
        crate::process::run_command(&words.split(' ').collect::<Vec<_>>(), "new\n");
    }
    assert_eq!(values(&api.schedules("")), json!(vec!["new"; 20]));
}
