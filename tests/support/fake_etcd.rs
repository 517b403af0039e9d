//! The part of etcd's v3 JSON gateway that a broker uses, in memory. Leases expire only on request,
//! and requests can be held. `compat/cluster` runs the broker against the real etcd.

use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::{Condvar, Mutex};
use serde_json::{Value, json};

const HANG_TIMEOUT: Duration = Duration::from_secs(60);
const STATE_KEY: &str = "/highwater/state";

/// A server on a loopback port. Dropping it closes the port.
pub struct FakeEtcd {
    address: SocketAddr,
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
    /// The value and the lease of each key, all as they are sent.
    keys: HashMap<String, (String, String)>,
    leases: HashSet<String>,
    watchers: usize,
    /// The method of the next request for the state key that is held, and whether one is.
    hold: Option<&'static str>,
    is_holding: bool,
    is_closed: bool,
}

impl FakeEtcd {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let shared = Arc::new(Shared::default());
        let server = Arc::clone(&shared);
        thread::spawn(move || {
            for stream in
                listener.incoming().flatten().take_while(|_| !server.state.lock().is_closed)
            {
                let server = Arc::clone(&server);
                thread::spawn(move || server.serve(stream));
            }
        });
        Self { address, shared }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// As if every broker had been silent for its lease period.
    pub fn expire_leases(&self) {
        self.change(|state| state.leases.clone().iter().for_each(|lease| state.revoke(lease)));
    }

    /// The value of the cluster's state key.
    pub fn state(&self) -> Option<String> {
        let state = self.shared.state.lock();
        let (value, _) = state.keys.get(&STANDARD.encode(STATE_KEY))?;
        Some(String::from_utf8(STANDARD.decode(value).expect("base64")).expect("text"))
    }

    /// Replaces the whole content, as a restore from a backup does.
    pub fn restore(&self, value: Option<&str>) {
        let pair = |value| (STANDARD.encode(STATE_KEY), (STANDARD.encode(value), "0".to_owned()));
        self.change(|state| state.keys = value.map(pair).into_iter().collect());
    }

    /// Delays the next `method`, such as `kv/txn`, on the state key until [`Self::release`].
    pub fn hold_next(&self, method: &'static str) {
        self.change(|state| state.hold = Some(method));
    }

    pub fn wait_until_holding(&self) {
        self.wait_until(|state| state.is_holding);
    }

    pub fn release(&self) {
        self.change(|state| state.is_holding = false);
    }

    pub fn wait_for_standby(&self) {
        self.wait_until(|state| state.watchers > 0);
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.shared.state.lock());
        self.shared.changed.notify_all();
    }

    fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        let mut state = self.shared.state.lock();
        let waited =
            self.shared.changed.wait_while_for(&mut state, |it| !condition(it), HANG_TIMEOUT);
        assert!(!waited.timed_out(), "the broker does not send the expected request to etcd");
    }
}

impl Drop for FakeEtcd {
    fn drop(&mut self) {
        self.change(|state| (state.is_closed, state.is_holding) = (true, false));
        let _ = TcpStream::connect(self.address);
    }
}

impl Shared {
    fn serve(&self, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut reader = BufReader::new(stream);
        loop {
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else {
                return Ok(());
            };
            let len =
                head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut body = vec![0; len.unwrap_or(0)];
            reader.read_exact(&mut body)?;
            let (status, reply) =
                self.handle(&path["/v3/".len()..], &serde_json::from_slice(&body)?);
            let reply = reply.to_string();
            let head = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n", reply.len());
            reader.get_mut().write_all((head + &reply).as_bytes())?;
        }
    }

    fn handle(&self, method: &str, request: &Value) -> (u16, Value) {
        let mut state = self.state.lock();
        let is_for_state = request.to_string().contains(&STANDARD.encode(STATE_KEY));
        if state.hold.take_if(|held| *held == method && is_for_state).is_some() {
            state.is_holding = true;
            self.changed.notify_all();
            self.changed.wait_while(&mut state, |state| state.is_holding);
        }
        let lease = text(&request["ID"]);
        let reply = match method {
            "kv/range" => state.range(&text(&request["key"])),
            "kv/txn" => match state.transact(request) {
                Some(reply) => reply,
                None => return (404, json!({ "message": "requested lease not found", "code": 5 })),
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
                state.watchers += 1;
                self.changed.notify_all();
                self.changed.wait_while(&mut state, |it| it.revision < start && !it.is_closed);
                state.watchers -= 1;
                json!({ "result": { "events": [] } })
            }
            other => panic!("the fake etcd has no method {other}"),
        };
        self.changed.notify_all();
        (200, reply)
    }
}

impl State {
    fn range(&self, key: &str) -> Value {
        let kvs = self.keys.get(key).map(|(value, _)| json!([{ "value": value }]));
        json!({ "header": { "revision": self.revision.to_string() }, "kvs": kvs })
    }

    /// Returns `None` for a put with an unknown lease.
    fn transact(&mut self, request: &Value) -> Option<Value> {
        let (compare, put) = (&request["compare"][0], &request["success"][0]["request_put"]);
        let (key, lease) = (text(&compare["key"]), text(&put["lease"]));
        if self.keys.get(&key).map(|(value, _)| value.as_str()) != compare["value"].as_str() {
            return Some(json!({ "responses": [{ "response_range": self.range(&key) }] }));
        }
        (lease == "0" || self.leases.contains(&lease)).then(|| {
            self.revision += 1;
            self.keys.insert(key, (text(&put["value"]), lease));
            json!({ "succeeded": true })
        })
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
