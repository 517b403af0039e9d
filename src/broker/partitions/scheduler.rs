//! The scheduler: a heap of timed jobs with one timer, consumed by the housekeeping task. The task
//! does not wake up while no job is due.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_env::Clock;
use highwater_metadata::tokens::TokenStore;
use highwater_types::{PartitionIndex, TopicId, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::log_dir::{LogDir, SpaceReport};
use super::partition::Partition;

/// A unit of background work that runs once.
#[derive(Clone, Debug)]
pub enum Job {
    /// Requests a sync: `flush.ms` or the sync interval has elapsed since the first unsynced
    /// append.
    Sync(Weak<Partition>),
    Checkpoint(Weak<LogDir>),
    /// Rewrites the checkpoints of a directory if they still hold entries of deleted topics.
    PurgeCheckpoints(Weak<LogDir>),
    /// Checks partition directories for symbolic links and missing segments.
    CheckDirectories(Vec<TopicPartition>),
    Reopen(TopicId, PartitionIndex),
    /// Closes the files of all idle logs, because the process ran out of file descriptors.
    CloseIdleLogs,
    /// Releases the resources of the logs in a directory that have had no recent appends.
    ReleaseIdleLogs(Weak<LogDir>),
    /// Measures a log directory that is short of space. It has what the last such job found.
    ReviewSpace(Weak<LogDir>, Option<Box<SpaceReport>>),
    /// Starts the cleaner's backoff for a compacted log that may have become dirty.
    StartCleanerBackoff(Weak<Partition>),
    /// Passes a log to the cleaner.
    Clean(Weak<Partition>),
    /// Passes a log to the tiering threads.
    Tier(Weak<Partition>),
    /// Deletes the objects of deleted topics.
    SweepStore,
    /// The same, and schedules itself again.
    SweepStoreDaily,
    /// Removes the `.deleted` files whose delay has expired.
    RemoveDeletedFiles(Weak<Partition>),
    RemoveDirectory(PathBuf),
    StartFiring(Weak<Partition>),
    /// Asks the schedule partitions whether they need the unclaimed hold of a target.
    ReviewHold(Weak<Partition>),
    /// Applies retention to one partition without waiting for the next pass.
    RetentionOf(Weak<Partition>),
    /// The same for each partition of a topic, whose retention has been lowered.
    RetentionOfTopic(TopicId),
    Retention,
    /// Expires idle producers and closes files that reads left open. Runs only if its generation is
    /// the latest.
    ExpireProducers(u64),
    /// Evicts producers, because producer state is near its memory limit.
    EvictProducers,
    RemoveExpiredTokens(Arc<TokenStore>),
}

#[derive(Debug)]
pub struct Scheduler {
    clock: Arc<dyn Clock>,
    queue: Mutex<JobQueue>,
    new_earliest: Notify,
}

#[derive(Debug, Default)]
struct JobQueue {
    heap: BinaryHeap<Entry>,
    /// Keeps jobs with the same due time in the order in which they were scheduled.
    next_sequence: u64,
}

#[derive(Debug)]
struct Entry {
    due: Duration,
    sequence: u64,
    job: Job,
}

impl Scheduler {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let queue = Mutex::default();
        Arc::new(Self { clock, queue, new_earliest: Notify::new() })
    }

    pub fn schedule(&self, delay_ms: i64, job: Job) {
        let delay = Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0));
        let due = self.clock.monotonic().saturating_add(delay);
        let mut queue = self.queue.lock();
        let first = queue.heap.peek().is_none_or(|entry| due < entry.due);
        let sequence = queue.next_sequence;
        queue.next_sequence += 1;
        queue.heap.push(Entry { due, sequence, job });
        drop(queue);
        if first {
            self.new_earliest.notify_one();
        }
    }

    /// Makes the selected jobs due now.
    pub fn hasten(&self, is_selected: impl Fn(&Job) -> bool) {
        let now = self.clock.monotonic();
        let mut queue = self.queue.lock();
        let mut entries = std::mem::take(&mut queue.heap).into_vec();
        for entry in entries.iter_mut().filter(|entry| is_selected(&entry.job)) {
            entry.due = entry.due.min(now);
        }
        queue.heap = entries.into();
        drop(queue);
        self.new_earliest.notify_one();
    }

    /// Removes and returns the jobs that are due, in order.
    pub fn take_due(&self) -> Vec<Job> {
        let now = self.clock.monotonic();
        let mut queue = self.queue.lock();
        let mut due = Vec::new();
        while queue.heap.peek().is_some_and(|entry| entry.due <= now) {
            due.extend(queue.heap.pop().map(|entry| entry.job));
        }
        due
    }

    /// Waits until a job may be due. Cancel safe.
    pub async fn wait(&self) {
        loop {
            let next = self.queue.lock().heap.peek().map(|entry| entry.due);
            let Some(due) = next else {
                self.new_earliest.notified().await;
                continue;
            };
            if due <= self.clock.monotonic() {
                return;
            }
            tokio::select! {
                () = self.clock.sleep_until(due) => {}
                () = self.new_earliest.notified() => {}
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
        (other.due, other.sequence).cmp(&(self.due, self.sequence))
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::ManualClock;
    use highwater_types::Timestamp;

    use super::*;

    fn scheduler() -> (Arc<ManualClock>, Arc<Scheduler>) {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        (Arc::clone(&clock), Scheduler::new(clock))
    }

    #[test]
    fn jobs_are_returned_when_due_and_in_order() {
        let (clock, scheduler) = scheduler();
        scheduler.schedule(20, Job::Retention);
        scheduler.schedule(10, Job::RemoveDirectory("a".into()));
        scheduler.schedule(10, Job::RemoveDirectory("b".into()));
        assert!(scheduler.take_due().is_empty());
        clock.advance_ms(10);
        let paths: Vec<_> = scheduler.take_due().iter().map(|job| format!("{job:?}")).collect();
        assert_eq!(paths, ["RemoveDirectory(\"a\")", "RemoveDirectory(\"b\")"]);
        clock.advance_ms(10);
        assert!(matches!(scheduler.take_due()[..], [Job::Retention]));
    }

    #[tokio::test]
    async fn a_job_scheduled_during_a_wait_wakes_the_waiter() {
        let (_clock, scheduler) = scheduler();
        let waiting = highwater_env::spawn({
            let scheduler = Arc::clone(&scheduler);
            async move { scheduler.wait().await }
        });
        scheduler.schedule(0, Job::ExpireProducers(0));
        waiting.await.unwrap();
        assert_eq!(scheduler.take_due().len(), 1);
    }
}
