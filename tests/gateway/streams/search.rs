//! Searching and paging.

use std::collections::BTreeSet;

use highwater_env::{Random, SeededRandom};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};

use super::*;
use crate::client::column;

fn offsets(client: &Client, query: &str) -> Value {
    column(&search(client, "t", query).ok()["records"], "offset")
}

/// Follows the cursor to the end.
fn pages(client: &Client, topic: &str, query: &str) -> Vec<Value> {
    let mut pages = vec![search(client, topic, query).ok()];
    while let Some(cursor) = pages.last().unwrap()["cursor"].as_str() {
        pages.push(search(client, topic, &format!("{query}&cursor={cursor}")).ok());
        assert!(pages.len() < 1000, "the search does not end");
    }
    pages
}

fn all(pages: &[Value], list: &str, field: &str) -> Vec<i64> {
    let items = pages.iter().flat_map(|page| page[list].as_array().unwrap());
    items.map(|item| item[field].as_i64().unwrap()).collect()
}

#[test]
fn every_condition_must_hold() {
    let (_broker, client) = start(&[]);
    let header = |value: Value| json!([{ "key": "trace", "value": value }]);
    let records = json!([
        { "key": base64("a"), "value": base64(r#"{"user": {"id": 7}, "tags": ["x", "y"]}"#) },
        { "key": base64("ab"), "value": base64("Grüße a.c"), "headers": header(base64("t1").into()) },
        { "key": base64("a"), "value": null, "headers": header(Value::Null) },
        { "value": base64(b"\xff abc \xfe") },
        { "value": base64(r#"{"user": {"id": 8}}"#) },
    ]);
    client.produce("t", records).ok();
    for (query, expected) in [
        ("", json!([0, 1, 2, 3, 4])),
        ("key=a", json!([0, 2])),
        ("key=", json!([])),
        ("header=trace", json!([1, 2])),
        ("header=trace&header_value=t1", json!([1])),
        ("header=trace&key=a", json!([2])),
        ("text=ab", json!([1, 3])),
        ("text=a.c", json!([1])),
        ("text=t1", json!([1])),
        ("text=GR%C3%9C", json!([])),
        ("text=GR%C3%9C&ignore_case=true", json!([1])),
        ("path=$.user.id", json!([0, 4])),
        ("path=$.user.id&equals=8", json!([4])),
        ("path=$.tags%5B*%5D&equals=y", json!([0])),
        ("path=$.user&text=tags", json!([0])),
        ("offset=3", json!([3, 4])),
        ("offset=1&order=newest", json!([1, 0])),
        ("offset=18446744073709551615&order=newest&limit=1", json!([4])),
        ("offset=99", json!([])),
    ] {
        assert_eq!(offsets(&client, query), expected, "{query}");
    }
}

#[test]
fn a_time_range_is_inclusive_and_allows_for_late_records() {
    let (_broker, client) = start(&[]);
    let times = [100, 300, 200, 250, 900_000, 210];
    client.produce("t", times.iter().map(|time| json!({ "timestamp": time })).collect()).ok();
    assert_eq!(offsets(&client, "from=200&to=250"), json!([2, 3, 5]));
    assert_eq!(offsets(&client, "from=200&to=250&lateness=60000"), json!([2, 3]));
    assert_eq!(offsets(&client, "from=200&to=250&lateness=900000&order=newest"), json!([5, 3, 2]));
    assert_eq!(offsets(&client, "from=900001"), json!([]));
}

#[test]
fn a_timestamp_in_another_unit_is_refused() {
    let (_broker, client) = start(&[]);
    client.produce("t", json!([{ "timestamp": 100 }])).ok();
    for (time, unit) in [
        (1_777_622_400_i64, "not seconds"),
        (1_777_622_400_000_000, "not microseconds"),
        (1_777_622_400_000_000_000, "not nanoseconds"),
    ] {
        let reset = json!({ "to": "timestamp", "value": time, "topics": [{ "topic": "t" }], "dry_run": true });
        for (reply, status) in [
            (client.produce("t", json!([{ "timestamp": time }])), 422),
            (client.get(&format!("/api/v1/topics/t/search?from={time}")), 422),
            (client.get(&format!("/api/v1/topics/t/search?to={time}")), 422),
            (client.read("t", &format!("timestamp={time}")), 422),
            (client.get(&format!("/api/v1/history?from={time}")), 422),
            (client.get(&format!("/api/v1/history/busiest?to={time}")), 422),
            (client.post("/api/v1/groups/g/reset-offsets", "application/json", &reset), 400),
        ] {
            assert_eq!(reply.error().0, status);
            assert!(reply.text().contains(unit), "{}", reply.text());
        }
    }
    assert_eq!(offsets(&client, &format!("to={}", i64::MAX)), json!([0]));
}

#[test]
fn pages_merge_the_partitions_by_time_in_both_orders() {
    let (_broker, client) = start(&[]);
    let record = |time: i64| json!({ "partition": time * time % 7 % 3, "timestamp": time });
    client.produce("p", (0..50).map(record).collect()).ok();
    let oldest = pages(&client, "p", "limit=7");
    assert_eq!((oldest.len(), &oldest[0]["stopped_by"]), (8, &json!("limit")));
    assert_eq!(
        (&oldest[0]["remaining_offsets"], &oldest[7]["stopped_by"]),
        (&json!(43), &json!("end"))
    );
    assert_eq!(all(&oldest, "records", "timestamp"), Vec::from_iter(0..50));
    let newest = pages(&client, "p", "limit=7&order=newest");
    assert_eq!(all(&newest, "records", "timestamp"), Vec::from_iter((0..50).rev()));
    let chosen = all(&pages(&client, "p", "partitions=2,0,2"), "records", "partition");
    assert_eq!(BTreeSet::from_iter(chosen), [0, 2].into());
}

#[test]
fn every_match_is_on_exactly_one_page_whatever_ends_the_pages() {
    let (_broker, client) = start(&[("highwater.memory.bytes", "16MiB")]);
    let random = SeededRandom::new(23);
    let pick = |count: u64| random.next_u64() % count;
    let mut expected = [const { Vec::new() }; 3];
    let mut next_offsets = [0; 3];
    for _ in 0..30 {
        let partition = pick(3) as usize;
        let records = (0..=pick(30)).map(|_| {
            let is_match = pick(3) == 0;
            expected[partition].extend(is_match.then_some(next_offsets[partition]));
            next_offsets[partition] += 1;
            let value = "x".repeat(if pick(20) == 0 { 150_000 } else { 50 });
            let value = base64(value + if is_match { "needle" } else { "" });
            json!({ "partition": partition, "timestamp": pick(1000), "value": value })
        });
        client.produce("p", records.collect()).ok();
    }
    for (limits, stop) in [
        ("limit=11", "limit"),
        ("limit=1000", "response_size"),
        ("limit=20&timeout=0", "timeout"),
        ("max_scan_bytes=100000", "max_scan_bytes"),
    ] {
        for order in ["oldest", "newest"] {
            let pages =
                pages(&client, "p", &format!("text=needle&truncate=0&order={order}&{limits}"));
            assert!(pages.iter().any(|page| page["stopped_by"] == stop), "{order} {limits}");
            let mut found = [const { Vec::new() }; 3];
            let partitions = all(&pages, "records", "partition");
            for (partition, offset) in partitions.into_iter().zip(all(&pages, "records", "offset"))
            {
                let at = if order == "oldest" { found[partition as usize].len() } else { 0 };
                found[partition as usize].insert(at, offset);
            }
            assert_eq!(found, expected, "{order} {limits}");
        }
    }
}

#[test]
fn the_newest_records_are_found_without_scanning_the_rest() {
    let (_broker, client) = start(&[]);
    for _ in 0..20 {
        produce_values(&client, [[b'x'; 100]; 100]);
    }
    let page = search(&client, "t", "order=newest&limit=3").ok();
    assert_eq!(column(&page["records"], "offset"), json!([1999, 1998, 1997]));
    assert!(page["scanned_bytes"].as_u64().unwrap() < 15_000, "{page}");
}

#[test]
fn going_backwards_copes_with_records_that_suddenly_grow() {
    let (broker, client) = start(&[]);
    let producer: BaseProducer = native(&broker).set("compression.type", "zstd").create().unwrap();
    let large = [&b"needle"[..], &[0; 900_000]].concat();
    for value in [&large[..]; 25].into_iter().chain([&b"x"[..]; 500]) {
        producer.send(BaseRecord::<(), _>::to("t").payload(value)).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
    let pages = pages(&client, "t", "order=newest&text=needle&truncate=0&format=base64");
    assert_eq!(all(&pages, "records", "offset"), Vec::from_iter((0..25).rev()));
}

#[test]
fn a_cursor_survives_deleted_records_but_not_another_topic() {
    let (broker, client) = start(&[]);
    produce_values(&client, ["v"; 10]);
    let [oldest, newest] = ["oldest", "newest"].map(|order| {
        let page = search(&client, "t", &format!("limit=2&order={order}")).ok();
        format!("order={order}&cursor={}", page["cursor"].as_str().unwrap())
    });
    delete_records(&broker, 6);
    produce_values(&client, ["later"]);
    assert_eq!(offsets(&client, &oldest), json!([6, 7, 8, 9]));
    assert_eq!(offsets(&client, &newest), json!([7, 6]));
    assert_eq!(search(&client, "p", &oldest).error(), (410, 41001));
    assert_eq!(offsets(&client, &format!("{newest}.0-0-{}", i64::MAX)), json!([10, 9, 8, 7, 6]));
}

#[test]
fn a_record_that_cannot_be_read_is_reported_and_passed() {
    let (broker, client) = start(&[("highwater.memory.bytes", "1MiB")]);
    let producer: BaseProducer = native(&broker).set("compression.type", "gzip").create().unwrap();
    for bytes in [1, 600_000, 1] {
        producer.send(BaseRecord::<(), _>::to("t").payload(&vec![0_u8; bytes])).unwrap();
        producer.flush(TIMEOUT).unwrap();
    }
    for (order, expected) in [("oldest", [0, 2]), ("newest", [2, 0])] {
        let pages = pages(&client, "t", &format!("limit=1&order={order}"));
        assert_eq!(all(&pages, "records", "offset"), expected);
        assert_eq!(all(&pages, "skipped", "offset"), [1]);
    }
    let tail = client.get("/api/v1/topics/t/tail?offset=0&limit=2");
    let events: Vec<_> =
        tail.text().lines().filter_map(|line| line.strip_prefix("event: ")).collect();
    assert_eq!(events, ["open", "record", "skipped", "record", "end"]);
}

#[test]
fn a_corrupt_batch_blocks_no_reader_and_costs_no_other_records() {
    // The magic byte, the length, and the last byte of the content.
    let places: [fn(usize) -> usize; 3] = [|_| 16, |_| 9, |batch_bytes| batch_bytes - 1];
    for (place, batch) in places.into_iter().zip([1, 2, 1]) {
        let (broker, client) = start(&[("log.index.interval.bytes", "1")]);
        for _ in 0..5 {
            client.produce("t", vec![json!({ "timestamp": 1 }); 50].into()).ok();
        }
        broker.stop().unwrap();
        let path = broker.data_dir().join("t-0/00000000000000000000.log");
        let mut log = std::fs::read(&path).unwrap();
        let batch_bytes = log.len() / 5;
        log[batch * batch_bytes + place(batch_bytes)] ^= 0x55;
        std::fs::write(path, log).unwrap();
        broker.restart().unwrap();

        let corrupt = batch as i64 * 50..(batch as i64 + 1) * 50;
        let mut intact = Vec::from_iter((0..250).filter(|offset| !corrupt.contains(offset)));
        let read = client.read("t", &format!("offset={}", corrupt.start));
        assert_eq!((read.status, &read.json()["next_offset"]), (422, &json!(corrupt.end)));
        for order in ["oldest", "newest"] {
            let pages = pages(&client, "t", &format!("order={order}&limit=30"));
            assert_eq!(all(&pages, "records", "offset"), intact, "{order}");
            let ends = all(&pages, "skipped", "next_offset");
            let skipped = all(&pages, "skipped", "offset").into_iter().zip(ends);
            let mut skipped = Vec::from_iter(skipped.flat_map(|(start, end)| start..end));
            skipped.sort_unstable();
            assert_eq!(skipped, Vec::from_iter(corrupt.clone()), "{order}");
            intact.reverse();
        }
        let tail = client.get("/api/v1/topics/t/tail?offset=0&limit=200&timeout=60000");
        assert!(tail.text().contains(r#"{"reason":"limit"}"#), "{tail:?}");
    }
}

#[test]
fn bad_requests_are_refused() {
    let (_broker, client) = start(&[]);
    let long = format!("text={}", "x".repeat(1025));
    for query in
        ["path=a", "equals=1", "header_value=1", "partitions=a", "cursor=x", "order=up", &long]
    {
        assert_eq!(search(&client, "t", query).error(), (400, 400), "{query}");
    }
    assert_eq!(search(&client, "t", "partitions=1").error(), (404, 40402));
    assert_eq!(search(&client, "missing", "").error(), (404, 40401));
}

#[test]
fn searching_needs_the_right_to_read() {
    let (broker, client) = start(&SECURED);
    let pat = client.basic("pat", "secret");
    add_acl(&broker, "pat", ALLOW, WRITE, (TOPIC, "t"));
    for topic in ["t", "p", "missing"] {
        assert_eq!(search(&pat, topic, "").error(), (403, 40301));
    }
    add_acl(&broker, "pat", ALLOW, READ, (TOPIC, "t"));
    produce_values(&pat, ["v"]);
    assert_eq!(offsets(&pat, ""), json!([0]));
}

#[test]
fn readable_text_is_found_although_json_has_escaped_it() {
    let (_broker, client) = start(&[]);
    let values = [r#"{"name": "M\u00fcller"}"#, r#"["a\\", "say \"hi\""]"#, r#""M\u00f"#];
    client
        .produce("t", values.iter().map(|value| json!({ "value": base64(value) })).collect())
        .ok();
    for (text, expected) in [("M%C3%BCller", [0]), ("say+%22hi", [1])] {
        assert_eq!(offsets(&client, &format!("format=readable&text={text}")), json!(expected));
    }
}
