//! Builds logs in one pass from the sections that `salvage` has verified and joined. Nothing is
//! synced.
//!
//! A cache is never opened again, so a log gets only the files that a running broker reads. Only
//! the log of the latest section has a file open.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_env::{MemoryFile, OpenMode};
use highwater_records::format::leader_epochs;
use highwater_records::format::tier_manifest::{FILE_NAME, TierManifest};
use highwater_storage::mirrored_file::MirroredFile;
use highwater_storage::remote::BlockCache;
use highwater_storage::remote::wal::{LogId, LogState, Section};
use highwater_types::Offset;

use crate::error::invalid_data;
use crate::leader_epochs::LeaderEpochCache;
use crate::producer_state::ProducerState;
use crate::producer_state::snapshots::{SnapshotBatches, read_producer_state};
use crate::producer_state::unreplicated::UnreplicatedTxns;
use crate::recovery::loader::LoadedLog;
use crate::recovery::open::{OpenLog, empty_segment};
use crate::segment::{FileKind, file_name};
use crate::write::directory_sync::Unsynced;
use crate::write::interim_snapshot::InterimSnapshots;
use crate::write::log::Log;
use crate::write::remote::RemotePart;

/// Logs that are being built below one directory, under the ids of their topics.
pub struct LogImports<'a> {
    root: PathBuf,
    arguments: &'a dyn Fn(LogId, PathBuf) -> OpenLog,
    logs: HashMap<LogId, LogImport>,
    latest: Option<LogId>,
}

/// A log that is being built. Its methods block.
#[derive(Debug)]
pub struct LogImport {
    args: OpenLog,
    /// Has only the local segments, and starts with the first of them.
    log: Log,
    manifest: Option<TierManifest>,
    pub log_start: Offset,
    pub cleaned_to: Option<Offset>,
}

impl<'a> LogImports<'a> {
    /// `arguments` describes a log in the given directory. Its offsets come from the sections.
    pub fn new(root: PathBuf, arguments: &'a dyn Fn(LogId, PathBuf) -> OpenLog) -> Self {
        Self { root, arguments, logs: HashMap::new(), latest: None }
    }

    /// Ignores a section that belongs to no log. Blocks.
    pub fn add(&mut self, section: &Section<'_>) -> io::Result<()> {
        let Some(id @ (topic, partition)) = section.log() else { return Ok(()) };
        self.write(id, section).map_err(|error| {
            io::Error::new(error.kind(), format!("partition {partition} of topic {topic}: {error}"))
        })
    }

    pub fn finish(self) -> HashMap<LogId, LogImport> {
        self.logs
    }

    fn write(&mut self, id: LogId, section: &Section<'_>) -> io::Result<()> {
        let previous = self.latest.replace(id).filter(|previous| *previous != id);
        if let Some(previous) = previous.and_then(|previous| self.logs.get_mut(&previous)) {
            previous.close_files()?;
        }
        match section {
            Section::LogState(state) => self.find_or_create(state).map(drop),
            Section::Batches { log, offsets, log_start, bytes } => {
                let import = self.find_or_create(&LogState::empty(*log))?;
                assert_eq!(offsets.start, import.log_end(), "an adopted log must be contiguous");
                import.log_start = import.log_start.max(*log_start);
                import.log.append_stored(bytes, import.args.leader_epoch)?;
                assert_eq!(offsets.end, import.log_end(), "a section ends with its last batch");
                Ok(())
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
                let args = (self.arguments)(state.log, self.root.join(name));
                new.insert(LogImport::create(args, state)?)
            }
        })
    }
}

impl LogImport {
    fn create(args: OpenLog, state: &LogState<'_>) -> io::Result<Self> {
        let args = OpenLog { cleaned_to: state.cleaned_to.unwrap_or(Offset::ZERO), ..args };
        let manifest = Some(state.tier_manifest).filter(|bytes| !bytes.is_empty());
        let manifest = manifest.map(TierManifest::decode).transpose().map_err(invalid_data)?;
        let epochs = leader_epochs::decode(state.leader_epochs).unwrap_or_default();
        let epochs = Arc::new(LeaderEpochCache::new(epochs));
        let log = create_log(&args, state.untiered_start, epochs, state.producers)?;
        Ok(Self { args, log, manifest, log_start: state.log_start, cleaned_to: state.cleaned_to })
    }

    pub fn log_end(&self) -> Offset {
        self.log.log_end_offset
    }

    /// Moves the log to `directory`, for a broker that serves it from there. It reads its remote
    /// segments through `cache`.
    pub fn into_cache(self, directory: &Path, cache: Option<Arc<BlockCache>>) -> io::Result<Log> {
        let (mut log, manifest) = self.complete(directory)?;
        if let Some(manifest) = manifest {
            let part = RemotePart::new(manifest, MirroredFile::new(FILE_NAME), cache);
            log.attach_remote(RemotePart { is_unsaved: false, ..part })?;
        }
        Ok(log)
    }

    /// Moves the log to `directory`, with the files from which a node recovers it after a crash.
    pub fn into_directory(self, directory: &Path) -> io::Result<()> {
        let (mut log, manifest) = self.complete(directory)?;
        log.write_metadata()?;
        log.save_leader_epochs()?;
        let Some(manifest) = manifest else { return Ok(()) };
        MirroredFile::new(FILE_NAME).write(log.env.files.as_ref(), directory, &manifest.encode())
    }

    fn complete(mut self, directory: &Path) -> io::Result<(Log, Option<TierManifest>)> {
        let files = Arc::clone(&self.args.env.files);
        // A repair may have given up records that were deleted anyway, and their producers' state.
        if self.log_start > self.log_end() {
            files.remove_dir_all(&self.args.directory)?;
            let epochs = Arc::clone(&self.log.leader_epoch_cache);
            self.log = create_log(&self.args, self.log_start, epochs, &[])?;
        }
        self.close_files()?;
        let Self { args, mut log, manifest, log_start, .. } = self;
        log.relocate(&directory.into(), || files.rename(&args.directory, directory))?;
        let first_remote = manifest.as_ref().and_then(|manifest| manifest.segments.first());
        let first_stored = first_remote.map_or(log.log_start_offset, |first| first.base_offset);
        log.log_start_offset = log_start.max(first_stored.min(log.log_start_offset));
        let epochs = log.leader_epoch_cache.truncated(log.log_start_offset, log.log_end_offset);
        log.leader_epoch_cache = Arc::new(epochs);
        log.unreplicated_txns = UnreplicatedTxns::default();
        log.interim_snapshots.covered_bytes = log.active.position;
        log.publish();
        Ok((log, manifest))
    }

    /// Everything counts as synced, because the write-ahead log has it.
    fn close_files(&mut self) -> io::Result<()> {
        let work = self.log.skip_sync();
        self.log.mark_synced(&work);
        self.log.active.release_files()
    }
}

/// Creates a log that starts and ends at `base`, with the `snapshot` of its producers there.
fn create_log(
    args: &OpenLog,
    base: Offset,
    epochs: Arc<LeaderEpochCache>,
    snapshot: &[u8],
) -> io::Result<Log> {
    let directory: Arc<Path> = args.directory.clone().into();
    args.env.files.create_dir_all(&directory)?;
    let now = args.env.clock.expiry_time();
    let mut producer_state = ProducerState::loading(args.tail_pool.producer_memory(), now);
    if !snapshot.is_empty() {
        let file = MemoryFile(Bytes::copy_from_slice(snapshot));
        read_producer_state(&file, &mut producer_state, now, args.producer_id_expiration_ms)?
            .map_err(invalid_data)?;
        let path = directory.join(file_name(base, FileKind::Snapshot));
        args.env.files.open(&path, OpenMode::CreateNew)?.write_all_at(snapshot, 0)?;
    }
    // The write-ahead log does not tell when its batches were appended.
    producer_state.note_replay(None);
    let loaded = LoadedLog {
        sealed: Vec::new(),
        active: empty_segment(args, &directory, base),
        log_start_offset: base,
        log_end_offset: base,
        producer_state,
        snapshot_offset: (!snapshot.is_empty()).then_some(base),
        lacks_base_snapshot: false,
        interim: InterimSnapshots::default(),
        first_damaged: None,
    };
    let mut log = Log::from_loaded(args.clone(), directory, loaded, epochs, Unsynced::default());
    log.is_cache = true;
    log.has_metadata = true;
    log.snapshot_batches = SnapshotBatches::for_export();
    // The next export reads it.
    log.take_producer_snapshot()?;
    log.active.log()?;
    Ok(log)
}
