//! Pins the files of the metadata log and loads the image that exactly those files contain.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::BackupError;
use super::log_dirs::Roots;
use super::snapshot::{AttemptError, segment_base};
use super::stored_log::each_record;
use crate::cli::dump::scan::{Step, Walk};
use crate::env::{File, FileSystem, PinnedFile, Pins};
use crate::metadata::Image;
use crate::metadata::journal::{self, LoadError, Loaded, SnapshotId};
use crate::metadata::records::{MetadataRecord, Versioned};
use crate::storage::METADATA_DIRECTORY;
use crate::types::{Timestamp, TopicId};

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

/// Loads the current metadata log.
pub(super) fn load(files: &dyn FileSystem, roots: &Roots) -> Result<Loaded, AttemptError> {
    let path = roots.metadata_path();
    let before = names(files, &path)?;
    journal::load(files, &path, &roots.identity().cluster_id).map_err(|error| match error {
        LoadError::Io { path, source } => AttemptError::at(&path)(source),
        _ if names(files, &path).is_ok_and(|now| now != before) => changed(),
        error => BackupError::Refused(error.to_string()).into(),
    })
}

impl PinnedMetadata {
    /// Loads the image, then pins the files, excluding anything appended in between.
    pub fn open(files: &dyn FileSystem, roots: &Roots) -> Result<Self, AttemptError> {
        let path = roots.metadata_path();
        let listed = names(files, &path)?;
        let loaded = load(files, roots)?;
        let mut pins = Pins::new(0, listed.len());
        let mut pinned = Vec::new();
        for name in &listed {
            let file = pins.open(&path.join(name), 0).map_err(AttemptError::at(&path))?;
            let active = loaded.active.as_ref().filter(|a| segment_base(name) == Some(a.base));
            let bytes = active.map_or(file.bytes(), |active| active.good_bytes.min(file.bytes()));
            pinned.push(MetadataFile { name: name.clone(), file: Arc::new(file), bytes });
        }
        let snapshot = loaded.snapshot.map(SnapshotId::file_name);
        if names(files, &path)? != listed || snapshot.is_some_and(|name| !listed.contains(&name)) {
            return Err(changed());
        }
        Ok(Self { image: loaded.image, files: pinned })
    }

    /// The creation time of each topic whose record is still in the log, not only in a snapshot.
    pub fn creation_times(&self) -> io::Result<HashMap<TopicId, Timestamp>> {
        let mut times = HashMap::new();
        for segment in self.files.iter().filter(|file| segment_base(&file.name).is_some()) {
            let file: Arc<dyn File> = segment.file.clone();
            let mut walk = Walk::new(file, Some(segment.bytes))?.unverified();
            while let Some(Step::Batch { batch, .. }) = walk.next()? {
                each_record(&batch, |_, value| {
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

fn changed() -> AttemptError {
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
