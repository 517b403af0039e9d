//! The files of a segment that is only in the object store.

use std::io;
use std::sync::Arc;

use highwater_env::File;
use highwater_records::format::tier_manifest::{
    LOG_FOLDER, ObjectPart, RemoteSegment, TierManifest,
};
use highwater_storage::remote::{BlockCache, RemoteObject, StoreError};

use super::FileKind;

/// Where the objects of one manifest are: `log/TOPIC_ID/PARTITION/EPOCH-BASE-MANIFEST_ID-ID.seg`.
#[derive(Debug)]
pub struct RemoteFolder {
    path: String,
    manifest_id: u64,
    /// `None` if the process has no object store, so that reads fail.
    cache: Option<Arc<BlockCache>>,
}

impl RemoteFolder {
    pub fn of(manifest: &TierManifest, cache: Option<Arc<BlockCache>>) -> Self {
        let path = format!("{LOG_FOLDER}/{}/{}", manifest.topic_id, manifest.partition);
        Self { path, manifest_id: manifest.id, cache }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn name_of(&self, segment: &RemoteSegment) -> String {
        let Self { path, manifest_id, .. } = self;
        let epoch = segment.leader_epoch;
        let base = segment.base_offset.get();
        format!("{path}/{epoch}-{base:020}-{manifest_id:016x}-{:016x}.seg", segment.id)
    }

    /// The id in the name of an object; `None` unless it was written for this manifest.
    pub(crate) fn id_in(&self, name: &str) -> Option<u64> {
        let (manifest_id, id) = Self::ids_in(name)?;
        (manifest_id == self.manifest_id).then_some(id)
    }

    /// The ids of the manifest and of the segment in the name of an object.
    pub(crate) fn ids_in(name: &str) -> Option<(u64, u64)> {
        let mut fields = name.strip_suffix(".seg")?.rsplit('-');
        let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
        let id = next()?;
        Some((next()?, id))
    }

    /// The object of a segment, without its trailer.
    pub(crate) fn object(&self, segment: &RemoteSegment) -> io::Result<RemoteObject> {
        let cache = self.cache.clone().ok_or(StoreError::NotConfigured)?;
        let name = self.name_of(segment);
        let len = segment.range(ObjectPart::TransactionIndex).end;
        Ok(RemoteObject { cache, id: segment.id, name, len })
    }

    /// Sends no request.
    pub fn open(&self, segment: &RemoteSegment, part: ObjectPart) -> io::Result<Arc<dyn File>> {
        Ok(self.object(segment)?.into_file(segment.range(part)))
    }
}

/// One segment in its folder. The object is not deleted while `entry` is shared.
#[derive(Clone, Debug)]
pub(crate) struct RemoteFiles {
    pub(crate) folder: Arc<RemoteFolder>,
    pub(crate) entry: Arc<RemoteSegment>,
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

    pub(crate) fn object(&self) -> io::Result<RemoteObject> {
        self.folder.object(&self.entry)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use highwater_env::Disk;
    use highwater_types::{LeaderEpoch, Offset, Timestamp};

    use super::*;
    use crate::segment::{Segment, SegmentFiles};

    fn segment(last_abort_marker: Offset) -> Segment {
        let entry = Arc::new(RemoteSegment {
            id: 1,
            leader_epoch: LeaderEpoch::new(0),
            base_offset: Offset::ZERO,
            end_offset: Offset::new(10),
            lens: [1_000, 0, 0, 0],
            checksum: 0,
            txn_index_checksum: 0,
            first_timestamp: Timestamp::NONE,
            largest_timestamp: Timestamp::NONE,
            modified: Timestamp::NONE,
            offset_of_largest: Offset::ZERO,
            last_abort_marker,
        });
        let folder = Arc::new(RemoteFolder { path: String::new(), manifest_id: 0, cache: None });
        let local = SegmentFiles::new(Arc::new(Disk), Path::new("t-0").into(), Offset::new(10));
        Segment::remote(local.sibling_in_store(RemoteFiles { folder, entry }))
    }

    #[test]
    fn only_a_segment_with_aborts_allocates_verification_state() {
        let plain = segment(Offset::NONE);
        plain.verified_largest(plain.largest_timestamp().unwrap()).unwrap();
        assert!(!plain.may_have_aborted(Offset::ZERO));
        assert!(!plain.has_damaged_index() && !plain.has_unsaved_indexes());
        assert!(plain.verification.get().is_none());

        let with_abort = segment(Offset::new(7));
        assert!(with_abort.may_have_aborted(Offset::new(7)));
        assert!(!with_abort.may_have_aborted(Offset::new(8)));
    }
}
