//! Check-backs, against a mock on loopback.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::{Value, json};

use super::transactions::{end, status};
use super::*;

const ALLOWED: &str = "highwater.gateway.transactions.check.allowed.urls";

/// The producer's service.
struct Mock {
    listener: TcpListener,
    url: String,
}

/// A check-back that waits for its response.
struct Call {
    socket: TcpStream,
    request_line: String,
    body: Value,
}

impl Mock {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        socket2::SockRef::from(&listener).set_read_timeout(Some(TIMEOUT)).unwrap();
        Self { url: format!("http://{}/check", listener.local_addr().unwrap()), listener }
    }

    fn next(&self) -> Call {
        let mut reader = BufReader::new(self.listener.accept().unwrap().0);
        let lines = reader.by_ref().lines().map(Result::unwrap);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; length.parse().unwrap()];
        reader.read_exact(&mut body).unwrap();
        let body = serde_json::from_slice(&body).unwrap();
        Call { socket: reader.into_inner(), request_line: head[0].clone(), body }
    }

    fn assert_not_called(&self) {
        self.listener.set_nonblocking(true).unwrap();
        assert_eq!(self.listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

impl Call {
    fn respond(mut self, status: &str, body: &str) {
        let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        self.socket.write_all(response.as_bytes()).unwrap();
    }

    fn decide(self, decision: &str) {
        self.respond("200 OK", &json!({ "decision": decision }).to_string());
    }
}

fn begin(client: &Client, id: &str, url: &str, max_checks: u32) -> Reply {
    let records = json!([{ "topic": "t", "value": id }]);
    let body = json!({
        "id": id, "records": records,
        "check_url": url, "check_interval_ms": 100, "max_checks": max_checks,
    });
    post(client, "half-messages", body)
}

/// Waits until no transaction holds back the readers of `t`, and returns the state of `id`.
fn outcome(client: &Client, id: &str) -> Value {
    let offset = &client.produce("t", json!([{}])).ok()["offsets"][0]["offset"];
    client.read("t", &format!("offset={offset}&timeout=60000")).ok();
    status(client, id).ok()["state"].clone()
}

#[test]
fn the_service_decides_for_a_silent_producer() {
    let mock = Mock::new();
    let (_broker, client) = start(&[(ALLOWED, &mock.url)]);
    begin(&client, "a", &format!("{}?order=7", mock.url), 5).ok();
    let call = mock.next();
    assert_eq!(call.request_line, "POST /check?order=7 HTTP/1.1");
    let question = json!({ "id": "a", "principal": "User:ANONYMOUS", "records": 1, "check": 1, "max_checks": 5 });
    assert_eq!(call.body, question);
    call.decide("unknown");
    mock.next().decide("commit");
    assert_eq!(outcome(&client, "a"), "committed");
    begin(&client, "b", &mock.url, 5).ok();
    mock.next().decide("rollback");
    assert_eq!(outcome(&client, "b"), "rolled_back");
    mock.assert_not_called();
}

#[test]
fn bad_responses_count_until_the_transaction_is_rolled_back() {
    let mock = Mock::new();
    let elsewhere = Mock::new();
    let (_broker, client) = start(&[(ALLOWED, &mock.url)]);
    begin(&client, "a", &mock.url, 5).ok();
    let commit = r#"{"decision": "commit"}"#;
    mock.next().respond(&format!("307 Temporary Redirect\r\nlocation: {}", elsewhere.url), commit);
    mock.next().respond("500 Internal Server Error", commit);
    mock.next().respond("200 OK", &(" ".repeat(5000) + commit));
    mock.next().decide("yes");
    assert_eq!(mock.next().body["check"], 5);
    assert_eq!(outcome(&client, "a"), "rolled_back");
    mock.assert_not_called();
    elsewhere.assert_not_called();
}

#[test]
fn the_producer_overrides_a_check_back_in_progress() {
    let mock = Mock::new();
    let (_broker, client) = start(&[(ALLOWED, &mock.url)]);
    begin(&client, "a", &mock.url, 5).ok();
    let stale = mock.next();
    post(&client, "half-messages/a/records", json!({ "records": [{ "topic": "t" }] })).ok();
    stale.decide("commit");
    let call = mock.next();
    assert_eq!((&call.body["records"], &call.body["check"]), (&json!(2), &json!(1)));
    end(&client, "a", "rollback").ok();
    call.decide("commit");
    assert_eq!(outcome(&client, "a"), "rolled_back");
}

#[test]
fn check_backs_resume_after_a_crash_without_any_request() {
    let mock = Mock::new();
    let (broker, client) = start(&[(ALLOWED, &mock.url)]);
    begin(&client, "a", &mock.url, 5).ok();
    mock.next().decide("unknown");
    let _interrupted = mock.next();
    broker.crash().unwrap();
    broker.restart().unwrap();
    let call = mock.next();
    assert_eq!(call.body["check"], 2);
    call.decide("commit");
    assert_eq!(outcome(&client, "a"), "committed");
}

#[test]
fn a_check_back_cannot_commit_for_an_owner_who_lost_the_right() {
    let mock = Mock::new();
    let (broker, client) = start(&[&SECURED[..], &[(ALLOWED, &mock.url)]].concat());
    add_acl(&broker, "pat", ALLOW, WRITE, (TRANSACTIONAL_ID, "a"));
    add_acl(&broker, "pat", ALLOW, WRITE, (TOPIC, "t"));
    begin(&client.basic("pat", "secret"), "a", &mock.url, 5).ok();
    let call = mock.next();
    add_acl(&broker, "pat", DENY, WRITE, (TRANSACTIONAL_ID, "a"));
    call.decide("commit");
    let admin = client.basic("admin", "secret");
    produce_values(&admin, ["after"]);
    assert_eq!(admin.read("t", "timeout=60000").ok()[0]["value"], base64("after"));
}

#[test]
fn a_url_must_be_on_the_list_which_is_empty_by_default() {
    let mock = Mock::new();
    let elsewhere = Mock::new();
    let (_broker, client) = start(&[]);
    assert_eq!(begin(&client, "a", &mock.url, 1).error(), (422, 42210));
    let (_broker, client) = start(&[(ALLOWED, &mock.url)]);
    for url in [&elsewhere.url, &format!("{}/more", mock.url), &mock.url.replace("//", "//user@")] {
        assert_eq!(begin(&client, "a", url, 1).error(), (422, 42210), "{url}");
    }
    assert_eq!(status(&client, "a").error(), (404, 40410));
    let error = crate::builder(&[(ALLOWED, &format!("{}/*", mock.url))]).start().unwrap_err();
    assert!(error.to_string().contains(ALLOWED), "{error}");
}

#[test]
fn the_service_is_asked_once_more_if_the_deadline_passed_while_the_broker_was_down() {
    let mock = Mock::new();
    let (broker, client) = start(&[(ALLOWED, &mock.url)]);
    let records = json!([{ "topic": "t", "value": "a" }]);
    let body = json!({ "id": "a", "records": records, "check_url": mock.url, "check_interval_ms": 600_000 });
    post(&client, "half-messages", body).ok();
    broker.crash().unwrap();
    broker.advance_clock(std::time::Duration::from_secs(3600));
    broker.restart().unwrap();
    mock.next().decide("commit");
    assert_eq!(outcome(&client, "a"), "committed");
}
