//! The ports through which one process reaches etcd, the store and the other brokers. They put its
//! requests through the gates, so the broker's real clients and retries take part.

use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use highwater_broker::peers::Detour;
use parking_lot::Mutex;
use serde_json::Value;

use super::audit::Audit;
use super::calls::{Call, Object};
use super::gates::{Fate, Gates, Passage, ProcessId, Refusal, Service};
use super::traps::Gate;
use crate::support::fake_etcd::FakeEtcd;
use crate::support::fake_s3::{self, FakeS3};
use crate::support::http_server::{Request, Response, Server};
use crate::trace;

/// How long the end of a trapped connection follows its data.
const END_DELAY_MS: i64 = 500;

/// What all brokers share.
pub struct Outside {
    pub gates: Gates,
    pub etcd: FakeEtcd,
    pub store: FakeS3,
    pub audit: Audit,
}

impl Outside {
    /// The port for the requests of `sender` to etcd and to the store.
    pub fn front(self: &Arc<Self>, sender: ProcessId) -> Server {
        let this = Arc::clone(self);
        Server::http(move |request| this.respond(sender, request))
    }

    fn respond(&self, sender: ProcessId, request: &Request) -> Option<Response> {
        let (service, call) = match request.target.starts_with("/v3/") {
            true => (Service::Etcd, Call::to_etcd(request)),
            false => (Service::Store, Call::to_store(request)),
        };
        let target = BuildHasherDefault::<DefaultHasher>::default().hash_one(&request.target);
        let passage = Passage { sender, service, call, target };
        let what = format!("{} {}", request.method, request.target);
        let fate = self.gates.admit(passage, &what);
        let response = match (fate, service) {
            (Fate::LoseRequest, _) => return None,
            (Fate::Refuse(refusal), _) => refusal.response(service),
            // A watch blocks, and changes nothing.
            _ if call == Call::Watch => self.etcd.respond(request),
            _ => self.apply(passage, request, &what),
        };
        self.gates.release(passage, fate).then_some(response)
    }

    fn apply(&self, passage: Passage, request: &Request, what: &str) -> Response {
        let still = self.audit.stop_changes();
        let response = match passage.service {
            Service::Etcd => self.call_etcd(passage.sender, request),
            Service::Store | Service::Peers => self.store.respond(request),
        };
        if matches!(passage.call, Call::Delete | Call::SwapHead | Call::Put(Object::Summary)) {
            still.audit(self, format!("{what} of process {}", passage.sender));
        }
        response
    }

    fn call_etcd(&self, sender: ProcessId, request: &Request) -> Response {
        if matches!(request.target.as_str(), "/v3/lease/grant" | "/v3/lease/keepalive") {
            let body: Value = serde_json::from_slice(&request.body).unwrap();
            self.gates.renew_lease(sender, body["ID"].as_str().unwrap().to_owned());
        }
        self.etcd.respond(request)
    }
}

impl Refusal {
    /// The bodies are those of Go's HTTP server, nginx, etcd 3.4 and S3.
    fn response(self, service: Service) -> Response {
        let of_etcd = |status, code, message| {
            Response::new(status, format!(r#"{{"message":"etcdserver: {message}","code":{code}}}"#))
        };
        match (self, service) {
            (Self::NotFound, _) => Response::new(404, "404 page not found\n"),
            (Self::BadGateway, _) => {
                Response::new(502, "<html><title>502 Bad Gateway</title></html>")
            }
            (Self::Forbidden, _) => fake_s3::error(403, "ExpiredToken"),
            (Self::Throttled, Service::Etcd) => of_etcd(429, 8, "too many requests"),
            (Self::InternalError, Service::Etcd) => of_etcd(503, 14, "request timed out"),
            (Self::Throttled, _) => fake_s3::error(503, "SlowDown"),
            (Self::InternalError, _) => fake_s3::error(500, "InternalError"),
        }
    }
}

/// The relays from one process to the other brokers. The traffic is encrypted, so whatever one read
/// returns counts as a request.
pub struct Relays {
    this: Weak<Self>,
    outside: Arc<Outside>,
    sender: ProcessId,
    /// By the advertised address.
    servers: Mutex<HashMap<String, Server>>,
}

impl Relays {
    pub fn new(outside: Arc<Outside>, sender: ProcessId) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            outside,
            sender,
            servers: Mutex::default(),
        })
    }

    fn relay(&self, near: &TcpStream, advertised: &str) -> io::Result<()> {
        // The sender finds a port closed if its target's is.
        let far = connect_onward(near, advertised)
            .inspect_err(|_| drop(self.servers.lock().remove(advertised)))?;
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        let gates = &self.outside.gates;
        let passage = Passage {
            call: self.node_at(advertised).map_or(Call::Other, Call::ToBroker),
            target: near.peer_addr()?.port().into(),
            ..Passage::opaque(self.sender, Service::Peers)
        };
        thread::scope(|scope| {
            scope.spawn(|| {
                copy(&far, near, || gates.release(passage, Fate::Pass));
                let _ = near.shutdown(Shutdown::Both);
            });
            self.forward(near, &far, passage);
            let _ = far.shutdown(Shutdown::Both);
        });
        Ok(())
    }

    /// In a trap the connection fails for the sender. Its data arrives later nevertheless, and the
    /// end of the stream later still.
    fn forward(&self, near: &TcpStream, far: &TcpStream, passage: Passage) {
        let gates = &self.outside.gates;
        let mut was_trapped = false;
        copy(near, far, || {
            if gates.with_traps(|traps| traps.catch(passage, Gate::Request)).is_some() {
                was_trapped = true;
                let _ = near.shutdown(Shutdown::Both);
            }
            match gates.admit(passage, &format_args!("{:?}", passage.call)) {
                Fate::LoseRequest | Fate::Refuse(_) => false,
                Fate::LoseResponse => near.shutdown(Shutdown::Both).is_ok(),
                Fate::Pass | Fate::DelayRequest(_) | Fate::DelayResponse(_) => true,
            }
        });
        if was_trapped {
            gates.wait(END_DELAY_MS, Duration::from_secs(5));
        }
    }

    fn node_at(&self, advertised: &str) -> Option<i32> {
        let keys = self.outside.etcd.backup_with_leases();
        let has_address = |value: &str| {
            let mut words = value.split(|c: char| !c.is_ascii_digit() && c != '.' && c != ':');
            words.any(|word| word == advertised)
        };
        let (key, _) = keys.iter().find(|(_, value)| has_address(value))?;
        key.strip_prefix("live/")?.parse().ok()
    }
}

impl Detour for Relays {
    fn to(&self, advertised: &str) -> String {
        let mut servers = self.servers.lock();
        let server = servers.entry(advertised.to_owned()).or_insert_with(|| {
            let this = self.this.clone();
            let advertised = advertised.to_owned();
            Server::of_connections(move |near| {
                drop(this.upgrade().map(|this| this.relay(&near, &advertised)));
            })
        });
        server.address.to_string()
    }
}

impl fmt::Debug for Relays {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sender.fmt(f)
    }
}

/// A relay can be given the very port that its target has closed, and would then connect to itself
/// without end.
fn connect_onward(near: &TcpStream, advertised: &str) -> io::Result<TcpStream> {
    if advertised.ends_with(&format!(":{}", near.local_addr()?.port())) {
        trace::cover("relays on the closed port of their target");
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    TcpStream::connect(advertised)
}

/// Copies for as long as `passes` holds.
fn copy(mut from: &TcpStream, mut to: &TcpStream, mut passes: impl FnMut() -> bool) {
    let mut buffer = vec![0; 16 << 10];
    while let Ok(len @ 1..) = from.read(&mut buffer) {
        if !passes() || to.write_all(&buffer[..len]).is_err() {
            break;
        }
    }
}
