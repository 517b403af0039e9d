//! The tasks of one connection.

use highwater_env::{self as env, Shutdown};
use tokio::sync::mpsc;

/// Spawns the tasks of one connection: its own, and one for each HTTP/2 request.
#[derive(Clone)]
pub(crate) struct Tasks {
    /// Cancels the tasks of this connection.
    pub(crate) close: Shutdown,
    /// Cancels those of all connections.
    pub(crate) abort: Shutdown,
    /// Nothing is sent; the port waits for every clone to be dropped.
    pub(crate) alive: mpsc::Sender<()>,
}

impl Tasks {
    pub(crate) fn spawn(&self, task: impl Future + Send + 'static) {
        let Self { close, abort, alive } = self.clone();
        drop(env::spawn(async move {
            let _alive = alive;
            tokio::select! {
                biased;
                () = close.requested() => {}
                () = abort.requested() => {}
                _ = task => {}
            }
        }));
    }
}

impl<F: Future + Send + 'static> hyper::rt::Executor<F> for Tasks {
    fn execute(&self, task: F) {
        self.spawn(task);
    }
}
