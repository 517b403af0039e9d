//! Finds lost segments from the file names of a partition directory, without changing it.
//! Recovery and `highwater backup` share these tests.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{FileSystem, Overlay, write_atomically};
use highwater_records::format::{leader_epochs, tier_manifest};
use highwater_types::Offset;

use super::complete_swaps::{complete_swaps, end_offset_of};
use super::damage::{DamageRules, base_offsets_of};
use super::loss_mark;
use super::tier_manifest::read_tier_manifest;
use crate::leader_epochs::LeaderEpochCache;
use crate::segment::{FileKind, Suffix, base_offset_of, file_name};
use crate::write::append::LEADER_EPOCH_CHECKPOINT;

impl DamageRules {
    /// Returns the offsets below the first segment that were lost, as a mark among `names` says, or
    /// as the files show if the checkpoint has all deletions. Reads files only if the log starts
    /// above its checkpoint entry. Blocks.
    pub fn lost_start(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
        deletions_recorded: bool,
    ) -> Option<Range<Offset>> {
        let marked = names.iter().filter_map(|name| loss_mark::parse(name));
        let marked = marked.filter(|lost| !self.is_deleted_below(lost.end.plus(1)));
        let found = deletions_recorded.then(|| self.unexplained_start(files, directory, names));
        marked.chain(found.flatten()).reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))
    }

    /// Every deletion must show in the checkpoint, in a `.deleted` file among `names` or, after
    /// Kafka, in the leader epoch cache.
    fn unexplained_start(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
    ) -> Option<Range<Offset>> {
        let first_base = *base_offsets_of(names, FileKind::Log).first()?;
        let recorded = self.expected_start().filter(|start| *start < first_base)?;
        if names.iter().any(|name| name.ends_with(Suffix::Swap.as_str()))
            || self.may_start_remotely(files, directory, names)
        {
            return None;
        }
        let epochs = files.read(&directory.join(LEADER_EPOCH_CHECKPOINT)).ok()??;
        let start = leader_epochs::decode(&epochs).ok()?.first()?.start.max(recorded);
        let lost = start..first_base;
        let is_lost = !lost.is_empty()
            && self.has_kept_segment_of(start)
            && !awaits_removal(files, directory, names, &lost);
        is_lost.then_some(lost)
    }

    /// Returns the base offset of a missing segment for which recovery would refuse the log.
    /// Blocks.
    pub fn lost_segment(
        &self,
        files: &Arc<dyn FileSystem>,
        directory: &Path,
        names: BTreeSet<String>,
    ) -> io::Result<Option<Offset>> {
        let files = Overlay::new(Arc::clone(files));
        let names = complete_swaps(&files, directory, names)?;
        match self.missing_last_segment(&names) {
            Some(base) => Ok(Some(base)),
            None => self.missing_segment(&files, directory, &names),
        }
    }

    /// Remote segments leave no file when they expire, so after a crash even an empty tier manifest
    /// explains a later start.
    fn may_start_remotely(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
    ) -> bool {
        let lists_nothing = || {
            let found = read_tier_manifest(files, directory);
            found.is_ok_and(|found| found.is_none_or(|(_, manifest)| manifest.segments.is_empty()))
        };
        names.iter().any(|name| name.starts_with(tier_manifest::FILE_NAME))
            && !(self.was_closed() && lists_nothing())
    }
}

/// Removes the evidence that the log in `directory` has lost the offsets below `start`, as recovery
/// and an operator would together. Blocks.
pub fn accept_lost_start(
    files: &dyn FileSystem,
    directory: &Path,
    start: Offset,
) -> io::Result<()> {
    let path = directory.join(LEADER_EPOCH_CHECKPOINT);
    if let Some(entries) = files.read(&path)?.and_then(|bytes| leader_epochs::decode(&bytes).ok()) {
        let kept = LeaderEpochCache::new(entries).truncated(start, Offset::new(i64::MAX));
        write_atomically(files, &path, &leader_epochs::encode(kept.entries()))?;
    }
    let names: Vec<_> = files.list(directory)?.into_iter().map(|entry| entry.name).collect();
    loss_mark::replace(files, directory, &names, None)?;
    files.sync_dir(directory)
}

/// True if a segment that retention has renamed may have some of `offsets`.
fn awaits_removal(
    files: &dyn FileSystem,
    directory: &Path,
    names: &BTreeSet<String>,
    offsets: &Range<Offset>,
) -> bool {
    let newest = names.iter().rev().find_map(|name| {
        let base = base_offset_of(name).filter(|base| *base < offsets.end)?;
        let suffix = name.strip_prefix(&file_name(base, FileKind::Log))?;
        suffix.ends_with(Suffix::Deleted.as_str()).then_some((base, name))
    });
    newest.is_some_and(|(base, name)| {
        base >= offsets.start
            || !end_offset_of(files, &directory.join(name), base)
                .is_ok_and(|end| end <= offsets.start)
    })
}
