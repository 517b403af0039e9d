//! What is known about a partition without opening its log, also for the commands that read logs
//! without running a broker.
//!
//! A partition that has never been written to has no directory, and reading it must not create one.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_config::TopicSettings;
use highwater_env::{FileStat, FileSystem, OpenMode};
use highwater_log::{DamageRules, is_log_of, segment_bases};
use highwater_metadata::Topic;
use highwater_observe::warn;
use highwater_records::format::time_index::{ENTRY_LEN, TimeIndex};
use highwater_storage::Checkpoint;
use highwater_storage::manifest::Manifest;
use highwater_types::{LeaderEpoch, Offset, Timestamp, TopicId, TopicPartition};

use super::{ClosedPartition, PartitionRegistry};
use crate::log_dir::LogDir;
use crate::partition::{FetchPurgatory, Partition};

/// How to read a partition that was not open when it was looked up.
#[derive(Debug)]
pub enum Readable {
    /// The log has been opened since.
    Open(Arc<Partition>),
    /// The partition has no directory, records or producers. Its log start and end offsets are 0,
    /// in this leader epoch.
    NoLog(LeaderEpoch),
    /// Its log must be opened first, with [`ClosedPartition::ensure_open`].
    OnDisk,
    /// The topic was deleted concurrently.
    Removed,
}

impl ClosedPartition {
    /// Returns how the partition can be read now. Opens nothing and does not block.
    pub fn readable(&self) -> Readable {
        if self.rejection.is_some() {
            // The attempt to open it reports why it cannot be read.
            return Readable::OnDisk;
        }
        if let Some(partition) = self.slot.partition() {
            return Readable::Open(partition);
        }
        let image = self.registry.metadata.image();
        let Some(topic) = image.topic_by_id(self.topic.id) else { return Readable::Removed };
        if !self.is_placed() && self.is_assigned_directory_available(topic) && !self.has_moved() {
            Readable::NoLog(self.leader_epoch)
        } else {
            Readable::OnDisk
        }
    }

    /// Returns true if a log directory holds the partition. Idle consumers ask this for each of
    /// their partitions in every fetch, so the slot answers for one that was never placed.
    fn is_placed(&self) -> bool {
        self.slot.was_placed.load(Ordering::Acquire) && self.log_dir().is_some()
    }

    pub(super) fn log_dir(&self) -> Option<Arc<LogDir>> {
        self.registry.placement.found(&self.topic.name, self.slot.index)
    }

    /// Records that `log_dir` holds the partition from now on.
    pub(super) fn place_in(&self, log_dir: &Arc<LogDir>) {
        self.slot.was_placed.store(true, Ordering::Release);
        self.registry.placement.moved(&self.name(), log_dir);
    }

    /// Returns false if the partition is assigned to an unavailable log directory, so that it is
    /// unknown whether it has a log.
    pub(super) fn is_directory_available(&self) -> bool {
        let image = self.registry.metadata.image();
        let topic = image.topic_by_id(self.topic.id);
        topic.is_none_or(|topic| self.is_assigned_directory_available(topic))
    }

    fn is_assigned_directory_available(&self, topic: &Topic) -> bool {
        let Some(state) = topic.partition(self.slot.index) else { return true };
        self.registry.placement.is_available(state.directory_of(self.registry.settings.node_id))
    }

    /// True if a client knows a leader epoch that this broker of a cluster has not seen yet.
    pub fn lags_behind(&self, claimed: LeaderEpoch) -> bool {
        claimed > self.leader_epoch && self.registry.deployment.leaders_can_move()
    }

    /// Returns the purgatory of fetches that wait for this partition. The first append wakes them.
    pub fn purgatory(&self) -> &FetchPurgatory {
        self.slot.purgatory()
    }
    pub fn checkpointed_log_start_offset(&self) -> Offset {
        let Some(log_dir) = self.log_dir() else { return Offset::ZERO };
        log_dir.checkpoint_entry(Checkpoint::LogStart, &self.name()).unwrap_or(Offset::ZERO)
    }

    /// Returns the total segment size, or `None` if it cannot be read. Blocks.
    pub fn size_bytes(&self) -> Option<u64> {
        let Some(log_dir) = self.log_dir() else {
            // The partition has never been written to.
            return self.is_directory_available().then_some(0);
        };
        size_on_disk(log_dir.env().files.as_ref(), &self.path_in(&log_dir)).ok()
    }
}

/// Returns the total segment size of a log that is not open.
pub fn size_on_disk(files: &dyn FileSystem, directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in files.list(directory)? {
        if entry.name.ends_with(".log") {
            bytes += files.stat(&directory.join(&entry.name))?.map_or(0, |stat| stat.len_bytes);
        }
    }
    Ok(bytes)
}

/// Finds the unopened logs from which retention would delete segments, using only their segment
/// names and sizes, their checkpoint entries and the time index of the oldest segment.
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
        let Some(directory) = self.log_dir() else {
            return false;
        };
        let next = self.registry.next_retention_check.lock().get(&name).copied();
        if directory.is_offline() || self.is_missing() || next.is_some_and(|next| now < next) {
            return false;
        }
        let files = directory.env().files.as_ref();
        let path = directory.path_of(&name);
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
    let path = directory.path_of(name);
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

/// Finds the unopened compacted logs that are dirty, using only their segment sizes and the cleaner
/// checkpoint. An unopened log does not change, so one check is enough.
impl PartitionRegistry {
    /// Returns the logs to open so that the cleaner checks them. Each log is returned once. Blocks.
    pub fn due_for_cleaning(self: &Arc<Self>, files: &dyn FileSystem) -> Vec<ClosedPartition> {
        let mut due = Vec::new();
        for directory in self.directories().iter().filter(|directory| !directory.is_offline()) {
            for closed in self.unopened(directory) {
                let name = closed.name();
                let settings = Arc::clone(&closed.topic.policy().settings);
                let compact = settings.cleanup_policy.compact;
                if !compact
                    || closed.is_missing()
                    || !self.checked_for_cleaning.lock().insert(name.clone())
                {
                    continue;
                }
                let path = directory.path_of(&name);
                let cleaned_to = directory.checkpoint_entry(Checkpoint::Cleaner, &name);
                let cleaned_to = cleaned_to.unwrap_or(Offset::ZERO);
                match segments(files, &path) {
                    Ok(segments) if is_dirty(&segments, cleaned_to, &settings) => due.push(closed),
                    Ok(_) => {}
                    Err(error) => {
                        warn!(partition = %name, %error, "failed to check an unopened log for cleaning; skipping it");
                    }
                }
            }
        }
        due
    }
}

/// Returns the base offset and size of each segment, in order.
fn segments(files: &dyn FileSystem, directory: &Path) -> io::Result<Vec<(Offset, u64)>> {
    let mut segments = Vec::new();
    for entry in files.list(directory)? {
        let base = entry.name.strip_suffix(".log").and_then(|digits| digits.parse().ok());
        if let Some(base) = base
            && let Some(stat) = files.stat(&directory.join(&entry.name))?
        {
            segments.push((Offset::new(base), stat.len_bytes));
        }
    }
    segments.sort_unstable();
    Ok(segments)
}

/// Returns true if the cleaner may find enough to clean. The last segment is active and does not
/// count. Compaction lag depends on timestamps, which are known only once the log is open.
fn is_dirty(segments: &[(Offset, u64)], cleaned_to: Offset, settings: &TopicSettings) -> bool {
    let mut clean_bytes = 0;
    let mut dirty_bytes = 0;
    for pair in segments.windows(2) {
        let (base, len) = pair[0];
        let (end, _) = pair[1];
        clean_bytes += if base < cleaned_to { len } else { 0 };
        dirty_bytes += if end > cleaned_to { len } else { 0 };
    }
    let total = clean_bytes + dirty_bytes;
    let ratio = if total == 0 { 0.0 } else { dirty_bytes as f64 / total as f64 };
    let has_lag = settings.max_compaction_lag_ms < i64::MAX && dirty_bytes > 0;
    has_lag || ratio > settings.min_cleanable_dirty_ratio
}

/// The directory of one partition, and the rules by which its recovery detects corruption.
#[derive(Debug)]
pub struct StoredLog {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub path: PathBuf,
    pub rules: DamageRules,
}

impl PartitionRegistry {
    /// Returns all partitions that have a log, ordered by name. Their segments are those that
    /// the manifests on `disk` list, because this broker may roll more on an overlay. Blocks.
    pub fn stored_logs(&self, disk: &Arc<dyn FileSystem>) -> Vec<StoredLog> {
        let image = self.metadata.image();
        let mut manifests = HashMap::new();
        for directory in self.placement.directories() {
            // Startup has reported a manifest that cannot be read.
            if let Ok(manifest) = Manifest::load(disk, directory.path()) {
                manifests.insert(directory.path(), manifest);
            }
        }
        let mut all = Vec::new();
        for (name, directory) in self.placement.stored_partitions() {
            let Some(topic) = image.topic(name.topic.as_str()) else { continue };
            let path = directory.path_of(&name);
            let is_missing = matches!(self.find_missing(&directory, &name, topic.id), Ok(Some(_)));
            if is_missing || !is_log_of(directory.env().files.as_ref(), &path, topic.id) {
                continue;
            }
            let entry = |kind| directory.checkpoint_entry(kind, &name).unwrap_or(Offset::ZERO);
            let mut evidence = directory.evidence(topic.id, &name);
            if let Some(manifest) = manifests.get(directory.path())
                && let Some(epoch) = self.metadata.previous_broker_epoch()
            {
                evidence.segments = manifest.segments_of(topic.id, &name, epoch);
            }
            let rules = DamageRules::new(
                &self.policy_of(&image, topic).settings,
                directory.start_mode(&name),
                &evidence,
                entry(Checkpoint::LogStart),
                directory.log_start_checkpoint(),
                entry(Checkpoint::Cleaner),
            );
            let Some(state) = topic.partition(name.partition) else { continue };
            let rules = rules.in_leader_epoch(state.leader_epoch);
            all.push(StoredLog { name, topic_id: topic.id, path, rules });
        }
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }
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

    fn dirty(cleaned_to: i64, ratio: f64, max_compaction_lag_ms: i64) -> bool {
        let segments = [(0, 100), (10, 50), (20, 50), (30, 1_000)];
        let segments = segments.map(|(base, len)| (Offset::new(base), len));
        let settings = TopicSettings {
            min_cleanable_dirty_ratio: ratio,
            max_compaction_lag_ms,
            ..TopicSettings::default()
        };
        is_dirty(&segments, Offset::new(cleaned_to), &settings)
    }

    #[test]
    fn the_dirty_ratio_of_the_sealed_segments_decides() {
        assert!(dirty(0, 0.5, i64::MAX));
        assert!(!dirty(10, 0.5, i64::MAX), "the dirty ratio must exceed the minimum");
        assert!(dirty(10, 0.4, i64::MAX));
        assert!(!dirty(30, 0.0, i64::MAX), "the active segment is never cleaned");
    }

    #[test]
    fn with_a_max_compaction_lag_any_dirty_log_is_opened() {
        assert!(dirty(20, 1.0, 1_000));
        assert!(!dirty(30, 1.0, 1_000));
    }
}
