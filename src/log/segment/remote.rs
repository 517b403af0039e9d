//! The files of a segment that is only in the object store.

use std::io;
use std::sync::Arc;

use super::FileKind;
use crate::env::File;
use crate::log::format::tier_manifest::{LOG_FOLDER, ObjectPart, RemoteSegment, TierManifest};
use crate::storage::remote::{BlockCache, RemoteObject, StoreError};

/// Where the objects of one manifest are: `log/TOPIC_ID/PARTITION/EPOCH-BASE-MANIFEST_ID-ID.seg`.
#[derive(Debug)]
pub(crate) struct RemoteFolder {
    path: String,
    manifest_id: u64,
    /// `None` if the process has no object store, so that reads fail.
    cache: Option<Arc<BlockCache>>,
}

impl RemoteFolder {
    pub(crate) fn of(manifest: &TierManifest, cache: Option<Arc<BlockCache>>) -> Self {
        let path = format!("{LOG_FOLDER}/{}/{}", manifest.topic_id, manifest.partition);
        Self { path, manifest_id: manifest.id, cache }
    }

    pub(in crate::log) fn path(&self) -> &str {
        &self.path
    }

    pub(in crate::log) fn name_of(&self, segment: &RemoteSegment) -> String {
        let Self { path, manifest_id, .. } = self;
        let (epoch, base) = (segment.leader_epoch, segment.base_offset.get());
        format!("{path}/{epoch}-{base:020}-{manifest_id:016x}-{:016x}.seg", segment.id)
    }

    /// The id in the name of an object; `None` unless it was written for this manifest.
    pub(in crate::log) fn id_in(&self, name: &str) -> Option<u64> {
        let mut fields = name.strip_suffix(".seg")?.rsplit('-');
        let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
        let (id, manifest_id) = (next()?, next()?);
        (manifest_id == self.manifest_id).then_some(id)
    }

    /// The object of a segment, without its trailer.
    pub(in crate::log) fn object(&self, segment: &RemoteSegment) -> io::Result<RemoteObject> {
        let cache = self.cache.clone().ok_or(StoreError::NotConfigured)?;
        let (name, len) = (self.name_of(segment), segment.range(ObjectPart::TransactionIndex).end);
        Ok(RemoteObject { cache, id: segment.id, name, len })
    }

    /// Sends no request.
    pub(crate) fn open(
        &self,
        segment: &RemoteSegment,
        part: ObjectPart,
    ) -> io::Result<Arc<dyn File>> {
        Ok(self.object(segment)?.into_file(segment.range(part)))
    }
}

/// One segment in its folder. The object is not deleted while `entry` is shared.
#[derive(Clone, Debug)]
pub(in crate::log) struct RemoteFiles {
    pub(in crate::log) folder: Arc<RemoteFolder>,
    pub(in crate::log) entry: Arc<RemoteSegment>,
}

impl RemoteFiles {
    pub(super) fn open(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        let part = match kind {
            FileKind::Log => ObjectPart::Log,
            FileKind::OffsetIndex => ObjectPart::OffsetIndex,
            FileKind::TimeIndex => ObjectPart::TimeIndex,
            FileKind::TransactionIndex => ObjectPart::TransactionIndex,
            FileKind::Snapshot => return Err(io::ErrorKind::NotFound.into()),
        };
        self.folder.open(&self.entry, part)
    }

    pub(in crate::log) fn object(&self) -> io::Result<RemoteObject> {
        self.folder.object(&self.entry)
    }
}
