//! The fakes of etcd and S3 behave as the real servers do, as far as a broker depends on them.

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, mpsc};
use std::thread;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater::env::{SeededRandom, Shutdown, SystemClock};
use highwater_config::StoreUrl;
use highwater_storage::remote::{MemoryStore, Store, check};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::fake_etcd::FakeEtcd;
use crate::support::fake_s3::FakeS3;
use crate::support::http_server::Server;
use crate::tiering::client::send;
use crate::tiering::node::HANG_TIMEOUT;

const NOT_FOUND: i64 = 5;

/// `compat/run tiering` runs the same check on MinIO.
#[test]
fn the_fake_store_passes_the_check_of_stores() {
    let s3 = Arc::new(FakeS3::default());
    let served = Arc::clone(&s3);
    let server = Server::http(move |request| Some(served.respond(request)));
    let url: StoreUrl = "s3://bucket/prefix".parse().unwrap();
    let store = Store::open_at(&url, Some(&server.url()), Arc::new(SystemClock::default()));
    check::run(&store.unwrap(), &SeededRandom::new(1), |_, _| ()).unwrap();
    assert_eq!(s3.keys(""), [""; 0]);
}

#[test]
fn the_store_of_a_test_cluster_passes_the_check_of_stores() {
    let memory = MemoryStore::new(usize::MAX);
    let store = memory.open(Shutdown::default(), Arc::new(SystemClock::default())).unwrap();
    check::run(&store, &SeededRandom::new(1), |_, _| ()).unwrap();
    let small =
        MemoryStore::new(3).open(Shutdown::default(), Arc::new(SystemClock::default())).unwrap();
    assert_eq!(
        ["a", "a", "b"].map(|name| small.put(name, "12".into()).is_ok()),
        [true, true, false]
    );
}

/// With `ETCD_BIN`, as in `.ci/run`, this tests that program too.
#[test]
fn etcd_swaps_reads_watches_and_ends_leases() {
    let fake = FakeEtcd::start();
    check_etcd(&Gateway(fake.url().trim_start_matches("http://").parse().unwrap()));
    if let Ok(program) = std::env::var("ETCD_BIN") {
        check_etcd(&RealEtcd::start(&program).gateway);
    }
}

fn check_etcd(etcd: &Gateway) {
    assert!(etcd.swap("/p/a", None, Some("1"), "0").is_ok());
    assert_eq!(etcd.swap("/p/a", None, Some("2"), "0"), Err(Some("1".into())));
    assert_eq!(etcd.swap("/p/a", Some("2"), Some("3"), "0"), Err(Some("1".into())));
    assert_eq!(etcd.swap("/p/b", Some("1"), Some("3"), "0"), Err(None));
    assert!(etcd.swap("/p/a", Some("1"), Some("2"), "0").is_ok());
    assert!(etcd.swap("/p0", None, Some("outside"), "0").is_ok());

    let renew = || etcd.call("lease/keepalive", &json!({ "ID": "7" }))["result"]["TTL"].clone();
    assert_eq!(renew(), Value::Null);
    assert_eq!(etcd.call("kv/txn", &swap("/p/b", None, Some("held"), "7"))["code"], NOT_FOUND);
    etcd.call("lease/grant", &json!({ "ID": "7", "TTL": "600" }));
    assert!(renew().as_str().is_some_and(|seconds| seconds != "0"));
    assert!(etcd.swap("/p/b", None, Some("held"), "7").is_ok());
    let (values, revision) = etcd.read_prefix();
    assert_eq!(values, ["2", "held"]);

    etcd.call("lease/revoke", &json!({ "ID": "7" }));
    assert_eq!(etcd.call("lease/revoke", &json!({ "ID": "7" }))["code"], NOT_FOUND);
    let (values, later_revision) = etcd.read_prefix();
    assert_eq!((values, later_revision > revision), (vec!["2".to_owned()], true));
    etcd.wait_for_event(revision + 1);
    assert!(etcd.swap("/p/a", Some("2"), None, "0").is_ok());
    assert_eq!(etcd.read_prefix().0, [""; 0]);
}

/// The JSON gateway of an etcd.
struct Gateway(SocketAddr);

impl Gateway {
    /// The error has the value that the key has instead of `old`.
    fn swap(
        &self,
        key: &str,
        old: Option<&str>,
        new: Option<&str>,
        lease: &str,
    ) -> Result<(), Option<String>> {
        let reply = self.call("kv/txn", &swap(key, old, new, lease));
        let found = &reply["responses"][0]["response_range"]["kvs"][0];
        if reply["succeeded"] == true {
            Ok(())
        } else {
            Err(found.is_object().then(|| value_of(found)))
        }
    }

    fn read_prefix(&self) -> (Vec<String>, i64) {
        let reply = self.call("kv/range", &prefix());
        let values = reply["kvs"].as_array().into_iter().flatten().map(value_of).collect();
        (values, reply["header"]["revision"].as_str().unwrap().parse().unwrap())
    }

    fn wait_for_event(&self, revision: i64) {
        let mut range = prefix();
        range["start_revision"] = revision.to_string().into();
        let mut messages = self.messages("watch", &json!({ "create_request": range }));
        assert!(messages.any(|message| message["result"]["events"].is_array()));
    }

    fn call(&self, method: &str, request: &Value) -> Value {
        self.messages(method, request).next().unwrap_or_default()
    }

    /// HTTP/1.0 keeps the response free of chunks.
    fn messages(&self, method: &str, request: &Value) -> impl Iterator<Item = Value> + use<> {
        let body = request.to_string();
        let text =
            format!("POST /v3/{method} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        let mut response = BufReader::new(send(self.0, text.as_bytes()));
        (&mut response).lines().map_while(Result::ok).find(String::is_empty);
        serde_json::Deserializer::from_reader(response).into_iter().map_while(Result::ok)
    }
}

fn swap(key: &str, old: Option<&str>, new: Option<&str>, lease: &str) -> Value {
    let key = STANDARD.encode(key);
    let compare = match old {
        Some(old) => json!({ "key": key, "target": "VALUE", "value": STANDARD.encode(old) }),
        None => json!({ "key": key, "target": "CREATE", "create_revision": "0" }),
    };
    let change = match new.map(|new| STANDARD.encode(new)) {
        Some(value) => json!({ "request_put": { "key": key, "value": value, "lease": lease } }),
        None => json!({ "request_delete_range": { "key": key } }),
    };
    json!({ "compare": [compare], "success": [change], "failure": [{ "request_range": { "key": key } }] })
}

fn prefix() -> Value {
    json!({ "key": STANDARD.encode("/p/"), "range_end": STANDARD.encode("/p0") })
}

fn value_of(pair: &Value) -> String {
    String::from_utf8(STANDARD.decode(pair["value"].as_str().unwrap()).unwrap()).unwrap()
}

struct RealEtcd {
    gateway: Gateway,
    process: Child,
    _data: TempDir,
}

impl RealEtcd {
    fn start(program: &str) -> Self {
        let ports = [0; 2].map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        let [client, peer] = ports.map(|port| port.local_addr().unwrap());
        let data = TempDir::new().unwrap();
        let process = Command::new(program)
            .args(["--name=one", "--log-outputs=stdout", "--logger=zap"])
            .arg(format!("--data-dir={}", data.path().display()))
            .arg(format!("--initial-cluster=one=http://{peer}"))
            .args(
                ["listen", "advertise"].map(|flag| format!("--{flag}-client-urls=http://{client}")),
            )
            .args(
                ["listen", "initial-advertise"]
                    .map(|flag| format!("--{flag}-peer-urls=http://{peer}")),
            )
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut etcd = Self { gateway: Gateway(client), process, _data: data };
        let log = BufReader::new(etcd.process.stdout.take().unwrap());
        let (ready, is_ready) = mpsc::channel();
        thread::spawn(move || {
            let lines = log.lines().map_while(Result::ok);
            lines
                .filter(|line| line.contains("serving client traffic"))
                .try_for_each(|_| ready.send(()))
        });
        is_ready.recv_timeout(HANG_TIMEOUT).expect("etcd starts");
        etcd
    }
}

impl Drop for RealEtcd {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}
