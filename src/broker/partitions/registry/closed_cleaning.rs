//! Finds the unopened compacted logs that are dirty, using only their segment sizes and the cleaner
//! checkpoint. An unopened log does not change, so one check is enough.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::FileSystem;
use highwater_observe::warn;
use highwater_storage::Checkpoint;
use highwater_types::Offset;

use super::{ClosedPartition, PartitionRegistry};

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
                let path = directory.path().join(name.to_string());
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

#[cfg(test)]
mod tests {
    use super::*;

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
