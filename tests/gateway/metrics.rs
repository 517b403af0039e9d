//! The metrics of the gateway's requests and streams.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use axum::body::Body;
use highwater::testing::TestBroker;
use serde_json::json;
use tonic::Code;

use crate::client::Client;
use crate::grpc::call::Channel;
use crate::{logins, start};

const SCRAPES_MAX: usize = 20_000;

/// The series of a metric that are not zero, by their label values, such as `rest 2xx`.
fn series(client: &Client, name: &str) -> BTreeMap<String, u64> {
    let page = client.get("/metrics");
    let parse = |line: &str| {
        let (labels, value) = line.strip_prefix(name)?.rsplit_once(' ')?;
        let is_whole_name = labels.is_empty() || labels.starts_with('{');
        let labels = Vec::from_iter(labels.split('"').skip(1).step_by(2)).join(" ");
        (is_whole_name && value != "0").then(|| (labels, value.parse().unwrap()))
    };
    page.text().lines().filter_map(parse).collect()
}

pub(crate) fn requests(client: &Client) -> BTreeMap<String, u64> {
    series(client, "highwater_gateway_requests_total")
}

fn timed_requests(client: &Client) -> BTreeMap<String, u64> {
    series(client, "highwater_gateway_request_duration_seconds_count")
}

pub(crate) fn counts<const N: usize>(counts: [(&str, u64); N]) -> BTreeMap<String, u64> {
    counts.map(|(labels, count)| (labels.to_owned(), count)).into()
}

fn begin_get(client: &Client, path: &str) -> TcpStream {
    let mut socket = TcpStream::connect(client.address).unwrap();
    write!(socket, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    socket
}

#[test]
fn requests_are_counted_by_api_and_status_without_probes_and_scrapes() {
    let (broker, client) = start(&[]);
    for path in ["/topics", "/topics/t/", "/topics/none", "/none", "/subjects", "/schemas/ids/7"] {
        client.get(path);
    }
    client.get("/healthz");
    client.get("/v1/status/ready");
    let browser = client.with("accept", "text/html");
    let page = browser.get("/");
    browser.with("if-none-match", page.header("etag")).get("/");
    client.get("/console/none.js");
    let channel = Channel::at(broker.gateway_address().unwrap());
    channel.call("Admin/ListTopics", &json!({})).unwrap();
    let refused = channel.call("Admin/DescribeTopic", &json!({ "topic": "none" }));
    assert_eq!(refused.unwrap_err().code(), Code::NotFound);
    let grpc = client.http2().with("content-type", "application/grpc");
    let unknown = grpc.send("POST", "/highwater.v1.Admin/None", Body::empty()).unwrap();
    assert_eq!((unknown.status, unknown.header("grpc-status")), (200, "12"));

    let expected = counts([
        ("rest 2xx", 2),
        ("rest 4xx", 2),
        ("registry 2xx", 1),
        ("registry 4xx", 1),
        ("console 2xx", 1),
        ("console 3xx", 1),
        ("console 4xx", 1),
        ("grpc 2xx", 1),
        ("grpc 4xx", 1),
        ("grpc 5xx", 1),
    ]);
    assert_eq!(requests(&client), expected);
    let expected = counts([("rest", 4), ("registry", 2), ("console", 3), ("grpc", 3)]);
    assert_eq!(timed_requests(&client), expected);
}

#[test]
fn every_route_counts_for_its_api_even_if_the_request_is_refused() {
    let (_broker, anonymous) = logins::start(&[]);
    let admin = anonymous.basic("admin", "root");
    let description = admin.get("/openapi.json").ok();
    let mut expected = counts([("rest 2xx", 1), ("rest 4xx", 1)]);
    assert_eq!(admin.with("origin", "http://other.example").get("/topics").status, 403);
    for (path, operations) in description["paths"].as_object().unwrap() {
        let operation = operations.as_object().unwrap().values().next().unwrap();
        let api = operation["tags"][0].as_str().filter(|tag| ["registry", "console"].contains(tag));
        *expected.entry(format!("{} 4xx", api.unwrap_or("rest"))).or_default() += 1;
        assert_eq!(anonymous.get(&path.replace(['{', '}'], "")).status, 401, "{path}");
    }
    assert_eq!(requests(&admin), expected);
}

#[test]
fn a_request_whose_client_goes_away_is_counted_but_not_timed() {
    let (_broker, client) = start(&[]);
    let poll = begin_get(&client, "/topics/t/partitions/0/records?offset=0&timeout=60000");
    client.wait_for_long_polls(1);
    assert_eq!(requests(&client), counts([]));
    drop(poll);
    let counted = (0..SCRAPES_MAX).map(|_| requests(&client)).find(|found| !found.is_empty());
    assert_eq!(counted, Some(counts([("rest cancelled", 1)])));
    assert_eq!(timed_requests(&client), counts([]));
}

#[test]
fn a_stream_is_counted_while_it_is_open() {
    let (_broker, client) = start(&[("highwater.gateway.streams.max", "1")]);
    let streams = || series(&client, "highwater_gateway_streams");
    let mut tail = begin_get(&client, "/api/v1/topics/t/tail");
    tail.read_exact(&mut [0]).unwrap();
    assert_eq!(client.get("/api/v1/topics/t/tail").status, 429);
    assert_eq!(streams(), counts([("", 1)]));
    assert_eq!(series(&client, "highwater_gateway_streams_limit"), counts([("", 1)]));
    assert_eq!(requests(&client), counts([("rest 2xx", 1), ("rest 4xx", 1)]));
    drop(tail);
    assert!((0..SCRAPES_MAX).any(|_| streams().is_empty()), "the stream is still counted");
}

#[test]
fn a_broker_without_a_gateway_has_none_of_its_metrics() {
    let builder = TestBroker::builder().set("highwater.http.listen", "127.0.0.1:0");
    let broker = builder.start().unwrap();
    let page = Client::new(broker.http_address().unwrap()).get("/metrics");
    assert!(page.text().contains("highwater_build_info"));
    assert!(!page.text().contains("highwater_gateway_"));
}
