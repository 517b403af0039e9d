//! Opening a log: what the directory holds, what must be recovered, and the state that comes out of it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::complete_swaps::finish_replacements;
use super::damage::{Corruption, Evidence};
use super::loader::{Loaded, Recovery, SyncFailed};
use super::partition_directory::PartitionDirectory;
use super::progress::{RecoveryProgress, Unwatched};
use crate::config::TopicSettings;
use crate::env::{Env, FileSystem, is_no_room};
use crate::log::error::OpenError;
use crate::log::format::leader_epochs;
use crate::log::leader_epochs::Epochs;
use crate::log::producer_state::unreplicated::Unseen;
use crate::log::read::view::{LogView, index_gap_bytes_max};
use crate::log::segment::active::{ActiveSegment, ActiveState};
use crate::log::segment::index::{EntryCounts, SegmentIndex};
use crate::log::segment::{Segment, SegmentFiles, SegmentList};
use crate::log::tail::TailWriter;
use crate::log::tail::pool::TailPool;
use crate::log::write::append::LEADER_EPOCHS;
use crate::log::write::log::Log;
use crate::log::write::unsynced::Unsynced;
use crate::types::{LeaderEpoch, Offset, TopicId};

/// How the last life of the log ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// Stopped cleanly: nothing is scanned.
    Clean,
    /// Not stopped cleanly: everything from the recovery point on is scanned.
    Unclean {
        /// First offset not known to be synced.
        recovery_point: Offset,
    },
}

/// What is known of where a log starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStartCheckpoint {
    /// The checkpoint was read. It may lack what was deleted in the last minute of a Kafka that was killed.
    Read,
    /// There is no such file, although the directory is not new.
    Lost,
}

/// What opening a log needs.
#[derive(Clone, Debug)]
pub struct OpenLog {
    /// Clock, random numbers, files.
    pub env: Env,
    /// Directory of the partition; created if missing.
    pub directory: PathBuf,
    /// Goes into `partition.metadata`.
    pub topic_id: TopicId,
    /// Of the leader, as far as it is known: a new log has it on disk before its first append asks for it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The settings in force.
    pub settings: Arc<TopicSettings>,
    /// Memory for the newest bytes; one pool for all logs of a broker.
    pub tail_pool: Arc<TailPool>,
    /// Producers idle for longer are forgotten.
    pub producer_id_expiration_ms: i64,
    /// How the last life ended.
    pub start: StartMode,
    /// From the log-start checkpoint; the log starts higher up if its segments or its epochs say so.
    pub log_start: Offset,
    /// Whether that was there.
    pub log_start_checkpoint: LogStartCheckpoint,
    /// From the cleaner's checkpoint: below it there are gaps on purpose, whatever the policy is by now.
    pub cleaned_to: Offset,
}

impl OpenError {
    fn of(error: io::Error, directory: &Path) -> Self {
        let directory = directory.to_owned();
        let error = match error.downcast() {
            Ok(Corruption { file, reason }) => return Self::Damaged { file, reason },
            Err(error) => error,
        };
        match error.downcast() {
            // The next attempt reads the disk again and writes everything again.
            Ok(SyncFailed(source)) if is_no_room(&source) => Self::Io { directory, source },
            Ok(SyncFailed(source)) => Self::Sync { directory, source },
            Err(source) => Self::Io { directory, source },
        }
    }
}

impl Log {
    /// Opens the log in a directory, recovering it as `args.start` says. Blocks. A new log gets its directory and an
    /// empty first segment here.
    pub fn open(args: OpenLog) -> Result<Self, OpenError> {
        Self::open_watched(args, &Unwatched)
    }

    /// As [`Log::open`]; `progress` hears how far a recovery is.
    pub fn open_watched(args: OpenLog, progress: &dyn RecoveryProgress) -> Result<Self, OpenError> {
        Self::open_checked(args, Evidence::NONE, progress)
    }

    /// As [`Log::open_watched`], and also refuses a log that contradicts `evidence`.
    pub(crate) fn open_checked(
        args: OpenLog,
        evidence: Evidence,
        progress: &dyn RecoveryProgress,
    ) -> Result<Self, OpenError> {
        let directory: Arc<Path> = args.directory.clone().into();
        let failed = |source| OpenError::Io { directory: args.directory.clone(), source };
        let files = args.env.files.as_ref();
        let found = PartitionDirectory::find_or_make(&args)?;
        let names = finish_replacements(files, &directory, found.names).map_err(failed)?;
        let saved_epochs = Arc::new(read_epochs(files, &directory)?);

        let listed = (Arc::clone(&directory), names);
        let mut recovery = Recovery::new(&args, listed, &saved_epochs, evidence, progress);
        let loaded = recovery.run().map_err(|error| OpenError::of(error, &args.directory))?;
        let log_end = loaded.log_end;
        let unsynced = recovery.take_unsynced();
        // The epoch that a new log was made with begins where nothing is yet.
        let cut = |epochs: &Epochs| match found.is_new {
            true => epochs.clone(),
            false => epochs.cut(loaded.log_start, log_end),
        };
        let epochs = Arc::new(cut(&recovery.into_epochs()));
        let recovery_point = match args.start {
            StartMode::Clean => log_end,
            StartMode::Unclean { recovery_point } => recovery_point.min(log_end),
        };
        let rewrite_epochs = epochs != saved_epochs && recovery_point < log_end;
        // What only lies outside the log need not be taken out of the file.
        let saved_epochs = Arc::new(cut(&saved_epochs));
        let mut log = Self::from_loaded(args, directory, loaded, epochs, unsynced);
        log.has_metadata = found.has_metadata;
        // One that an earlier life made and never wrote to is no older for the disk.
        log.directory_is_new = found.is_new || saved_epochs.entries().is_empty();
        log.recovery_point = recovery_point;
        if log.unsynced.is_empty() {
            log.settled = log.active_base();
        }
        log.saved_epochs = saved_epochs;
        let directory = log.directory.to_path_buf();
        log.mend_metadata().map_err(|source| OpenError::Io { directory, source })?;
        if rewrite_epochs {
            // Found above the recovery point, which moves on: the next recovery may not look at those batches again.
            // On a full disk the next leader epoch or the stop writes them.
            if let Err(source) = log.save_epochs()
                && !is_no_room(&source)
            {
                return Err(OpenError::Io { directory: log.directory.to_path_buf(), source });
            }
        }
        if log.has_grown_a_step() {
            // In the place of recovery's own: producers may not have resent their batches before the next crash.
            log.take_interim_snapshot();
        }
        log.publish();
        Ok(log)
    }

    fn from_loaded(
        args: OpenLog,
        directory: Arc<Path>,
        loaded: Loaded,
        epochs: Arc<Epochs>,
        unsynced: Unsynced,
    ) -> Self {
        let active = Arc::clone(&loaded.active.segment);
        let bases = loaded.sealed.iter().chain([&active]).map(|segment| segment.base);
        assert!(bases.is_sorted_by(|a, b| a < b), "each segment begins behind the one before it");
        let segments = Arc::new(SegmentList::new(loaded.sealed, active));
        let tail = TailWriter::new(args.tail_pool);
        Self {
            view: Arc::new(LogView {
                log_start: loaded.log_start,
                log_end: loaded.log_end,
                first_open: None,
                segments: Arc::clone(&segments),
                active_end: loaded.active.position,
                active_largest: loaded.active.largest,
                tail: Arc::clone(tail.tail()),
                may_have_gaps: args.settings.cleanup_policy.compact,
                index_gap_bytes_max: index_gap_bytes_max(&args.settings),
                epochs: Arc::clone(&epochs),
            }),
            env: args.env,
            directory,
            topic_id: args.topic_id,
            settings: args.settings,
            segments,
            active: loaded.active,
            tail,
            log_start: loaded.log_start,
            log_end: loaded.log_end,
            saved_epochs: Arc::clone(&epochs),
            epochs,
            producers: loaded.producers,
            unseen: Unseen::default(),
            recovery_point: loaded.log_end,
            settled: Offset::ZERO,
            unsynced,
            has_metadata: false,
            directory_is_new: false,
            snapshot_at: loaded.snapshot_at,
            interim: loaded.interim,
            waiting: Vec::new(),
            failure: None,
            first_damaged: loaded.first_damaged,
        }
    }
}

/// An active segment at `base` without files.
pub(in crate::log) fn unborn_segment(
    args: &OpenLog,
    directory: &Arc<Path>,
    base: Offset,
) -> ActiveSegment {
    let files = SegmentFiles::new(Arc::clone(&args.env.files), Arc::clone(directory), base);
    let index = SegmentIndex::new(base, EntryCounts::default());
    let segment = Arc::new(Segment::new(base, Arc::new(files), Arc::new(index), 0));
    let state = ActiveState::empty(base, args.env.clock.wall());
    ActiveSegment::new(segment, state, &args.settings, args.env.random.next_u64())
}

fn read_epochs(files: &dyn FileSystem, directory: &Path) -> Result<Epochs, OpenError> {
    let file = directory.join(LEADER_EPOCHS);
    let io = |source| OpenError::Io { directory: directory.to_owned(), source };
    let Some(bytes) = files.read(&file).map_err(io)? else { return Ok(Epochs::default()) };
    leader_epochs::decode(&bytes).map(Epochs::new).or_else(|damage| {
        tracing::warn!(file = %file.display(), %damage, "a damaged checkpoint of leader epochs counts as lost");
        // Kafka takes the whole log directory offline for one, and starts without.
        if let Err(error) = files.remove_file(&file) {
            tracing::warn!(file = %file.display(), %error, "the damaged checkpoint stays");
        }
        Ok(Epochs::default())
    })
}
