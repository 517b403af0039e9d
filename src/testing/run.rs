//! One run of a throwaway broker, from its startup to its shutdown or crash.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use highwater_app::cluster::{InMemoryLink, InMemoryServices};
use highwater_app::{BrokerError, HostOptions, Hosted, Running, StartArgs};
use highwater_broker::{Broker, off_thread};
use highwater_config::BrokerSettings;
use highwater_env::{Env, Unsynced};

use crate::tap::Taps;

/// Few enough async threads that hundreds of brokers fit one process.
const WORKER_THREADS: usize = 2;

/// How long a crash waits for the broker's threads to exit. They need milliseconds.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a jump of the clock waits for holds. Only a fault delays them for long, and the
/// periodic check then applies retention.
const HOLDS_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Run {
    hosted: Hosted,
    /// `None` for a single node.
    link: Option<InMemoryLink>,
    /// Disconnects when nothing of this run can reach its files any more.
    files_released: Receiver<Infallible>,
}

impl Run {
    pub(super) fn start(
        env: &Env,
        settings: &BrokerSettings,
        taps: &Taps,
        services: Option<&InMemoryServices>,
    ) -> Result<Self, BrokerError> {
        let (in_use, files_released) = mpsc::channel();
        let files = Arc::new(Unsynced::for_test_broker(Arc::clone(&env.files), in_use));
        let args = StartArgs { env: Env { files, ..env.clone() }, settings: settings.clone() };
        let link = services.map(InMemoryServices::link);
        let options = HostOptions {
            worker_threads: Some(WORKER_THREADS),
            topics: Vec::new(),
            interception: Some(Arc::new(taps.clone())),
            in_memory: link.clone(),
        };
        Ok(Self { hosted: Hosted::start(args, options)?, link, files_released })
    }

    pub(super) fn running(&self) -> &Running {
        self.hosted.running()
    }

    pub(super) fn broker(&self) -> &Arc<Broker> {
        self.running().broker()
    }

    /// Runs `work` on the broker's runtime, and waits for it.
    pub(super) fn call<T, F>(&self, work: impl FnOnce(Arc<Broker>) -> F) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (sender, result) = mpsc::channel();
        let task = work(Arc::clone(self.broker()));
        self.hosted.run(async move { drop(sender.send(task.await)) });
        result.recv().expect("the broker's task does not panic")
    }

    /// As [`Self::call`], on the blocking pool.
    pub(super) fn call_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Broker>) -> T + Send + 'static,
    ) -> T {
        self.call(|broker| async move { off_thread(move || work(broker)).await })
    }

    /// Does what has come due with a jump of the clock, and waits for it.
    pub(super) fn catch_up(&self) {
        // A shard fires its due timers before any command. Group shards need no command from here,
        // because only later commands can observe them.
        self.call(|broker| async move { drop(broker.open_transactions().await) });
        // Retention would delete records whose holds a startup or an adoption has yet to restore.
        let has_holds = self.call(|broker| async move {
            broker.env.clock.timeout(HOLDS_TIMEOUT, broker.wait_for_holds()).await.is_ok()
        });
        if has_holds {
            self.call_blocking(|broker| broker.run_expiration());
        }
    }

    /// The other brokers take over once its lease has expired.
    pub(super) fn isolate(&self) {
        self.link.iter().for_each(InMemoryLink::cut);
    }

    pub(super) fn is_isolated(&self) -> bool {
        self.link.as_ref().is_some_and(InMemoryLink::is_cut)
    }

    /// An isolated broker cannot hand anything over.
    pub(super) fn stop(self) -> Result<(), BrokerError> {
        if self.is_isolated() { self.crash() } else { self.hosted.stop() }
    }

    /// Closes nothing that the next run uses, and waits until that can have the files to itself.
    pub(super) fn crash(self) -> Result<(), BrokerError> {
        self.isolate();
        // The directory of a broker in a cluster is a cache, and only closing ends its threads.
        let is_cache = self.link.is_some();
        self.hosted.halt(move |broker| drop(is_cache.then(|| broker.close())))?;
        match self.files_released.recv_timeout(EXIT_TIMEOUT) {
            Err(RecvTimeoutError::Disconnected) => Ok(()),
            Err(RecvTimeoutError::Timeout) => Err(BrokerError::System {
                operation: "wait for the threads of the crashed broker",
                source: io::ErrorKind::TimedOut.into(),
            }),
        }
    }

    /// Stops without waiting for clients. Afterwards nothing writes to the data directory.
    pub(super) fn discard(self) -> Result<(), BrokerError> {
        self.isolate();
        // Closing joins the threads. Its result does not matter for data that is thrown away.
        self.hosted.halt(|broker| drop(broker.close()))
    }
}
