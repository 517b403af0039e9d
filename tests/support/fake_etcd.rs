//! The part of etcd's v3 JSON gateway that a broker uses, in memory. Leases expire only on request,
//! and requests can be held. `compat/run cluster` runs the broker against the real etcd.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::{Condvar, Mutex};
use serde_json::{Value, json};

use super::http_server::{Request, Response, Server};

const HANG_TIMEOUT: Duration = Duration::from_secs(60);
const PREFIX: &str = "/highwater/";

/// Keys without the prefix, and their values.
pub type Keys = BTreeMap<String, String>;

/// Selects writes by their key and value.
type WriteFilter = Box<dyn Fn(&str, &str) -> bool + Send>;

/// A server on a loopback port. Dropping it closes the port.
pub struct FakeEtcd {
    server: Server,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    revision: i64,
    /// The value and the lease of each key.
    keys: BTreeMap<String, (String, String)>,
    leases: HashSet<String>,
    /// A watch that began before this was raised never ends.
    watch_generation: u64,
    watches: usize,
    /// The operation and the start of the key of the next transaction that is held.
    hold: Option<(&'static str, String)>,
    is_holding: bool,
    held_writes: Option<WriteFilter>,
    waiting_writes: usize,
    /// Refuses puts, as under the alarm NOSPACE.
    is_full: bool,
    is_closed: bool,
}

impl FakeEtcd {
    pub fn start() -> Self {
        let shared = Arc::new(Shared::default());
        let served = Arc::clone(&shared);
        Self { server: Server::http(move |request| Some(served.respond(request))), shared }
    }

    pub fn url(&self) -> String {
        self.server.url()
    }

    /// Serves a request that has arrived at another port. A watch blocks.
    pub fn respond(&self, request: &Request) -> Response {
        self.shared.respond(request)
    }

    /// `lease` is the id in the requests.
    pub fn expire_lease(&self, lease: &str) {
        self.change(|state| {
            if state.leases.contains(lease) {
                state.revoke(lease);
            }
        });
    }

    /// Ends all watches and holds, now and later.
    pub fn close(&self) {
        self.change(|state| {
            state.is_closed = true;
            state.is_holding = false;
            state.held_writes = None;
        });
    }

    /// As if every broker had been cut off for its lease period, so their watches stall too.
    pub fn expire_leases(&self) {
        self.change(|state| {
            state.watch_generation += 1;
            state.leases.clone().iter().for_each(|lease| state.revoke(lease));
        });
    }

    /// The current watches report nothing more, so brokers see changes only when they read.
    pub fn stall_watches(&self) {
        self.change(|state| state.watch_generation += 1);
    }

    /// Ends the lease of one broker, if it has one.
    pub fn expire_lease_of(&self, node: i32) {
        self.change(|state| {
            if let Some((_, lease)) = state.keys.get(&format!("{PREFIX}live/{node}")).cloned() {
                state.revoke(&lease);
            }
        });
    }

    /// The number of watches that have begun.
    pub fn watches(&self) -> usize {
        self.shared.state.lock().watches
    }

    pub fn get(&self, key: &str) -> Option<String> {
        self.shared.state.lock().keys.get(&format!("{PREFIX}{key}")).map(|entry| entry.0.clone())
    }

    /// Writes a key without a lease.
    pub fn put(&self, key: &str, value: &str) {
        self.change(|state| {
            state.keys.insert(format!("{PREFIX}{key}"), (value.to_owned(), "0".to_owned()));
            state.revision += 1;
        });
    }

    /// The keys that have no lease.
    pub fn backup(&self) -> Keys {
        let state = self.shared.state.lock();
        let lasting = state.keys.iter().filter(|(_, (_, lease))| lease == "0");
        lasting.map(|(key, (value, _))| (key[PREFIX.len()..].to_owned(), value.clone())).collect()
    }

    pub fn delete(&self, key: &str) {
        self.change(|state| {
            state.revision += 1;
            state.keys.remove(&format!("{PREFIX}{key}"));
        });
    }

    pub fn backup_with_leases(&self) -> Keys {
        let state = self.shared.state.lock();
        let keys = state.keys.iter();
        keys.map(|(key, (value, _))| (key[PREFIX.len()..].to_owned(), value.clone())).collect()
    }

    /// Replaces the whole content. No key has a lease afterwards.
    pub fn restore(&self, backup: &Keys) {
        let pair = |(key, value): (&String, &String)| {
            (format!("{PREFIX}{key}"), (value.clone(), "0".to_owned()))
        };
        self.change(|state| state.keys = backup.iter().map(pair).collect());
    }

    /// Delays the next confirmation until [`Self::release`].
    pub fn hold_next_confirmation(&self) {
        self.hold_next_confirmation_of("wal/");
    }

    /// The same for the write-ahead log whose key starts with `wal`.
    pub fn hold_next_confirmation_of(&self, wal: &str) {
        self.change(|state| state.hold = Some(("request_range", wal.to_owned())));
    }

    /// Delays the next write of a key that starts with `key` until [`Self::release`]. A timer
    /// writes the end of a write-ahead log at any moment, so such a write does not count.
    pub fn hold_next_write(&self, key: &str) {
        self.change(|state| state.hold = Some(("request_put", key.to_owned())));
    }

    /// Delays all writes whose key and value are selected, until [`Self::release`].
    pub fn hold_writes(&self, select: impl Fn(&str, &str) -> bool + Send + 'static) {
        self.change(|state| state.held_writes = Some(Box::new(select)));
    }

    pub fn set_full(&self, is_full: bool) {
        self.change(|state| state.is_full = is_full);
    }

    pub fn wait_until_holding(&self) {
        self.wait_until(|state| state.is_holding || state.waiting_writes > 0);
    }

    pub fn release(&self) {
        self.change(|state| {
            state.is_holding = false;
            state.held_writes = None;
        });
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.shared.state.lock());
        self.shared.changed.notify_all();
    }

    fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        let mut state = self.shared.state.lock();
        let waited =
            self.shared.changed.wait_while_for(&mut state, |state| !condition(state), HANG_TIMEOUT);
        assert!(!waited.timed_out(), "the broker does not send the expected request to etcd");
    }
}

impl Drop for FakeEtcd {
    fn drop(&mut self) {
        self.close();
    }
}

impl Shared {
    fn respond(&self, request: &Request) -> Response {
        let body = serde_json::from_slice(&request.body).expect("JSON");
        let (status, reply) = self.handle(&request.target["/v3/".len()..], &body);
        Response::new(status, reply.to_string())
    }

    fn handle(&self, method: &str, request: &Value) -> (u16, Value) {
        let mut state = self.state.lock();
        let is_held = |(operation, start): &mut (&str, String)| {
            decoded(&request["success"][0][*operation]["key"])
                .starts_with(&format!("{PREFIX}{start}"))
        };
        if !state.changes_only_an_end(request) && state.hold.take_if(is_held).is_some() {
            state.is_holding = true;
            self.changed.notify_all();
            self.changed.wait_while(&mut state, |state| state.is_holding);
        }
        if state.is_held_write(request) {
            state.waiting_writes += 1;
            self.changed.notify_all();
            self.changed.wait_while(&mut state, |state| state.is_held_write(request));
            state.waiting_writes -= 1;
        }
        let lease = text(&request["ID"]);
        let is_write =
            request["success"][0].get("request_put").is_some() || method == "lease/grant";
        let error = |code, text| json!({ "message": format!("etcdserver: {text}"), "code": code });
        let reply = match method {
            _ if is_write && state.is_full => {
                return (429, error(8, "mvcc: database space exceeded"));
            }
            "auth/authenticate" => return (400, error(9, "authentication is not enabled")),
            "lease/revoke" if !state.leases.contains(&lease) => {
                return (404, error(5, "requested lease not found"));
            }
            "kv/range" => state.range(request),
            "kv/txn" => match state.transact(request) {
                Some(reply) => reply,
                None => return (404, error(5, "requested lease not found")),
            },
            "lease/grant" => {
                json!({ "ID": lease, "TTL": state.leases.insert(lease.clone()).then_some("1") })
            }
            "lease/keepalive" => {
                json!({ "result": { "TTL": state.leases.contains(&lease).then_some("1") } })
            }
            "lease/revoke" => {
                state.revoke(&lease);
                json!({})
            }
            "watch" => {
                let start: i64 =
                    text(&request["create_request"]["start_revision"]).parse().expect("a number");
                let generation = state.watch_generation;
                state.watches += 1;
                self.changed.wait_while(&mut state, |state| {
                    (state.revision < start || state.watch_generation > generation)
                        && !state.is_closed
                });
                json!({ "result": { "events": [] } })
            }
            other => panic!("the fake etcd has no method {other}"),
        };
        self.changed.notify_all();
        (200, reply)
    }
}

impl State {
    fn is_held_write(&self, request: &Value) -> bool {
        let Some(put) = request["success"][0].get("request_put") else { return false };
        let key = decoded(&put["key"]);
        let key = key.trim_start_matches(PREFIX);
        self.held_writes.as_ref().is_some_and(|select| select(key, &decoded(&put["value"])))
    }

    fn changes_only_an_end(&self, request: &Value) -> bool {
        let Some(put) = request["success"][0].get("request_put") else { return false };
        let Some((old, _)) = self.keys.get(&decoded(&put["key"])) else { return false };
        let parse = |json: &str| serde_json::from_str::<Value>(json).unwrap_or_default();
        let (old, new) = (parse(old), parse(&decoded(&put["value"])));
        let is_same = |field| old[field] == new[field];
        is_same("open") && is_same("summary") && !is_same("confirmedEnd")
    }

    fn range(&self, request: &Value) -> Value {
        let first = decoded(&request["key"]);
        let end = decoded(&request["range_end"]);
        let found =
            self.keys.iter().filter(|(key, _)| **key == first || (&first..&end).contains(key));
        let pair = |(key, (value, _)): (&String, &(String, String))| json!({ "key": STANDARD.encode(key), "value": STANDARD.encode(value) });
        json!({ "header": { "revision": self.revision.to_string() }, "kvs": Vec::from_iter(found.map(pair)) })
    }

    /// Returns `None` for a put with an unknown lease.
    fn transact(&mut self, request: &Value) -> Option<Value> {
        let succeeded = request["compare"].as_array().into_iter().flatten().all(|compare| {
            let found = self.keys.get(&decoded(&compare["key"])).map(|(value, _)| value.clone());
            found == compare.get("value").map(decoded)
        });
        let mut responses = Vec::new();
        for operation in request[if succeeded { "success" } else { "failure" }].as_array()? {
            if let Some(range) = operation.get("request_range") {
                responses.push(json!({ "response_range": self.range(range) }));
                continue;
            }
            if let Some(put) = operation.get("request_put") {
                let lease = Some(text(&put["lease"]))
                    .filter(|lease| lease == "0" || self.leases.contains(lease))?;
                self.keys.insert(decoded(&put["key"]), (decoded(&put["value"]), lease));
            } else {
                self.keys.remove(&decoded(&operation["request_delete_range"]["key"]));
            }
            self.revision += 1;
        }
        Some(json!({ "succeeded": succeeded, "responses": responses }))
    }

    fn revoke(&mut self, lease: &str) {
        self.revision += 1;
        self.leases.remove(lease);
        self.keys.retain(|_, (_, held)| held != lease);
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn decoded(value: &Value) -> String {
    String::from_utf8(STANDARD.decode(text(value)).expect("base64")).expect("text")
}
