//! The log cleaner (Kafka's `LogCleaner`): compacts logs on dedicated threads.
//!
//! A partition is queued for a check when it may have become dirty: a segment was rolled, a
//! transaction or sync that blocked cleaning has completed, a compaction lag has expired, its
//! config changed, or it was opened. Of the queued logs that are due, the dirtiest is cleaned
//! first. A partition without writes is not queued.
//!
//! A `worker` thread holds the partition's cleaning lock for a whole round, and the partition's
//! lock only for the renames after each group of segments. `throttler` limits its I/O. A log whose
//! cleaning fails is reported and marked uncleanable until the next restart; other logs are not
//! affected.

mod throttler;
mod worker;

use std::cmp::Ordering;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use highwater_env::spawn_thread;
use highwater_log::compaction::{Assessment, CleanError};
use highwater_observe::error;
use parking_lot::{Condvar, Mutex};

use self::worker::Worker;
use crate::context::Context;
use crate::partition::Partition;
use crate::sync::SyncThreads;

#[derive(Debug)]
pub struct Cleaner {
    worker: Arc<Worker>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct CleaningQueue {
    state: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    /// May contain a few duplicates, which are harmless.
    candidates: Vec<Arc<Partition>>,
    /// The current number of threads; `threads_wanted` is the configured number.
    threads: usize,
    threads_wanted: usize,
    closing: bool,
}

impl Cleaner {
    /// Starts `log.cleaner.threads` threads, or none if `log.cleaner.enable` is false.
    pub(super) fn start(context: &Context, sync_threads: &Arc<SyncThreads>) -> io::Result<Self> {
        let settings = context.partitions.cleaner_settings();
        let worker = Arc::new(Worker::new(context, sync_threads));
        let cleaner = Self { worker, threads: Mutex::default() };
        if settings.enable {
            cleaner.set_threads(settings.threads)?;
        } else {
            cleaner.stop();
        }
        Ok(cleaner)
    }

    /// Adjusts the number of threads to `wanted`. Surplus threads exit after their current log
    /// (Kafka's `LogCleaner.reconfigure`).
    pub(super) fn set_threads(&self, wanted: usize) -> io::Result<()> {
        let mut threads = self.threads.lock();
        threads.retain(|thread| !thread.is_finished());
        for _ in 0..self.worker.queue.set_thread_target(wanted) {
            let worker = Arc::clone(&self.worker);
            let started = spawn_thread("cleaner", move || worker.run());
            threads.push(started.inspect_err(|_| self.worker.queue.thread_start_failed())?);
        }
        Ok(())
    }

    pub fn add(&self, partition: Arc<Partition>) {
        self.worker.queue.add([partition]);
    }

    /// Compacts the sealed segments of a partition on the calling thread. Blocks.
    pub fn clean_now(&self, partition: &Arc<Partition>) -> Result<(), CleanError> {
        self.worker.clean_completely(partition)
    }

    /// Tells the threads to exit, which they do within a batch or two. Does not wait for them.
    pub fn stop(&self) {
        self.worker.queue.stop();
    }

    /// Stops and joins the threads, which leave their current logs consistent. Blocks.
    pub fn close(&self) {
        self.stop();
        for thread in std::mem::take(&mut *self.threads.lock()) {
            if thread.join().is_err() {
                error!("a log cleaner thread panicked before shutdown");
            }
        }
    }
}

impl Drop for Cleaner {
    /// Stops the threads if `close` was not called.
    fn drop(&mut self) {
        self.stop();
    }
}

impl CleaningQueue {
    fn add(&self, partitions: impl IntoIterator<Item = Arc<Partition>>) {
        let mut state = self.state.lock();
        if !state.closing {
            state.candidates.extend(partitions);
            // A throttled thread waits here too, and would swallow a single notification.
            self.changed.notify_all();
        }
    }

    fn stop(&self) {
        let mut state = self.state.lock();
        state.closing = true;
        state.candidates.clear();
        self.changed.notify_all();
    }

    fn is_closing(&self) -> bool {
        self.state.lock().closing
    }

    /// Sets the target number of threads. Returns how many must be started, and counts them as
    /// running.
    fn set_thread_target(&self, wanted: usize) -> usize {
        let mut state = self.state.lock();
        if state.closing {
            return 0;
        }
        let missing = wanted.saturating_sub(state.threads);
        state.threads += missing;
        state.threads_wanted = wanted;
        // Wake the idle threads so that surplus ones exit.
        self.changed.notify_all();
        missing
    }

    fn thread_start_failed(&self) {
        self.state.lock().threads -= 1;
    }

    /// Waits for queued partitions and takes all of them. Returns `None` if the thread must exit.
    fn take_all(&self) -> Option<Vec<Arc<Partition>>> {
        let mut state = self.state.lock();
        loop {
            if state.closing {
                return None;
            }
            if state.threads > state.threads_wanted {
                state.threads -= 1;
                return None;
            }
            if !state.candidates.is_empty() {
                return Some(std::mem::take(&mut state.candidates));
            }
            self.changed.wait(&mut state);
        }
    }

    fn wait_unless_closing(&self, timeout: std::time::Duration) {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| !state.closing, timeout);
    }
}

/// Returns the index of the log to clean first: overdue logs, then the highest dirty ratio.
fn most_urgent(assessments: &[Assessment]) -> Option<usize> {
    let indexed = assessments.iter().enumerate();
    indexed.max_by(|(_, a), (_, b)| compare_urgency(a, b)).map(|(index, _)| index)
}

fn compare_urgency(a: &Assessment, b: &Assessment) -> Ordering {
    let overdue = |assessment: &Assessment| assessment.overdue_ms > 0;
    overdue(a).cmp(&overdue(b)).then(a.dirty_ratio().total_cmp(&b.dirty_ratio()))
}

#[cfg(test)]
mod tests {
    use highwater_log::compaction::DirtyRange;
    use highwater_types::Offset;

    use super::*;

    #[test]
    fn the_thread_count_follows_the_config() {
        let queue = Arc::new(CleaningQueue::default());
        let start = |count: usize| -> Vec<JoinHandle<bool>> {
            let thread = |_| {
                let queue = Arc::clone(&queue);
                spawn_thread("cleaner", move || queue.take_all().is_none()).expect("a thread")
            };
            (0..count).map(thread).collect()
        };
        let first = start(queue.set_thread_target(3));
        assert_eq!(first.len(), 3);
        assert_eq!(queue.set_thread_target(0), 0);
        assert!(
            first.into_iter().all(|thread| thread.join().expect("no panic")),
            "surplus threads exit"
        );
        let second = start(queue.set_thread_target(2));
        assert_eq!(second.len(), 2, "new threads replace them");
        queue.stop();
        assert!(second.into_iter().all(|thread| thread.join().expect("no panic")));
        assert_eq!(queue.set_thread_target(5), 0, "no thread starts during shutdown");
    }

    fn assessment(clean_bytes: u64, cleanable_bytes: u64, overdue_ms: i64) -> Assessment {
        Assessment {
            range: DirtyRange { from: Offset::ZERO, to: Offset::ZERO },
            clean_bytes,
            cleanable_bytes,
            overdue_ms,
            checkpoint_invalid: false,
            next_look: None,
            waits_for_settled: false,
        }
    }

    #[test]
    fn overdue_logs_come_first_and_then_the_dirtiest() {
        let half = assessment(50, 50, 0);
        let most = assessment(10, 90, 0);
        let late = assessment(90, 10, 5);
        assert_eq!(most_urgent(&[half, most]), Some(1));
        assert_eq!(most_urgent(&[most, half]), Some(0));
        assert_eq!(most_urgent(&[late, most, half]), Some(0));
        assert_eq!(most_urgent(&[]), None);
    }
}
