//! Pins the files of the metadata log and loads the image that exactly those files contain.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{File, FileSystem, PinBudget, PinnedFile};
use highwater_metadata::Image;
use highwater_metadata::log::{self as metadata_log, LoadError, LoadedLog, SnapshotId};
use highwater_metadata::records::{MetadataRecord, Versioned};
use highwater_storage::METADATA_DIRECTORY;
use highwater_types::{Timestamp, TopicId};

use super::BackupError;
use super::log_dirs::LogDirs;
use super::snapshot::{AttemptError, segment_base_offset};
use super::stored_log::for_each_record;
use crate::dump::scan::{ScanItem, SegmentScanner};

#[derive(Debug)]
pub(super) struct PinnedMetadata {
    pub image: Image,
    /// Sorted by name.
    pub files: Vec<MetadataFile>,
}

#[derive(Debug)]
pub(super) struct MetadataFile {
    pub name: String,
    pub file: Arc<PinnedFile>,
    /// The length of the prefix that belongs to the backup.
    pub bytes: u64,
}

pub(super) fn load(files: &dyn FileSystem, log_dirs: &LogDirs) -> Result<LoadedLog, AttemptError> {
    let path = log_dirs.metadata_path();
    let before = names(files, &path)?;
    metadata_log::load(files, &path, &log_dirs.identity().cluster_id).map_err(|error| match error {
        LoadError::Io { path, source } => AttemptError::at(&path)(source),
        _ if names(files, &path).is_ok_and(|now| now != before) => concurrent_snapshot_error(),
        error => BackupError::Refused(error.to_string()).into(),
    })
}

impl PinnedMetadata {
    /// Loads the image, then pins the files, excluding anything appended in between.
    pub fn open(files: &dyn FileSystem, log_dirs: &LogDirs) -> Result<Self, AttemptError> {
        let path = log_dirs.metadata_path();
        let listed = names(files, &path)?;
        let loaded = load(files, log_dirs)?;
        let mut pins = PinBudget::new(0, listed.len());
        let mut pinned = Vec::new();
        for name in &listed {
            let file = pins.open(&path.join(name), 0).map_err(AttemptError::at(&path))?;
            let active =
                loaded.active.as_ref().filter(|a| segment_base_offset(name) == Some(a.base));
            let bytes = active.map_or(file.bytes(), |active| active.good_bytes.min(file.bytes()));
            pinned.push(MetadataFile { name: name.clone(), file: Arc::new(file), bytes });
        }
        let snapshot = loaded.snapshot.map(SnapshotId::file_name);
        if names(files, &path)? != listed || snapshot.is_some_and(|name| !listed.contains(&name)) {
            return Err(concurrent_snapshot_error());
        }
        Ok(Self { image: loaded.image, files: pinned })
    }

    /// The creation time of each topic whose record is still in the log, not only in a snapshot.
    pub fn creation_times(&self) -> io::Result<HashMap<TopicId, Timestamp>> {
        let mut times = HashMap::new();
        for segment in self.files.iter().filter(|file| segment_base_offset(&file.name).is_some()) {
            let file: Arc<dyn File> = segment.file.clone();
            let mut scanner = SegmentScanner::new(file, Some(segment.bytes))?.unverified();
            while let Some(ScanItem::Batch { batch, .. }) = scanner.next()? {
                for_each_record(&batch, |_, value| {
                    let record = value.and_then(|value| Versioned::decode(value).ok());
                    if let Some(MetadataRecord::Topic(topic)) = record.map(|read| read.record) {
                        times.insert(topic.topic_id, batch.max_timestamp());
                    }
                });
            }
        }
        Ok(times)
    }
}

fn concurrent_snapshot_error() -> AttemptError {
    AttemptError::retry(
        METADATA_DIRECTORY,
        "a metadata snapshot was written while the log was being read",
    )
}

fn names(files: &dyn FileSystem, path: &Path) -> Result<Vec<String>, BackupError> {
    let entries = files.list(path).map_err(BackupError::at(path))?;
    let wanted = |name: &String| {
        name.ends_with(".log") || name.ends_with(".checkpoint") || name == "partition.metadata"
    };
    let mut names: Vec<String> =
        entries.into_iter().map(|entry| entry.name).filter(wanted).collect();
    names.sort();
    Ok(names)
}
