//! Tracks failed log directories, and shuts the broker down if it cannot continue without them.

use super::DataDirectory;
use super::open_logs::OpenLogs;
use crate::env::{Shutdown, descriptor_limit};
use crate::metadata::MetadataStore;
use crate::observe::{Health, Metrics};
use crate::storage::OpenDirectoryError;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A log directory that could not be used at the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedDirectory {
    /// Which.
    pub path: PathBuf,
    /// What the system said.
    pub reason: String,
}

impl FailedDirectory {
    /// Says so in the log.
    pub fn of(path: PathBuf, error: &OpenDirectoryError) -> Self {
        let reason = error.to_string();
        tracing::error!(directory = %path.display(), reason, "the log directory cannot be used, its partitions are offline");
        Self { path, reason }
    }
}

/// How many directories are left, and who is told.
#[derive(Debug)]
pub struct DirectoryFailures {
    online: AtomicUsize,
    metadata: Arc<MetadataStore>,
    shutdown: Shutdown,
    pub(super) health: Arc<Health>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) open_logs: OpenLogs,
}

impl DirectoryFailures {
    /// `directories` are online; when the last one fails, or the one with the metadata, `shutdown` is requested.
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

    /// A directory that was counted could not be taken in.
    pub fn start_failed(&self, failed: &FailedDirectory) {
        self.online.fetch_sub(1, Ordering::AcqRel);
        self.health.directory_failed(failed.path.clone(), failed.reason.clone());
    }

    pub(super) fn one_failed(&self, directory: &DataDirectory, reason: &str) {
        let path = directory.path();
        self.health.directory_failed(path.to_owned(), reason.to_owned());
        self.metadata.directory_failed(directory.id);
        let left = self.online.fetch_sub(1, Ordering::AcqRel) - 1;
        if left == 0 {
            tracing::error!("no log directory is left online, the broker stops");
            self.shutdown.request();
        } else if self.metadata.directory() == path {
            tracing::error!("the log directory with the metadata is offline, the broker stops");
            self.shutdown.request();
        } else {
            tracing::error!(directory = %path.display(), left, "its partitions are offline until the next start finds it in order");
        }
    }
}
