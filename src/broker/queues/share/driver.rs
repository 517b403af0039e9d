//! The task of a loaded share-partition. It loads the state, confirms the writes in order, has the
//! dead letters written, and runs the one timer for all locks and back-offs. The share-partition is
//! closed when the task ends, and the task ends when the share-partition is closed.

use std::collections::VecDeque;
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use highwater_broker_operations::coordinators::ShardRetries;
use highwater_env::{self as env, BoxFuture};
use highwater_observe::warn;

use super::SharePartitionError;
use super::load::load;
use super::partition::{PendingWrite, SharePartition};
use super::state::ShareStateError;
use crate::dead_letters::{Archivable, DeadLetter, InProgress};

pub(super) fn spawn(partition: Arc<SharePartition>) {
    let driver =
        Driver { partition, writes: VecDeque::new(), dead_letters: FuturesUnordered::new() };
    // Detached: closing the share-partition or shutting down ends it.
    drop(env::spawn(driver.run()));
}

struct Driver {
    partition: Arc<SharePartition>,
    writes: VecDeque<PendingWrite>,
    /// Each yields a batch of dead letters when it is durable. The window bounds them.
    dead_letters: FuturesUnordered<BoxFuture<Archivable>>,
}

impl Driver {
    async fn run(mut self) {
        let result = match Box::pin(load(&self.partition)).await {
            Ok(()) => self.serve().await,
            Err(reason) => Err(reason),
        };
        if let Err(reason) = result {
            let delivery = &self.partition.group.delivery;
            self.partition.close(delivery.explain(self.partition.id, reason));
            if reason == SharePartitionError::StateUnavailable {
                delivery.dead_letters_missed.notify_one();
            }
        }
    }

    /// Returns `Ok` at shutdown, once the responses that wait for writes have their result.
    async fn serve(&mut self) -> Result<(), SharePartitionError> {
        let partition = Arc::clone(&self.partition);
        let delivery = &partition.group.delivery;
        let shutdown = delivery.shutdown.requested();
        tokio::pin!(shutdown);
        partition.resume()?;
        let mut timer_at = None;
        let mut timer = None;
        let mut archiving = None;
        let mut retries = ShardRetries::default();
        loop {
            let wanted_at = partition.take_work(&mut self.writes)?;
            if wanted_at != timer_at {
                timer_at = wanted_at;
                timer = timer_at.map(|at| delivery.env.clock.sleep_until(at));
            }
            let is_flushed = self.writes.is_empty();
            archiving.take_if(|_| is_flushed);
            let write = self.writes.front_mut().map(|write| &mut write.result);
            tokio::select! {
                biased;
                () = or_pending(timer.as_mut()) => {
                    (timer_at, timer) = (None, None);
                    partition.on_timer()?;
                }
                result = or_pending(write) => {
                    if result.as_ref().is_err_and(ShareStateError::has_moved)
                        && delivery.coordinators.pause_before_retry(&mut retries).await.is_ok()
                    {
                        partition.repeat_writes(&mut self.writes)?;
                    } else {
                        retries = ShardRetries::default();
                        self.on_written(result)?;
                    }
                }
                Some(batch) = self.dead_letters.next() => archiving = Some(self.archive(batch)?),
                () = partition.has_work.notified() => {}
                () = &mut shutdown, if is_flushed => return Ok(()),
            }
        }
    }

    fn archive(&self, batch: Archivable) -> Result<InProgress, SharePartitionError> {
        let Archivable { ranges, written, in_progress, rest } = batch;
        self.partition.change(&self.partition.group.settings().policy, |records, _, _| {
            let unfinished = ranges.iter().filter(|range| range.offsets.end > written.start);
            for range in unfinished.take_while(|range| range.offsets.start < written.end) {
                let Range { start, end } = range.offsets;
                records.finish_archiving(start.max(written.start)..end.min(written.end));
                if end <= written.end {
                    records.forget_reason(range);
                }
            }
        })?;
        rest.into_iter().for_each(|rest| self.dead_letters.push(rest));
        Ok(in_progress)
    }

    fn on_written(&mut self, result: Result<(), ShareStateError>) -> Result<(), ShareStateError> {
        let key = self.partition.key();
        if let Err(ShareStateError::Unavailable(error)) = &result
            && !self.partition.group.delivery.shutdown.is_requested()
        {
            warn!(
                group = ?key.group, topic_id = %key.topic_id, partition = %key.partition, %error,
                "failed to write the state of a share-partition; its locks end and it is reloaded"
            );
        }
        result?;
        let write = self.writes.pop_front().expect("the first write has completed");
        // Their holds precede the confirmation, which a DeleteRecords request may follow at once.
        for letter in DeadLetter::group(&key, write.undeliverable) {
            self.dead_letters.push(self.partition.group.delivery.dead_letters.write(letter));
        }
        self.partition.confirm(write.number);
        Ok(())
    }
}

/// This also runs after a panic, and when the runtime drops the task.
impl Drop for Driver {
    fn drop(&mut self) {
        self.partition.close(SharePartitionError::StateUnavailable);
        self.partition.group.remove(&self.partition);
    }
}

async fn or_pending<F: Future>(future: Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => pending().await,
    }
}
