//! Writes partition directories from the sections that `salvage` has verified and joined. Ordinary
//! recovery then builds their indexes and producer state. Nothing is synced.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, OpenMode};
use highwater_records::format::partition_metadata;
use highwater_records::format::tier_manifest::FILE_NAME;
use highwater_storage::mirrored_file::MirroredFile;
use highwater_storage::remote::wal::{LogId, LogState, Section};
use highwater_types::Offset;

use crate::segment::{FileKind, file_name};
use crate::write::append::LEADER_EPOCH_CHECKPOINT;

/// Keeps the positions in a segment within 31 bits, as its index requires.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;

/// Logs that are being written below one directory, under the ids of their topics.
#[derive(Debug)]
pub struct LogImports<'a> {
    files: &'a dyn FileSystem,
    root: PathBuf,
    logs: HashMap<LogId, LogImport>,
}

impl<'a> LogImports<'a> {
    pub fn new(files: &'a dyn FileSystem, root: PathBuf) -> Self {
        Self { files, root, logs: HashMap::new() }
    }

    /// Ignores a section that belongs to no log. Blocks.
    pub fn add(&mut self, section: &Section<'_>) -> io::Result<()> {
        let Some((topic, partition)) = section.log() else { return Ok(()) };
        self.write(section).map_err(|error| {
            io::Error::new(error.kind(), format!("partition {partition} of topic {topic}: {error}"))
        })
    }

    pub fn finish(self) -> HashMap<LogId, LogImport> {
        self.logs
    }

    fn write(&mut self, section: &Section<'_>) -> io::Result<()> {
        let files = self.files;
        match section {
            Section::LogState(state) => self.find_or_create(state).map(drop),
            Section::Batches { log, offsets, log_start, bytes } => {
                let import = self.find_or_create(&LogState::empty(*log))?;
                import.log_start = import.log_start.max(*log_start);
                import.append(files, offsets.clone(), bytes)
            }
            _ => Ok(()),
        }
    }

    fn find_or_create(&mut self, state: &LogState<'_>) -> io::Result<&mut LogImport> {
        Ok(match self.logs.entry(state.log) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let (topic, partition) = state.log;
                let name = format!("{:x}-{partition}", u128::from_be_bytes(topic.to_bytes()));
                new.insert(LogImport::create(self.files, self.root.join(name), state)?)
            }
        })
    }
}

/// A partition directory that is being written. Its methods block.
#[derive(Debug)]
pub struct LogImport {
    directory: PathBuf,
    segment_base: Offset,
    segment_len: u64,
    pub log_start: Offset,
    pub log_end: Offset,
    pub cleaned_to: Option<Offset>,
}

impl LogImport {
    fn create(
        files: &dyn FileSystem,
        directory: PathBuf,
        state: &LogState<'_>,
    ) -> io::Result<Self> {
        let base = state.untiered_start;
        files.create_dir_all(&directory)?;
        files.open(&directory.join(file_name(base, FileKind::Log)), OpenMode::CreateNew)?;
        let contents = [
            ("partition.metadata", &partition_metadata::encode(state.log.0)[..]),
            (LEADER_EPOCH_CHECKPOINT, state.leader_epochs),
            (&file_name(base, FileKind::Snapshot), state.producers),
        ];
        for (name, bytes) in contents.into_iter().filter(|(_, bytes)| !bytes.is_empty()) {
            files.open(&directory.join(name), OpenMode::CreateNew)?.write_all_at(bytes, 0)?;
        }
        if !state.tier_manifest.is_empty() {
            MirroredFile::new(FILE_NAME).write(files, &directory, state.tier_manifest)?;
        }
        Ok(Self {
            directory,
            segment_base: base,
            segment_len: 0,
            log_start: state.log_start,
            log_end: base,
            cleaned_to: state.cleaned_to,
        })
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    fn append(
        &mut self,
        files: &dyn FileSystem,
        offsets: Range<Offset>,
        batches: &[u8],
    ) -> io::Result<()> {
        assert_eq!(offsets.start, self.log_end, "an adopted log must be contiguous");
        if offsets.is_empty() {
            return Ok(());
        }
        let span = offsets.end.get().saturating_sub(self.segment_base.get());
        let is_full = self.segment_len >= SEGMENT_BYTES_MAX || span > i64::from(i32::MAX);
        if is_full && self.segment_len > 0 {
            self.segment_base = self.log_end;
            self.segment_len = 0;
        }
        let path = self.directory.join(file_name(self.segment_base, FileKind::Log));
        files.open(&path, OpenMode::CreateOrKeep)?.write_all_at(batches, self.segment_len)?;
        self.segment_len += batches.len() as u64;
        self.log_end = offsets.end;
        Ok(())
    }
}
