//! A broker with an object store, and the ways to drive its background work.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use highwater_app as app;
use highwater_app::{Running, StartArgs};
use highwater_broker::{Broker, Lookup, Partition};
use highwater_env::{Disk, Env, FileSystem, ManualClock};
use highwater_types::{Offset, PartitionIndex, Timestamp};
use tempfile::TempDir;

use crate::support::contents::snapshot_directory;
use crate::support::faulty_files::{Faults, FaultyFiles};
pub use crate::support::instance::HANG_TIMEOUT;
use crate::support::instance::Instance;
use crate::support::settings::parse_settings;
use crate::support::simulated_disk::SimulatedDisk;

/// The time of the first record.
pub const BEGIN_MS: i64 = 1_700_000_000_000;
pub const HOUR_MS: i64 = 3_600_000;
/// The default of `file.delete.delay.ms`.
pub const DELETE_DELAY_MS: i64 = 60_000;
/// The retention check interval, and the delay before tiering repeats a failed task.
const STEP_MS: i64 = 2_000;

const SETTINGS: [(&str, &str); 10] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ("highwater.http.listen", "127.0.0.1:0"),
    ("highwater.journal.bytes", "128KiB"),
    ("log.retention.ms", "-1"),
    ("log.retention.check.interval.ms", "2000"),
    ("log.cleaner.backoff.ms", "0"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    // The tests write their own markers.
    ("transaction.partition.verification.enable", "false"),
];

/// The log directory, store and clock that successive runs of a broker share.
pub struct Node {
    process: Option<Instance>,
    /// Has the directory `store`, and `data` unless the disk is simulated.
    pub root: TempDir,
    /// `None` for the real disk.
    pub disk: Option<SimulatedDisk>,
    faults: Arc<Faults>,
    pub clock: Arc<ManualClock>,
    /// The batches of `t-0` as they must be stored.
    pub produced: Vec<Vec<u8>>,
}

impl Node {
    /// A running broker on a simulated disk.
    pub fn simulated() -> Self {
        Self::stopped(TempDir::new().unwrap(), Some(SimulatedDisk::new())).started()
    }

    /// A running broker on the real disk.
    pub fn on_real_disk() -> Self {
        Self::stopped(TempDir::new().unwrap(), None).started()
    }

    pub fn stopped(root: TempDir, disk: Option<SimulatedDisk>) -> Self {
        fs::create_dir_all(root.path().join("store")).unwrap();
        let clock = Arc::new(ManualClock::new(Timestamp::new(BEGIN_MS)));
        Self { process: None, root, disk, faults: Arc::default(), clock, produced: Vec::new() }
    }

    pub fn started(mut self) -> Self {
        self.start();
        self
    }

    /// A stopped node with copies of this one's simulated disk and store.
    pub fn copy(&self) -> Self {
        let mut copy = Self::stopped(TempDir::new().unwrap(), Some(self.disk().restarted()));
        for (name, file) in snapshot_directory(&self.store()) {
            match file {
                Some((bytes, _)) => fs::write(copy.store().join(name), bytes).unwrap(),
                None => fs::create_dir_all(copy.store().join(name)).unwrap(),
            }
        }
        copy.produced.clone_from(&self.produced);
        copy
    }

    pub fn start(&mut self) {
        self.start_with(&[("highwater.store", &self.store_url())]).unwrap();
    }

    /// Has no store unless `more` names one.
    pub fn start_with(&mut self, more: &[(&str, &str)]) -> Result<(), String> {
        assert!(self.process.is_none(), "two brokers would compete for the store");
        let data = self.data();
        let own = [("log.dirs", data.to_str().unwrap())];
        let settings = parse_settings(&[&SETTINGS[..], &own, more].concat());
        let mut env = Env { clock: Arc::<ManualClock>::clone(&self.clock), ..Env::system() };
        if let Some(disk) = &self.disk {
            self.faults = Arc::new(Faults::of(Arc::new(disk.clone())));
            env.files = Arc::new(FaultyFiles(Arc::clone(&self.faults)));
        }
        self.process = Some(Instance::start(app::start(StartArgs { env, settings }))?);
        Ok(())
    }

    pub fn stop(&mut self) {
        self.try_stop().unwrap();
    }

    pub fn try_stop(&mut self) -> Result<(), String> {
        self.process.take().map_or(Ok(()), Instance::stop)
    }

    /// Leaves a cluster as if the last summary had timed out, so that the log objects are needed.
    pub fn stop_without_summary(&mut self) {
        let instance = self.process.take().unwrap();
        let broker = Arc::clone(instance.running.broker());
        instance.finish(instance.runtime.spawn_blocking(move || broker.close())).unwrap().unwrap();
        instance.runtime.shutdown_timeout(HANG_TIMEOUT);
    }

    /// Waits until the broker asks to be stopped.
    pub fn wait_for_failure(&self) {
        self.instance().finish(self.running().failed());
    }

    pub fn restart(&mut self) {
        self.stop();
        self.start();
    }

    /// Runs three retention passes and the tiering that they cause, which includes the retry of
    /// anything that has failed or has found a lock taken.
    pub fn settle(&self) {
        let broker = Arc::clone(self.broker());
        let clock = Arc::clone(&self.clock);
        self.run_blocking(move || {
            for step_ms in [0, STEP_MS, STEP_MS, STEP_MS, 0] {
                clock.advance_ms(step_ms);
                broker.background.run_due_jobs();
                broker.wait_for_tiering();
            }
        });
    }

    pub fn settle_after(&self, step_ms: i64) {
        self.clock.advance_ms(step_ms);
        self.settle();
    }

    /// Waits until the cleaner has reached `offset` or the power is cut.
    pub fn wait_for_cleaner(&self, offset: i64) {
        let started = Instant::now();
        let mut rounds = self.faults.cleaner_checkpoints.subscribe();
        let Some(partition) = self.partition() else { return assert!(!self.disk().has_power()) };
        while partition.cleaning().cleaned_to() < Some(Offset::new(offset))
            && self.disk().has_power()
        {
            assert!(started.elapsed() < HANG_TIMEOUT, "the cleaner does not reach {offset}");
            // Nothing announces a power cut.
            let round =
                async { tokio::time::timeout(HANG_TIMEOUT / 10_000, rounds.changed()).await };
            let _ = self.instance().runtime.block_on(round);
        }
        self.run_blocking(move || drop(partition.cleaning().lock()));
    }

    /// For a change that nothing announces.
    pub fn wait_until(&self, what: &str, holds: impl Fn() -> bool) {
        let started = Instant::now();
        while !holds() {
            assert!(started.elapsed() < HANG_TIMEOUT, "timed out waiting until {what}");
            let pause = async { tokio::time::sleep(HANG_TIMEOUT / 2_000).await };
            self.instance().runtime.block_on(pause);
        }
    }

    fn run_blocking(&self, work: impl FnOnce() + Send + 'static) {
        let instance = self.instance();
        instance.finish(instance.runtime.spawn_blocking(work)).unwrap();
    }

    fn instance(&self) -> &Instance {
        self.process.as_ref().unwrap()
    }

    pub fn running(&self) -> &Running {
        &self.instance().running
    }

    pub fn broker(&self) -> &Arc<Broker> {
        self.running().broker()
    }

    /// `t-0`, if it is open.
    pub fn partition(&self) -> Option<Arc<Partition>> {
        match self.broker().partitions.find_by_name("t", PartitionIndex::new(0)) {
            Lookup::Open(partition) => Some(partition),
            Lookup::Closed(_) | Lookup::Unknown => None,
        }
    }

    pub fn disk(&self) -> &SimulatedDisk {
        self.disk.as_ref().unwrap()
    }

    pub fn data(&self) -> PathBuf {
        self.disk.as_ref().map_or(self.root.path(), |_| Path::new("/")).join("data")
    }

    pub fn store(&self) -> PathBuf {
        self.root.path().join("store")
    }

    pub fn store_url(&self) -> String {
        format!("file://{}", self.store().display())
    }

    pub fn begin_outage(&self) {
        fs::rename(self.store(), self.root.path().join("away")).unwrap();
        fs::write(self.store(), "").unwrap();
    }

    pub fn end_outage(&self) {
        fs::remove_file(self.store()).unwrap();
        fs::rename(self.root.path().join("away"), self.store()).unwrap();
    }

    /// The files of all topics in the store, sorted.
    pub fn objects(&self) -> Vec<PathBuf> {
        let files = snapshot_directory(&self.store())
            .into_iter()
            .filter(|(_, contents)| contents.is_some());
        let names = files.map(|(name, _)| name).filter(|name| name.starts_with("log/"));
        names.map(|name| self.store().join(name)).collect()
    }

    /// The base offsets in the names of the objects.
    pub fn uploaded(&self) -> Vec<i64> {
        let base = |path: &PathBuf| name_of(path).split('-').nth(1).unwrap().parse().unwrap();
        sorted(self.objects().iter().map(base))
    }

    /// The files of `t-0` whose names contain `part`, sorted.
    pub fn files(&self, part: &str) -> Vec<PathBuf> {
        let files = self.disk.as_ref().map_or(&Disk as &dyn FileSystem, |disk| disk);
        let directory = self.data().join("t-0");
        let names = files.list(&directory).unwrap().into_iter().map(|entry| entry.name);
        sorted(names.filter(|name| name.contains(part)).map(|name| directory.join(name)))
    }

    /// The base offsets of the segments that take disk space, including deleted ones.
    pub fn local(&self) -> Vec<i64> {
        self.files(".log").iter().map(|path| name_of(path)[..20].parse().unwrap()).collect()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.stop();
        } else if let Some(Instance { runtime, running }) = self.process.take() {
            drop(running);
            runtime.shutdown_background();
        }
    }
}

pub fn name_of(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items);
    items.sort();
    items
}
