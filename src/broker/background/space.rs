//! The job that runs every second while a log directory is short of space. It removes deleted files
//! without their delay, and tells the operator what fills the volume.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use highwater_observe::{info, warn};
use highwater_types::TopicName;

use super::{Background, mebibytes};
use crate::log_dir::{LogDir, SpaceLevel, SpaceReport};
use crate::scheduler::Job;

const REVIEW_INTERVAL_MS: i64 = 1_000;
const LARGEST_TOPICS_MAX: usize = 3;

impl Background {
    /// `counted` is the measurement at which the topics were last added up.
    pub(super) fn review_space(&self, directory: &Arc<LogDir>, mut counted: Option<SpaceReport>) {
        if let Some(report) = directory.review_shortage() {
            if report.level == SpaceLevel::Ample {
                info!(directory = %directory.path().display(), "the log directory is no longer short of space");
                return directory.health().clear_warning(&subject_of(directory));
            }
            counted = Some(self.report_shortage(directory, report, counted));
        }
        self.scheduler.hasten(|job| frees_space_in(directory, job));
        let job = Job::ReviewSpace(Arc::downgrade(directory), counted.map(Box::new));
        self.scheduler.schedule(REVIEW_INTERVAL_MS, job);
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
         `highwater topic trim`, or grow the volume"
    )
}
