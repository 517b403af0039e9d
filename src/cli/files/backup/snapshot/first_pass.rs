//! The first pass over the logs: records the segments and their lengths before the snapshot time.

use std::collections::HashMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;

use highwater_env::{Env, FileSystem};
use highwater_storage::DirectoryName;
use highwater_types::{Offset, Timestamp};

use super::pinned_log::is_missing_directory;
use super::{AttemptError, PinnedLog, segment_base_offset};
use crate::backup::BackupError;
use crate::backup::log_dirs::LogDirs;

#[derive(Debug)]
pub(super) struct FirstPass {
    /// A time before any log was measured.
    pub start_time: Timestamp,
    /// The log directory index and name of every partition directory, in the order of measurement.
    pub names: Vec<(usize, String)>,
    logs: HashMap<String, MeasuredLog>,
}

#[derive(Debug)]
pub(super) struct MeasuredLog {
    /// The base offset and length of each segment, oldest first.
    pub segments: Vec<(Offset, u64)>,
    /// The last segment had the recorded length at some instant in this interval.
    pub measured: RangeInclusive<Timestamp>,
}

impl FirstPass {
    /// Measures the logs in the order of `key`.
    pub fn run<K: Ord>(
        env: &Env,
        log_dirs: &LogDirs,
        key: impl Fn(&str) -> K,
    ) -> Result<Self, AttemptError> {
        let begun = env.clock.wall();
        let mut names = partitions(env.files.as_ref(), log_dirs)?;
        names.sort_by_cached_key(|(_, name)| key(name));
        let mut logs = HashMap::with_capacity(names.len());
        for (root, name) in &names {
            let path = log_dirs.paths[*root].join(name);
            match MeasuredLog::measure(env, &path) {
                Ok(log) => drop(logs.insert(name.clone(), log)),
                Err(error) if is_missing_directory(&error) => {}
                Err(error) => return Err(BackupError::at(&path)(error).into()),
            }
        }
        Ok(Self { start_time: begun, names, logs })
    }

    pub fn get(&self, name: &str) -> Option<&MeasuredLog> {
        self.logs.get(name)
    }
}

impl MeasuredLog {
    fn measure(env: &Env, directory: &Path) -> io::Result<Self> {
        let before = env.clock.wall();
        let mut segments = Vec::new();
        for entry in env.files.list(directory)? {
            let Some(base) = segment_base_offset(&entry.name) else { continue };
            let stat = env.files.stat(&directory.join(&entry.name))?;
            segments.push((base, stat.map_or(0, |stat| stat.len_bytes)));
        }
        segments.sort_unstable();
        Ok(Self { segments, measured: before..=env.clock.wall() })
    }

    /// Whether the log has rolled a new active segment since it was measured.
    pub fn has_rolled(&self, log: &PinnedLog) -> bool {
        let newest = log.segments.last().map(|last| last.base_offset);
        !log.ends_with_active || self.segments.last().map(|(base, _)| *base) != newest
    }

    /// Whether a sealed segment has been removed, other than by retention, or has changed its
    /// length.
    pub fn has_changed_sealed_segments(&self, log: &PinnedLog, is_compacted: bool) -> bool {
        let first = log.segments.first().map(|first| first.base_offset);
        let is_expired = |base| !is_compacted && first.is_some_and(|first| base < first);
        self.segments.iter().rev().skip(1).any(|(base, bytes)| {
            match log.segments.binary_search_by_key(base, |segment| segment.base_offset) {
                Ok(at) => log.segments[at].bytes != *bytes,
                Err(_) => !is_expired(*base),
            }
        })
    }
}

/// The log directory index and name of every partition directory, including symbolic links.
pub(super) fn partitions(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
) -> Result<Vec<(usize, String)>, BackupError> {
    let mut found = Vec::new();
    for (root, directory) in log_dirs.paths.iter().enumerate() {
        for entry in files.list(directory).map_err(BackupError::at(directory))? {
            if matches!(DirectoryName::parse(&entry.name), DirectoryName::Partition(_)) {
                found.push((root, entry.name));
            }
        }
    }
    Ok(found)
}
