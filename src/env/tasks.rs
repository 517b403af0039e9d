//! Spawns tasks, threads and separate runtimes. Dedicated threads are named, for panic messages and
//! debuggers.
//!
//! The work is boxed, because the runtime's code is compiled again for each type of task.

use std::pin::{Pin, pin};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::{io, thread};

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinHandle, JoinSet};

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

/// A separate async runtime, for network clients that blocking code calls. Dropping it cancels its
/// futures and does not block.
#[derive(Debug)]
pub struct IoRuntime(Option<Runtime>);

impl IoRuntime {
    pub fn start(name: &str, threads: usize) -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        Ok(Self(Some(builder.worker_threads(threads).thread_name(name).enable_all().build()?)))
    }

    /// Starts `task`. Its result can be received from any thread; a panic closes the channel.
    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> mpsc::Receiver<T> {
        let (sender, receiver) = mpsc::sync_channel(1);
        self.spawn_boxed(Box::pin(async move { drop(sender.send(task.await)) }));
        receiver
    }

    /// Not generic, so that the runtime's code is compiled once.
    fn spawn_boxed(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.runtime().spawn(task);
    }

    /// Runs `task` here for a caller on another runtime. Dropping the future cancels the task.
    pub async fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let mut tasks = JoinSet::new();
        tasks.spawn_on(task, self.runtime().handle());
        let joined = tasks.join_next().await.expect("one task was spawned");
        joined.unwrap_or_else(|failed| std::panic::resume_unwind(failed.into_panic()))
    }

    /// Polls `task` on the calling thread, with this runtime's sockets and timers. Blocks.
    pub fn block_on<T>(&self, task: impl Future<Output = T>) -> T {
        self.runtime().handle().block_on(task)
    }

    fn runtime(&self) -> &Runtime {
        self.0.as_ref().expect("the runtime is taken only on drop")
    }
}

impl Drop for IoRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            shut_down_in_background(runtime);
        }
    }
}

/// Has another thread join the threads of `runtime`. Tokio would detach them, and detaching a
/// thread while it exits can crash in glibc (its bug 19951). So the joining thread gets its work
/// only after it has been detached.
#[expect(clippy::disallowed_methods, reason = "without a further thread, nothing else is left")]
pub fn shut_down_in_background(runtime: Runtime) {
    let (sender, receiver) = mpsc::channel::<Runtime>();
    drop(spawn_thread("shutdown", move || drop(receiver.recv())));
    if let Err(mpsc::SendError(runtime)) = sender.send(runtime) {
        runtime.shutdown_background();
    }
}
