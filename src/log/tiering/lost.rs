//! What an operator's command does about damaged segments and a lost manifest.
//!
//! Each run of valid batches in a damaged segment becomes a segment of its own, and each hole
//! becomes one without records. That has a marker for each transaction which must have ended in it,
//! because readers that replay the batches would otherwise give such a transaction the outcome of
//! its producer's next one.

mod defect;
mod holes;
mod manifest;
mod replacement;
mod replay;
mod runs;

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_records::format::leader_epochs;
use highwater_records::format::tier_manifest::{RemoteSegment, TierManifest};
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::LogState;
use highwater_types::{Offset, ProducerId, Timestamp};

pub use self::defect::SegmentCheck;
use self::defect::{Defect, defect};
use self::holes::Hole;
pub use self::manifest::{RebuiltManifest, rebuild_manifest, update_outdated_copy};
pub use self::replacement::{ReplacementSegment, with_replacements};
pub use self::replay::LogContents;
use self::replay::{InvalidSegments, ProducerReplay, replay_start};
use self::runs::{Expected, Remains};
use crate::leader_epochs::LeaderEpochCache;
use crate::segment::remote::RemoteFolder;

/// How closely the segments of a log are inspected.
#[derive(Clone, Copy, Debug)]
pub struct Inspection {
    pub check: SegmentCheck,
    /// The longest that a transaction can be open. At least that much is read before a hole.
    pub transaction_ms_max: i64,
}

#[derive(Clone, Debug)]
pub struct DamagedSegment {
    pub offsets: Range<Offset>,
    /// Those of them that have no valid batch.
    pub lost: Vec<Range<Offset>>,
    pub cause: String,
    /// Its object is damaged, so no deletion explains the loss.
    pub exists: bool,
    /// Its transaction index is lost, and the remaining batches cannot replace it. Aborted records
    /// may then be taken for committed ones, or the reverse.
    pub has_lost_aborts: bool,
    /// The producers whose transaction was open before a hole, if there are more of them than it
    /// has offsets for their markers, or if this or a later segment has lost its aborts.
    pub undecided: BTreeSet<ProducerId>,
    pub replacements: Vec<ReplacementSegment>,
}

/// Returns the segments of a log that the store lacks, or has with other contents. Holds one of
/// them in memory at a time. Blocks.
pub fn damaged_segments(
    store: &Arc<Store>,
    state: &LogState<'_>,
    inspection: Inspection,
) -> io::Result<Vec<DamagedSegment>> {
    if state.tier_manifest.is_empty() {
        return Ok(Vec::new());
    }
    let manifest = TierManifest::decode(state.tier_manifest).map_err(io::Error::other)?;
    let epochs = leader_epochs::decode(state.leader_epochs).unwrap_or_default();
    let mut survey = Survey {
        store: Arc::clone(store),
        folder: RemoteFolder::of(&manifest, None),
        state,
        epochs: LeaderEpochCache::new(epochs),
        invalid: InvalidSegments::new(),
        intact: Vec::new(),
        holes: Vec::new(),
        damaged: Vec::new(),
    };
    // The replay for a hole can reveal more damage, which may have changed its result.
    loop {
        let known = survey.invalid.len();
        survey.inspect(&manifest.segments, inspection)?;
        if survey.invalid.len() == known {
            return Ok(survey.damaged);
        }
    }
}

/// Returns an encoded manifest that has the replacements of the `damaged` segments.
pub fn give_up(manifest: &[u8], damaged: &[DamagedSegment]) -> io::Result<Vec<u8>> {
    let mut manifest = TierManifest::decode(manifest).map_err(io::Error::other)?;
    let is_damaged = |segment: &RemoteSegment| {
        damaged.binary_search_by_key(&segment.base_offset, |found| found.offsets.start).is_ok()
    };
    manifest.segments.retain(|segment| !is_damaged(segment));
    let replacements = damaged.iter().flat_map(|segment| &segment.replacements);
    manifest.segments.extend(replacements.map(|replacement| Arc::new(replacement.entry)));
    manifest.segments.sort_by_key(|segment| segment.base_offset);
    Ok(manifest.encode())
}

/// What is known of the segments of one log so far.
struct Survey<'a> {
    store: Arc<Store>,
    folder: RemoteFolder,
    state: &'a LogState<'a>,
    epochs: LeaderEpochCache,
    invalid: InvalidSegments,
    /// With the runs of the damaged ones.
    intact: Vec<Arc<RemoteSegment>>,
    holes: Vec<Hole>,
    damaged: Vec<DamagedSegment>,
}

impl Survey<'_> {
    /// Sorts the `segments` into intact and damaged ones, in place of an earlier result.
    fn inspect(
        &mut self,
        segments: &[Arc<RemoteSegment>],
        inspection: Inspection,
    ) -> io::Result<()> {
        self.intact.clear();
        self.holes.clear();
        self.damaged.clear();
        let listing = self.store.list(self.folder.path())?;
        let sizes: HashMap<String, u64> = listing.objects.into_iter().zip(listing.sizes).collect();
        let mut since = Timestamp::NONE;
        for segment in segments {
            let object = self.folder.name_of(segment);
            let size = sizes.get(&object).copied();
            let follows_loss = !self.damaged.is_empty();
            let is_invalid = self.invalid.contains(&segment.base_offset);
            let found =
                defect(&self.store, &object, segment, size, inspection.check, follows_loss)?;
            let invalid_batch = if is_invalid { size.map(Defect::InvalidBatch) } else { None };
            match found.or(invalid_batch) {
                Some(defect) => self.add_damaged(segment, defect, since)?,
                None => self.intact.push(Arc::clone(segment)),
            }
            since = replay_start(segment, inspection.transaction_ms_max);
        }
        self.cover_holes()
    }

    /// No transaction that is open at the start of `segment` has begun before `since`.
    fn add_damaged(
        &mut self,
        segment: &RemoteSegment,
        defect: Defect,
        since: Timestamp,
    ) -> io::Result<()> {
        let object = self.folder.name_of(segment);
        let remains = match defect.size() {
            Some(size) => Remains::read(&self.store, &object, size, segment, self.expected())?,
            None => Remains::none(segment),
        };
        let aborted = match &remains.aborted {
            Some(aborted) => aborted.clone(),
            None if remains.runs.is_empty() => Vec::new(),
            None => {
                let store = self.store_with_runs()?;
                let mut replay = ProducerReplay::new(&store, &self.folder);
                replay.add_since(&self.intact, since, &mut self.invalid)?;
                remains.runs.iter().flat_map(|run| replay.add_batches(&run.batches)).collect()
            }
        };
        let replace = |run| ReplacementSegment::of_run(segment, &self.folder, run, &aborted);
        let replacements = remains.runs.iter().map(replace).collect::<io::Result<Vec<_>>>()?;
        self.intact.extend(replacements.iter().map(|run| Arc::new(run.entry)));
        let lost = remains.holes(segment);
        // A search by time must not find a marker instead of a later run.
        let time = if remains.runs.is_empty() { segment.newest() } else { segment.first_timestamp };
        self.holes.extend(lost.iter().map(|offsets| Hole {
            damaged: self.damaged.len(),
            segment: *segment,
            offsets: offsets.clone(),
            aborted: replacement::ended_in(offsets, &aborted),
            time,
            since,
        }));
        self.damaged.push(DamagedSegment {
            offsets: segment.base_offset..segment.end_offset,
            lost,
            cause: defect.describe(&object),
            exists: defect.size().is_some(),
            has_lost_aborts: remains.aborted.is_none() && !self.holes.is_empty(),
            undecided: BTreeSet::new(),
            replacements,
        });
        Ok(())
    }

    fn expected(&self) -> Expected<'_> {
        Expected { epochs: &self.epochs, gaps_below: self.state.cleaned_to.unwrap_or(Offset::ZERO) }
    }

    /// Returns a store in which all `intact` segments can be read.
    fn store_with_runs(&self) -> io::Result<Arc<Store>> {
        with_replacements(&self.store, self.damaged.iter().flat_map(|found| &found.replacements))
    }
}
