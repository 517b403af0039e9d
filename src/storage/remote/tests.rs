//! The block cache, the writer, the check and the binding, on an object store in memory.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_config::StoreUrl;
use highwater_env::{
    ByteBudget, Disk, Env, FileSystem, ManualClock, OpenMode, Overlay, SeededRandom, spawn_thread,
};
use highwater_observe::StoreOperation;
use highwater_types::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use proptest::prelude::*;
use tempfile::TempDir;
use tokio::sync::watch;

use super::binding::{Admitted, Binding, NodeFacts, State};
use super::cache::{BLOCK_BYTES, BlockCache, is_cache_miss, without_waiting};
use super::check;
use super::object::RemoteObject;
use super::objects::{Listing, Objects, Patience, Request, StoreError, Upload, is_store_error};
use super::store::Store;
use super::writer::{ObjectWriter, PART_BYTES};
use crate::mirrored_file::MirroredFile;

const HANG_TIMEOUT: Duration = Duration::from_secs(60);
const BLOCK: usize = BLOCK_BYTES as usize;
const CACHE_BYTES: u64 = 8 * BLOCK_BYTES;

#[derive(Clone, Debug, Default)]
struct Bucket {
    contents: Arc<Mutex<Contents>>,
    /// Requests wait while this is true.
    is_held: watch::Sender<bool>,
    /// Requests for the object `slow` wait while this is true.
    is_slow_held: watch::Sender<bool>,
    aborts: watch::Sender<usize>,
}

#[derive(Debug, Default)]
struct Contents {
    objects: BTreeMap<String, Bytes>,
    /// Fails the requests whose description, such as `put cluster`, has this prefix.
    failing: Option<(&'static str, StoreError)>,
    /// The names of all PUT requests, including those that failed.
    puts: Vec<String>,
    gets: usize,
    reused_buffers: usize,
    /// The lengths of the parts of the last multipart upload.
    part_lens: Vec<usize>,
    loses_object_on_abort: bool,
    /// Replaces the result of every listing.
    stale_listing: Option<Vec<String>>,
}

impl Bucket {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock()
    }

    fn insert(&self, name: &str, bytes: impl Into<Bytes>) {
        self.contents().objects.insert(name.to_owned(), bytes.into());
    }

    fn names(&self) -> Vec<String> {
        self.contents().objects.keys().cloned().collect()
    }

    fn fail(&self, requests: &'static str) {
        self.contents().failing = Some((requests, StoreError::Unavailable("outage".to_owned())));
    }

    fn recover(&self) {
        self.contents().failing = None;
    }

    /// `path` only names the store.
    fn store_at(&self, path: &str) -> Arc<Store> {
        Store::new(
            &StoreUrl::Directory(path.to_owned()),
            Box::new(self.clone()),
            Patience::new(Arc::new(highwater_env::SystemClock::default())),
        )
        .unwrap()
    }

    fn store(&self) -> Arc<Store> {
        self.store_at("/store")
    }

    fn request<T: Send + 'static>(
        &self,
        description: String,
        run: impl FnOnce(&mut Contents) -> Result<T, StoreError> + Send + 'static,
    ) -> Request<T> {
        let contents = Arc::clone(&self.contents);
        let mut is_held = self.is_held.subscribe();
        Box::pin(async move {
            let _ = is_held.wait_for(|is_held| !is_held).await;
            let mut contents = contents.lock();
            match contents.failing.clone() {
                Some((prefix, error)) if description.starts_with(prefix) => Err(error),
                _ => run(&mut contents),
            }
        })
    }
}

impl Objects for Bucket {
    fn put(&self, name: &str, bytes: Bytes) -> Request<()> {
        let name = name.to_owned();
        self.contents().puts.push(name.clone());
        self.request(format!("put {name}"), move |contents| {
            contents.objects.insert(name, bytes);
            Ok(())
        })
    }

    fn begin_upload(&self, name: &str) -> Request<Box<dyn Upload>> {
        let upload = Multipart { bucket: self.clone(), name: name.to_owned(), parts: Vec::new() };
        self.request(format!("begin {name}"), |_| Ok(Box::new(upload) as Box<dyn Upload>))
    }

    fn get(&self, name: &str, range: Range<u64>) -> Request<Bytes> {
        let name = name.to_owned();
        self.contents().gets += 1;
        self.request(format!("get {name}"), move |contents| {
            let object = contents.objects.get(&name).ok_or(StoreError::NotFound(name))?;
            let [start, end] = [range.start, range.end].map(|at| object.len().min(at as usize));
            Ok(object.slice(start..end))
        })
    }

    fn get_into(&self, name: &str, range: Range<u64>, mut buffer: BytesMut) -> Request<Bytes> {
        self.contents().reused_buffers += usize::from(buffer.capacity() > 0);
        let request = self.get(name, range);
        let is_slow = name == "slow";
        let mut is_held = self.is_slow_held.subscribe();
        Box::pin(async move {
            let _ = is_held.wait_for(|is_held| !(is_slow && *is_held)).await;
            buffer.extend_from_slice(&request.await?);
            Ok(buffer.freeze())
        })
    }

    fn list(&self, folder: &str) -> Request<Listing> {
        let prefix = format!("{folder}/");
        self.request(format!("list {folder}"), move |contents| {
            let names = contents.objects.keys().filter(|name| name.starts_with(&prefix)).cloned();
            let folder_of = |name: String| {
                let (child, _) = name[prefix.len()..].split_once('/')?;
                Some(format!("{prefix}{child}"))
            };
            let mut folders: Vec<_> = names.clone().filter_map(folder_of).collect();
            folders.dedup();
            let objects = contents.stale_listing.clone().unwrap_or_else(|| names.collect());
            Ok(Listing { objects, folders, sizes: Vec::new() })
        })
    }

    fn delete(&self, names: &[String]) -> Request<()> {
        let names = names.to_vec();
        self.request("delete".to_owned(), move |contents| {
            contents.objects.retain(|name, _| !names.contains(name));
            Ok(())
        })
    }

    fn remove_unfinished(&self, _: &str) -> Request<()> {
        Box::pin(async { Ok(()) })
    }
}

#[derive(Debug)]
struct Multipart {
    bucket: Bucket,
    name: String,
    parts: Vec<Bytes>,
}

impl Upload for Multipart {
    fn put_part(&mut self, bytes: Bytes) -> Request<()> {
        self.parts.push(bytes);
        self.bucket.request(format!("part {}", self.parts.len()), |_| Ok(()))
    }

    fn complete(self: Box<Self>) -> Request<()> {
        self.bucket.contents().part_lens = self.parts.iter().map(Bytes::len).collect();
        self.bucket.put(&self.name, self.parts.concat().into())
    }

    fn abort(self: Box<Self>) -> Request<()> {
        let name = self.name.clone();
        let aborts = self.bucket.aborts.clone();
        self.bucket.request("abort".to_owned(), move |contents| {
            if contents.loses_object_on_abort {
                contents.objects.remove(&name);
            }
            aborts.send_modify(|count| *count += 1);
            Ok(())
        })
    }
}

/// The period is prime, so no two blocks or parts are equal.
fn pattern(len: usize) -> Bytes {
    Bytes::from(Vec::from_iter(0..251_u8).repeat(len / 251 + 1)).slice(..len)
}

fn wait_for_change<T: Send + Sync + 'static>(store: &Store, mut receiver: watch::Receiver<T>) {
    let changed = store.runtime.spawn(async move { receiver.changed().await });
    changed.recv_timeout(HANG_TIMEOUT).unwrap().unwrap();
}

/// One object behind a block cache of the smallest size.
struct CachedObject {
    bucket: Bucket,
    store: Arc<Store>,
    cache: Arc<BlockCache>,
    memory: Arc<ByteBudget>,
    content: Bytes,
    directory: TempDir,
}

impl CachedObject {
    fn new(len: usize) -> Self {
        let bucket = Bucket::default();
        let content = pattern(len);
        let directory = TempDir::new().unwrap();
        bucket.insert("object", content.clone());
        let store = bucket.store();
        let path = directory.path();
        let memory = ByteBudget::new(64 << 20);
        let cache =
            BlockCache::new(Arc::clone(&store), Arc::new(Disk), path.into(), CACHE_BYTES, &memory);
        Self { bucket, store, cache, memory, content, directory }
    }

    fn object(&self) -> RemoteObject {
        RemoteObject {
            cache: Arc::clone(&self.cache),
            id: 1,
            name: "object".to_owned(),
            len: self.content.len() as u64,
        }
    }

    fn start_read(&self, range: Range<usize>) -> mpsc::Receiver<io::Result<Vec<u8>>> {
        let file = self.object().into_file(range.start as u64..range.end as u64);
        let (sender, receiver) = mpsc::channel();
        spawn_thread("reader", move || sender.send(file.read_all()).is_ok()).unwrap();
        receiver
    }

    #[track_caller]
    fn assert_reads(&self, range: Range<usize>) {
        let read = self.start_read(range.clone()).recv_timeout(HANG_TIMEOUT).unwrap().unwrap();
        assert!(read == self.content[range.clone()], "other bytes in {range:?}");
    }

    fn read_without_waiting(&self) -> io::Result<Vec<u8>> {
        without_waiting(|| self.object().into_file(0..self.content.len() as u64).read_all())
    }

    fn files(&self) -> Vec<PathBuf> {
        let entries = Disk.list(self.directory.path()).unwrap();
        entries.iter().map(|entry| self.directory.path().join(&entry.name)).collect()
    }

    /// Checks the condition after each download.
    fn wait_until(&self, condition: impl Fn() -> bool) {
        let mut downloads = self.cache.watch_downloads();
        while !condition() {
            wait_for_change(&self.store, downloads);
            downloads = self.cache.watch_downloads();
        }
    }

    fn downloads(&self) -> usize {
        self.bucket.contents().gets
    }
}

#[test]
fn concurrent_readers_share_one_download() {
    let cached = CachedObject::new(1_000);
    cached.bucket.is_held.send_replace(true);
    let readers =
        [0..1_000, 10..20, 999..1_000].map(|range| (cached.start_read(range.clone()), range));
    for _ in 0..2 {
        assert!(is_cache_miss(&cached.read_without_waiting().unwrap_err()));
    }
    cached.bucket.is_held.send_replace(false);
    for (reader, range) in readers {
        assert_eq!(reader.recv_timeout(HANG_TIMEOUT).unwrap().unwrap(), cached.content[range]);
    }
    assert_eq!(cached.downloads(), 1);
}

#[test]
fn a_reader_that_does_not_wait_is_notified_when_its_block_arrives() {
    let cached = CachedObject::new(1_000);
    cached.bucket.is_held.send_replace(true);
    let downloads = cached.cache.watch_downloads();
    assert!(is_cache_miss(&cached.read_without_waiting().unwrap_err()));
    assert!(!downloads.has_changed().unwrap());
    cached.bucket.is_held.send_replace(false);
    wait_for_change(&cached.store, downloads);
    assert_eq!(cached.read_without_waiting().unwrap(), cached.content);
}

#[test]
fn a_failed_download_is_reported_once_and_never_as_a_missing_file() {
    let breakages: [fn(&Bucket); 3] = [
        |bucket| bucket.fail("get"),
        |bucket| bucket.contents().objects.clear(),
        |bucket| bucket.insert("object", "too short"),
    ];
    for breakage in breakages {
        let cached = CachedObject::new(1_000);
        breakage(&cached.bucket);
        let downloads = cached.cache.watch_downloads();
        assert!(is_cache_miss(&cached.read_without_waiting().unwrap_err()));
        wait_for_change(&cached.store, downloads);
        cached.bucket.recover();
        cached.bucket.insert("object", cached.content.clone());

        let error = cached.read_without_waiting().unwrap_err();
        assert!(is_store_error(&error) && error.kind() == io::ErrorKind::Other, "{error:?}");
        cached.assert_reads(0..1_000);
        assert_eq!(cached.downloads(), 2);
    }
}

#[test]
fn the_cache_keeps_its_capacity_and_an_evicted_block_stays_readable_while_open() {
    let cached = CachedObject::new(10 * BLOCK);
    cached.assert_reads(0..1);
    let (first, _) = without_waiting(|| cached.object().open_range(0..1)).unwrap().remove(0);
    for start in (1..10).map(|number| number * BLOCK) {
        cached.assert_reads(start..start + 1);
        let len = |path: &PathBuf| Disk.stat(path).unwrap().unwrap().len_bytes;
        assert!(cached.files().iter().map(len).sum::<u64>() <= CACHE_BYTES);
    }
    assert!(first.read_all().unwrap() == cached.content[..BLOCK]);
    cached.assert_reads(2 * BLOCK..2 * BLOCK + 1);
    assert_eq!(cached.downloads(), 10, "the last eight blocks are cached");
    cached.assert_reads(0..1);
    assert_eq!(cached.downloads(), 11, "the first block was evicted");
}

#[test]
fn a_buffer_is_reused_and_counts_as_memory_until_the_last_download_ends() {
    let cached = CachedObject::new(2 * BLOCK + 100);
    cached.bucket.insert("slow", "1");
    cached.bucket.is_slow_held.send_replace(true);
    let slow = RemoteObject { id: 2, name: "slow".to_owned(), len: 1, ..cached.object() };
    slow.read_ahead(0, 1);
    for range in [0..BLOCK, 2 * BLOCK..2 * BLOCK + 100, BLOCK..2 * BLOCK] {
        cached.assert_reads(range);
        assert_eq!(cached.memory.used_bytes(), BLOCK + 1);
    }
    assert_eq!(cached.bucket.contents().reused_buffers, 2);

    cached.bucket.is_slow_held.send_replace(false);
    cached.wait_until(|| cached.memory.used_bytes() == 0);
}

#[test]
fn read_ahead_goes_on_without_the_reader_and_leaves_a_download_for_other_reads() {
    let cached = CachedObject::new(1);
    cached.bucket.insert("slow", pattern(3 * BLOCK));
    cached.bucket.is_slow_held.send_replace(true);
    let len = 3 * BLOCK_BYTES;
    RemoteObject { id: 2, name: "slow".to_owned(), len, ..cached.object() }.read_ahead(0, 3);
    assert_eq!(cached.downloads(), 1, "the smallest cache has two downloads");
    cached.assert_reads(0..1);

    cached.bucket.is_slow_held.send_replace(false);
    cached.wait_until(|| cached.files().len() == 4);
    assert_eq!(cached.downloads(), 4);
}

#[test]
fn a_failed_download_cancels_the_queued_read_ahead() {
    let cached = CachedObject::new(3 * BLOCK);
    cached.bucket.fail("get");
    cached.bucket.is_held.send_replace(true);
    let downloads = cached.cache.watch_downloads();
    cached.object().read_ahead(0, 3);
    cached.bucket.is_held.send_replace(false);
    wait_for_change(&cached.store, downloads);
    assert_eq!(cached.downloads(), 1);
}

#[test]
fn reads_cross_block_boundaries() {
    let len = 2 * BLOCK + 100;
    let cached = CachedObject::new(len);
    for range in [BLOCK - 1..BLOCK + 1, 0..BLOCK, BLOCK..2 * BLOCK, 7..len, len - 1..len] {
        cached.assert_reads(range.clone());
        let opened = cached.object().open_range(range.start as u64..range.end as u64).unwrap();
        let mut joined = Vec::<u8>::new();
        for (file, part) in opened {
            joined.extend(&file.read_all().unwrap()[part.start as usize..part.end as usize]);
        }
        assert!(joined == cached.content[range.clone()], "other bytes in the files of {range:?}");
    }
    assert_eq!(cached.downloads(), 3);
}

#[test]
fn a_deleted_or_truncated_cache_file_is_downloaded_again() {
    let damages: [fn(&Path) -> io::Result<()>; 3] = [
        |path| Disk.remove_file(path),
        |path| Disk.open(path, OpenMode::Existing)?.set_len(999),
        |path| Disk.remove_dir_all(path.parent().unwrap()),
    ];
    for damage in damages {
        let cached = CachedObject::new(1_000);
        cached.assert_reads(0..1_000);
        damage(&cached.files()[0]).unwrap();
        cached.assert_reads(0..1_000);
        assert_eq!(cached.downloads(), 2);
    }
}

fn write_object(store: &Arc<Store>, content: &[u8]) -> Result<ObjectWriter, StoreError> {
    let memory = ByteBudget::new(64 << 20).empty_permit();
    let mut writer = ObjectWriter::new(Arc::clone(store), "object".to_owned(), memory);
    content.chunks(1_000_003).try_for_each(|chunk| writer.write(chunk))?;
    Ok(writer)
}

#[test]
fn an_object_appears_whole_and_only_its_last_part_is_short() {
    let cases: [(usize, &[usize]); 6] = [
        (1, &[]),
        (PART_BYTES - 1, &[]),
        (PART_BYTES, &[]),
        (PART_BYTES + 1, &[PART_BYTES, 1]),
        (2 * PART_BYTES, &[PART_BYTES, PART_BYTES]),
        (2 * PART_BYTES + 1, &[PART_BYTES, PART_BYTES, 1]),
    ];
    for (len, part_lens) in cases {
        let bucket = Bucket::default();
        let content = pattern(len);
        let writer = write_object(&bucket.store(), &content).unwrap();
        assert!(bucket.names().is_empty());
        writer.finish().unwrap();
        assert!(bucket.contents().objects["object"] == content, "{len} bytes");
        assert_eq!(bucket.contents().part_lens, part_lens);
    }
}

#[test]
fn an_upload_that_is_dropped_or_loses_a_part_is_aborted() {
    for failing in [None, Some("part 1"), Some("part 2")] {
        let bucket = Bucket::default();
        let store = bucket.store();
        let aborts = bucket.aborts.subscribe();
        failing.into_iter().for_each(|requests| bucket.fail(requests));
        let writer = write_object(&store, &pattern(PART_BYTES + 1)).unwrap();
        match failing {
            Some(_) => assert!(writer.finish().is_err()),
            None => drop(writer),
        }
        wait_for_change(&store, aborts);
        assert!(bucket.names().is_empty());
    }
}

#[test]
fn the_check_names_the_requirement_that_a_store_fails_and_leaves_no_objects() {
    let failed_step = |contents: Contents| {
        let bucket = Bucket { contents: Arc::new(Mutex::new(contents)), ..Bucket::default() };
        let checked = check::run(&bucket.store(), &SeededRandom::new(1), |_, _| ());
        assert!(bucket.names().is_empty());
        (checked.err().map(|failure| failure.step), bucket)
    };
    let (step, sound) = failed_step(Contents::default());
    assert_eq!(step, None);
    let lossy = Contents { loses_object_on_abort: true, ..Contents::default() };
    assert_eq!(failed_step(lossy).0, Some("aborted repeat of an upload"));
    let stale = |names| Contents { stale_listing: Some(names), ..Contents::default() };
    assert_eq!(failed_step(stale(Vec::new())).0, Some("listing"));
    let written = sound.contents().puts.clone();
    assert_eq!(failed_step(stale(written)).0, Some("listing after the DELETE"));
}

const DIRECTORY: &str = "/in-memory";
const STATE_FILE: &str = "highwater-store";
const CLAIM_LIFETIME_MS: i64 = 10_000;
/// Version 1 of a node's state and of the objects in its store.
const STATE: &str = r#"{"format":1,"url":"file:///store","storeId":"s","claims":["owner/0000000000000001-00000000000000aa"]}"#;
const MARKER: &str = r#"{"format":1,"clusterId":"ours","storeId":"s"}"#;
const CLAIM: &str = "owner/0000000000000001-00000000000000aa";

/// A metadata directory in memory.
struct Node {
    env: Env,
    clock: Arc<ManualClock>,
    cluster_id: Option<&'static str>,
    has_tiered_topics: bool,
}

impl Node {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let files = Arc::new(Disk);
        let files = Arc::new(Overlay::new(files));
        files.create_dir_all(DIRECTORY.as_ref()).unwrap();
        let env = Env { clock: Arc::<ManualClock>::clone(&clock), files, ..Env::system() };
        Self { env, clock, cluster_id: Some("ours"), has_tiered_topics: true }
    }

    fn with_state(state: &[u8]) -> Self {
        let node = Self::new();
        let mut file = MirroredFile::new(STATE_FILE);
        file.write(node.env.files.as_ref(), DIRECTORY.as_ref(), state).unwrap();
        node
    }

    fn with_own_bucket() -> (Self, Bucket) {
        let bucket = Bucket::default();
        bucket.insert("cluster", MARKER);
        bucket.insert(CLAIM, "\n");
        (Self::with_state(STATE.as_bytes()), bucket)
    }

    fn state(&self) -> Option<Vec<u8>> {
        let found = MirroredFile::read(self.env.files.as_ref(), DIRECTORY.as_ref(), STATE_FILE);
        found.unwrap().map(|(_, state)| state)
    }

    fn start_on(&self, store: Arc<Store>) -> Result<Binding, String> {
        let Self { cluster_id, has_tiered_topics, .. } = *self;
        let facts =
            NodeFacts { directory: DIRECTORY.as_ref(), cluster_id, has_tiered_topics, topics: &[] };
        let admitted = Admitted::inspect_store(&self.env, store, facts)?;
        admitted.bind(&self.env, "ours").map_err(|error| error.to_string())
    }

    fn start(&self, bucket: &Bucket) -> Binding {
        self.start_on(bucket.store()).unwrap()
    }

    fn renew(&self, binding: &Binding) -> io::Result<()> {
        self.clock.advance_ms(CLAIM_LIFETIME_MS);
        binding.confirm()
    }

    #[track_caller]
    fn assert_refused(&self, bucket: &Bucket, reason: &str) {
        let before = (self.state(), bucket.names());
        let refusal = self.start_on(bucket.store()).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
        assert_eq!((self.state(), bucket.names()), before);
    }
}

#[test]
fn a_store_that_is_not_the_nodes_own_is_refused_and_nothing_changes() {
    let (owner, bucket) = Node::with_own_bucket();
    for cluster_id in [None, Some("theirs")] {
        Node { cluster_id, ..Node::new() }.assert_refused(&bucket, "belongs to the cluster ours");
    }
    Node::new().assert_refused(&bucket, "another log directory");
    let of_other_store = Node::with_state(STATE.replace(r#""s""#, r#""t""#).as_bytes());
    of_other_store.assert_refused(&bucket, "another log directory");
    let newer = Node::with_state(STATE.replace(":1,", ":2,").as_bytes());
    newer.assert_refused(&bucket, "from a newer release");
    owner.assert_refused(&Bucket::default(), "which were last at file:///store");
    bucket.insert("cluster", MARKER.replace(":1,", ":2,"));
    owner.assert_refused(&bucket, "from another program or a newer release");
}

#[test]
fn a_store_without_its_marker_is_used_only_by_the_node_with_its_claim() {
    let (owner, bucket) = Node::with_own_bucket();
    bucket.contents().objects.remove("cluster");
    Node::new().assert_refused(&bucket, "of another node or cluster");
    let of_migration = "wal/0000000000000001-00000000000000aa/summary-0000000000000001";
    bucket.insert(of_migration, "\n");
    owner.assert_refused(&bucket, "does not hold the remote segments");
    bucket.contents().objects.remove(of_migration);
    owner.start(&bucket).confirm().unwrap();
    Node::new().assert_refused(&bucket, "another log directory");
    for name in ["log/MQU8D-CJRwa6c-ZZYBQSXQ/0/segment", "meta/0000000000000001-00000000000000aa"] {
        let bucket = Bucket::default();
        bucket.insert(name, "\n");
        Node::new().assert_refused(&bucket, "of another node or cluster");
    }
}

#[test]
fn an_unusable_store_is_refused_and_nothing_changes() {
    let (owner, bucket) = Node::with_own_bucket();
    bucket.contents().failing = Some(("", StoreError::Rejected("denied".to_owned())));
    owner.assert_refused(&bucket, "denied; check the endpoint and the credentials");
    let unused = Bucket::default();
    unused.fail("");
    Node::new().assert_refused(&unused, "outage; check the endpoint");
    unused.fail("list");
    Node::new().assert_refused(&unused, "listing failed: outage");
}

#[test]
fn a_store_may_move_and_a_node_without_tiered_topics_may_change_stores() {
    let (owner, bucket) = Node::with_own_bucket();
    owner.start_on(bucket.store_at("/moved")).unwrap().confirm().unwrap();
    let owner = Node { has_tiered_topics: false, ..owner };
    let empty = Bucket::default();
    owner.start(&empty).confirm().unwrap();
    owner.assert_refused(&bucket, "another log directory");
}

#[test]
fn a_node_starts_during_an_outage_only_with_its_last_url() {
    let (owner, bucket) = Node::with_own_bucket();
    bucket.fail("");
    assert!(owner.start_on(bucket.store_at("/other")).is_err());
    let binding = owner.start(&bucket);
    assert!(is_store_error(&binding.confirm().unwrap_err()));
    bucket.recover();
    binding.confirm().unwrap();
    bucket.contents().objects.clear();
    assert!(owner.renew(&binding).unwrap_err().to_string().contains("`cluster` object"));
    assert!(bucket.names().is_empty(), "a store without the marker was changed");
}

#[test]
fn a_missing_object_is_a_failed_request_only_if_it_must_exist() {
    let node = Node::new();
    let bucket = Bucket::default();
    let store = bucket.store();
    let failed_reads = || store.metrics.failures.of(StoreOperation::Get).get();
    let binding = node.start_on(Arc::clone(&store)).unwrap();
    assert_eq!(failed_reads(), 0, "a new store has no marker");
    store.get("segment", 0..1).unwrap_err();
    assert_eq!(failed_reads(), 1);
    bucket.fail("get");
    node.renew(&binding).unwrap_err();
    assert_eq!(failed_reads(), 2);
    bucket.recover();
    bucket.contents().objects.clear();
    node.renew(&binding).unwrap_err();
    assert_eq!(failed_reads(), 3);
}

#[test]
fn an_interrupted_first_bind_is_completed_whether_or_not_the_marker_arrived() {
    for has_arrived in [false, true] {
        let node = Node::new();
        let bucket = Bucket::default();
        bucket.fail("put cluster");
        assert_eq!(node.start_on(bucket.store()).unwrap_err(), "outage");
        bucket.recover();
        if has_arrived {
            let store_id = State::decode(&node.state().unwrap()).unwrap().store_id;
            bucket.insert("cluster", MARKER.replace(r#""s""#, &format!("{store_id:?}")));
        }
        node.start(&bucket).confirm().unwrap();
        Node::new().assert_refused(&bucket, "another log directory");
    }
}

#[test]
fn claims_that_fail_repeatedly_and_arrive_late_do_not_cost_the_ownership() {
    let (owner, bucket) = Node::with_own_bucket();
    bucket.fail("put owner/");
    for _restart in 0..3 {
        let binding = owner.start(&bucket);
        (0..10).for_each(|_| assert!(owner.renew(&binding).is_err()));
    }
    bucket.recover();
    let binding = owner.start(&bucket);
    let failed = bucket.contents().puts.clone();
    for _ in 0..3 {
        failed.iter().for_each(|name| bucket.insert(name, "\n"));
        owner.renew(&binding).unwrap();
        assert_eq!(bucket.names().len(), 2, "the marker and one claim");
    }
}

#[test]
fn an_older_copy_of_the_directory_is_superseded_until_the_claims_are_deleted() {
    let (owner, bucket) = Node::with_own_bucket();
    let original = owner.start(&bucket);
    original.confirm().unwrap();
    let copy = Node::with_state(&owner.state().unwrap());
    owner.renew(&original).unwrap();

    let copied = copy.start(&bucket);
    let names = bucket.names();
    assert!(copied.confirm().is_err() && copied.is_superseded());
    assert_eq!(bucket.names(), names);
    owner.renew(&original).unwrap();

    bucket.contents().objects.retain(|name, _| !name.starts_with("owner/"));
    copied.confirm().unwrap();
    assert!(!copied.is_superseded());
}

#[test]
fn a_copy_from_before_a_forced_renewal_is_superseded_even_if_it_knows_a_failed_one() {
    for has_failed in [false, true] {
        let (owner, bucket) = Node::with_own_bucket();
        let original = owner.start(&bucket);
        original.confirm().unwrap();
        if has_failed {
            bucket.fail("put owner/");
            assert!(original.confirm_now().is_err() && !original.is_owner());
            bucket.recover();
        }
        let copy = Node::with_state(&owner.state().unwrap());
        original.confirm_now().unwrap();
        assert!(!copy.start(&bucket).is_owner());
    }
}

/// `text` with a few bytes changed, and perhaps truncated.
fn mutated(text: &'static str) -> impl Strategy<Value = Vec<u8>> {
    let changes = prop::collection::vec((0..text.len(), any::<u8>()), 0..4);
    (changes, prop_oneof![Just(text.len()), 0..text.len()]).prop_map(move |(changes, len)| {
        let mut bytes = text.as_bytes().to_vec();
        changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
        bytes.truncate(len);
        bytes
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(26),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_changed_state_or_marker_does_not_panic(state in mutated(STATE), marker in mutated(MARKER)) {
        let is_intact = state == STATE.as_bytes() && marker == MARKER.as_bytes();
        let bucket = Bucket::default();
        bucket.insert("cluster", marker);
        let started = Node::with_state(&state).start_on(bucket.store());
        prop_assert!(started.and_then(|binding| binding.confirm().map_err(|e| e.to_string())).is_ok() || !is_intact);
    }

    #[test]
    fn any_name_below_owner_is_ignored_or_supersedes(name in "[0f+é-]{0,18}|[01f]{16}-\\PC{0,4}") {
        let (owner, bucket) = Node::with_own_bucket();
        bucket.insert(&format!("owner/{name}"), "\n");
        let binding = owner.start(&bucket);
        prop_assert_eq!(binding.confirm().is_err(), binding.is_superseded());
    }

    #[test]
    fn a_url_is_rejected_or_round_trips(
        text in " ?(s3|gs|az|file|x)://[a/]{0,2}[ab./ =é@]{0,4}|\\PC{0,12}",
    ) {
        if let Ok(url) = text.parse::<StoreUrl>() {
            prop_assert_eq!(url.to_string().parse::<StoreUrl>(), Ok(url));
        }
    }
}
