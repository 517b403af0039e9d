//! The ports through which one process reaches etcd, the store and the other brokers. They put its
//! requests through the gates, so the broker's real clients and retries take part.

use std::collections::HashMap;
use std::fmt;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;

use highwater_broker::peers::Detour;
use parking_lot::Mutex;
use serde_json::Value;

use super::gates::{Fate, Gates, Object, Passage, ProcessId, Refusal, Service};
use crate::support::fake_etcd::FakeEtcd;
use crate::support::fake_s3::{self, FakeS3};
use crate::support::http_server::{Request, Response, Server};
use crate::trace;

/// What all brokers share.
pub struct Outside {
    pub gates: Gates,
    pub etcd: FakeEtcd,
    pub store: FakeS3,
}

impl Outside {
    /// The port for the requests of `sender` to etcd and to the store.
    pub fn front(self: &Arc<Self>, sender: ProcessId) -> Server {
        let this = Arc::clone(self);
        Server::http(move |request| this.respond(sender, request))
    }

    fn respond(&self, sender: ProcessId, request: &Request) -> Option<Response> {
        let service =
            if request.target.starts_with("/v3/") { Service::Etcd } else { Service::Store };
        let passage = Passage { sender, service, object: object_read_by(request) };
        let what = format!("{} {}", request.method, request.target);
        let fate = self.gates.admit(passage, &what);
        let response = match (fate, service) {
            (Fate::LoseRequest, _) => return None,
            (Fate::Refuse(refusal), _) => refusal.response(service),
            (_, Service::Etcd) => self.call_etcd(sender, request),
            _ => self.store.respond(request),
        };
        self.gates.release(passage, fate).then_some(response)
    }

    fn call_etcd(&self, sender: ProcessId, request: &Request) -> Response {
        if matches!(request.target.as_str(), "/v3/lease/grant" | "/v3/lease/keepalive") {
            let body: Value = serde_json::from_slice(&request.body).unwrap();
            self.gates.renew_lease(sender, body["ID"].as_str().unwrap().to_owned());
        }
        self.etcd.respond(request)
    }
}

fn object_read_by(request: &Request) -> Option<Object> {
    request.header("range")?;
    let kinds = [
        ("/summary-", Object::Summary),
        ("/wal/", Object::OfWal),
        ("/meta/", Object::MetadataEntry),
        ("/log/", Object::Segment),
    ];
    kinds.into_iter().find_map(|(part, kind)| request.target.contains(part).then_some(kind))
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
    passage: Passage,
    /// By the advertised address.
    servers: Mutex<HashMap<String, Server>>,
}

impl Relays {
    pub fn new(outside: Arc<Outside>, sender: ProcessId) -> Arc<Self> {
        let passage = Passage { sender, service: Service::Peers, object: None };
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            outside,
            passage,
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
        thread::scope(|scope| {
            scope.spawn(|| copy(&far, near, || gates.release(self.passage, Fate::Pass)));
            copy(near, &far, || {
                match gates.admit(self.passage, &format_args!("to {advertised}")) {
                    Fate::LoseRequest | Fate::Refuse(_) => false,
                    Fate::LoseResponse => near.shutdown(Shutdown::Both).is_ok(),
                    Fate::Pass | Fate::DelayRequest(_) | Fate::DelayResponse(_) => true,
                }
            });
        });
        Ok(())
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
        self.passage.fmt(f)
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

/// Copies for as long as `passes` holds, and then ends the stream.
fn copy(mut from: &TcpStream, mut to: &TcpStream, passes: impl Fn() -> bool) {
    let mut buffer = vec![0; 16 << 10];
    while let Ok(len @ 1..) = from.read(&mut buffer) {
        if !passes() || to.write_all(&buffer[..len]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
