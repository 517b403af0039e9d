//! The background work: loading the journal, and a task for each open transaction that enforces its
//! deadline and makes its check-backs. The tasks end when the gateway stops.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::Pool;
use highwater_observe::{debug, info};
use highwater_types::TransactionResult;

use super::check_back::{CALL_TIMEOUT, Question};
use super::journal::{self, Stored};
use super::{Entry, Integrity, Locked, Open, State, Transactions};
use crate::error::ApiError;

/// The wait after the coordinator or the journal was unavailable.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

impl Transactions {
    /// Resumes the open transactions in the background, without waiting for a request.
    pub fn resume(self: &Arc<Self>) {
        if !journal::exists(&self.internal) {
            return;
        }
        let this = Arc::clone(self);
        self.spawn(async move {
            while let Err(error) = this.load().await {
                debug!(%error, "failed to load the gateway's transactions; retrying");
                this.sessions.clock().sleep(RETRY_BACKOFF).await;
            }
        });
    }

    /// Returns once the journal has been loaded.
    pub(super) async fn load(self: &Arc<Self>) -> Result<(), ApiError> {
        let load = async || {
            for (id, mut stored) in journal::load(&self.internal, &self.stopping).await? {
                stored.allow_one_check(self.now(), 2 * CALL_TIMEOUT);
                let mut memory = self.internal.memory_pool(Pool::Coordinators).empty_permit();
                memory.resize(stored.memory_bytes());
                let owner = stored.owner().principal;
                let open = Open { stored, integrity: Integrity::Unverified, memory };
                let entry = Entry::new(id.clone(), owner, Some(open));
                self.entries.lock().insert(id, Arc::clone(&entry));
                self.supervise(entry);
            }
            Ok(())
        };
        self.loaded.get_or_try_init(load).await.copied()
    }

    pub(super) fn supervise(self: &Arc<Self>, entry: Arc<Entry>) {
        let this = Arc::clone(self);
        self.spawn(async move {
            while let Some(locked) = entry.lock().await {
                // Boxed, so that a task is small while it waits.
                let wait = Box::pin(this.attend(locked)).await.unwrap_or_else(|error| {
                    debug!(transactional_id = entry.id, %error, "failed to settle transaction");
                    RETRY_BACKOFF
                });
                let _ = this.sessions.clock().timeout(wait, entry.changed.notified()).await;
            }
            this.remove(&entry);
        });
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stopping = self.stopping.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = stopping.requested() => {}
                () = task => {}
            }
        });
    }

    /// Does what is due, and returns the time until more is.
    async fn attend(&self, mut locked: Locked) -> Result<Duration, ApiError> {
        if self.settle(&mut locked).await?.state != State::Open {
            return Ok(Duration::ZERO);
        }
        let entry = Arc::clone(&locked.entry);
        let now = self.now().get();
        let stored = locked.open().stored.clone();
        // The producer may respond to a check-back by calling commit.
        drop(locked);
        let Some(check) = stored.check.as_ref().filter(|check| check.due <= now) else {
            let due = stored.check.as_ref().map_or(i64::MAX, |check| check.due);
            let wait_ms = due.min(stored.deadline).saturating_sub(now);
            return Ok(Duration::from_millis(wait_ms.try_into().unwrap_or(0)));
        };
        let question = Question {
            id: &entry.id,
            principal: entry.owner.to_string(),
            records: stored.records,
            check: check.count.saturating_add(1),
            max_checks: check.count_max,
        };
        let answer = self.allowed_urls.ask(&check.url, &question, self.sessions.clock()).await;
        let decision = answer.unwrap_or_else(|cause| {
            info!(transactional_id = entry.id, ?cause, "check-back failed");
            None
        });
        if let Some(mut locked) = entry.lock().await {
            self.conclude_check(&mut locked, &stored, decision).await?;
        }
        Ok(Duration::ZERO)
    }

    /// `asked` is the transaction as it was before the check-back.
    async fn conclude_check(
        &self,
        locked: &mut Locked,
        asked: &Stored,
        decision: Option<TransactionResult>,
    ) -> Result<(), ApiError> {
        let stored = &mut locked.open().stored;
        // After a further send, the decision is not about the same records.
        if stored != asked {
            return Ok(());
        }
        let Some(check) = &mut stored.check else { return Ok(()) };
        check.count = check.count.saturating_add(1);
        check.due = self.now().get() + i64::from(check.interval_ms);
        let is_last = check.count >= check.count_max;
        let owner = self.sessions.open(asked.owner());
        let cause = match decision {
            Some(TransactionResult::Commit)
                if owner.authorize_producer(Some(&locked.entry.id)).is_ok() =>
            {
                return self.end(&owner, locked, TransactionResult::Commit).await.map(drop);
            }
            Some(TransactionResult::Commit) => "its owner may no longer commit it",
            Some(TransactionResult::Abort) => "the check-back said so",
            None if is_last => "no check-back gave a decision",
            None => return self.store(locked).await,
        };
        info!(transactional_id = locked.entry.id, cause, "rolling back transaction");
        self.end(&self.internal, locked, TransactionResult::Abort).await.map(drop)
    }
}
