//! Writes a log directory from a summary and the write-ahead log after it. A broker opens the
//! result as it would after a crash. Anything missing is an error, and never a shorter log.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::path::Path;

use crate::env::{FileSystem, OpenMode};
use crate::log::tiering::LogImport;
use crate::metadata::journal::{self, MetadataImport, SnapshotId};
use crate::storage::checkpoint_file::encode_offsets;
use crate::storage::remote::Store;
use crate::storage::remote::wal::{self, LogId, LogState, Section, SummaryId};
use crate::storage::{Checkpoint, METADATA_DIRECTORY, MetaProperties, OffsetCheckpoint};
use crate::types::{Offset, TopicPartition};

/// Logs are written under their topic's id, because its name is known only at the end.
const STAGING_DIRECTORY: &str = "restoring";

/// Fills the empty `directory`, and returns the end offset of each log. Blocks.
pub(crate) fn restore(
    (files, directory): (&dyn FileSystem, &Path),
    (store, summary): (&Store, SummaryId),
    memory_bytes: usize,
) -> io::Result<HashMap<LogId, Offset>> {
    let mut restore = Restore { files, directory, metadata: None, logs: HashMap::new() };
    files.create_dir_all(&directory.join(STAGING_DIRECTORY))?;
    wal::replay(store, summary, memory_bytes, &mut |section| restore.apply(section))?;
    restore.finish()
}

struct Restore<'a> {
    files: &'a dyn FileSystem,
    directory: &'a Path,
    metadata: Option<MetadataImport>,
    logs: HashMap<LogId, LogImport>,
}

impl Restore<'_> {
    fn apply(&mut self, section: Section<'_>) -> io::Result<()> {
        let files = self.files;
        match section {
            Section::Identity(bytes) => self.write(MetaProperties::FILE_NAME, bytes),
            Section::MetadataSnapshot { end, epoch, bytes } => {
                let (path, id) =
                    (self.directory.join(METADATA_DIRECTORY), SnapshotId { end, epoch });
                self.metadata = Some(MetadataImport::create(files, &path, id, bytes)?);
                Ok(())
            }
            Section::Metadata { offsets, bytes } => {
                self.metadata.as_mut().ok_or_else(no_metadata)?.append(offsets, bytes)
            }
            Section::LogState(state) => self.log_or_create(&state).map(drop),
            Section::Batches { log, offsets, log_start, bytes } => {
                let import = self.log_or_create(&LogState::empty(log))?;
                import.log_start = import.log_start.max(log_start);
                import.append(files, offsets, bytes)
            }
        }
    }

    fn log_or_create(&mut self, state: &LogState<'_>) -> io::Result<&mut LogImport> {
        Ok(match self.logs.entry(state.log) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let (topic, partition) = state.log;
                let name = format!("{:x}-{partition}", u128::from_be_bytes(topic.to_bytes()));
                let path = self.directory.join(STAGING_DIRECTORY).join(name);
                new.insert(LogImport::create(self.files, path, state)?)
            }
        })
    }

    /// Gives the logs their names, and drops those of deleted topics.
    fn finish(self) -> io::Result<HashMap<LogId, Offset>> {
        self.metadata.as_ref().ok_or_else(no_metadata)?;
        let loaded = journal::load(self.files, &self.directory.join(METADATA_DIRECTORY), "");
        let image = loaded.map_err(io::Error::other)?.image;
        let (mut log_starts, mut cleaned, mut log_ends) =
            (OffsetCheckpoint::new(), OffsetCheckpoint::new(), HashMap::new());
        for (&(id, partition), import) in &self.logs {
            let Some(topic) = image.topic_by_id(id) else { continue };
            let name = TopicPartition { topic: topic.name.clone(), partition };
            if import.has_gap {
                let text = format!("the records of {name} from offset {} are lost", import.log_end);
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            self.files.rename(import.directory(), &self.directory.join(name.to_string()))?;
            cleaned.extend(import.cleaned_to.map(|offset| (name.clone(), offset)));
            log_starts.insert(name, import.log_start);
            log_ends.insert((id, partition), import.log_end);
        }
        self.files.remove_dir_all(&self.directory.join(STAGING_DIRECTORY))?;
        for (kind, offsets) in [
            (Checkpoint::LogStart, log_starts),
            (Checkpoint::Cleaner, cleaned),
            (Checkpoint::RecoveryPoint, OffsetCheckpoint::new()),
            (Checkpoint::HighWatermark, OffsetCheckpoint::new()),
        ] {
            self.write(kind.file_name(), &encode_offsets(&offsets))?;
        }
        Ok(log_ends)
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.files.open(&self.directory.join(name), OpenMode::CreateNew)?.write_all_at(bytes, 0)
    }
}

fn no_metadata() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the summary has no metadata")
}
