//! Running a handler, and everything that it leaves to be done later, on the blocking pool.
//!
//! The futures of an [`Outcome`] build and encode the response when they are polled. So that this
//! holds no async thread, each poll is a job of the blocking pool; between polls no thread is held.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::sync::Notify;

use crate::broker::off_thread;
use crate::kafka::handler::Outcome;

/// Calls `handler` on the blocking pool; the futures of its outcome are polled there too.
pub(crate) async fn handle(handler: impl FnOnce() -> Outcome + Send + 'static) -> Outcome {
    outcome(off_thread(handler).await)
}

/// The same outcome, with its futures polled on the blocking pool.
pub(crate) fn outcome(inline: Outcome) -> Outcome {
    match inline {
        Outcome::Later(pending) => Outcome::Later(Box::pin(drive(pending))),
        Outcome::Serial(effect) => {
            Outcome::Serial(Box::pin(async move { outcome(drive(effect).await) }))
        }
        Outcome::Ready(_) | Outcome::NoReply | Outcome::Close(_) => inline,
    }
}

/// Completes with the output of `future`, which is polled on the blocking pool only.
pub(crate) async fn drive<T: Send + 'static>(
    mut future: Pin<Box<dyn Future<Output = T> + Send>>,
) -> T {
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
        // A wake-up during the poll is stored.
        woken.0.notified().await;
    }
}

struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}
