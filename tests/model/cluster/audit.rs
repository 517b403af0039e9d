//! Checks what a takeover would find if all brokers died now.
//!
//! Most mistakes leave the store unsafe only until the next summary, and a crash rarely falls into
//! that window. So etcd and the store are copied after each deletion, summary and change of the
//! metadata, and a thread reads each copy with the code of an adoption.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use highwater_app::cluster::{Network, Services};
use highwater_log::tiering::{Inspection, SegmentCheck, damaged_segments, salvage};
use highwater_metadata::Image;
use highwater_metadata::etcd::View;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{
    EntryId, Extent, LogId, Section, SourceWal, SummaryId, WalId,
};
use highwater_types::{Offset, PartitionIndex};
use parking_lot::{Mutex, MutexGuard};

use super::brokers::{STORE_URL, WAL_STORE_URL};
use super::links::Outside;
use crate::client::TopicPartition;
use crate::support::fake_etcd::FakeEtcd;
use crate::support::fake_s3::FakeS3;
use crate::support::http_server::Server;
use crate::{settings, trace};

const MEMORY_BYTES: usize = 64 << 20;

/// The log start offset and the log end offset that brokers have reported for each partition.
pub type Promises = BTreeMap<TopicPartition, Range<i64>>;

#[derive(Default)]
pub struct Audit {
    pub promises: Mutex<Promises>,
    auditor: Mutex<Option<(mpsc::Sender<Snapshot>, JoinHandle<()>)>>,
}

/// No request takes effect while this exists.
pub struct Still<'a>(MutexGuard<'a, Option<(mpsc::Sender<Snapshot>, JoinHandle<()>)>>);

struct Snapshot {
    occasion: String,
    promises: Promises,
    keys: BTreeMap<String, String>,
    objects: BTreeMap<String, Vec<u8>>,
}

struct Auditor {
    etcd: FakeEtcd,
    store: Arc<FakeS3>,
    _server: Server,
    services: Services,
    head: EntryId,
    image: Image,
}

impl Audit {
    pub fn start(&self) {
        let (sender, snapshots) = mpsc::channel();
        let run = move || {
            let mut auditor = Auditor::new();
            for snapshot in snapshots {
                auditor.check(snapshot);
                trace::cover("audits of the store");
            }
        };
        *self.auditor.lock() = Some((sender, thread::spawn(run)));
    }

    /// Waits for the audits of all copies. The trace has any violation.
    pub fn finish(&self) {
        let Some((sender, thread)) = self.auditor.lock().take() else { return };
        drop(sender);
        drop(thread.join());
    }

    /// Neither bound may be lower from now on.
    pub fn promise(&self, at: TopicPartition, bounds: Range<i64>) {
        let mut promises = self.promises.lock();
        let promised = promises.entry(at).or_default();
        *promised = promised.start.max(bounds.start)..promised.end.max(bounds.end);
    }

    pub fn stop_changes(&self) -> Still<'_> {
        Still(self.auditor.lock())
    }
}

impl Still<'_> {
    /// Does nothing unless the audit has been started.
    pub fn audit(self, outside: &Outside, occasion: String) {
        let Some((sender, _)) = &*self.0 else { return };
        let snapshot = Snapshot {
            occasion: format!("at {} ms, after {occasion}", outside.gates.now_ms()),
            promises: outside.audit.promises.lock().clone(),
            keys: outside.etcd.backup(),
            objects: outside.store.with_objects(|objects| objects.clone()),
        };
        // The auditor ends at its first violation.
        drop(sender.send(snapshot));
    }
}

impl Auditor {
    fn new() -> Self {
        let etcd = FakeEtcd::start();
        let store = Arc::new(FakeS3::default());
        let served = Arc::clone(&store);
        let server = Server::http(move |request| Some(served.respond(request)));
        let flags = [
            ("highwater.store", STORE_URL),
            ("highwater.wal.store", WAL_STORE_URL),
            ("highwater.etcd", &etcd.url()),
        ];
        let network = Network { s3_endpoint: Some(server.url()), ..Network::default() };
        let settings = settings::parse(settings::owned(flags));
        let services = Services::connect(&settings, &network).unwrap();
        let head = EntryId::default();
        Self { etcd, store, _server: server, services, head, image: Image::default() }
    }

    fn check(&mut self, snapshot: Snapshot) {
        let Snapshot { occasion, promises, keys, objects } = snapshot;
        self.etcd.restore(&keys);
        self.store.with_objects(|own| *own = objects);
        let view = self.services.read_view().unwrap();
        self.follow_metadata(&view, &occasion);
        let mut bounds = HashMap::new();
        for (wal, logs) in logs_by_wal(&self.image) {
            bounds.extend(self.read_wal(&view, wal, &logs, &occasion));
        }
        for (at, promised) in promises {
            let topic = self.image.topic(at.topic).expect("a topic with promises");
            let stored = bounds.get(&(topic.id, PartitionIndex::new(at.index)));
            let stored = stored.map_or(0..0, |stored| stored.start.get()..stored.end.get());
            assert!(
                stored.start >= promised.start && stored.end >= promised.end,
                "{occasion}: the store has {stored:?} of {at:?}, and clients have seen {promised:?}"
            );
        }
    }

    fn follow_metadata(&mut self, view: &View, occasion: &str) {
        let state = &view.state.as_ref().expect("a cluster").value;
        let head = state.head().expect("a metadata log");
        if head != self.head {
            assert!(
                head.sequence > self.head.sequence,
                "{occasion}: {head} replaces {}",
                self.head
            );
            self.image = self.services.read_image(state, MEMORY_BYTES).expect(occasion);
            self.head = head;
        }
    }

    /// Returns the bounds of the logs.
    fn read_wal(
        &self,
        view: &View,
        wal: WalId,
        logs: &HashSet<LogId>,
        occasion: &str,
    ) -> HashMap<LogId, Range<Offset>> {
        let store = &self.services.store;
        let key = view.wal(wal);
        let extent =
            Extent::WholeLog { confirmed_end: key.confirmed_end, memory_bytes: MEMORY_BYTES };
        let listed = store.list(&wal.to_string()).unwrap().objects;
        let oldest = listed.iter().filter_map(|name| SummaryId::parse(name)).min();
        let oldest =
            SourceWal(oldest.unwrap_or_else(|| panic!("{occasion}: {wal} has no summary")));
        let newest = SourceWal::find(store, wal, key.summary).unwrap();

        let mut bounds = HashMap::new();
        let mut missing = HashMap::new();
        let inspection = Inspection { check: SegmentCheck::Size, transaction_ms_max: 0 };
        let mut visit = |section: &Section<'_>| {
            match section {
                Section::LogState(state) => {
                    bounds.insert(state.log, state.log_start..state.untiered_start);
                    missing.insert(state.log, damaged_segments(store, state, inspection)?);
                }
                Section::Batches { log, offsets, log_start, .. } => {
                    let known = bounds.entry(*log).or_insert(Offset::ZERO..Offset::ZERO);
                    *known = known.start.max(*log_start)..known.end.max(offsets.end);
                }
                _ => {}
            }
            Ok(())
        };
        let salvaged = salvage(store, newest, extent, logs, &mut visit).expect(occasion);
        assert!(salvaged.losses.is_empty(), "{occasion}: {wal} has lost {:?}", salvaged.losses);
        for (log, segments) in missing {
            let needed = segments.iter().find(|segment| segment.offsets.end > bounds[&log].start);
            assert!(needed.is_none(), "{occasion}: {wal} needs the deleted segment {needed:?}");
        }
        // A summary from before an attachment has only the objects in the bucket.
        let has_rows = store.wal_store().unwrap().wals(store).unwrap().contains(&wal);
        if oldest != newest && (!has_rows || names_wal_store(store, oldest)) {
            // A reader may have begun with it.
            let end = oldest.read(store, extent, &mut |_| Ok(())).expect(occasion);
            assert_eq!(end, salvaged.next_object, "{occasion}: {oldest:?} has lost its objects");
        }
        bounds
    }
}

fn names_wal_store(store: &Store, source: SourceWal) -> bool {
    let mut is_named = false;
    let read = source.read(store, Extent::Summary, &mut |section| {
        is_named |= matches!(section, Ok(Section::WalStore { .. }));
        Ok(())
    });
    read.map(|_| is_named).expect("the summary exists")
}

/// A registered broker can get partitions at any time, so its log must be readable without any.
fn logs_by_wal(image: &Image) -> BTreeMap<WalId, HashSet<LogId>> {
    let live = image.brokers.values().filter(|broker| !broker.fenced);
    let mut logs: BTreeMap<_, _> = live.map(|broker| (broker.wal(), HashSet::new())).collect();
    for topic in image.topics.values() {
        for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
            let wal = state.source_wal().or_else(|| Some(image.broker(state.leader)?.wal()));
            logs.entry(wal.expect("a place for the log")).or_default().insert((topic.id, index));
        }
    }
    logs
}
