//! The job that runs every second while a log directory is short of space. It removes deleted files
//! without their delay, has logs compacted early, and tells the operator what fills the volume.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

use highwater_env::is_resource_exhausted;
use highwater_log::tiering::LogOwner;
use highwater_observe::{info, warn};
use highwater_types::TopicName;

use super::{Background, mebibytes};
use crate::internal_topics::is_internal;
use crate::log_dir::{LogDir, SpaceLevel, SpaceReport};
use crate::partition::Partition;
use crate::scheduler::Job;

const REVIEW_INTERVAL_MS: i64 = 1_000;
const LARGEST_TOPICS_MAX: usize = 3;

/// Below the floor, a compacted log is rolled once its active segment has the floor divided by
/// this. The coordinators' logs then take a small part of the floor, however long they write.
const ROLL_DIVISOR: u64 = 256;
/// Each roll takes a few blocks before its compaction frees any.
const ROLLS_PER_REVIEW_MAX: usize = 16;

impl Background {
    /// `counted` is the measurement at which the topics were last added up.
    pub(super) fn review_space(&self, directory: &Arc<LogDir>, mut counted: Option<SpaceReport>) {
        if let Some(report) = directory.review_shortage() {
            if report.level == SpaceLevel::Ample {
                info!(directory = %directory.path().display(), "the log directory is no longer short of space");
                return directory.health().clear_warning(&subject_of(directory));
            }
            if report.level == SpaceLevel::BelowFloor {
                self.compact_early(directory, report.floor_bytes / ROLL_DIVISOR);
            }
            counted = Some(self.report_shortage(directory, report, counted));
        }
        self.scheduler.hasten(|job| frees_space_in(directory, job));
        let job = Job::ReviewSpace(Arc::downgrade(directory), counted.map(Box::new));
        self.scheduler.schedule(REVIEW_INTERVAL_MS, job);
    }

    /// Below the floor, a log waits for its cleaning no longer than for the next review.
    pub(super) fn cleaner_backoff_ms(&self, partition: &Weak<Partition>) -> i64 {
        let backoff_ms = self.partitions.cleaner_settings().backoff_ms;
        match partition.upgrade() {
            Some(log) if log.directory().is_below_floor() => backoff_ms.min(REVIEW_INTERVAL_MS),
            _ => backoff_ms,
        }
    }

    /// Rolls the largest active segments of compacted logs, because the cleaner skips those.
    fn compact_early(&self, directory: &Arc<LogDir>, active_bytes_min: u64) {
        if !self.partitions.cleaner_settings().enable || self.partitions.deployment.disk_is_cache()
        {
            return;
        }
        let mut large = Vec::new();
        for partition in self.partitions.open_in(directory) {
            let bytes = partition.offsets().view.active_bytes();
            let policy = partition.topic().policy();
            let is_compacted = policy.settings.cleanup_policy.compact && !policy.is_read_only;
            if is_compacted && bytes > active_bytes_min {
                large.push((Reverse(bytes), Arc::clone(&partition)));
            }
            // Its backoff may have begun before the shortage.
            if is_compacted && is_internal(partition.topic().name.as_str()) {
                self.cleaner.add(Arc::clone(&partition));
            }
        }
        large.sort_by_key(|(bytes, _)| *bytes);
        for (_, partition) in large.into_iter().take(ROLLS_PER_REVIEW_MAX) {
            match partition.with_log(|log| log.seal_active_segment(self.env.clock.wall())) {
                Some(Ok(())) => {
                    partition.queue_sync();
                    partition.request_cleaning_check();
                }
                Some(Err(error)) if !is_resource_exhausted(&error) => {
                    partition.fail("rolling for compaction", &error);
                }
                Some(Err(_)) | None => {}
            }
        }
    }

    /// Returns the measurement at which the topics were last added up.
    fn report_shortage(
        &self,
        directory: &Arc<LogDir>,
        mut report: SpaceReport,
        counted: Option<SpaceReport>,
    ) -> SpaceReport {
        let is_worse = counted.as_ref().is_none_or(|earlier| earlier.level < report.level);
        let counted = counted.filter(|earlier| is_similar(earlier, &report));
        if counted.is_none() {
            report.largest_topics = self.largest_topics(directory);
            directory.set_largest_topics(report.largest_topics.clone());
        }
        let state = describe(&report);
        if is_worse {
            warn!(directory = %directory.path().display(), state, "the log directory is short of space");
            // A size limit may have been exceeded since the last pass.
            self.scheduler.hasten(|job| matches!(job, Job::Retention));
        }
        directory.health().warn(subject_of(directory), state);
        counted.unwrap_or(report)
    }

    /// Lists the files of each log that is not open.
    fn largest_topics(&self, directory: &Arc<LogDir>) -> Vec<(TopicName, u64)> {
        let mut sizes: HashMap<TopicName, u64> = HashMap::new();
        for partition in self.partitions.open_in(directory) {
            let view = partition.offsets().view;
            let bytes = view.size_bytes().saturating_sub(view.remote_bytes());
            *sizes.entry(partition.topic().name.clone()).or_default() += bytes;
        }
        for closed in self.until_shutdown(self.partitions.unopened(directory)) {
            *sizes.entry(closed.name().topic).or_default() += closed.size_bytes().unwrap_or(0);
        }
        let mut largest = Vec::from_iter(sizes);
        largest.sort_by_key(|(name, bytes)| (Reverse(*bytes), name.clone()));
        largest.truncate(LARGEST_TOPICS_MAX);
        largest
    }
}

fn subject_of(directory: &LogDir) -> String {
    format!("log directory {}", directory.path().display())
}

/// False if the sizes of the topics may have changed noticeably.
fn is_similar(earlier: &SpaceReport, report: &SpaceReport) -> bool {
    let change = earlier.space.usable_bytes.abs_diff(report.space.usable_bytes);
    earlier.level == report.level && change <= report.floor_bytes / 4
}

fn frees_space_in(directory: &Arc<LogDir>, job: &Job) -> bool {
    match job {
        Job::RemoveDirectory(path) => path.starts_with(directory.path()),
        Job::RemoveDeletedFiles(partition) => {
            partition.upgrade().is_some_and(|log| Arc::ptr_eq(&log.directory(), directory))
        }
        _ => false,
    }
}

fn describe(report: &SpaceReport) -> String {
    let free = mebibytes(report.space.usable_bytes);
    let consequence = match report.level {
        SpaceLevel::BelowFloor if report.space.usable_bytes < report.floor_bytes / 16 => format!(
            "commits may fail, and producers are refused until there is {}",
            mebibytes(report.resume_bytes())
        ),
        SpaceLevel::BelowFloor => {
            format!("producers are refused until there is {}", mebibytes(report.resume_bytes()))
        }
        SpaceLevel::Low | SpaceLevel::Ample => {
            format!("producers will be refused below {}", mebibytes(report.floor_bytes))
        }
    };
    let topics = report.largest_topics.iter();
    let topics =
        Vec::from_iter(topics.map(|(name, bytes)| format!("{name} ({})", mebibytes(*bytes))));
    let topics = if topics.is_empty() { "none".to_owned() } else { topics.join(", ") };
    format!(
        "{free} is free, and {consequence}; largest topics: {topics}; delete records with \
         `highwater topic trim`, delete a topic, or grow the volume"
    )
}
