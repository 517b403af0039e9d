//! The scheduler: a heap of timed jobs with one timer, consumed by the housekeeping task. The task
//! does not wake up while no job is due.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::log_dir::DataDirectory;
use super::partition::Partition;
use crate::env::Clock;
use crate::types::{PartitionIndex, TopicId, TopicPartition};

/// A unit of background work that runs once.
#[derive(Clone, Debug)]
pub enum Job {
    /// Requests a sync: `flush.ms` or the sync interval has elapsed since the first unsynced
    /// append.
    Sync(Weak<Partition>),
    /// Writes the checkpoints of a log directory.
    Checkpoint(Weak<DataDirectory>),
    /// Rewrites the checkpoints of a directory if they still hold entries of deleted topics.
    PurgeCheckpoints(Weak<DataDirectory>),
    /// Checks partition directories for symbolic links and missing segments.
    CheckDirectories(Vec<TopicPartition>),
    /// Retries opening an offline partition.
    Reopen(TopicId, PartitionIndex),
    /// Closes the files of all idle logs, because the process ran out of file descriptors.
    CloseIdleLogs,
    /// Releases the resources of the logs in a directory that have had no recent appends.
    Rest(Weak<DataDirectory>),
    /// Starts the cleaner's backoff for a compacted log that may have become dirty.
    ConsiderCleaning(Weak<Partition>),
    /// Passes a log to the cleaner.
    Clean(Weak<Partition>),
    /// Removes the `.deleted` files whose delay has expired.
    RemoveDeletedFiles(Weak<Partition>),
    /// Removes the directory of a deleted partition.
    RemoveDirectory(PathBuf),
    /// Applies retention to one partition without waiting for the next pass.
    RetentionOf(Weak<Partition>),
    /// Applies retention to all partitions.
    Retention,
    /// Expires idle producers and closes files that reads left open. Runs only if its generation is
    /// the latest.
    Expiry(u64),
    /// Evicts producers, because producer state is near its memory limit.
    EvictProducers,
}

/// Jobs ordered by due time.
#[derive(Debug)]
pub struct Agenda {
    clock: Arc<dyn Clock>,
    planned: Mutex<Planned>,
    earlier: Notify,
}

#[derive(Debug, Default)]
struct Planned {
    heap: BinaryHeap<Entry>,
    /// Keeps jobs with the same due time in the order in which they were scheduled.
    next_number: u64,
}

#[derive(Debug)]
struct Entry {
    due: Duration,
    number: u64,
    job: Job,
}

impl Agenda {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let planned = Mutex::default();
        Arc::new(Self { clock, planned, earlier: Notify::new() })
    }

    /// Schedules `job` to run after `delay_ms`.
    pub fn plan(&self, delay_ms: i64, job: Job) {
        let delay = Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0));
        let due = self.clock.monotonic().saturating_add(delay);
        let mut planned = self.planned.lock();
        let first = planned.heap.peek().is_none_or(|entry| due < entry.due);
        let number = planned.next_number;
        planned.next_number += 1;
        planned.heap.push(Entry { due, number, job });
        drop(planned);
        if first {
            self.earlier.notify_one();
        }
    }

    /// Removes and returns the jobs that are due, in order.
    pub fn take_due(&self) -> Vec<Job> {
        let now = self.clock.monotonic();
        let mut planned = self.planned.lock();
        let mut due = Vec::new();
        while planned.heap.peek().is_some_and(|entry| entry.due <= now) {
            due.extend(planned.heap.pop().map(|entry| entry.job));
        }
        due
    }

    /// Waits until a job may be due. Cancel safe.
    pub async fn wait(&self) {
        loop {
            let next = self.planned.lock().heap.peek().map(|entry| entry.due);
            let Some(due) = next else {
                self.earlier.notified().await;
                continue;
            };
            let left = due.saturating_sub(self.clock.monotonic());
            if left.is_zero() {
                return;
            }
            tokio::select! {
                () = self.clock.sleep(left) => {}
                () = self.earlier.notified() => {}
            }
        }
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    /// Reversed, because `BinaryHeap` is a max-heap and the earliest entry must come first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.due, other.number).cmp(&(self.due, self.number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::ManualClock;
    use crate::types::Timestamp;

    fn agenda() -> (Arc<ManualClock>, Arc<Agenda>) {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        (Arc::clone(&clock), Agenda::new(clock))
    }

    #[test]
    fn jobs_come_when_due_and_in_order() {
        let (clock, agenda) = agenda();
        agenda.plan(20, Job::Retention);
        agenda.plan(10, Job::RemoveDirectory("a".into()));
        agenda.plan(10, Job::RemoveDirectory("b".into()));
        assert!(agenda.take_due().is_empty());
        clock.advance_ms(10);
        let paths: Vec<_> = agenda.take_due().iter().map(|job| format!("{job:?}")).collect();
        assert_eq!(paths, ["RemoveDirectory(\"a\")", "RemoveDirectory(\"b\")"]);
        clock.advance_ms(10);
        assert!(matches!(agenda.take_due()[..], [Job::Retention]));
    }

    #[tokio::test]
    async fn a_job_planned_while_waiting_wakes_the_waiter() {
        let (_clock, agenda) = agenda();
        let waiting = crate::env::spawn({
            let agenda = Arc::clone(&agenda);
            async move { agenda.wait().await }
        });
        agenda.plan(0, Job::Expiry(0));
        waiting.await.unwrap();
        assert_eq!(agenda.take_due().len(), 1);
    }
}
