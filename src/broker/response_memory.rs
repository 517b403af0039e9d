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

use highwater_env::{ByteBudget, BytePermit, Clock, Pool};
use highwater_observe::LogInterval;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One response may use at most this fraction (1/n) of the whole budget.
const RESPONSE_SHARE: usize = 2;

/// One zero-copy connection is allowed per this many bytes of the memory limit. That is four times
/// what a socket can pin: the page cache uses folios of up to 2 MiB, which are reclaimed as a
/// whole, and the data in flight may span two.
const LIMIT_BYTES_PER_SENDFILE: u64 = 16 << 20;

/// How long a request waits for memory before it is rejected. Other responses keep their memory for
/// as long as their clients do not read.
const TAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory pool for all large responses of a broker.
#[derive(Debug)]
pub struct ResponseMemory {
    pool: Arc<ByteBudget>,
    response_bytes_max: usize,
    /// Rate-limits the warning about responses that can never fit.
    pub refusal_warning: LogInterval<10>,
    sendfile_permits: Arc<Semaphore>,
    timeout: Duration,
    clock: Arc<dyn Clock>,
}

#[derive(Debug)]
pub struct ResponsePermit {
    permit: BytePermit,
}

impl ResponseMemory {
    /// `limit_bytes` is the memory limit of the process, if it has one.
    pub(super) fn new(
        budget: Arc<ByteBudget>,
        limit_bytes: Option<u64>,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        let sendfile_permits =
            limit_bytes.and_then(|limit| usize::try_from(limit / LIMIT_BYTES_PER_SENDFILE).ok());
        let sendfile_permits =
            Arc::new(Semaphore::new(sendfile_permits.unwrap_or(Semaphore::MAX_PERMITS)));
        Arc::new(Self {
            pool: budget.pool(Pool::Responses),
            response_bytes_max: budget.limit_bytes() / RESPONSE_SHARE,
            refusal_warning: LogInterval::new(),
            sendfile_permits,
            timeout: TAKE_TIMEOUT,
            clock,
        })
    }

    pub fn limit_bytes(&self) -> usize {
        self.pool.limit_bytes()
    }

    /// Returns the size of the largest response that is built. A response above the pool's limit
    /// takes the whole pool.
    pub fn response_bytes_max(&self) -> usize {
        self.response_bytes_max
    }

    /// Returns a permit for one connection to use zero-copy, or `None` if it must copy the data.
    pub fn try_sendfile_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.sendfile_permits).try_acquire_owned().ok()
    }

    pub fn used_bytes(&self) -> usize {
        self.pool.used_bytes()
    }

    /// Takes memory for a response of about `bytes`, waiting if necessary. Returns `None` on
    /// timeout. A response larger than the pool takes all of it, so such responses are built one at
    /// a time. Cancel safe.
    pub async fn take(&self, bytes: usize) -> Option<ResponsePermit> {
        let take = self.pool.take(bytes.min(self.pool.limit_bytes()));
        self.clock.timeout(self.timeout, take).await.ok().flatten().map(ResponsePermit::of)
    }

    pub fn try_take(&self, bytes: usize) -> Option<ResponsePermit> {
        self.pool.try_take(bytes).map(ResponsePermit::of)
    }
}

impl ResponsePermit {
    /// Wraps a permit from any pool, so that it is held until the response has been sent.
    pub fn of(permit: BytePermit) -> Self {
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
    use highwater_env::SystemClock;

    use super::*;

    fn memory_of(budget: Arc<ByteBudget>) -> Arc<ResponseMemory> {
        ResponseMemory::new(budget, None, Arc::new(SystemClock::default()))
    }

    #[tokio::test]
    async fn a_response_waits_for_memory_and_times_out() {
        let budget = ByteBudget::new(400);
        let memory = Arc::into_inner(memory_of(Arc::clone(&budget)));
        let memory =
            ResponseMemory { timeout: Duration::from_millis(1), ..memory.expect("not shared") };
        let mut first = memory.take(60).await.expect("the pool is empty");
        assert_eq!((memory.used_bytes(), budget.used_bytes()), (60, 60));
        assert!(memory.take(60).await.is_none(), "no memory was released");
        first.resize(40);
        assert!(memory.take(60).await.is_some());
        drop(first);
        assert_eq!((memory.used_bytes(), budget.used_bytes()), (0, 0));
    }

    #[tokio::test]
    async fn an_oversized_response_takes_the_whole_pool() {
        let memory = memory_of(ByteBudget::new(400));
        let huge = memory.take(1_000).await.expect("it takes the whole pool");
        assert!(memory.try_take(1).is_none());
        drop(huge);
        assert!(memory.try_take(1).is_some());
    }
}
