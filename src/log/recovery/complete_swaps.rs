//! Cleans up after a crash in a partition directory: deletes leftover files, and completes or rolls
//! back interrupted segment swaps (Kafka's `LogLoader`).

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{FileSystem, OpenMode};
use highwater_types::Offset;

use crate::segment::scan::HeaderScan;
use crate::segment::{FileKind, Suffix, base_offset_of, file_name};

const CLEANED_SUFFIX: &str = Suffix::Cleaned.as_str();
const SWAP_SUFFIX: &str = Suffix::Swap.as_str();
const DELETED_SUFFIX: &str = Suffix::Deleted.as_str();

/// Deletes `.deleted` and `.cleaned` files and completes swaps. Returns the remaining names.
///
/// A `.cleaned` file means that a swap had not finished its renames, so the `.swap` files from its
/// base offset on are deleted too. Every other `.swap` file is complete: the segments in its range
/// are deleted and it replaces them. This function is idempotent, so a crash within it is harmless.
pub(crate) fn complete_swaps(
    files: &dyn FileSystem,
    directory: &Path,
    mut names: BTreeSet<String>,
) -> io::Result<BTreeSet<String>> {
    if !names.iter().any(|name| has_any_suffix(name)) {
        return Ok(names);
    }
    let cleaned_from =
        names.iter().filter(|name| name.ends_with(CLEANED_SUFFIX)).filter_map(base_offset_of);
    if let Some(from) = cleaned_from.min() {
        // These go before the `.cleaned` files, which are the only evidence that they are
        // incomplete.
        let is_unfinished = |name: &String| {
            name.ends_with(SWAP_SUFFIX) && base_offset_of(name).is_some_and(|base| base >= from)
        };
        remove(files, directory, &mut names, is_unfinished)?;
    }
    remove_indexes_of_deleted(files, directory, &mut names)?;
    let should_delete =
        |name: &String| name.ends_with(DELETED_SUFFIX) || name.ends_with(CLEANED_SUFFIX);
    remove(files, directory, &mut names, should_delete)?;
    apply_swaps(files, directory, &mut names)?;
    files.sync_dir(directory)?;
    Ok(names)
}

/// Completes deletions that were interrupted after the `.log` was renamed. Its indexes must not
/// outlive the `.log.deleted`, since an index without a `.log` is evidence of a lost segment.
fn remove_indexes_of_deleted(
    files: &dyn FileSystem,
    directory: &Path,
    names: &mut BTreeSet<String>,
) -> io::Result<()> {
    let interrupted_deletion = |name: &String| {
        let base = base_offset_of(name).filter(|_| name.ends_with(DELETED_SUFFIX))?;
        let log = file_name(base, FileKind::Log);
        let index = file_name(base, FileKind::OffsetIndex);
        // `.deleted`, or `.<number>.deleted` for a segment that the cleaner wrote.
        let suffix = name.strip_prefix(&log)?;
        // If this segment's index was renamed too, the other one belongs to its cleaned successor.
        let has_successor = names.contains(&index) && names.contains(&format!("{index}{suffix}"));
        (!names.contains(&log) && !has_successor).then_some(base)
    };
    let deleted: BTreeSet<Offset> = names.iter().filter_map(interrupted_deletion).collect();
    let should_delete = |name: &String| {
        is_segment_file(name) && base_offset_of(name).is_some_and(|base| deleted.contains(&base))
    };
    remove(files, directory, names, should_delete)
}

/// Replaces the segments in the range of the complete `.swap` files.
fn apply_swaps(
    files: &dyn FileSystem,
    directory: &Path,
    names: &mut BTreeSet<String>,
) -> io::Result<()> {
    if let Some(range) = swap_range(files, directory, names)? {
        let replaced = |name: &String| {
            let segment_file = !name.ends_with(SWAP_SUFFIX) && is_segment_file(name);
            segment_file && base_offset_of(name).is_some_and(|base| range.covers(base))
        };
        remove(files, directory, names, replaced)?;
    }
    let swaps: Vec<String> = names.iter().filter(|n| n.ends_with(SWAP_SUFFIX)).cloned().collect();
    for swap in swaps {
        let name = swap.trim_end_matches(SWAP_SUFFIX).to_owned();
        files.rename(&directory.join(&swap), &directory.join(&name))?;
        names.remove(&swap);
        names.insert(name);
    }
    Ok(())
}

fn has_any_suffix(name: &str) -> bool {
    [DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX].iter().any(|suffix| name.ends_with(suffix))
}

/// True for the files that are deleted with a replaced segment; its producer snapshot is kept.
fn is_segment_file(name: &str) -> bool {
    FileKind::SEGMENT_FILES.iter().any(|kind| name.ends_with(&format!(".{}", kind.extension())))
}

/// The segments that complete swaps replace: those from the smallest base offset to the largest end
/// offset, and those at the base offset of an empty `.swap` file.
struct SwapRange {
    from: Offset,
    to: Offset,
    bases: BTreeSet<Offset>,
}

impl SwapRange {
    fn covers(&self, base: Offset) -> bool {
        (base >= self.from && base < self.to) || self.bases.contains(&base)
    }
}

fn swap_range(
    files: &dyn FileSystem,
    directory: &Path,
    names: &BTreeSet<String>,
) -> io::Result<Option<SwapRange>> {
    let suffix = format!(".{}{SWAP_SUFFIX}", FileKind::Log.extension());
    let mut bases = BTreeSet::new();
    let mut to = Offset::ZERO;
    for name in names.iter().filter(|name| name.ends_with(&suffix)) {
        let Some(base) = base_offset_of(name) else { continue };
        to = to.max(end_offset_of(files, &directory.join(name), base)?);
        bases.insert(base);
    }
    Ok(bases.first().copied().map(|from| SwapRange { from, to, bases }))
}

/// The offset after the last complete batch of a file.
pub(super) fn end_offset_of(
    files: &dyn FileSystem,
    path: &Path,
    base: Offset,
) -> io::Result<Offset> {
    let file = files.open(path, OpenMode::ReadOnly)?;
    let mut scan = HeaderScan::new(Arc::clone(&file), 0, file.len()?);
    let mut end = base;
    while let Some(start) = scan.next()? {
        end = start.last_offset.plus(1);
    }
    Ok(end)
}

fn remove(
    files: &dyn FileSystem,
    directory: &Path,
    names: &mut BTreeSet<String>,
    should_delete: impl Fn(&String) -> bool,
) -> io::Result<()> {
    let to_delete: Vec<String> = names.iter().filter(|name| should_delete(name)).cloned().collect();
    for name in to_delete {
        files.remove_file(&directory.join(&name))?;
        names.remove(&name);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use highwater_env::{Disk, Overlay};

    use super::*;

    /// Which of these files of one segment remain, by extension.
    fn remaining(extensions: &[&str]) -> Vec<String> {
        let files = Overlay::new(Arc::new(Disk));
        let directory = Path::new("/in-memory");
        let names: BTreeSet<_> =
            extensions.iter().map(|extension| format!("{:020}.{extension}", 4)).collect();
        files.create_dir_all(directory).unwrap();
        for name in &names {
            files.open(&directory.join(name), OpenMode::CreateNew).unwrap();
        }
        let names = complete_swaps(&files, directory, names).unwrap();
        names.iter().map(|name| name[21..].to_owned()).collect()
    }

    #[test]
    fn no_index_outlives_a_log_whose_deletion_has_begun() {
        for extensions in [
            &["log.deleted", "index", "timeindex"][..],
            &["log.7.deleted", "index", "timeindex"],
            &["log.deleted", "index.deleted", "timeindex"],
            &["log.deleted", "index.deleted", "log.7.deleted", "index", "timeindex"],
        ] {
            assert_eq!(remaining(extensions), [""; 0], "{extensions:?}");
        }
    }

    #[test]
    fn the_index_of_a_lost_cleaned_segment_is_kept_while_its_predecessor_awaits_deletion() {
        assert_eq!(remaining(&["log.deleted", "index.deleted", "index"]), ["index"]);
    }
}
