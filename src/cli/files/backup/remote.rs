//! Reads the segments of tiered topics from the object store that the node has used last. They are
//! archived as ordinary segments, so a restored directory needs no store.

use std::cell::OnceCell;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_cli_base::output::progress::note;
use highwater_config::StoreUrl;
use highwater_env::{ByteBudget, Env, File, FileLock, FileSystem, Overlay};
use highwater_log::{RemoteFolder, read_tier_manifest};
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment, TierManifest};
use highwater_storage::remote::{BlockCache, Store, StoreError, bound_url, suspend_deletions};
use highwater_types::Offset;

use super::BackupError;
use super::log_dirs::LogDirs;

/// The size of the block cache, which is in memory.
const CACHE_BYTES: usize = 64 << 20;

/// One segment of a tier manifest.
#[derive(Clone, Debug)]
pub(super) struct RemoteSource {
    manifest: Arc<TierManifest>,
    segment: Arc<RemoteSegment>,
}

impl RemoteSource {
    pub fn all_below(
        manifest: &Arc<TierManifest>,
        end: Offset,
    ) -> impl DoubleEndedIterator<Item = Self> {
        let segments = manifest.segments_below(end).iter().cloned();
        segments.map(|segment| Self { manifest: Arc::clone(manifest), segment })
    }

    /// Looks up the remote segment that stands for the `.log` file at `path`.
    pub fn find(files: &dyn FileSystem, path: &Path) -> io::Result<Option<Self>> {
        let base = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
        let (Some(directory), Some(base)) = (path.parent(), base) else { return Ok(None) };
        let Some((_, manifest)) = read_tier_manifest(files, directory)? else { return Ok(None) };
        let segment = manifest.segment_at(Offset::new(base)).cloned();
        Ok(segment.map(|segment| Self { manifest: Arc::new(manifest), segment }))
    }

    pub fn base_offset(&self) -> Offset {
        self.segment.base_offset
    }

    pub fn bytes(&self) -> u64 {
        self.segment.len(ObjectPart::Log)
    }

    pub fn checksum(&self) -> u32 {
        self.segment.checksum
    }
}

/// The object store of the node, if it has one.
#[derive(Debug, Default)]
pub(super) struct RemoteSegments {
    url: Option<StoreUrl>,
    /// Connected on first use, so that a node without remote segments needs no credentials.
    cache: OnceCell<Arc<BlockCache>>,
    _deletions_suspended: Option<Box<dyn FileLock>>,
}

impl RemoteSegments {
    /// Keeps the broker from deleting objects, so it must precede the snapshot.
    pub fn new(env: &Env, log_dirs: &LogDirs) -> Result<Self, BackupError> {
        let files = env.files.as_ref();
        let directory = &log_dirs.paths[log_dirs.metadata_index];
        let url = bound_url(files, directory).map_err(BackupError::at(directory))?;
        let locked = url.as_ref().map(|_| suspend_deletions(files, directory)).transpose();
        let lock = locked.unwrap_or_else(|error| {
            note(&format!("warning: {error}; the backup fails if the broker deletes a remote segment before it is copied"));
            None
        });
        Ok(Self { url, cache: OnceCell::new(), _deletions_suspended: lock })
    }

    pub fn open(&self, source: &RemoteSource) -> io::Result<Arc<dyn File>> {
        if self.cache.get().is_none() {
            let store = Store::open(self.url.as_ref().ok_or(StoreError::NotConfigured)?)?;
            let files = Arc::new(Overlay::new(Env::system().files));
            let memory = ByteBudget::new(CACHE_BYTES);
            let directory = "/highwater-block-cache".into();
            self.cache.get_or_init(|| {
                BlockCache::new(store, files, directory, CACHE_BYTES as u64, &memory)
            });
        }
        let folder = RemoteFolder::of(&source.manifest, self.cache.get().cloned());
        folder.open(&source.segment, ObjectPart::Log)
    }
}
