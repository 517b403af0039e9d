//! The mirror: reads another Kafka-protocol cluster as a consumer, and appends its batches
//! unchanged at their offsets. `docs/internals/decisions/31-mirroring.md` has the design.
//!
//! Everything runs as futures on one thread, which shares its state without locks and may block on
//! the local disk. So an append never races a promotion or a truncation.
//!
//! - `config`, `patterns`: the file that describes the source, and what it selects.
//! - `status`, `problem`: what is known about the source, and what holds the mirror up.
//! - `context`: what all parts share.
//! - `fetcher`: one for each leader; copies the records. `identity` compares batches.
//! - `refresh`: copies topics, configs, ACLs and committed offsets at intervals.
//! - `commands`: `describe`, `stop`, `start` and `copy`.
//! - `report`: metrics, the log and `/readyz`.

#![deny(unsafe_code)]

mod commands;
mod config;
mod context;
mod fetcher;
mod identity;
mod patterns;
mod problem;
mod refresh;
mod report;
mod status;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;

use highwater_broker::Broker;
use highwater_broker::mirror::{Destination, DestinationError, MirrorLink};
use highwater_config::mirror::is_read_only;
use highwater_env::{self as env, Shutdown};
use highwater_observe::error;
use tokio::sync::mpsc;

pub use self::commands::copy::{CopyFrom, CopyProgress, copy};
pub use self::config::{MirrorConfig, read_properties};
use self::context::{Context, Shared};
pub use self::patterns::Patterns;
pub use self::refresh::translate_timestamp_difference;
pub use self::status::CatchUp;

/// A running mirror. Dropping it waits for the local operation in progress.
#[derive(Debug)]
pub struct Mirror {
    stop: Shutdown,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot reserve producer ids that the source does not use: {0}")]
    ProducerIds(#[from] DestinationError),
    #[error("cannot start the mirror's thread: {0}")]
    Thread(#[from] io::Error),
}

impl Mirror {
    /// Must precede the first request of a client. Without `config`, a mirror only runs if there
    /// are read-only topics to describe and to promote. Blocks.
    pub fn start(
        broker: Arc<Broker>,
        config: Option<MirrorConfig>,
    ) -> Result<Option<Self>, StartError> {
        let destination = Destination::new(broker);
        if config.is_none()
            && !destination.image().configs.values().any(|topic| is_read_only(topic))
        {
            return Ok(None);
        }
        let shared = Shared::prepare(&destination, config)?;
        let (commands, calls) = mpsc::channel(1);
        let metrics = Arc::clone(&shared.metrics);
        destination.attach(MirrorLink { commands, rules: Arc::clone(&shared) as _, metrics });
        let stop = Shutdown::default();
        let stopped = stop.clone();
        let thread = env::spawn_thread("mirror", move || {
            let context = Context::new(destination, shared);
            let run = async {
                tokio::select! {
                    biased;
                    () = stopped.requested() => {}
                    () = commands::serve(&context, calls) => {}
                    () = fetcher::run_all(&context) => {}
                    () = report::run(&context) => {}
                }
            };
            if catch_unwind(AssertUnwindSafe(|| env::block_on(run))).is_err() {
                error!("the mirror panicked; shutting down");
                context.destination.shutdown().request();
            }
        })?;
        Ok(Some(Self { stop, thread: Some(thread) }))
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        self.stop.request();
        // The thread reports its own panic.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
