//! An empty file whose name has the end of a round that is not in the cleaner checkpoint yet. A
//! backup needs it to know which records may have superseded others, and `repair` and the scheduler
//! and recovery to tell the gaps of compaction from losses. A mirror marks the gaps that its
//! source's compaction has left in the same way. Kafka ignores it.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode};
use highwater_types::Offset;

const PREFIX: &str = "highwater-cleaning.v1.";

/// The highest end of an unfinished round of the log in `directory`. Blocks.
pub fn unfinished_round_end(
    files: &dyn FileSystem,
    directory: &Path,
) -> io::Result<Option<Offset>> {
    Ok(highest_end(files.list(directory)?.iter().map(|entry| &entry.name)))
}

/// Like [`unfinished_round_end`], for a directory that is already listed.
pub(crate) fn highest_end<'a>(names: impl IntoIterator<Item = &'a String>) -> Option<Offset> {
    names.into_iter().filter_map(|name| parse(name)).max()
}

/// Records that compaction may have reached `end`. Blocks.
pub fn mark_round(files: &dyn FileSystem, directory: &Path, end: Offset) -> io::Result<()> {
    files.open(&directory.join(format!("{PREFIX}{end}")), OpenMode::CreateOrTruncate)?;
    files.sync_dir(directory)
}

/// Like [`mark_round`], and removes the lower marks. Blocks.
pub(crate) fn raise(files: &dyn FileSystem, directory: &Path, end: Offset) -> io::Result<()> {
    mark_round(files, directory, end)?;
    remove_up_to(files, directory, end.plus(-1))
}

/// Replaces all marks, after the log has been truncated. Blocks.
pub(crate) fn lower(files: &dyn FileSystem, directory: &Path, end: Offset) -> io::Result<()> {
    let mut marks = files.list(directory)?;
    marks.retain(|entry| parse(&entry.name).is_some_and(|at| at != end || at == Offset::ZERO));
    if end > Offset::ZERO {
        mark_round(files, directory, end)?;
    }
    marks.iter().try_for_each(|mark| files.remove_if_there(&directory.join(&mark.name)))?;
    files.sync_dir(directory)
}

/// Removes those of interrupted rounds too.
pub(crate) fn remove_up_to(
    files: &dyn FileSystem,
    directory: &Path,
    end: Offset,
) -> io::Result<()> {
    let mut marks = files.list(directory)?;
    marks.retain(|entry| parse(&entry.name).is_some_and(|marked| marked <= end));
    marks.iter().try_for_each(|mark| files.remove_if_there(&directory.join(&mark.name)))
}

fn parse(name: &str) -> Option<Offset> {
    name.strip_prefix(PREFIX)?.parse().ok().map(Offset::new)
}
