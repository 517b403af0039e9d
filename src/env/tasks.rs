//! Spawns tasks and threads. Dedicated threads are named, for panic messages and debuggers.

use std::future::Future;
use std::io;
use std::thread;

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
    tokio::spawn(task)
}

/// Runs `work`, which may block on the disk or be CPU-intensive, on the blocking pool.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn spawn_blocking<F, T>(work: F) -> JoinHandle<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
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
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn spawn_thread<F, T>(name: &str, work: F) -> io::Result<thread::JoinHandle<T>>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    let runtime = Handle::try_current().ok();
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        let _context = runtime.as_ref().map(Handle::enter);
        work()
    })
}
