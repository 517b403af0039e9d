//! Brings producer state up to date with the batches of a segment.

use std::io;

use highwater_types::Offset;

use super::ProducerState;
use crate::segment::Segment;

/// Applies the batches of a segment within `from..to`; returns the offset after the last one.
pub(crate) fn replay(
    segment: &Segment,
    len: u64,
    from: Offset,
    to: Offset,
    producer_state: &mut ProducerState,
) -> io::Result<Offset> {
    let mut end = from;
    if len == 0 || from >= to {
        return Ok(end);
    }
    producer_state.note_replay(segment.files.modified()?);
    let mut scan = segment.scan_once(from, len)?;
    while let Some(start) = scan.next()?.filter(|start| start.base_offset < to) {
        let Some(header) = start.header else { continue };
        if start.last_offset < from {
            continue;
        }
        producer_state.apply(&header, start.read_marker(scan.file().as_ref())?);
        end = start.last_offset.plus(1);
    }
    Ok(end)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_env::Disk;
    use highwater_records::builder::{BatchBuilder, BatchTemplate};
    use highwater_types::{ProducerEpoch, ProducerId, Timestamp};

    use super::*;
    use crate::segment::index::{EntryCounts, SegmentIndex};
    use crate::segment::{FileKind, SegmentFiles};

    /// Replays a transactional batch and a commit marker whose value has `marker_value_len` bytes.
    fn first_unstable_after_replay(marker_value_len: usize) -> Option<Offset> {
        let batch = |offset, control, value: &[u8]| {
            let mut batch = BatchBuilder::new(BatchTemplate {
                base_offset: Offset::new(offset),
                transactional: true,
                control,
                producer_id: ProducerId::new(1),
                producer_epoch: ProducerEpoch::new(0),
                ..BatchTemplate::default()
            });
            batch.append(Timestamp::new(1), Some(&[0, 0, 0, 1]), Some(value));
            batch.build().unwrap()
        };
        let log = [batch(0, false, b"data"), batch(1, true, &vec![0; marker_value_len])].concat();
        let directory = tempfile::TempDir::new().unwrap();
        let files = SegmentFiles::new(Arc::new(Disk), directory.path().into(), Offset::ZERO);
        files.create(FileKind::Log).unwrap().write_all_at(&log, 0).unwrap();
        let index = SegmentIndex::new(Offset::ZERO, EntryCounts::default());
        let len = log.len() as u64;
        let segment = Segment::new(Offset::ZERO, Arc::new(files), Arc::new(index), len);
        let mut state = ProducerState::default();
        let end = replay(&segment, len, Offset::ZERO, Offset::new(2), &mut state).unwrap();
        assert_eq!(end, Offset::new(2));
        state.first_unstable_offset()
    }

    #[test]
    fn replay_does_not_read_a_control_batch_that_is_too_large_for_a_marker() {
        assert_eq!(first_unstable_after_replay(6), None);
        assert_eq!(first_unstable_after_replay(3_000), None);
        assert_eq!(first_unstable_after_replay(5_000), Some(Offset::ZERO));
    }
}
