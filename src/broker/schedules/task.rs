//! The task of one schedule partition. It does all the waiting, and leaves the work to the
//! [`Scheduler`].
//!
//! After any error the scheduler's state is dropped and loaded again from the log, exactly as after
//! a crash.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use futures_util::future::OptionFuture;
use highwater_broker_partitions::partition::{DelayedFetch, Partition};
use highwater_env::{self as env, is_disk_full};
use highwater_log::Isolation;
use highwater_log::schedule::{CheckpointWork, WrittenRuns};
use highwater_observe::error;
use highwater_types::Offset;
use parking_lot::Mutex;
use tokio::task::{JoinError, JoinHandle};

use super::leaders::TargetLeaders;
use super::messages::partition_of;
use super::round::Round;
use super::scheduler::{Next, Scheduler};
use super::{Mailbox, RETRY_INTERVAL, Schedules, SuspensionWarning, sync_to};

struct Task {
    schedules: Arc<Schedules>,
    partition: Arc<Partition>,
    mailbox: Arc<Mailbox>,
    leaders: Arc<TargetLeaders>,
    /// Locked by one piece of blocking work at a time, so never contended.
    scheduler: Arc<Mutex<Scheduler>>,
    checkpoint: Option<JoinHandle<io::Result<WrittenRuns>>>,
    /// The requests that the next idle moment answers.
    awaiting_idle: Vec<mpsc::Sender<Infallible>>,
    warning: SuspensionWarning,
}

pub(super) async fn run(
    schedules: Arc<Schedules>,
    partition: Arc<Partition>,
    mailbox: Arc<Mailbox>,
) {
    let scheduler = Scheduler::new(Arc::clone(&schedules), Arc::clone(&partition));
    let scheduler = Arc::new(Mutex::new(scheduler));
    let mut task = Task {
        leaders: TargetLeaders::of(&schedules, &partition),
        schedules,
        partition,
        mailbox,
        scheduler,
        checkpoint: None,
        awaiting_idle: Vec::new(),
        warning: SuspensionWarning::default(),
    };
    loop {
        while task.schedules.is_responsible_for(&task.partition) {
            task.awaiting_idle.append(&mut task.mailbox.idle.lock());
            if let Err(error) = task.turn().await {
                task.recover(&error).await;
            }
        }
        let _ = task.finish_checkpoint().await;
        let unneeded = task.scheduler.lock().stop();
        task.leaders.release(unneeded).await;
        if task.schedules.try_remove(&task.partition) {
            return;
        }
    }
}

impl Task {
    async fn turn(&mut self) -> io::Result<()> {
        if self.checkpoint.as_ref().is_some_and(JoinHandle::is_finished) {
            self.finish_checkpoint().await?;
        }
        match self.work(Scheduler::step).await? {
            Next::Again => {}
            Next::BeginCheckpoint(work) => self.begin_checkpoint(*work),
            Next::AwaitCheckpoint => self.finish_checkpoint().await?,
            Next::Sync => sync(&self.partition).await?,
            Next::Fire(round) => {
                *self.mailbox.recovering.lock() = None;
                self.fire(round).await?;
            }
            Next::Search(intents) => {
                let searched = self.leaders.search(intents).await;
                self.work(|scheduler| scheduler.resolve(searched)).await?;
            }
            Next::Release(holds) => self.leaders.release(holds).await,
            Next::Idle { position, until } => {
                *self.mailbox.recovering.lock() = None;
                self.idle(position, until).await?;
            }
        }
        Ok(())
    }

    /// Each write is durable before the next one: the intents, the records, the outcomes.
    /// The tokens are older than the intents, so whoever finds an intent in the log revokes its
    /// token by searching for it.
    async fn fire(&self, round: Round) -> io::Result<()> {
        let leaders = &self.leaders;
        let targets =
            round.firings.iter().map(|firing| partition_of(&firing.intent.target)).collect();
        let begun = leaders.begin(targets).await;
        let mut round = self.work(|scheduler| scheduler.log_begun(round, begun)).await?;
        sync(&self.partition).await?;
        let take_requests =
            move |scheduler: &mut Scheduler| Ok((scheduler.take_requests(&mut round)?, round));
        let ((firings, settled), round) = self.work(take_requests).await?;
        let (results, ()) = tokio::join!(leaders.append(firings), leaders.release(settled));
        self.work(move |scheduler| scheduler.complete(&round, results)).await
    }

    /// Waits for an append beyond `position`, for the monotonic time `until`, or for a change.
    async fn idle(&mut self, position: Offset, until: Option<Duration>) -> io::Result<()> {
        if self.checkpoint.is_none() {
            self.awaiting_idle.clear();
        }
        let appended = DelayedFetch::new(1);
        self.partition.purgatory().register(&appended, Isolation::ReadUncommitted, usize::MAX);
        let is_current = self.partition.high_watermark() <= position
            && !self.partition.has_index_queries()
            && self.scheduler.lock().is_current()
            && !self.partition.is_retired();
        let clock = &self.schedules.env.clock;
        let mut written = None;
        if is_current {
            tokio::select! {
                () = appended.satisfied() => {}
                () = self.mailbox.changed.notified() => {}
                () = self.schedules.shutdown.requested() => {}
                Some(()) = OptionFuture::from(until.map(|until| clock.sleep_until(until))) => {}
                Some(result) = OptionFuture::from(self.checkpoint.as_mut()) => written = Some(result),
            }
        }
        self.partition.purgatory().deregister(&appended);
        written.map_or(Ok(()), |result| self.install(result))
    }

    async fn recover(&mut self, error: &io::Error) {
        // It must not replace files that the next state has loaded.
        let _ = self.finish_checkpoint().await;
        let is_over = !self.schedules.is_responsible_for(&self.partition);
        if is_over || self.scheduler.lock().reset_after(error) {
            return;
        }
        self.awaiting_idle.clear();
        let clock = &self.schedules.env.clock;
        // Only deletions make room on a full disk.
        self.mailbox.recovering.lock().take_if(|_| is_disk_full(error));
        if self.mailbox.recovering.lock().is_some() {
            let cause = format!("{}: {error}", self.partition.name());
            self.warning.log_if_due(clock.as_ref(), &cause);
        }
        tokio::select! {
            () = clock.sleep_until(clock.monotonic() + RETRY_INTERVAL) => {}
            () = self.mailbox.changed.notified() => {}
            () = self.schedules.shutdown.requested() => {}
        }
    }

    fn begin_checkpoint(&mut self, work: CheckpointWork) {
        let schedules = Arc::clone(&self.schedules);
        let partition = Arc::clone(&self.partition);
        self.checkpoint = Some(env::spawn(async move {
            // A checkpoint must not know more than the log will after a power failure.
            sync(&partition).await?;
            let shared = Arc::clone(&schedules);
            let write = move || {
                // A move waits for this lock, and so does a later log of the same name.
                let _directory_stays = partition.cleaning().lock();
                let is_cancelled = || partition.is_retired() || shared.shutdown.is_requested();
                if is_cancelled() || partition.is_offline() {
                    return Err(io::Error::other("the partition is closed or offline"));
                }
                work.write(&shared.env, &partition.path(), &is_cancelled)
            };
            schedules.run_blocking(&schedules.checkpoint_threads, write).await
        }));
    }

    async fn finish_checkpoint(&mut self) -> io::Result<()> {
        let Some(running) = &mut self.checkpoint else { return Ok(()) };
        let result = running.await;
        self.install(result)
    }

    fn install(&mut self, result: Result<io::Result<WrittenRuns>, JoinError>) -> io::Result<()> {
        self.checkpoint = None;
        self.scheduler.lock().written = Some(result??);
        Ok(())
    }

    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Scheduler) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let scheduler = Arc::clone(&self.scheduler);
        let threads = &self.schedules.firing_threads;
        let partition = Arc::clone(&self.partition);
        let counted_work = move || {
            let result = work(&mut scheduler.lock());
            partition.count_read_descriptors();
            result
        };
        self.schedules.run_blocking(threads, counted_work).await
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if std::thread::panicking() {
            error!(partition = %self.partition.name(), "the scheduler panicked; shutting down");
            self.schedules.shutdown.request();
        }
    }
}

/// Syncs everything that has been appended, whatever the durability of the topic.
async fn sync(partition: &Arc<Partition>) -> io::Result<()> {
    sync_to(partition, partition.offsets().view.log_end).await
}
