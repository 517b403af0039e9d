//! Checkpoints the journal of a log directory whenever one of its files is sealed. Under load that
//! happens several times a second, so it does not queue behind the housekeeping jobs.

use std::sync::Arc;

use highwater_env as env;
use highwater_observe::{error, warn};
use highwater_storage::journal::CheckpointScope;

use super::Background;
use crate::log_dir::LogDir;

impl Background {
    /// Starts one task for each log directory. They end when shutdown is requested.
    pub(super) fn start_journal_checkpoints(self: &Arc<Self>) {
        for directory in self.partitions.directories() {
            drop(env::spawn(Arc::clone(self).checkpoint_when_full(Arc::clone(directory))));
        }
    }

    /// Retires journaled batches and reports a failure. Blocks.
    pub(super) fn checkpoint_journal(&self, directory: &Arc<LogDir>, scope: CheckpointScope) {
        if let Err(error) = self.partitions.checkpoint_journal(directory, scope)
            && !directory.is_offline()
        {
            warn!(directory = %directory.path().display(), %error, "failed to checkpoint the journal; retrying with the next checkpoint");
            match scope {
                CheckpointScope::Erasure => directory.request_erasure(),
                CheckpointScope::FullFiles | CheckpointScope::Everything => {
                    directory.mark_changed()
                }
            }
        }
    }

    async fn checkpoint_when_full(self: Arc<Self>, directory: Arc<LogDir>) {
        loop {
            tokio::select! {
                () = directory.journal().checkpoint_needed() => {}
                () = self.shutdown.requested() => return,
            }
            let this = Arc::clone(&self);
            let directory = Arc::clone(&directory);
            let checkpoint = env::spawn_blocking(move || {
                let _running = this.running_journal_checkpoints.read();
                if !this.shutdown.is_requested() {
                    this.checkpoint_journal(&directory, CheckpointScope::FullFiles);
                }
            });
            if checkpoint.await.is_err_and(|error| error.is_panic()) {
                error!("a journal checkpoint panicked; shutting down");
                self.shutdown.request();
            }
        }
    }
}
