//! Brokers of a cluster, with a directory as their object store, a fake etcd and manual clocks.

mod attachment;
mod balance;
mod commands;
mod contracts;
mod coordinators;
mod costs;
mod damage;
mod damaged_segments;
mod delivery;
#[cfg(feature = "gateway")]
mod delivery_gateway;
mod descriptors;
mod etcd;
mod exports;
mod failover;
mod fencing;
mod handover;
mod joining;
mod lost_firings;
mod outdated;
mod peer_frames;
mod peers;
mod placement;
mod planned_moves;
#[cfg(feature = "gateway")]
mod queues;
mod quotas;
mod redirects;
mod refusals;
mod repair;
mod share_groups;
mod space;
mod transactions;
mod unreadable;
mod versions;
mod wal_store;

use std::fs;
use std::path::{Path, PathBuf};

use highwater_env::Clock;
use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use tempfile::TempDir;

use crate::support::fake_etcd::FakeEtcd;
use crate::support::group_requests::text;
use crate::support::scheduling::{Message, encode};
use crate::tiering::node::Node;

/// With it, a summary follows about twenty records.
const SHORT_LOG: (&str, &str) = ("highwater.wal.replay.bytes", "4096");

struct Cluster {
    etcd: FakeEtcd,
    /// Has the directory `store`.
    root: TempDir,
    settings: Vec<(&'static str, &'static str)>,
}

impl Cluster {
    fn new(settings: &[(&'static str, &'static str)]) -> Self {
        Self::at(TempDir::new().unwrap(), settings)
    }

    fn at(root: TempDir, settings: &[(&'static str, &'static str)]) -> Self {
        fs::create_dir_all(root.path().join("store")).unwrap();
        Self { etcd: FakeEtcd::start(), root, settings: settings.to_vec() }
    }

    fn store(&self) -> PathBuf {
        self.root.path().join("store")
    }

    fn location(&self) -> [(&'static str, String); 2] {
        let store = format!("file://{}", self.store().display());
        [("highwater.store", store), ("highwater.etcd", self.etcd.url())]
    }

    /// Only the test ends a lease, and no timer of the broker fires meanwhile.
    fn try_start(&self, node: &mut Node) -> Result<(), String> {
        let location = self.location();
        let mut settings = vec![
            ("highwater.etcd.lease.ms", "600000"),
            ("highwater.wal.interval.ms", "1"),
            ("log.segment.delete.delay.ms", "0"),
        ];
        settings.extend(location.iter().map(|(key, value)| (*key, value.as_str())));
        settings.extend(&self.settings);
        node.start_with(&settings)
    }

    /// Returns once the broker leads everything that no other one leads.
    fn start(&self) -> Node {
        let mut node = empty_node();
        self.try_start(&mut node).unwrap();
        node
    }

    /// Starts a broker on an empty disk, while `leader` keeps running and notices nothing.
    fn replace(&self, leader: &Node) -> Node {
        self.etcd.expire_leases();
        let mut successor = self.start();
        successor.clock.advance_ms(leader.clock.wall().get() - successor.clock.wall().get());
        successor.produced.clone_from(&leader.produced);
        successor
    }

    /// As [`Self::replace`], after a summary that lists the uploaded segments of `t`. The log must
    /// be short.
    fn replace_after_uploads(&self, leader: Node) -> Node {
        leader.settle();
        assert!(force_summary(&leader));
        self.replace(&leader)
    }

    /// The objects below `folder`, sorted. A leader may delete some meanwhile.
    fn objects(&self, folder: &str) -> Vec<PathBuf> {
        files_below(self.store().join(folder))
    }

    /// The numbered objects of the write-ahead logs, sorted.
    fn log_objects(&self) -> Vec<PathBuf> {
        self.objects("wal/")
            .into_iter()
            .filter(|path| !is_summary(path) && !is_adopted(path))
            .collect()
    }
}

/// Fills a short log through another topic than `t`. Returns false if the broker stops
/// acknowledging.
fn force_summary(leader: &Node) -> bool {
    let topic = MetadataRequestTopic::default().with_name(Some(text("filler").into()));
    leader.call(12, &MetadataRequest::default().with_topics(Some(vec![topic])));
    let mut connection = leader.connect();
    // A large record exceeds the hard limit, so the next one waits for a summary.
    [20_000, 20_000, 1].into_iter().all(|bytes| {
        let batch = encode(&[Message::new("x".repeat(bytes))], BatchTemplate::default());
        connection.produce("filler", batch).is_ok_and(|response| response.error_code == 0)
    })
}

fn files_below(directory: PathBuf) -> Vec<PathBuf> {
    let mut pending = vec![directory];
    let mut files = Vec::new();
    while let Some(path) = pending.pop() {
        match fs::read_dir(&path) {
            Ok(entries) => pending.extend(entries.flatten().map(|entry| entry.path())),
            Err(_) => files.extend(path.is_file().then_some(path)),
        }
    }
    files.sort();
    files
}

fn empty_node() -> Node {
    Node::stopped(TempDir::new().unwrap(), None)
}

fn is_adopted(path: &Path) -> bool {
    crate::tiering::node::name_of(path).starts_with("adopted-")
}

fn is_summary(path: &Path) -> bool {
    crate::tiering::node::name_of(path).starts_with("summary-")
}
