//! Tells from a request which step of the protocol it is.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::support::http_server::Request;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Read(Object),
    Put(Object),
    List(Folder),
    Delete,
    /// Commits an entry of the metadata log.
    SwapHead,
    TakeLock,
    /// Reads one key of etcd, in order to change it.
    ReadKey,
    ReadAllKeys,
    /// By this a broker notices that another has ended, or that it has been fenced.
    Watch,
    /// Any other request to etcd.
    Confirm,
    /// Any data for the broker with this node id.
    ToBroker(i32),
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object {
    OfWal,
    /// Any object of the WAL store.
    Row,
    Summary,
    Adopted,
    MetadataEntry,
    Segment,
}

/// What a listing returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Folder {
    Wals,
    Topics,
    Segments,
}

impl Call {
    pub fn to_etcd(request: &Request) -> Self {
        let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        let written = body["success"][0]["request_put"]["key"].as_str().unwrap_or_default();
        let written = STANDARD.decode(written).unwrap();
        match request.target.as_str() {
            _ if written.ends_with(b"/state") => Self::SwapHead,
            _ if written.ends_with(b"/lock") => Self::TakeLock,
            "/v3/kv/range" if body.get("range_end").is_none() => Self::ReadKey,
            "/v3/kv/range" => Self::ReadAllKeys,
            "/v3/watch" => Self::Watch,
            _ => Self::Confirm,
        }
    }

    pub fn to_store(request: &Request) -> Self {
        let target = request.target.replace("%2F", "/");
        let prefix = target.split(['?', '&']).find_map(|pair| pair.strip_prefix("prefix="));
        let call = match (request.method.as_str(), prefix) {
            ("GET", Some(prefix)) => Folder::of(prefix).map(Self::List),
            ("GET", None) => Object::of(&target).map(Self::Read),
            ("PUT", _) => Object::of(&target).map(Self::Put),
            _ => target.contains("?delete").then_some(Self::Delete),
        };
        call.unwrap_or(Self::Other)
    }
}

impl Object {
    fn of(path: &str) -> Option<Self> {
        let kinds = [
            ("/fast/", Self::Row),
            ("/summary-", Self::Summary),
            ("/adopted-", Self::Adopted),
            ("/wal/", Self::OfWal),
            ("/meta/", Self::MetadataEntry),
            ("/log/", Self::Segment),
        ];
        kinds.into_iter().find_map(|(part, kind)| path.contains(part).then_some(kind))
    }
}

impl Folder {
    fn of(prefix: &str) -> Option<Self> {
        match prefix {
            _ if prefix.ends_with("/wal/") => Some(Self::Wals),
            _ if prefix.ends_with("/log/") => Some(Self::Topics),
            _ => prefix.contains("/log/").then_some(Self::Segments),
        }
    }
}
