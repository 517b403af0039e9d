//! Loads a shard by replaying its log.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_observe::{error, info};
use highwater_types::Offset;

use super::Host;
use super::log::{Logged, LoggedEntry, Replayed, ShardLogError};
use super::runner::on_blocking_pool;
use super::shard::{Shard, State};
use crate::machine::{Entry, LogProducer, Machine, Timers};

impl<M: Machine> Shard<M> {
    /// Replays the log on the blocking pool. Returns `None` on failure, which has been logged.
    pub(super) async fn replay_log(self: &Arc<Self>) -> Option<Box<State<M>>> {
        if !self.log().exists() {
            return Some(self.state(Replay::default()));
        }
        let log = Arc::clone(self.log());
        let Host { env, metrics, coordinates, .. } = &self.shared.parts;
        let coordinator = self.coordinator_name();
        let shard = self.number.get();
        let started = env.clock.monotonic();
        let read = on_blocking_pool(move || {
            let mut replay = Replay::<M>::default();
            log.replay(&mut |replayed| match replayed {
                Replayed::Entry(entry) => replay.apply(coordinator, shard, entry),
                Replayed::Loss => replay.apply_loss(),
            })?;
            if replay.invalid > 0 {
                log.report_invalid(replay.invalid);
            }
            replay.producers = log.producers()?;
            Ok(replay)
        });
        match read.await? {
            Ok(replay) => {
                let elapsed = env.clock.monotonic().saturating_sub(started);
                metrics.coordinator_load_seconds.of(*coordinates).observe(elapsed);
                info!(coordinator, shard, entries = replay.entries, "coordinator shard loaded");
                Some(self.state(replay))
            }
            // The broker is shutting down and no longer opens logs, or the partition is moving.
            Err(_) if self.is_closed() || !self.log().is_served() => None,
            Err(ShardLogError(error)) => {
                error!(
                    coordinator,
                    shard,
                    error,
                    "failed to load coordinator shard; its groups or transactions are unavailable; will retry; if the log is corrupt, stop the broker and run `highwater repair --data-dir DIR`, or in a cluster see `highwater cluster check --read-segments`"
                );
                None
            }
        }
    }

    fn state(&self, replay: Replay<M>) -> Box<State<M>> {
        let Host { machine, memory, coordinates, .. } = &self.shared.parts;
        let mut machine = machine();
        machine.restore_producers(&replay.producers);
        Box::new(State {
            machine,
            hard: replay.hard,
            timers: Timers::new(),
            waiting: HashMap::new(),
            next_token: 0,
            image_end: Offset::ZERO,
            written: self.log().sync_replayed(),
            memory: memory.share(*coordinates, &self.state_bytes),
        })
    }
}

struct Replay<M: Machine> {
    hard: M::Hard,
    producers: Vec<LogProducer>,
    entries: u64,
    invalid: u64,
    /// Nothing has been applied since the last loss.
    is_after_loss: bool,
}

impl<M: Machine> Default for Replay<M> {
    fn default() -> Self {
        let hard = M::Hard::default();
        Self { hard, producers: Vec::new(), entries: 0, invalid: 0, is_after_loss: false }
    }
}

impl<M: Machine> Replay<M> {
    fn apply(&mut self, coordinator: &str, shard: i32, logged: LoggedEntry<'_>) {
        self.entries += 1;
        let entry = match logged.entry {
            Logged::Marker { producer, outcome } => Entry::Ended { producer, outcome },
            Logged::Record { key, value, transaction } => match M::decode(key, value) {
                Ok(Some(record)) => match transaction {
                    Some(producer) => Entry::Pending { producer, record },
                    None => Entry::Record(record),
                },
                // An unknown record type is skipped and stays in the log.
                Ok(None) => return,
                // One corrupt record must not make the whole shard unavailable.
                Err(error) => {
                    error!(coordinator, shard, offset = logged.offset.get(), %error, "skipping invalid record while loading coordinator shard");
                    self.invalid += 1;
                    return self.apply_loss();
                }
            },
        };
        M::apply(&mut self.hard, &entry);
        self.is_after_loss = false;
    }

    /// A loss may visit the whole state, so a run of them counts as one.
    fn apply_loss(&mut self) {
        if !std::mem::replace(&mut self.is_after_loss, true) {
            M::apply_loss(&mut self.hard);
        }
    }
}
