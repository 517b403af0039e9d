//! Receiving and acknowledging.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use super::{Api, LOCK, LOCK_NOT_HELD, cli, start, start_queue, values};
use crate::client::{base64, column};

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

#[test]
fn each_verdict_has_its_effect() {
    let (broker, api) = start_queue(&["a", "b", "c", "d"]);
    let before = now_ms();
    let records = api.receive(json!({}));
    assert_eq!(values(&records), json!(["a", "b", "c", "d"]));
    assert_eq!(column(&records, "delivery_count"), json!([1, 1, 1, 1]));
    let expiry = records[0]["lock_expires_at"].as_i64().unwrap();
    assert!((before + 29_990..=now_ms() + 30_010).contains(&expiry));
    assert_eq!(api.receive(json!({})), json!([]));

    broker.advance_clock(LOCK / 2);
    let [a, b, c, d] = [0, 1, 2, 3].map(|index| [&records[index]["receipt"]]);
    let all = json!({ "accept": a, "release": b, "reject": c, "renew": d });
    let acknowledged = api.post("~/acknowledge", all).ok();
    assert_eq!(acknowledged["failed"], 0);
    assert!(acknowledged["results"][3]["lock_expires_at"].as_i64().unwrap() >= expiry + 14_990);
    let again = api.receive(json!({}));
    assert_eq!((values(&again), &again[0]["delivery_count"]), (json!(["b"]), &json!(2)));

    broker.advance_clock(LOCK * 2 / 3);
    assert_eq!(api.receive(json!({})), json!([]));
    api.post("~/acknowledge", json!({ "accept": [d[0], again[0]["receipt"]] })).ok();
    assert_eq!(api.get("~").ok()["lag"], 0);
}

#[test]
fn a_receipt_counts_once_and_only_for_its_own_delivery() {
    let (broker, api) = start_queue(&["a", "b"]);
    let first = api.receive(json!({ "max_records": 1 }));
    broker.advance_clock(LOCK / 2);
    // This lock keeps the member, so the next delivery of `a` goes to the same one.
    let other = api.receive(json!({}));
    broker.advance_clock(LOCK * 2 / 3);
    let second = api.receive(json!({}));
    assert_eq!((values(&second), &second[0]["delivery_count"]), (json!(["a"]), &json!(2)));
    for verdict in ["accept", "release", "reject", "renew"] {
        assert_eq!(api.acknowledge(verdict, &first).error(), LOCK_NOT_HELD, "{verdict}");
    }
    let elsewhere = json!({ "accept": [second[0]["receipt"]] });
    assert_eq!(api.post("queues/other/acknowledge", elsewhere).error(), LOCK_NOT_HELD);

    let mixed = api.acknowledge("accept", &json!([first[0], second[0], other[0], other[0]])).ok();
    let codes = column(&column(&mixed["results"], "error"), "error_code");
    assert_eq!((codes, &mixed["failed"]), (json!([40910, null, null, null]), &json!(1)));
    assert_eq!(api.acknowledge("accept", &second).ok()["failed"], 0);
    assert_eq!(api.acknowledge("accept", &first).error(), LOCK_NOT_HELD);
    assert_eq!(api.acknowledge("reject", &second).error(), LOCK_NOT_HELD);
    assert_eq!(api.get("~").ok()["lag"], 0);
}

#[test]
fn only_an_acceptance_can_be_repeated_after_its_receiver_has_left() {
    let (_broker, api) = start_queue(&["accepted", "held"]);
    let accepted = api.receive(json!({ "max_records": 1 }));
    let held = api.receive(json!({}));
    api.acknowledge("accept", &accepted).ok();
    assert_eq!(api.delete("~/receivers").status, 204);
    assert_eq!(api.acknowledge("accept", &accepted).ok()["failed"], 0);
    assert_eq!(api.acknowledge("release", &accepted).error(), LOCK_NOT_HELD);
    assert_eq!(api.acknowledge("accept", &held).error(), LOCK_NOT_HELD);

    let again = api.receive(json!({}));
    assert_eq!(values(&again), json!(["held"]));
    assert_eq!(api.acknowledge("accept", &held).error(), LOCK_NOT_HELD);
    api.acknowledge("accept", &again).ok();
    assert_eq!(api.acknowledge("accept", &held).error(), LOCK_NOT_HELD);
}

#[test]
fn a_long_poll_ends_with_a_record_and_delays_no_acknowledgement() {
    let (broker, api) = start_queue(&["a"]);
    let held = api.receive(json!({}));
    thread::scope(|scope| {
        let poll = || scope.spawn(|| api.receive(json!({ "timeout": 60_000 })));
        let waiting = poll();
        api.0.wait_for_long_polls(1);
        api.acknowledge("accept", &held).ok();
        api.produce("t", &["b"]);
        assert_eq!(values(&waiting.join().unwrap()), json!(["b"]));
        let waiting = poll();
        api.0.wait_for_long_polls(1);
        broker.stop().unwrap();
        assert_eq!(waiting.join().unwrap(), json!([]));
    });
}

#[test]
fn long_polls_receive_from_partitions_that_are_added_while_they_wait() {
    let (broker, api) = start_queue(&["a"]);
    api.acknowledge("accept", &api.receive(json!({}))).ok();
    for partition in 1..3 {
        thread::scope(|scope| {
            let options = json!({ "timeout": 60_000, "max_records": 1 });
            let api = &api;
            let polls = [options.clone(), options].map(|o| scope.spawn(move || api.receive(o)));
            api.0.wait_for_long_polls(2);
            cli(&broker, &format!("topic add-partitions t --total {}", partition + 1)).unwrap();
            let record = json!({ "value": base64("b"), "partition": partition });
            api.0.produce("t", json!([record, record])).ok();
            for poll in polls {
                let received = poll.join().unwrap();
                assert_eq!(values(&received), json!(["b"]));
                api.acknowledge("accept", &received).ok();
            }
        });
    }
}

#[test]
fn concurrent_workers_get_each_record_once() {
    let (_broker, api) = start(crate::builder(&[]).topic("wide", 5));
    api.configure(json!({ "share.auto.offset.reset": "earliest" }));
    let names: Vec<_> = (0..300).map(|number| format!("job-{number}")).collect();
    api.produce("wide", &names.iter().map(String::as_str).collect::<Vec<_>>());
    let work = |receiver: Option<&str>| {
        let mut done = Vec::new();
        loop {
            let options = json!({ "topics": ["wide"], "max_records": 7, "receiver": receiver });
            let records = api.receive(options);
            if records == json!([]) {
                return done;
            }
            assert_eq!(api.acknowledge("accept", &records).ok()["failed"], 0);
            done.extend(serde_json::from_value::<Vec<String>>(values(&records)).unwrap());
        }
    };
    let done: Vec<_> = thread::scope(|scope| {
        let workers = [None, None, None, Some("x")].map(|name| scope.spawn(move || work(name)));
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    assert_eq!(done.len(), names.len());
    assert_eq!(BTreeSet::from_iter(done), BTreeSet::from_iter(names));
}

#[test]
fn a_native_share_consumer_shares_the_queue() {
    let (broker, api) = start_queue(&["a", "b", "c"]);
    let held = api.receive(json!({ "max_records": 1 }));
    assert_eq!(cli(&broker, "queue receive g --topic t --max 1").unwrap(), "b\n");
    assert!(cli(&broker, "queue describe g --members").unwrap().contains("highwater-gateway"));
    api.acknowledge("release", &held).ok();
    assert_eq!(cli(&broker, "queue receive g --topic t --max 1").unwrap(), "a\n");
    assert_eq!(values(&api.receive(json!({}))), json!(["c"]));
}

#[test]
fn an_acknowledged_record_is_never_delivered_again_after_a_restart() {
    for crashes in [false, true] {
        let (broker, api) = start_queue(&["a", "b", "c", "d"]);
        let records = api.receive(json!({}));
        api.acknowledge("accept", &json!([records[0], records[3]])).ok();
        api.acknowledge("reject", &json!([records[2]])).ok();
        let old_member = api.get("~").ok()["members"][0]["member_id"].take();
        if crashes {
            broker.crash().unwrap();
        }
        broker.restart().unwrap();
        assert_eq!(api.acknowledge("accept", &json!([records[1]])).error(), LOCK_NOT_HELD);
        let again = api.receive(json!({}));
        assert_eq!(values(&again), json!(["b"]));
        assert_eq!(again[0]["delivery_count"], 1, "the interrupted delivery does not count");
        let members = api.get("~").ok()["members"].take();
        assert!(members.as_array().unwrap().len() == 1 && members[0]["member_id"] != old_member);
    }
}

#[test]
fn a_restart_starts_a_back_off_again() {
    let (broker, api) = start_queue(&["a"]);
    api.configure(json!({
        "highwater.share.redelivery.backoff.ms": "3600000",
        "highwater.share.redelivery.backoff.max.ms": "3600000",
    }));
    api.acknowledge("release", &api.receive(json!({}))).ok();
    api.produce("t", &["b"]);
    broker.restart().unwrap();
    let later = api.receive(json!({ "timeout": 20_000 }));
    assert_eq!(values(&later), json!(["b"]));
    api.acknowledge("accept", &later).ok();
    broker.advance_clock(Duration::from_secs(3_600));
    let again = api.receive(json!({ "receiver": "new", "timeout": 20_000 }));
    assert_eq!((values(&again), &again[0]["delivery_count"]), (json!(["a"]), &json!(2)));
}

#[test]
fn a_receiver_stays_while_it_holds_a_lock_and_then_expires() {
    let (broker, api) = start_queue(&["a"]);
    let held = api.receive(json!({}));
    for _ in 0..3 {
        broker.advance_clock(Duration::from_secs(20));
        api.acknowledge("renew", &held).ok();
    }
    api.wait_for("~", |queue| queue["member_count"] == 1);
    api.acknowledge("accept", &held).ok();
    broker.advance_clock(Duration::from_secs(16));
    api.wait_for("~", |queue| queue["member_count"] == 0 && queue["state"] == "Empty");
}

#[test]
fn at_the_limit_only_an_idle_receiver_is_replaced() {
    let (_broker, api) = start(crate::builder(&[("highwater.gateway.queue.receivers.max", "2")]));
    api.configure(json!({ "share.auto.offset.reset": "earliest", super::BACKOFF: "0" }));
    api.produce("t", &["a", "b", "c"]);
    let one = |name: &str| json!({ "topics": ["t"], "receiver": name, "max_records": 1 });
    let [first, second] = ["x", "y"].map(|name| api.receive(one(name)));
    assert_eq!(api.post("~/receive", one("z")).error(), (429, 42910));
    api.acknowledge("accept", &first).ok();
    let third = api.receive(one("z"));
    assert_eq!(values(&third), json!(["c"]));

    assert_eq!(api.delete("~/receivers?receiver=y").status, 204);
    assert_eq!(api.acknowledge("accept", &second).error(), LOCK_NOT_HELD);
    assert_eq!(values(&api.receive(json!({}))), json!(["b"]));
    api.acknowledge("accept", &third).ok();
}

#[test]
fn a_receiver_follows_new_partitions_and_a_topic_that_is_created_again() {
    let (broker, api) = start_queue(&["a"]);
    api.receive(json!({}));
    let cluster = api.0.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    let topic = format!("/v3/clusters/{}/topics/t", cluster.as_str().unwrap());
    let grow = json!({ "partitions_count": 2 }).to_string();
    api.0.with("content-type", "application/json").send("PATCH", &topic, grow.into()).unwrap().ok();
    api.0.produce("t", json!([{ "partition": 1, "value": base64("b") }])).ok();
    assert_eq!(values(&api.receive(json!({}))), json!(["b"]));

    assert_eq!(api.0.send("DELETE", &topic, "".into()).unwrap().status, 204);
    assert_eq!(api.post("~/receive", json!({ "topics": ["t"] })).error(), (404, 40401));
    cli(&broker, "topic create t").unwrap();
    api.produce("t", &["c"]);
    assert_eq!(values(&api.receive(json!({}))), json!(["c"]));
    assert_eq!(api.receive(json!({})), json!([]));
}

#[test]
fn awkward_records_are_delivered() {
    let (_broker, api) = start_queue(&[]);
    let header = json!({ "key": "h", "value": null });
    let large = base64(vec![b'x'; 300_000]);
    let records =
        json!([{ "headers": [header] }, { "value": base64([0xff, 0]) }, { "value": large }]);
    api.0.produce("t", records).ok();
    let records = api.receive(json!({ "max_bytes": 1 }));
    assert_eq!((&records[0]["value"], &records[0]["headers"]), (&Value::Null, &json!([header])));
    assert_eq!(records[1]["value"], json!({ "encoding": "base64", "data": "/wA=", "size": 2 }));
    assert_eq!(records[2]["value"]["size"], 300_000);
}

#[test]
fn records_that_do_not_fit_into_a_response_lose_no_delivery_attempt() {
    let builder = crate::builder(&[("highwater.memory.bytes", "32MiB")]);
    let (broker, api) = start(builder);
    cli(&broker, "topic alter t --set compression.type=zstd").unwrap();
    let configs =
        json!({ "share.auto.offset.reset": "earliest", "share.delivery.count.limit": "2" });
    api.configure(configs);
    let count = 80;
    for _ in 0..count {
        api.0.produce("t", json!([{ "value": base64(vec![b'x'; 100_000]) }])).ok();
    }
    let mut offsets = Vec::new();
    while offsets.len() < count {
        let records = api.receive(json!({ "timeout": 20_000 }));
        let received = records.as_array().unwrap();
        assert!((1..count).contains(&received.len()), "{} after {offsets:?}", received.len());
        assert!(received.iter().all(|record| record["delivery_count"] == 1));
        offsets.extend(received.iter().map(|record| record["offset"].as_u64().unwrap()));
        api.acknowledge("accept", &records).ok();
    }
    assert_eq!(offsets, Vec::from_iter(0..count as u64));
}

#[test]
fn bad_requests_name_their_cause() {
    let (broker, api) = start_queue(&["a"]);
    cli(&broker, "group reset-offsets consumers --topic t --to-earliest --execute").unwrap();
    let check = |api: &Api, path: &str, body: Value, status: u16, cause: &str| {
        let reply = api.post(path, body);
        assert!(reply.status == status && reply.text().contains(cause), "{path}: {reply:?}");
    };
    let topics = json!({ "topics": ["t"] });
    check(&api, "~/receive", json!({ "topics": [] }), 422, "1 to 100 topics");
    check(&api, "~/receive", json!({ "topics": ["t", "missing"] }), 404, "missing");
    check(&api, "~/receive", json!({ "topics": ["t"], "receiver": "x".repeat(256) }), 422, "255");
    check(&api, "queues/%20/receive", topics.clone(), 422, "blank");
    check(&api, &format!("queues/{}/receive", "x".repeat(40_000)), topics.clone(), 422, "4096");
    check(&api, "queues/consumers/receive", topics, 409, "not a share group");
    check(&api, "~/acknowledge", json!({ "accept": ["nonsense"] }), 422, "not a receipt");
    check(&api, "~/acknowledge", json!({ "delete": [] }), 422, "delete");

    api.configure(json!({ "share.renew.acknowledge.enable": "false" }));
    let receipt = api.receive(json!({}))[0]["receipt"].take();
    check(&api, "~/acknowledge", json!({ "accept": vec![&receipt; 1001] }), 422, "at most 1000");
    check(&api, "~/acknowledge", json!({ "renew": [receipt] }), 422, "not enabled");
}

#[test]
fn a_release_can_have_a_delay_of_its_own() {
    let (broker, api) = start_queue(&["a", "b"]);
    let records = api.receive(json!({}));
    let [a, b] = [0, 1].map(|index| [&records[index]["receipt"]]);
    for invalid in [
        json!({ "accept": a, "delay_ms": 1 }),
        json!({ "accept": a, "reason": "why" }),
        json!({ "release": a, "delay_ms": u64::MAX }),
        json!({ "release": a, "reason": "x".repeat(1_025) }),
    ] {
        assert_eq!(api.post("~/acknowledge", invalid).error(), (422, 422));
    }
    api.post("~/acknowledge", json!({ "release": a, "delay_ms": 3_600_000 })).ok();
    api.post("~/acknowledge", json!({ "release": b })).ok();
    let again = api.receive(json!({}));
    assert_eq!(values(&again), json!(["b"]));
    api.acknowledge("accept", &again).ok();
    broker.advance_clock(Duration::from_secs(3_000));
    assert_eq!(api.receive(json!({})), json!([]));
    broker.advance_clock(Duration::from_secs(600));
    assert_eq!(values(&api.receive(json!({}))), json!(["a"]));
}

#[test]
fn a_queue_that_its_delayed_records_have_stopped_is_named() {
    let (broker, api) = start_queue(&["job"; 17_000]);
    let warnings = || api.0.get("/api/v1/overview").ok()["health"]["warnings"].take();
    loop {
        let receipts = column(&api.receive(json!({ "max_records": 500 })), "receipt");
        let receipts = receipts.as_array().unwrap();
        if receipts.is_empty() {
            break;
        }
        // Every other record is finished, so that each delayed one is a range.
        let accept = Vec::from_iter(receipts.iter().step_by(2));
        let release = Vec::from_iter(receipts.iter().skip(1).step_by(2));
        let verdicts = json!({ "accept": accept, "release": release, "delay_ms": 60_000 });
        api.post("~/acknowledge", verdicts).ok();
    }
    assert!(warnings()[0].as_str().unwrap().starts_with("queue g in t-0: 8192 separate ranges"));
    broker.advance_clock(Duration::from_secs(60));
    while warnings() != json!([]) {
        let records = api.receive(json!({ "max_records": 500 }));
        assert_ne!(records, json!([]));
        api.acknowledge("accept", &records).ok();
    }
}

#[test]
fn a_delay_goes_on_after_a_crash_and_does_not_close_the_window() {
    let (broker, api) = start_queue(&["late", "now"]);
    api.configure(json!({ "share.partition.max.record.locks": "100" }));
    let receive = || api.receive(json!({ "max_records": 1_000, "timeout": 20_000 }));
    let records = receive();
    let release = json!({ "release": [records[0]["receipt"]], "delay_ms": 3_600_000 });
    api.post("~/acknowledge", release).ok();
    api.acknowledge("accept", &json!([records[1]])).ok();
    for restarts in [false, true] {
        if restarts {
            broker.advance_clock(Duration::from_secs(3_000));
            broker.crash().unwrap();
            broker.restart().unwrap();
        }
        for _ in 0..3 {
            api.produce("t", &["next"; 60]);
            let next = receive();
            assert_eq!(values(&next), json!(vec!["next"; 60]));
            api.acknowledge("accept", &next).ok();
        }
    }
    broker.advance_clock(Duration::from_secs(600));
    let again = api.receive(json!({ "receiver": "new", "timeout": 20_000 }));
    assert_eq!(values(&again), json!(["late"]));
}

/// The partitions of a wide session are parked when they have no records, and later unloaded.
#[test]
fn a_record_in_an_idle_partition_of_many_is_delivered() {
    let (broker, api) = start(crate::builder(&[]).topic("wide", 40));
    let receive = |timeout| api.receive(json!({ "topics": ["wide"], "timeout": timeout }));
    assert_eq!(receive(0), json!([]));
    // Without a stored start offset, `latest` would skip the next record after an unload.
    for idle_steps in [0, 40] {
        for _ in 0..idle_steps {
            broker.advance_clock(Duration::from_secs(5));
            assert_eq!(receive(0), json!([]));
        }
        api.produce("wide", &["early"]);
        let early = receive(60_000);
        assert_eq!(values(&early), json!(["early"]));
        assert_eq!(receive(0), json!([]));
        thread::scope(|scope| {
            let poll = || {
                let waiting = scope.spawn(|| receive(60_000));
                api.0.wait_for_long_polls(1);
                waiting
            };
            let waiting = poll();
            api.acknowledge("release", &early).ok();
            let released = waiting.join().unwrap();
            assert_eq!(values(&released), json!(["early"]));
            api.acknowledge("accept", &released).ok();
            let waiting = poll();
            api.produce("wide", &["late"]);
            let late = waiting.join().unwrap();
            assert_eq!(values(&late), json!(["late"]));
            api.acknowledge("accept", &late).ok();
        });
    }
}

#[test]
fn a_group_on_more_partitions_than_fit_into_memory_gets_all_records_and_leaves_room() {
    let builder = crate::builder(&[("highwater.memory.bytes", "33554432")]);
    let (_broker, api) = start(builder.topic("wide", 1_500));
    api.configure(json!({ "share.auto.offset.reset": "earliest" }));
    let mut missing: BTreeSet<_> = (0..30).map(|number| format!("job-{number}")).collect();
    missing.iter().for_each(|name| api.produce("wide", &[name]));
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while !missing.is_empty() {
        assert!(std::time::Instant::now() < deadline, "{missing:?}");
        let body = json!({ "topics": ["wide"], "max_records": 100, "timeout": 200 });
        let reply = api.post("~/receive", body);
        if reply.status == 200 {
            let records = reply.ok()["records"].take();
            let received: Vec<String> = serde_json::from_value(values(&records)).unwrap();
            missing.retain(|name| !received.contains(name));
        }
    }
    let other = json!({ "topics": ["t"], "timeout": 0 });
    while api.post("queues/other/receive", other.clone()).status != 200 {
        assert!(std::time::Instant::now() < deadline);
    }
}
