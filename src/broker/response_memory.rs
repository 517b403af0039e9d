//! Memory of long answers: taken out of the byte budget before an answer is built, given back when the peer has it.
//!
//! They have a pool of their own, so that peers that ask for everything and read nothing cost others their long
//! answers and not their requests.
//!
//! Pages of a file that are lent to a socket (`sendfile`) are memory of another kind: the system can't take them back before the peer
//! has read them, and counts them against the limit of the process. Where there is one, only some connections may be lent any.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::env::{ByteBudget, BytePermit, Clock, Pool, SystemClock};
use crate::observe::LogInterval;

/// One response may take one byte in so many of the whole budget.
const RESPONSE_SHARE: usize = 2;

/// One connection may be lent pages for so many bytes of the limit: four times what its socket holds on to at worst, since the page cache
/// keeps pages in runs of up to 2 MiB that go as a whole, and what is lent may lie in two.
const LIMIT_BYTES_PER_BORROWER: u64 = 16 << 20;

/// How long a request waits for memory before it is refused: others may keep theirs for as long as their peers do not read.
const WAIT: Duration = Duration::from_secs(30);

/// Memory of all long answers of a broker.
#[derive(Debug)]
pub struct AnswerMemory {
    pool: Arc<ByteBudget>,
    response_bytes_max: usize,
    /// For responses that can never fit.
    pub(crate) refusal_warning: LogInterval<10>,
    borrowers: Arc<Semaphore>,
    wait: Duration,
    clock: Arc<dyn Clock>,
}

/// Memory of one answer; dropping it gives it back.
#[derive(Debug)]
pub struct AnswerPermit {
    permit: BytePermit,
}

impl AnswerMemory {
    /// Nothing taken yet, in a process that may have `limit_bytes` in all, or any.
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

    /// The limit of the pool.
    pub(crate) fn limit_bytes(&self) -> usize {
        self.pool.limit_bytes()
    }

    /// The largest response that is built at all. One above the pool's limit is built alone.
    pub(crate) fn response_bytes_max(&self) -> usize {
        self.response_bytes_max
    }

    /// Lets one more connection be lent pages of files while it holds this; `None` if it must be sent copies.
    pub fn try_borrow_pages(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.borrowers).try_acquire_owned().ok()
    }

    /// Bytes taken now.
    pub fn used_bytes(&self) -> usize {
        self.pool.used_bytes()
    }

    /// Takes memory for an answer of about `bytes`, waiting while others have it; `None` if they keep it for too long. An
    /// answer that never fits gets all there is: such answers are built one at a time. Cancel safe.
    pub async fn take(&self, bytes: usize) -> Option<AnswerPermit> {
        let take = self.pool.take(bytes.min(self.pool.limit_bytes()));
        self.clock.timeout(self.wait, take).await.ok().flatten().map(AnswerPermit::of)
    }

    /// Takes memory if it is there now.
    pub fn try_take(&self, bytes: usize) -> Option<AnswerPermit> {
        self.pool.try_take(bytes).map(AnswerPermit::of)
    }
}

impl AnswerPermit {
    /// Memory of any pool that stays with a response.
    pub(crate) fn of(permit: BytePermit) -> Self {
        Self { permit }
    }

    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.permit.bytes()
    }

    /// Holds what the answer has turned out to take.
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
        let mut first = answers.take(60).await.expect("room");
        assert_eq!((answers.used_bytes(), budget.used_bytes()), (60, 60));
        assert!(answers.take(60).await.is_none(), "nobody gave anything back");
        first.resize(40);
        assert!(answers.take(60).await.is_some());
        drop(first);
        assert_eq!((answers.used_bytes(), budget.used_bytes()), (0, 0));
    }

    #[tokio::test]
    async fn an_answer_that_never_fits_is_built_alone() {
        let answers = AnswerMemory::new(ByteBudget::new(400), None);
        let huge = answers.take(1_000).await.expect("all there is");
        assert!(answers.try_take(1).is_none());
        drop(huge);
        assert!(answers.try_take(1).is_some());
    }
}
