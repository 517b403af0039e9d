//! A separate async runtime, for network clients that blocking code calls.

use std::io;
use std::pin::Pin;
use std::sync::mpsc;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// Runs futures on threads of its own. Dropping it cancels them and does not block.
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
    drop(crate::tasks::spawn_thread("shutdown", move || drop(receiver.recv())));
    if let Err(mpsc::SendError(runtime)) = sender.send(runtime) {
        runtime.shutdown_background();
    }
}
