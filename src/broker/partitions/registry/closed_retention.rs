//! Finds the unopened logs from which retention would delete segments, using only their segment
//! names and sizes, their checkpoint entries and the time index of the oldest segment.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::{FileStat, FileSystem, OpenMode};
use highwater_log::segment_bases;
use highwater_observe::warn;
use highwater_records::format::time_index::{ENTRY_LEN, TimeIndex};
use highwater_storage::Checkpoint;
use highwater_types::{Offset, Timestamp, TopicPartition};

use super::{ClosedPartition, PartitionRegistry};
use crate::log_dir::LogDir;

impl PartitionRegistry {
    /// Returns the logs to open for retention. The others are not checked again until they may be
    /// due. Blocks.
    pub fn due_for_retention(self: &Arc<Self>, now: Timestamp) -> Vec<ClosedPartition> {
        let unopened = self.directories().iter().flat_map(|directory| self.unopened(directory));
        unopened.filter(|closed| closed.is_due_for_retention(now)).collect()
    }
}

impl ClosedPartition {
    /// Blocks.
    pub(crate) fn is_due_for_retention(&self, now: Timestamp) -> bool {
        let name = self.name();
        let Some(directory) = self.registry.placement.found(&name.topic, name.partition) else {
            return false;
        };
        let next = self.registry.next_retention_check.lock().get(&name).copied();
        if directory.is_offline() || self.is_missing() || next.is_some_and(|next| now < next) {
            return false;
        }
        let files = directory.env().files.as_ref();
        let path = directory.path().join(name.to_string());
        match next_check(files, &path, &self.topic.policy().settings) {
            Ok(next) if now < next && !has_deleted_records(files, &directory, &name) => {
                self.registry.next_retention_check.lock().insert(name, next);
                false
            }
            Ok(_) => true,
            Err(error) => {
                warn!(partition = %name, %error, "failed to check an unopened log for retention; retrying at the next pass");
                false
            }
        }
    }
}

/// A limit of -1 is none.
pub(super) fn retains_less(new: &TopicSettings, old: &TopicSettings) -> bool {
    new.retention_ms.cast_unsigned() < old.retention_ms.cast_unsigned()
        || new.retention_bytes.cast_unsigned() < old.retention_bytes.cast_unsigned()
}

/// True if the previous run has stopped before it had removed the files of deleted records.
fn has_deleted_records(files: &dyn FileSystem, directory: &LogDir, name: &TopicPartition) -> bool {
    let start = directory.checkpoint_entry(Checkpoint::LogStart, name).unwrap_or(Offset::ZERO);
    // Only retention and the cleaner delete segments, and each leaves an entry.
    if start == Offset::ZERO && directory.checkpoint_entry(Checkpoint::Cleaner, name).is_none() {
        return false;
    }
    let path = directory.path().join(name.to_string());
    let entries = files.list(&path).unwrap_or_default();
    let segments = segment_bases(files, &path).unwrap_or_default();
    let oldest_end = segments.get(1).map(|(base, _)| *base);
    let oldest_end = oldest_end.or(directory.checkpoint_entry(Checkpoint::RecoveryPoint, name));
    let is_trimmed = segments.first().is_some_and(|(base, _)| *base < start)
        && oldest_end.is_some_and(|end| end <= start);
    is_trimmed || entries.iter().any(|entry| entry.name.ends_with(".deleted"))
}

/// Returns the earliest time at which retention may delete a segment of this log.
fn next_check(
    files: &dyn FileSystem,
    directory: &Path,
    settings: &TopicSettings,
) -> io::Result<Timestamp> {
    let segments = segment_bases(files, directory)?;
    let stats = segments.iter().filter_map(|(_, path)| files.stat(path).transpose());
    let mut stats: Vec<FileStat> = stats.collect::<io::Result<_>>()?;
    if let (Some(oldest), Some((base, path))) = (stats.first_mut(), segments.first())
        && settings.cleanup_policy.delete
        && settings.retention_ms >= 0
    {
        // Copying or restoring a file resets its modification time. Without a usable index, the log
        // is opened to find its timestamps; opening it too early deletes nothing.
        let largest = largest_timestamp(files, &path.with_extension("timeindex"), *base)?;
        oldest.modified = largest.unwrap_or(Timestamp::new(i64::MIN)).min(oldest.modified);
    }
    Ok(next_due(&stats, settings))
}

/// Returns the largest record timestamp of a sealed segment, which is the last entry of its time
/// index.
fn largest_timestamp(
    files: &dyn FileSystem,
    index: &Path,
    base: Offset,
) -> io::Result<Option<Timestamp>> {
    let file = match files.open(index, OpenMode::ReadOnly) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let Some(last) = (file.len()? / ENTRY_LEN as u64).checked_sub(1) else { return Ok(None) };
    let mut entry = [0; ENTRY_LEN];
    let read = file.read_at(&mut entry, last * ENTRY_LEN as u64)?;
    Ok(TimeIndex::new(&entry[..read], base).iter().next().map(|entry| entry.timestamp))
}

/// The oldest segment is due when the log is too large or the segment is too old.
fn next_due(segments: &[FileStat], settings: &TopicSettings) -> Timestamp {
    let never = Timestamp::new(i64::MAX);
    let Some(oldest) = segments.first().filter(|oldest| oldest.len_bytes > 0) else { return never };
    if !settings.cleanup_policy.delete {
        return never;
    }
    let total: u64 = segments.iter().map(|segment| segment.len_bytes).sum();
    let excess = u64::try_from(settings.retention_bytes).map(|keep| total.saturating_sub(keep));
    if excess.is_ok_and(|excess| excess >= oldest.len_bytes) {
        return Timestamp::new(i64::MIN);
    }
    if settings.retention_ms < 0 {
        return never;
    }
    Timestamp::new(oldest.modified.get().saturating_add(settings.retention_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(lens: &[u64]) -> Vec<FileStat> {
        let modified = (1..).map(|n| Timestamp::new(n * 1000));
        lens.iter()
            .zip(modified)
            .map(|(&len_bytes, modified)| FileStat { len_bytes, modified })
            .collect()
    }

    fn due(lens: &[u64], retention_bytes: i64, retention_ms: i64) -> i64 {
        let settings = TopicSettings { retention_bytes, retention_ms, ..TopicSettings::default() };
        next_due(&segments(lens), &settings).get()
    }

    #[test]
    fn a_log_is_opened_when_its_oldest_segment_is_too_old() {
        assert_eq!(due(&[10, 10], -1, 500), 1500);
        assert_eq!(due(&[10, 10], -1, -1), i64::MAX);
    }

    #[test]
    fn a_log_is_opened_at_once_when_it_is_too_large() {
        assert_eq!(due(&[10, 10], 10, -1), i64::MIN);
        assert_eq!(
            due(&[10, 10], 11, -1),
            i64::MAX,
            "the remainder would be below retention.bytes"
        );
    }

    #[test]
    fn an_empty_log_is_never_opened() {
        assert_eq!(due(&[], 0, 0), i64::MAX);
        assert_eq!(due(&[0], 0, 0), i64::MAX);
    }
}
