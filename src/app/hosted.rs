//! A broker on a Tokio runtime of its own, behind blocking calls.
//!
//! Tokio forbids blocking on a runtime, and dropping one, from within another. Every call therefore
//! does its work on a short-lived thread, which makes it safe in any context.

use std::io;
use std::panic::resume_unwind;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use highwater_broker::{Broker, CloseError};
use highwater_config::{BrokerSettings, LoadError, Problem};
use highwater_env as env;
use highwater_kafka::intercept::Interception;
use tokio::runtime::{self, Handle, Runtime};

use super::blueprint::{Topic, create_topics};
use super::cluster::InMemoryLink;
use super::{Running, StartArgs, StartError, blocking_threads_max};

/// The stack size of each thread. Validating a deeply nested record against a JSON Schema needs
/// 1.5 MiB in an unoptimized build. Only touched pages use memory.
const STACK_BYTES: usize = 2 * 1024 * 1024;

/// Blocking threads exit after this idle time, so that an idle broker has none.
const BLOCKING_IDLE: Duration = Duration::from_secs(2);

/// Why an embedded or test broker failed to start or stop.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BrokerError {
    /// A setting is unknown or has an invalid value.
    #[error(transparent)]
    Settings(LoadError),
    /// A port cannot be bound, or the data cannot be opened.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A topic cannot be created.
    #[error("cannot create topic {name:?}: {reason}")]
    Topic {
        /// The name of the topic.
        name: String,
        /// The message that CreateTopics would return.
        reason: String,
    },
    /// The logs could not be synced and closed.
    #[error("clean shutdown failed; the next startup will run recovery: {0}")]
    Stop(#[from] CloseError),
    /// The operating system refused a thread, a file descriptor or a directory.
    #[error("failed to {operation}: {source}")]
    System {
        /// What was attempted.
        operation: &'static str,
        /// The underlying error.
        source: io::Error,
    },
}

impl BrokerError {
    /// The error for a setting whose value is refused.
    pub fn setting(key: &str, reason: String) -> Self {
        let problem =
            Problem { origin: None, key: key.to_owned(), reason, accepted: String::new() };
        Self::Settings(LoadError { problems: vec![problem] })
    }

    /// Converts the error of an operation of the operating system.
    pub fn system(operation: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::System { operation, source }
    }
}

/// Returns a builder of the runtime that a broker with `settings` needs.
pub fn runtime_builder(settings: &BrokerSettings) -> runtime::Builder {
    let mut builder = runtime::Builder::new_multi_thread();
    builder
        .enable_all()
        .thread_name("highwater")
        .thread_stack_size(STACK_BYTES)
        .max_blocking_threads(blocking_threads_max(settings))
        .thread_keep_alive(BLOCKING_IDLE);
    builder
}

/// What [`Hosted::start`] needs besides [`StartArgs`].
#[derive(Debug, Default)]
pub struct HostOptions {
    /// The number of async threads; `None` for one per CPU.
    pub worker_threads: Option<usize>,
    pub topics: Vec<Topic>,
    pub interception: Option<Interception>,
    pub in_memory: Option<InMemoryLink>,
}

/// A running broker and its runtime. Its owner ends it with [`Hosted::stop`] or [`Hosted::halt`].
#[derive(Debug)]
pub struct Hosted {
    running: Running,
    runtime: OwnedRuntime,
}

impl Hosted {
    pub fn start(args: StartArgs, options: HostOptions) -> Result<Self, BrokerError> {
        let mut builder = runtime_builder(&args.settings);
        if let Some(threads) = options.worker_threads {
            builder.worker_threads(threads);
        }
        on_thread(move || {
            let runtime =
                builder.build().map_err(BrokerError::system("start the async runtime"))?;
            let started = super::start_intercepted(args, options.interception, options.in_memory);
            let running = runtime.block_on(started)?;
            let created =
                runtime.block_on(async { create_topics(running.broker(), options.topics) });
            if let Err(error) = created {
                // The caller needs the first error, not that of the cleanup.
                let _ = runtime.block_on(running.stop());
                return Err(error);
            }
            Ok(Self { running, runtime: OwnedRuntime(Some(runtime)) })
        })?
    }

    pub fn running(&self) -> &Running {
        &self.running
    }

    /// Runs `task` on the broker's runtime and waits for it.
    pub fn run(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (pending, finished) = mpsc::channel::<()>();
        let _context = self.runtime.0.as_ref().map(Runtime::enter);
        drop(env::spawn(async move {
            task.await;
            drop(pending);
        }));
        // The channel carries nothing. It disconnects when the task ends, even by a panic.
        let _ = finished.recv();
    }

    /// Shuts down cleanly, and waits for all threads.
    pub fn stop(self) -> Result<(), BrokerError> {
        on_thread(move || {
            let runtime = self.runtime.into_inner();
            Ok(runtime.block_on(self.running.stop())?)
        })?
    }

    /// Drops every task and connection where it stands, then passes the broker to `finish`.
    pub fn halt(
        self,
        finish: impl FnOnce(Arc<Broker>) + Send + 'static,
    ) -> Result<(), BrokerError> {
        on_thread(move || {
            let runtime = self.runtime.into_inner();
            let handle = Handle::clone(runtime.handle());
            let broker = self.running.broker;
            let shutdown = self.running.shutdown;
            // The runtime waits for its blocking jobs, which this cuts short.
            shutdown.request();
            broker.abandon_cluster();
            // Its thread uses the runtime's timers and sockets.
            drop(self.running.mirror);
            drop(runtime);
            let _context = handle.enter();
            finish(broker);
        })
    }
}

/// A runtime that can be dropped inside another, as it is if no thread can be started to stop it.
#[derive(Debug)]
struct OwnedRuntime(Option<Runtime>);

impl OwnedRuntime {
    fn into_inner(mut self) -> Runtime {
        self.0.take().expect("the runtime is present until it is consumed")
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            env::shut_down_in_background(runtime);
        }
    }
}

/// Runs `work` on a new thread and waits for it, propagating its panic.
fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, BrokerError> {
    let thread =
        env::spawn_thread("highwater-host", work).map_err(BrokerError::system("start a thread"))?;
    Ok(thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
}
