//! Queues, dead letters and schedules. Expected behaviour is that of KIP-932 and KIP-1191, and of
//! `docs/guides/scheduling.md`.

mod admin;
mod dead_letters;
mod defaults;
mod lag;
mod mistakes;
mod receive;
mod rights;
mod schedules;

use std::time::{Duration, Instant};

use axum::body::Body;
use highwater::testing::{TestBroker, TestBrokerBuilder};
use serde_json::{Value, json};

use crate::client::{Client, Reply, base64, column};

const BACKOFF: &str = "highwater.share.redelivery.backoff.ms";
const LOCK: Duration = Duration::from_secs(30);
const LOCK_NOT_HELD: (u16, u64) = (409, 40910);

/// A client for paths below `/api/v1/`, in which `~` stands for the queue `g`.
#[derive(Clone)]
struct Api(Client);

fn start(builder: TestBrokerBuilder) -> (TestBroker, Api) {
    let broker = builder.start().unwrap();
    let api = Api(Client::of(&broker));
    (broker, api)
}

/// A broker on which the queue `g` starts at the beginning of `t`, which has these values. It has
/// no back-off.
fn start_queue(values: &[&str]) -> (TestBroker, Api) {
    let (broker, api) = start(crate::builder(&[]));
    api.configure(json!({ "share.auto.offset.reset": "earliest", BACKOFF: "0" }));
    api.produce("t", values);
    (broker, api)
}

/// Runs `highwater ...` against the broker, and returns its output or its error.
fn cli(broker: &TestBroker, words: &str) -> Result<String, String> {
    let mut command = crate::process::command();
    command.args(words.split(' ')).args(["--broker", broker.bootstrap_servers()]);
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

impl Api {
    fn path(path: &str) -> String {
        format!("/api/v1/{}", path.replace('~', "queues/g"))
    }

    fn get(&self, path: &str) -> Reply {
        self.0.get(&Self::path(path))
    }

    fn delete(&self, path: &str) -> Reply {
        self.0.send("DELETE", &Self::path(path), Body::empty()).unwrap()
    }

    fn post(&self, path: &str, body: Value) -> Reply {
        self.send("POST", path, &body)
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> Reply {
        let client = self.0.with("content-type", "application/json");
        client.send(method, &Self::path(path), body.to_string().into()).unwrap()
    }

    /// Polls `path` for what the broker does in the background.
    #[track_caller]
    fn wait_for(&self, path: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let value = self.get(path).json();
            if is_reached(&value) {
                return value;
            }
            assert!(Instant::now() < deadline, "{path}: {value}");
        }
    }

    #[track_caller]
    fn configure(&self, configs: Value) {
        let reply = self.send("PATCH", "~/configs", &json!({ "configs": configs }));
        assert_eq!(reply.status, 204, "{}", reply.text());
    }

    /// Each value is also the key of its record.
    fn produce(&self, topic: &str, values: &[&str]) {
        let records =
            values.iter().map(|value| json!({ "key": base64(value), "value": base64(value) }));
        if !values.is_empty() {
            self.0.produce(topic, records.collect()).ok();
        }
    }

    /// Receives from `t` without waiting, unless `options` says otherwise.
    #[track_caller]
    fn receive(&self, options: Value) -> Value {
        let mut body = json!({ "topics": ["t"], "max_records": 100, "timeout": 0 });
        body.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
        self.post("~/receive", body).ok()["records"].take()
    }

    /// Gives all `records` one verdict.
    fn acknowledge(&self, verdict: &str, records: &Value) -> Reply {
        self.post("~/acknowledge", json!({ verdict: column(records, "receipt") }))
    }
}

fn values(records: &Value) -> Value {
    column(&column(records, "value"), "data")
}
