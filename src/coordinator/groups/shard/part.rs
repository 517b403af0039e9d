//! Runs the state machine of one group type inside a turn of the whole shard.

use super::{GroupShard, PartKind, ShardEffect, ShardHard, ShardRecord, ShardReply};
use crate::machine::{Effects, Machine, Timers, Turn};

/// A state machine that is part of a [`GroupShard`].
pub(super) trait ShardPart: Machine {
    const KIND: PartKind;

    fn hard(shard: &mut ShardHard) -> &mut Self::Hard;
    fn record(record: Self::Record) -> ShardRecord;
    fn reply(reply: Self::Reply) -> ShardReply;
    fn effect(effect: Self::Errand) -> ShardEffect;
}

/// A part with its own timers. The shard has one timer per part, for the earliest of them.
#[derive(Debug)]
pub(super) struct Part<M: Machine> {
    pub(super) machine: M,
    timers: Timers<M::Timer>,
}

impl<M: ShardPart> Part<M> {
    pub(super) fn new(machine: M) -> Self {
        Self { machine, timers: Timers::new() }
    }

    /// Runs `step`, and adds its output to that of `turn`.
    pub(super) fn run<T>(
        &mut self,
        turn: &mut Turn<'_, GroupShard>,
        step: impl FnOnce(&mut M, &mut Turn<'_, M>) -> T,
    ) -> T {
        let mut effects = Effects::default();
        let result =
            step(&mut self.machine, &mut turn.nested(M::hard, &mut effects, &mut self.timers));
        turn.extend_writes(effects.writes, M::record);
        effects.replies.into_iter().for_each(|(token, reply)| turn.respond(token, M::reply(reply)));
        effects.errands.into_iter().for_each(|effect| turn.emit(M::effect(effect)));
        if let Some(due) = self.timers.next_due() {
            turn.set_timer_at(M::KIND, due);
        }
        result
    }

    /// Handles one expired timer, if there is any.
    pub(super) fn expire(&mut self, turn: &mut Turn<'_, GroupShard>) {
        let timer = self.timers.take_due(turn.now.monotonic);
        self.run(turn, |machine, turn| {
            timer.into_iter().for_each(|timer| machine.expired(turn, timer))
        });
    }
}
