//! Memory accounting for large responses. Memory is taken from the budget before a response is
//! built and released once it has been sent.
//!
//! Responses have their own pool, so clients that request a lot and read nothing can delay the
//! large responses of other clients, but not their requests.
//!
//! Zero-copy (`sendfile`) uses memory of another kind: the kernel cannot reclaim the pages until
//! the client has read them, and charges them to the process's memory limit. If there is such a
//! limit, only some connections may use zero-copy.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::env::{ByteBudget, BytePermit, Clock, Pool, SystemClock};
use crate::observe::LogInterval;

/// One response may use at most this fraction (1/n) of the whole budget.
const RESPONSE_SHARE: usize = 2;

/// One zero-copy connection is allowed per this many bytes of the memory limit. That is four times
/// what a socket can pin: the page cache uses folios of up to 2 MiB, which are reclaimed as a
/// whole, and the data in flight may span two.
const LIMIT_BYTES_PER_BORROWER: u64 = 16 << 20;

/// How long a request waits for memory before it is rejected. Other responses keep their memory for
/// as long as their clients do not read.
const WAIT: Duration = Duration::from_secs(30);

/// The memory pool for all large responses of a broker.
#[derive(Debug)]
pub struct AnswerMemory {
    pool: Arc<ByteBudget>,
    response_bytes_max: usize,
    /// Rate-limits the warning about responses that can never fit.
    pub(crate) refusal_warning: LogInterval<10>,
    borrowers: Arc<Semaphore>,
    wait: Duration,
    clock: Arc<dyn Clock>,
}

/// The memory of one response, released on drop.
#[derive(Debug)]
pub struct AnswerPermit {
    permit: BytePermit,
}

impl AnswerMemory {
    /// `limit_bytes` is the memory limit of the process, if it has one.
    pub fn new(budget: Arc<ByteBudget>, limit_bytes: Option<u64>) -> Arc<Self> {
        Self::with_clock(budget, limit_bytes, Arc::new(SystemClock::default()))
    }

    /// Like [`Self::new`], with the clock that times out waits for memory.
    pub(super) fn with_clock(
        budget: Arc<ByteBudget>,
        limit_bytes: Option<u64>,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        let borrowers =
            limit_bytes.and_then(|limit| usize::try_from(limit / LIMIT_BYTES_PER_BORROWER).ok());
        let borrowers = Arc::new(Semaphore::new(borrowers.unwrap_or(Semaphore::MAX_PERMITS)));
        Arc::new(Self {
            pool: budget.pool(Pool::Responses),
            response_bytes_max: budget.limit_bytes() / RESPONSE_SHARE,
            refusal_warning: LogInterval::new(),
            borrowers,
            wait: WAIT,
            clock,
        })
    }

    pub(crate) fn limit_bytes(&self) -> usize {
        self.pool.limit_bytes()
    }

    /// Returns the size of the largest response that is built. A response above the pool's limit
    /// takes the whole pool.
    pub(crate) fn response_bytes_max(&self) -> usize {
        self.response_bytes_max
    }

    /// Returns a permit for one connection to use zero-copy, or `None` if it must copy the data.
    pub fn try_borrow_pages(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.borrowers).try_acquire_owned().ok()
    }

    pub fn used_bytes(&self) -> usize {
        self.pool.used_bytes()
    }

    /// Takes memory for a response of about `bytes`, waiting if necessary. Returns `None` on
    /// timeout. A response larger than the pool takes all of it, so such responses are built one at
    /// a time. Cancel safe.
    pub async fn take(&self, bytes: usize) -> Option<AnswerPermit> {
        let take = self.pool.take(bytes.min(self.pool.limit_bytes()));
        self.clock.timeout(self.wait, take).await.ok().flatten().map(AnswerPermit::of)
    }

    /// Takes memory if it is available immediately.
    pub fn try_take(&self, bytes: usize) -> Option<AnswerPermit> {
        self.pool.try_take(bytes).map(AnswerPermit::of)
    }
}

impl AnswerPermit {
    /// Wraps a permit from any pool, so that it is held until the response has been sent.
    pub(crate) fn of(permit: BytePermit) -> Self {
        Self { permit }
    }

    pub fn bytes(&self) -> usize {
        self.permit.bytes()
    }

    /// Adjusts the permit to the actual size of the response.
    pub fn resize(&mut self, bytes: usize) {
        self.permit.resize(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn answers_wait_for_their_part_of_the_budget_and_are_refused_in_the_end() {
        let budget = ByteBudget::new(400);
        let answers = Arc::into_inner(AnswerMemory::new(Arc::clone(&budget), None));
        let answers =
            AnswerMemory { wait: Duration::from_millis(1), ..answers.expect("not shared") };
        let mut first = answers.take(60).await.expect("the pool is empty");
        assert_eq!((answers.used_bytes(), budget.used_bytes()), (60, 60));
        assert!(answers.take(60).await.is_none(), "no memory was released");
        first.resize(40);
        assert!(answers.take(60).await.is_some());
        drop(first);
        assert_eq!((answers.used_bytes(), budget.used_bytes()), (0, 0));
    }

    #[tokio::test]
    async fn an_answer_that_never_fits_is_built_alone() {
        let answers = AnswerMemory::new(ByteBudget::new(400), None);
        let huge = answers.take(1_000).await.expect("it takes the whole pool");
        assert!(answers.try_take(1).is_none());
        drop(huge);
        assert!(answers.try_take(1).is_some());
    }
}
