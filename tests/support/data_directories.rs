//! The data directories of a broker under test. When they are dropped, every file of every
//! partition is verified, and `highwater check` runs on them.
//!
//! After a clean shutdown, the files must be as Kafka would have left them, and a startup must find
//! nothing to repair. After a kill, nothing that was synced may be missing. Verification is skipped
//! while the test is panicking, while a broker still holds the lock, and if the test has marked the
//! directories as damaged.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_cli::CommandLine;
use highwater_env::{EntryKind, Env, FileSystem, LockError};
use highwater_storage::DirectoryName;
use highwater_types::Offset;
use serde_json::Value;
use tempfile::TempDir;

use super::strict_check::{self, Closed};

pub struct DataDirectories {
    /// Log directories, the one with the metadata first.
    roots: Vec<TempDir>,
    /// The metadata directory, if it is separate from the log directories.
    metadata: Option<TempDir>,
    damaged: AtomicBool,
}

impl DataDirectories {
    pub fn one() -> Self {
        Self::several(1)
    }

    pub fn several(count: usize) -> Self {
        let roots = (0..count).map(|_| TempDir::new().expect("a directory for the test"));
        Self { roots: roots.collect(), metadata: None, damaged: AtomicBool::new(false) }
    }

    /// Like [`DataDirectories::several`], with a separate metadata directory.
    pub fn with_metadata_dir(count: usize) -> Self {
        let mut all = Self::several(count);
        all.metadata = Some(TempDir::new().expect("a directory for the test"));
        all
    }

    /// The first log directory.
    pub fn path(&self) -> &Path {
        self.roots[0].path()
    }

    /// The directory with the metadata.
    pub fn metadata(&self) -> &Path {
        self.metadata.as_ref().map_or(self.path(), TempDir::path)
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        self.roots.iter().map(|root| root.path().to_owned()).collect()
    }

    /// Replaces the last directory, as a wrong mount would. Returns the old one.
    pub fn replace_last(&mut self, by: TempDir) -> TempDir {
        let last = self.roots.last_mut().expect("there is one");
        std::mem::replace(last, by)
    }

    /// Skips the verification on drop, for a test that damages the directories on purpose.
    pub fn skip_verification(&self) {
        self.damaged.store(true, Ordering::Relaxed);
    }

    /// Verifies the directories now.
    pub fn check(&self) {
        self.check_on(Env::system().files.as_ref());
    }

    /// Verifies the directories on the given file system. `highwater check` runs only on the real
    /// one.
    pub fn check_on(&self, files: &dyn FileSystem) {
        let mut paths = self.paths();
        paths.retain(|path| exists(files, &path.join("meta.properties")));
        if paths.is_empty() || paths.iter().any(|path| is_locked(files, path)) {
            return;
        }
        let clean = paths.iter().all(|path| exists(files, &path.join(".kafka_cleanshutdown")));
        let closed = if clean { Closed::Yes } else { Closed::Killed };
        let is_simulated = !paths.iter().all(|path| path.join("meta.properties").exists());
        // A simulated crash can lose the rename of a deleted partition or the record of its
        // deletion, and the broker then marks the directory as stray.
        let may_have_strays = is_simulated;
        paths.iter().for_each(|path| check_directory(files, path, closed, may_have_strays));
        if is_simulated {
            return;
        }
        paths.extend(self.metadata.as_ref().map(|apart| apart.path().to_owned()));
        // The command starts its own runtime, which is not allowed inside another one.
        let started = std::thread::spawn(move || check_startup(&paths, closed)).join();
        started.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    }
}

impl From<TempDir> for DataDirectories {
    fn from(root: TempDir) -> Self {
        Self { roots: vec![root], metadata: None, damaged: AtomicBool::new(false) }
    }
}

impl Drop for DataDirectories {
    fn drop(&mut self) {
        if !std::thread::panicking() && !self.damaged.load(Ordering::Relaxed) {
            self.check();
        }
    }
}

fn exists(files: &dyn FileSystem, path: &Path) -> bool {
    files.stat(path).expect("readable").is_some()
}

fn is_locked(files: &dyn FileSystem, path: &Path) -> bool {
    matches!(files.lock(&path.join(".lock")), Err(LockError::Held { .. }))
}

/// Verifies every partition, and that there is no directory that Kafka would ignore or reject. The
/// metadata log is skipped because it is closed differently.
fn check_directory(files: &dyn FileSystem, root: &Path, closed: Closed, may_have_strays: bool) {
    let starts = files.read(&root.join("log-start-offset-checkpoint")).expect("readable");
    let starts = String::from_utf8(starts.unwrap_or_default()).expect("text");
    for entry in files.list(root).expect("readable") {
        if entry.kind != EntryKind::Directory {
            continue;
        }
        let path = root.join(&entry.name);
        match DirectoryName::parse(&entry.name) {
            DirectoryName::Partition(partition) => {
                let line = format!("{} {} ", partition.topic, partition.partition);
                let start = starts.lines().find_map(|found| found.strip_prefix(&line));
                let start = start.map_or(0, |start| start.parse().expect("an offset"));
                strict_check::check(files, &path, closed, Offset::new(start));
            }
            DirectoryName::Metadata | DirectoryName::Delete => {}
            DirectoryName::Stray if may_have_strays => {}
            DirectoryName::Future(_) | DirectoryName::JournalGuard if closed == Closed::Killed => {}
            other => panic!("{} is {other:?}", path.display()),
        }
    }
}

/// Runs `highwater check`, which reports what a startup would do.
fn check_startup(paths: &[PathBuf], closed: Closed) {
    let words =
        ["highwater", "check", "--json", "--set=highwater.allow.unenforced.acls=true"].into_iter();
    let words = words.chain(paths.iter().map(|path| path.to_str().expect("plain text")));
    let arguments = CommandLine::try_parse_from(&Vec::from_iter(words)).expect("valid arguments");
    let mut out = Vec::new();
    let ran = arguments.command.expect("a command").run(&mut out);
    let found: Value = serde_json::from_slice(&out).unwrap_or_default();
    assert!(ran.is_ok(), "{found:#}");
    let none = Value::Array(Vec::new());
    assert_eq!(found["losses"], none, "{found:#}");
    assert!(
        closed == Closed::Killed || found["repairs"] == none,
        "after a clean shutdown: {found:#}"
    );
}
