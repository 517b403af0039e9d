//! The two-phase result of a broker operation, which a front end turns into a response.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::sync::Notify;

use crate::tasks::spawn_blocking_boxed;

pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The progress of an operation when its method returns. The caller preserves the order of effects:
/// it must not start the next request of a connection until a `Serial` step has resolved to another
/// variant.
pub enum Step<T> {
    /// The operation is complete.
    Now(T),
    /// The effect has taken place, and the result waits for a sync, for data or for a disk read.
    Later(BoxFuture<T>),
    /// The effect takes place while the future runs, for example because a log must be opened or a
    /// large batch validated. The future yields the next step.
    Serial(BoxFuture<Step<T>>),
}

impl<T: Send + 'static> Step<T> {
    pub fn later(future: impl Future<Output = T> + Send + 'static) -> Self {
        Self::Later(Box::pin(future))
    }

    pub fn serial(future: impl Future<Output = Step<T>> + Send + 'static) -> Self {
        Self::Serial(Box::pin(future))
    }

    /// Transforms the result, and keeps the phases.
    pub fn map<U: Send + 'static>(self, map: impl FnOnce(T) -> U + Send + 'static) -> Step<U> {
        match self {
            Self::Now(result) => Step::Now(map(result)),
            Self::Later(result) => Step::later(async move { map(result.await) }),
            Self::Serial(effect) => Step::serial(async move { effect.await.map(map) }),
        }
    }

    /// Runs all phases, for callers that need no ordering between requests. Cancel safe until the
    /// effect has started.
    pub async fn finish(self) -> T {
        let mut step = self;
        loop {
            match step {
                Self::Now(value) => return value,
                Self::Later(future) => return future.await,
                Self::Serial(future) => step = future.await,
            }
        }
    }
}

/// Runs blocking or CPU-intensive work on the blocking pool. A panic propagates to the caller.
pub async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    // With the types erased, the runtime's code is compiled once, and not for each caller.
    let result = run_erased(Box::new(move || Box::new(work()))).await;
    *result.downcast().expect("the result has the type that the work returns")
}

async fn run_erased(work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> Box<dyn Any + Send> {
    match spawn_blocking_boxed(work).await {
        Ok(result) => result,
        // The runtime is shutting down and will drop the caller.
        Err(failed) if failed.is_cancelled() => std::future::pending().await,
        Err(failed) => std::panic::resume_unwind(failed.into_panic()),
    }
}

/// Runs `future` to completion, polling it only on the blocking pool. No thread is held between
/// polls.
pub async fn poll_off_thread<T: Send + 'static>(mut future: BoxFuture<T>) -> T {
    let woken = Arc::new(Woken(Notify::new()));
    loop {
        let waker = Waker::from(Arc::clone(&woken));
        let polled =
            off_thread(move || match future.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(output) => Ok(output),
                Poll::Pending => Err(future),
            });
        match polled.await {
            Ok(output) => return output,
            Err(pending) => future = pending,
        }
        // `Notify` stores a wake-up that arrived during the poll.
        woken.0.notified().await;
    }
}

struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl<T> std::fmt::Debug for Step<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Now(_) => "Now",
            Self::Later(_) => "Later",
            Self::Serial(_) => "Serial",
        })
    }
}
