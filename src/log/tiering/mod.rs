//! Tiered storage (KIP-405): moves the sealed segments of a log to an object store
//! (`docs/internals/decisions/26-tiered-storage.md`).
//!
//! - `plan` selects the segments to upload, and the local copies to drop.
//! - `upload` verifies a segment and writes its object.
//! - `merge` joins small remote segments.
//! - `commit` changes the manifest. That write is the only step that changes what the log is.
//! - `sweep` deletes the objects that nothing refers to.
//! - `recall` makes remote segments local again.
//! - `export` and `import` carry a log from one leader of a cluster to the next. `salvage`
//!   verifies it in between.
//! - `lost` finds and gives up lost segments, and rebuilds a lost or outdated manifest.
//!
//! No lock is held during a request to the store. The manifest lock is taken after the cleaning
//! lock and before the appender's lock.

mod commit;
mod export;
mod import;
mod lost;
mod merge;
mod plan;
mod recall;
mod salvage;
mod sweep;
mod upload;

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::Env;
use highwater_records::format::tier_manifest::{RemoteSegment, TierManifest};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use parking_lot::Mutex;

pub use self::commit::ManifestLock;
pub use self::import::{LogImport, LogImports};
pub use self::lost::{
    DamagedSegment, Inspection, LogContents, RebuiltManifest, ReplacementSegment, SegmentCheck,
    damaged_segments, give_up, rebuild_manifest, update_outdated_copy, with_replacements,
};
use self::merge::FailedMerge;
pub use self::merge::MergePlan;
pub use self::salvage::{Findings, Loss, Salvaged, salvage, salvage_adopted, salvage_from};
pub use self::sweep::delete_unknown_topics;
pub use self::upload::{Uploaded, Uploader};
use super::read::view::LogView;
use super::write::log::Log;
use super::write::remote::RemotePart;

/// The holder of a log's lock.
pub trait LogOwner {
    /// Runs `change` under the lock, and publishes the view. Returns `None` if the log may no
    /// longer be changed.
    fn with_log<T>(&self, change: impl FnOnce(&mut Log) -> T) -> Option<T>;
}

/// Why a step of tiering failed. It can be repeated, except after a failure of the disk.
#[derive(Debug, thiserror::Error)]
pub enum TierError {
    #[error("the log was closed, or has changed meanwhile")]
    Stopped,
    /// The store failed, or a local file could not be read.
    #[error(transparent)]
    Transfer(#[from] io::Error),
    #[error("the segment {base} is damaged, and is not uploaded: {reason}; see `highwater repair`")]
    Damaged { base: Offset, reason: String },
    /// The partition directory could not be written.
    #[error("changing the tier manifest failed: {0}")]
    Disk(io::Error),
}

/// The state of tiering for one log, apart from its manifest.
#[derive(Debug, Default)]
pub struct Tier {
    /// Its lock is the manifest lock.
    replaced: Mutex<Vec<Replaced>>,
    uploads: Arc<Mutex<Uploads>>,
    failed_merge: Mutex<Option<FailedMerge>>,
}

/// An object that has left the manifest, and is kept for readers with an old view.
#[derive(Debug)]
struct Replaced {
    entry: Arc<RemoteSegment>,
    due: Timestamp,
}

#[derive(Debug, Default)]
struct Uploads {
    /// The ids of objects that are being written or committed.
    in_progress: HashSet<u64>,
    /// The next sweep; `None` if the folder may have orphans now.
    sweep_at: Option<Timestamp>,
    /// Unlike the daily sweeps, this one gets a pass of its own.
    postponed_sweep: Option<Timestamp>,
}

/// A snapshot of a log that has a tier manifest.
#[derive(Debug)]
pub struct TieredLog {
    env: Env,
    directory: Arc<Path>,
    settings: Arc<TopicSettings>,
    view: Arc<LogView>,
    remote: RemotePart,
    sealed_synced_offset: Offset,
}

impl TieredLog {
    /// Fails if the log has no manifest.
    pub fn of(owner: &impl LogOwner) -> Result<Self, TierError> {
        let snapshot = owner.with_log(|log| {
            Some(Self {
                remote: log.remote.as_deref()?.clone(),
                env: log.env.clone(),
                directory: Arc::clone(&log.directory),
                settings: Arc::clone(&log.settings),
                view: Arc::clone(&log.view),
                sealed_synced_offset: log.sealed_synced_offset,
            })
        });
        snapshot.flatten().ok_or(TierError::Stopped)
    }
}

fn empty_manifest(id: u64, topic_id: TopicId, partition: PartitionIndex) -> TierManifest {
    TierManifest { id, topic_id, partition, local_start: Offset::ZERO, segments: Vec::new() }
}

/// The entry of an object that has no batch yet.
fn empty_entry(id: u64, leader_epoch: LeaderEpoch, base_offset: Offset) -> RemoteSegment {
    RemoteSegment {
        id,
        leader_epoch,
        base_offset,
        end_offset: base_offset,
        lens: [0; 4],
        checksum: 0,
        txn_index_checksum: 0,
        first_timestamp: Timestamp::NONE,
        largest_timestamp: Timestamp::NONE,
        modified: Timestamp::NONE,
        offset_of_largest: base_offset,
        last_abort_marker: Offset::NONE,
    }
}
