//! Saves the bytes that recovery or `highwater repair` removes from a log.
//!
//! They are stored in plain files next to the partition directories, where Kafka ignores unknown
//! files: `highwater-cut.<partition>.<segment base offset>.<position of the first byte>`. The
//! broker never reads or deletes them; an operator may.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use highwater_env::{File, FileSystem, OpenMode};
use highwater_observe::warn;
use highwater_types::Offset;

use super::NAME_LENGTH_MAX;

pub(crate) const PREFIX: &str = "highwater-cut.";
const COPY_BYTES: u64 = 1 << 20;

/// Copies `bytes` of the segment file at `path` and syncs the copy. Returns the path of the copy,
/// or `None` if the bytes are all zeros, which are not saved. Blocks.
pub fn save(files: &dyn FileSystem, path: &Path, bytes: Range<u64>) -> io::Result<Option<PathBuf>> {
    let source = files.open(path, OpenMode::ReadOnly)?;
    let target = unused_path(files, path, bytes.start)?;
    match copy(files, source.as_ref(), bytes, &target) {
        Ok(is_created) => Ok(is_created.then_some(target)),
        Err(error) => {
            // A partial copy would only take space; the first error is the one to report.
            let _ = files.remove_if_there(&target);
            Err(error)
        }
    }
}

/// Renames a journal file that cannot be replayed. The caller syncs the directory. Blocks.
pub fn move_journal(files: &dyn FileSystem, path: &Path) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let target =
        first_unused(files, |number| path.with_file_name(format!("{PREFIX}{name}.{number}")));
    files.rename(path, &target?)
}

/// Like [`save`], for a torn tail, which is truncated even if the copy fails.
pub fn save_torn_tail(files: &dyn FileSystem, path: &Path, bytes: Range<u64>) {
    if let Err(error) = save(files, path, bytes) {
        let file = path.display();
        warn!(%file, %error, "failed to save the torn tail; truncating without a copy");
    }
}

/// Moves a whole file out of its partition directory, which the caller must sync. Returns the new
/// path, or `None` if the file was empty and has been deleted. Blocks.
pub fn move_file(files: &dyn FileSystem, path: &Path) -> io::Result<Option<PathBuf>> {
    let len = files.stat(path)?.map_or(0, |stat| stat.len_bytes);
    if len == 0 {
        return files.remove_if_there(path).map(|()| None);
    }
    let target = unused_path(files, path, 0)?;
    match files.rename(path, &target) {
        Ok(()) => sync_parent(files, &target).map(|()| Some(target)),
        // The partition directory is a link to another volume.
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            let saved = save(files, path, 0..len)?;
            files.remove_file(path).map(|()| saved)
        }
        Err(error) => Err(error),
    }
}

/// The partition directory and the base offset of the segment that a saved file has come from.
pub fn origin(file_name: &str) -> Option<(&str, Offset)> {
    const BASE_OFFSET_DIGITS: usize = 20;
    let mut rest = file_name.strip_prefix(PREFIX)?;
    loop {
        let (before, digits) = rest.rsplit_once('.')?;
        let number = digits.parse().ok().filter(|number| *number >= 0)?;
        if digits.len() == BASE_OFFSET_DIGITS {
            return Some((before, Offset::new(number)));
        }
        rest = before;
    }
}

fn copy(
    files: &dyn FileSystem,
    source: &dyn File,
    bytes: Range<u64>,
    target: &Path,
) -> io::Result<bool> {
    let mut copy = None;
    let mut buffer = vec![0; COPY_BYTES.min(bytes.end - bytes.start) as usize];
    for position in bytes.clone().step_by(COPY_BYTES as usize) {
        let wanted = COPY_BYTES.min(bytes.end - position) as usize;
        let read = source.read_at(&mut buffer[..wanted], position)?;
        if copy.is_none() && buffer[..read].iter().any(|&byte| byte != 0) {
            // The bytes may come from the metadata log.
            copy = Some(files.open_restricted(target, OpenMode::CreateNew)?);
        }
        if let Some(copy) = &copy {
            copy.write_all_at(&buffer[..read], position - bytes.start)?;
        }
    }
    let Some(copy) = copy else { return Ok(false) };
    copy.sync()?;
    drop(copy);
    sync_parent(files, target).map(|()| true)
}

fn sync_parent(files: &dyn FileSystem, path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| files.sync_dir(parent))
}

/// Returns a path that no earlier copy uses.
fn unused_path(files: &dyn FileSystem, path: &Path, position: u64) -> io::Result<PathBuf> {
    let directory = path.parent().unwrap_or(path);
    let partition = directory.file_name().unwrap_or_default().to_string_lossy();
    let file = path.file_name().unwrap_or_default().to_string_lossy();
    let label = format!("{}.{position}", file.trim_end_matches(".log"));
    first_unused(files, |number| match number {
        0 => directory.with_file_name(name(&partition, &label)),
        _ => directory.with_file_name(name(&partition, &format!("{label}.{number}"))),
    })
}

fn first_unused(files: &dyn FileSystem, path: impl Fn(u32) -> PathBuf) -> io::Result<PathBuf> {
    let mut number = 0;
    while files.stat(&path(number))?.is_some() {
        number += 1;
    }
    Ok(path(number))
}

/// Truncates the topic name to fit the file name limit, keeping the partition number.
fn name(partition: &str, label: &str) -> String {
    let (topic, number) = partition.split_at(partition.rfind('-').unwrap_or(partition.len()));
    let suffix = format!("{number}.{label}");
    let kept = NAME_LENGTH_MAX.saturating_sub(PREFIX.len() + suffix.len());
    format!("{PREFIX}{}{suffix}", &topic[..topic.floor_char_boundary(kept)])
}
