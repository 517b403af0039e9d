//! Producer state while a log is opened: from a snapshot and the batches behind it.

use std::io;
use std::sync::Arc;

use super::loader::Recovery;
use crate::log::producer_state::Producers;
use crate::log::segment::Segment;
use crate::log::segment::active::ActiveSegment;
use crate::types::Offset;

impl Recovery<'_> {
    /// The state where a segment begins.
    pub(in crate::log) fn producers_at_base(
        &mut self,
        base: Offset,
        before: &[Arc<Segment>],
    ) -> io::Result<Producers> {
        if let Some((at, producers)) = self.carried.take_if(|(at, _)| *at == base) {
            debug_assert_eq!(at, base);
            return Ok(producers);
        }
        self.load_producers(
            base,
            before.iter().map(|segment| (segment.as_ref(), segment.sealed_len)),
        )
    }

    /// The state at the end of the log.
    pub(in crate::log) fn producers_at(
        &mut self,
        log_end: Offset,
        sealed: &[Arc<Segment>],
        active: &ActiveSegment,
    ) -> io::Result<Producers> {
        if let Some((_, producers)) = self.carried.take_if(|(at, _)| *at == log_end) {
            return Ok(producers);
        }
        let sealed = sealed.iter().map(|segment| (segment.as_ref(), segment.sealed_len));
        self.load_producers(log_end, sealed.chain([(active.segment.as_ref(), active.position)]))
    }

    /// The offset of the newest good snapshot at or below `at`, and those of its producers that have not expired.
    pub(in crate::log) fn load_snapshot(&mut self, at: Offset) -> io::Result<(Offset, Producers)> {
        self.snapshots.load(at, self.env.clock.wall(), self.args.producer_id_expiration_ms)
    }

    /// The newest good snapshot at or below `at`, and from there on the batches in `segments`.
    fn load_producers<'s>(
        &mut self,
        at: Offset,
        segments: impl Iterator<Item = (&'s Segment, u64)>,
    ) -> io::Result<Producers> {
        let (mut from, mut producers) = self.load_snapshot(at)?;
        for (segment, len) in segments {
            from = replay(segment, len, from, at, &mut producers)?.max(from);
        }
        producers.expire(self.env.clock.wall(), self.args.producer_id_expiration_ms);
        Ok(producers)
    }
}

/// Applies the batches of a segment within `from..to`; the offset behind the last one.
fn replay(
    segment: &Segment,
    len: u64,
    from: Offset,
    to: Offset,
    producers: &mut Producers,
) -> io::Result<Offset> {
    let mut end = from;
    if len == 0 || from >= to {
        return Ok(end);
    }
    let mut scan = segment.scan_once(from, len)?;
    while let Some(start) = scan.next()?.filter(|start| start.base_offset < to) {
        let Some(header) = start.header.filter(|_| start.last_offset >= from) else { continue };
        producers.apply(&header, start.read_marker(scan.file().as_ref())?);
        end = start.last_offset.plus(1);
    }
    Ok(end)
}
