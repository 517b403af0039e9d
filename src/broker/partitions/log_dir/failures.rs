//! Tracks failed log directories, and shuts the broker down if it cannot continue without them
//! (Kafka's `LogDirFailureChannel`).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_env::{Shutdown, descriptor_limit};
use highwater_metadata::MetadataStore;
use highwater_observe::{Health, Metrics, error};
use highwater_storage::OpenDirectoryError;

use super::LogDir;
use super::open_logs::OpenLogs;

/// A log directory that was unusable at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedDirectory {
    pub path: PathBuf,
    pub reason: String,
}

impl FailedDirectory {
    /// Logs the failure and records it.
    pub fn of(path: PathBuf, error: &OpenDirectoryError) -> Self {
        let reason = error.to_string();
        error!(directory = %path.display(), reason, "failed to open the log directory; its partitions are offline");
        Self { path, reason }
    }
}

/// Counts the online log directories and reports failures. Shared by all log directories.
#[derive(Debug)]
pub struct DirectoryFailures {
    online: AtomicUsize,
    pub(super) metadata: Arc<MetadataStore>,
    shutdown: Shutdown,
    pub(super) health: Arc<Health>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) open_logs: OpenLogs,
}

impl DirectoryFailures {
    /// Starts with `directories` online. `shutdown` is requested when the last one fails, or the
    /// one that holds the metadata log.
    pub fn new(
        directories: usize,
        metadata: Arc<MetadataStore>,
        shutdown: Shutdown,
        health: Arc<Health>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        let online = AtomicUsize::new(directories);
        let open_logs = OpenLogs::new(descriptor_limit());
        Arc::new(Self { online, metadata, shutdown, health, metrics, open_logs })
    }

    /// Records that a directory that was counted as online failed during startup.
    pub fn start_failed(&self, failed: &FailedDirectory) {
        self.online.fetch_sub(1, Ordering::AcqRel);
        self.health.directory_failed(failed.path.clone(), failed.reason.clone());
    }

    pub(super) fn directory_failed(&self, directory: &LogDir, reason: &str) {
        let path = directory.path();
        self.health.directory_failed(path.to_owned(), reason.to_owned());
        self.metadata.directory_failed(directory.id);
        let left = self.online.fetch_sub(1, Ordering::AcqRel) - 1;
        if left == 0 {
            error!("all log directories are offline; shutting down");
            self.shutdown.request();
        } else if self.metadata.directory() == path {
            error!("the log directory that holds the metadata log is offline; shutting down");
            self.shutdown.request();
        } else {
            error!(directory = %path.display(), online_directories = left, "log directory failed; its partitions are offline until it is repaired and the broker restarts");
        }
    }
}
