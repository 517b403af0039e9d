//! Background log recovery after an unclean shutdown. It also opens all logs of a directory whose
//! log start offset checkpoint was lost.
//!
//! The broker serves requests in the meantime: recovered partitions are available, and a request
//! for any other partition recovers it first. The threads of one log directory take logs from a
//! shared list until it is empty or the broker shuts down. Logs that were not opened by then remain
//! unclean.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_broker_partitions::log_dir::LogDir;
use highwater_broker_partitions::registry::{
    ClosedPartition, OpenPartitionError, PartitionRegistry,
};
use highwater_env::{self as env, Clock, Shutdown};
use highwater_observe::{error, info};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::Broker;

/// The number of progress messages per log directory.
const REPORTS: usize = 10;

#[derive(Debug)]
pub(super) struct DirectoryRecovery {
    directory: Arc<LogDir>,
    remaining: Mutex<Vec<ClosedPartition>>,
    registry: Arc<PartitionRegistry>,
    total: usize,
    done: AtomicUsize,
    failed: AtomicUsize,
    clock: Arc<dyn Clock>,
    started_at: Duration,
    shutdown: Shutdown,
    /// Transactions wait until this is dropped.
    _running: watch::Receiver<()>,
}

impl DirectoryRecovery {
    /// Starts recovering on `threads` threads of the blocking pool.
    pub(super) fn start(broker: &Broker, directory: &Arc<LogDir>, threads: usize) {
        let remaining = broker.partitions.unopened(directory);
        if remaining.is_empty() {
            directory.mark_recovered();
            return broker.partitions.settle_log_starts(directory);
        }
        let clock = Arc::clone(&broker.env.clock);
        let recovery = Arc::new(Self {
            directory: Arc::clone(directory),
            registry: Arc::clone(&broker.partitions),
            total: remaining.len(),
            remaining: Mutex::new(remaining),
            done: AtomicUsize::new(0),
            failed: AtomicUsize::new(0),
            started_at: clock.monotonic(),
            clock,
            shutdown: broker.shutdown.clone(),
            _running: broker.partitions.recovered_transactions.begin_recovery(),
        });
        let action = match directory.needs_recovery() {
            true => "recovering logs after an unclean shutdown",
            false => "opening all logs to rebuild the lost log start offset checkpoint",
        };
        info!(
            directory = %directory.path().display(), partitions = recovery.total, threads,
            "{action}; each partition is served once it is ready, and requested partitions go first"
        );
        directory.metrics().recovery_logs_left.add(recovery.total as i64);
        for _ in 0..threads {
            let recovery = Arc::clone(&recovery);
            // Detached: the task ends when the list is empty or the broker shuts down.
            drop(env::spawn_blocking(move || recovery.run()));
        }
    }

    fn run(&self) {
        // The block releases the lock before the log is opened.
        while let Some(closed) = { self.remaining.lock().pop() }
            && !self.shutdown.is_requested()
        {
            match closed.ensure_open() {
                Ok(_) | Err(OpenPartitionError::Removed) => {}
                Err(OpenPartitionError::Stopped) => return,
                // A missing log was reported when it was detected.
                Err(_) if closed.is_missing() => _ = self.failed.fetch_add(1, Ordering::Relaxed),
                Err(error) => {
                    self.failed.fetch_add(1, Ordering::Relaxed);
                    error!(partition = %closed.name(), %error, "failed to recover the log; the partition is offline");
                }
            }
            self.log_finished();
        }
    }

    fn log_finished(&self) {
        let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
        self.directory.metrics().recovery_logs_left.decrement();
        let reports = |done: usize| done * REPORTS / self.total;
        if reports(done) == reports(done - 1) {
            return;
        }
        let directory = self.directory.path().display();
        let seconds = self.clock.monotonic().saturating_sub(self.started_at).as_secs_f64();
        let failed = self.failed.load(Ordering::Relaxed);
        if done < self.total {
            let percent = done * 100 / self.total;
            info!(%directory, percent, done, total = self.total, seconds, "log directory recovery in progress");
        } else {
            info!(%directory, partitions = done, failed, seconds, "log directory recovery finished");
            if failed == 0 {
                self.directory.mark_recovered();
                self.registry.settle_log_starts(&self.directory);
            }
        }
    }
}
