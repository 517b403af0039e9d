//! Starts writing journaled segments to the disk early, without making them durable.
//!
//! Otherwise a checkpoint or a roll would queue up to a whole journal file of data at once, and the
//! commits behind it would wait. Starting the writes takes CPU time, so a separate thread does it.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use highwater_env::{File, spawn_thread};

/// Further files are skipped, and left to their next sync.
const QUEUED_MAX: usize = 16;

/// The thread starts with the first file, and ends when this is dropped.
#[derive(Debug, Default)]
pub(super) struct WriteBack(Option<SyncSender<Arc<dyn File>>>);

impl WriteBack {
    /// Best effort. Never blocks.
    pub(super) fn start(&mut self, file: Arc<dyn File>) {
        if self.0.is_none() {
            let (sender, files) = sync_channel::<Arc<dyn File>>(QUEUED_MAX);
            let run = move || files.iter().for_each(|file| file.begin_sync());
            self.0 = spawn_thread("write-back", run).ok().map(|_| sender);
        }
        if let Some(sender) = &self.0 {
            let _ = sender.try_send(file);
        }
    }
}
