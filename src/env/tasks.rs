//! Spawns tasks and threads. Dedicated threads are named, for panic messages and debuggers.
//!
//! The work is boxed, because the runtime's code is compiled again for each type of task.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::ThreadTime;
use super::platform::platform;

/// Spawns `task` on the async runtime. The caller owns the handle, which also reports a panic.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn spawn<F>(task: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    tokio::spawn(Box::pin(task) as Pin<Box<dyn Future<Output = F::Output> + Send>>)
}

/// Runs `work`, which may block on the disk or be CPU-intensive, on the blocking pool.
pub fn spawn_blocking<F, T>(work: F) -> JoinHandle<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    spawn_blocking_boxed(Box::new(work))
}

/// [`spawn_blocking`] for work that is already boxed.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub(super) fn spawn_blocking_boxed<T: Send + 'static>(
    work: Box<dyn FnOnce() -> T + Send>,
) -> JoinHandle<T> {
    let request = ThreadTime::current();
    tokio::task::spawn_blocking(move || match request {
        Some(request) => request.measure(work),
        None => work(),
    })
}

/// Lowers the scheduling priority of the calling thread. Best effort.
pub fn lower_thread_priority() {
    platform().lower_thread_priority();
}

/// Yields the processor once. Otherwise a low-priority thread delays other threads until its time
/// slice of a few milliseconds ends.
pub fn yield_now() {
    thread::yield_now();
}

/// Spawns a dedicated thread for long-running work. It inherits the caller's async runtime, so that
/// it can wake components that spawn tasks, such as coordinators.
pub fn spawn_thread<F, T>(name: &str, work: F) -> io::Result<thread::JoinHandle<T>>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    spawn_boxed_thread(name, Box::new(work))
}

#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
fn spawn_boxed_thread<T: Send + 'static>(
    name: &str,
    work: Box<dyn FnOnce() -> T + Send>,
) -> io::Result<thread::JoinHandle<T>> {
    let runtime = Handle::try_current().ok();
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        let _context = runtime.as_ref().map(Handle::enter);
        work()
    })
}

/// Polls `task` on a thread from [`spawn_thread`]. The inherited runtime drives its sockets and
/// timers, but the task is not one of that runtime's, so it may block.
pub fn block_on<T>(task: impl Future<Output = T>) -> T {
    struct Unpark(thread::Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut context = Context::from_waker(&waker);
    let mut task = pin!(task);
    loop {
        match task.as_mut().poll(&mut context) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

/// Applies `work` to each item on up to `threads` threads, the caller's included, and returns the
/// results in no particular order. If a thread cannot be started, the others do its share. The
/// error is the panic of a started thread.
pub fn map_parallel<I: Send, T: Send>(
    name: &str,
    threads: usize,
    items: Vec<I>,
    work: impl Fn(I) -> T + Sync,
) -> thread::Result<Vec<T>> {
    let threads = threads.min(items.len());
    let runtime = Handle::try_current().ok();
    let remaining = Mutex::new(items);
    let drain = || {
        let _context = runtime.as_ref().map(Handle::enter);
        std::iter::from_fn(|| remaining.lock().pop()).map(&work).collect::<Vec<T>>()
    };
    thread::scope(|scope| {
        let start =
            |_| thread::Builder::new().name(name.to_owned()).spawn_scoped(scope, drain).ok();
        let workers: Vec<_> = (1..threads).filter_map(start).collect();
        let mut results = drain();
        // Every thread is joined, because the scope panics for one that is not.
        let joined: Vec<_> = workers.into_iter().map(|worker| worker.join()).collect();
        for part in joined {
            results.extend(part?);
        }
        Ok(results)
    })
}
