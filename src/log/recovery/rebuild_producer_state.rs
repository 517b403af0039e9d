//! Rebuilds producer state during recovery, from the newest valid snapshot and the batches after it
//! (Kafka's `UnifiedLog.rebuildProducerState`).

use std::io;
use std::sync::Arc;

use highwater_types::Offset;

use super::loader::Recovery;
use super::rebuild_checkpoints::StoredSegments;
use crate::producer_state::ProducerState;
use crate::producer_state::replay::replay;
use crate::segment::Segment;

impl Recovery<'_> {
    pub(crate) fn producer_state_at_base(
        &mut self,
        base_offset: Offset,
        before: &[Arc<Segment>],
    ) -> io::Result<ProducerState> {
        if let Some((at, producer_state)) = self.carried_state.take_if(|(at, _)| *at == base_offset)
        {
            debug_assert_eq!(at, base_offset);
            return Ok(producer_state);
        }
        self.rebuild_producer_state(
            base_offset,
            before.iter().map(|segment| (segment.as_ref(), segment.sealed_len)),
        )
    }

    pub(crate) fn producer_state_at_end(
        &mut self,
        log_end_offset: Offset,
        stored: &StoredSegments<'_>,
    ) -> io::Result<ProducerState> {
        if let Some((_, producer_state)) =
            self.carried_state.take_if(|(at, _)| *at == log_end_offset)
        {
            return Ok(producer_state);
        }
        self.rebuild_producer_state(log_end_offset, stored.iter())
    }

    /// Loads the newest valid snapshot at or below `at`; returns its offset and its unexpired
    /// producers.
    pub(crate) fn load_snapshot(&mut self, at: Offset) -> io::Result<(Offset, ProducerState)> {
        self.snapshots.load(at, self.env.clock.expiry_time(), self.args.producer_id_expiration_ms)
    }

    /// Loads the newest valid snapshot at or below `at`, and replays the batches in `segments` from
    /// there.
    fn rebuild_producer_state<'s>(
        &mut self,
        at: Offset,
        segments: impl Iterator<Item = (&'s Segment, u64)>,
    ) -> io::Result<ProducerState> {
        let (mut from, mut producer_state) = self.load_snapshot(at)?;
        for (segment, len) in segments {
            from = replay(segment, len, from, at, &mut producer_state)?.max(from);
        }
        producer_state.expire(self.env.clock.expiry_time(), self.args.producer_id_expiration_ms);
        Ok(producer_state)
    }
}
