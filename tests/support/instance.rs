//! A complete broker on a runtime of its own, for tests that block.

use std::fmt::Display;
use std::time::Duration;

use highwater_app::Running;
use tokio::runtime::Runtime;

pub const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// One run of a single node or of a cluster's broker.
pub struct Instance {
    pub runtime: Runtime,
    pub running: Running,
}

impl Instance {
    /// Runs `startup` on a new runtime.
    pub fn start<E: Display>(
        startup: impl Future<Output = Result<Running, E>>,
    ) -> Result<Self, String> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime");
        let running = finish(&runtime, startup).map_err(|error| error.to_string())?;
        Ok(Self { runtime, running })
    }

    /// Shuts down as on SIGTERM.
    pub fn stop(self) -> Result<(), String> {
        let stopped = finish(&self.runtime, self.running.stop());
        self.runtime.shutdown_timeout(HANG_TIMEOUT);
        stopped.map_err(|error| error.to_string())
    }

    /// Waits for `work` on the broker's runtime.
    pub fn finish<T>(&self, work: impl Future<Output = T>) -> T {
        finish(&self.runtime, work)
    }
}

pub(crate) fn finish<T>(runtime: &Runtime, work: impl Future<Output = T>) -> T {
    runtime.block_on(async { tokio::time::timeout(HANG_TIMEOUT, work).await }).expect("it hangs")
}
