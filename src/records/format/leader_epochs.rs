//! `leader-epoch-checkpoint`: the start offset of each leader epoch of a partition (Kafka's
//! `LeaderEpochCheckpointFile`).
//!
//! A text checkpoint (see [`highwater_storage::checkpoint_file`]) with lines `epoch start-offset`;
//! both increase strictly.

use highwater_storage::checkpoint_file::{self, CheckpointError};
use highwater_types::{LeaderEpoch, Offset};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    /// The first offset of the epoch, which is the end offset of the previous one.
    pub start: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderEpochsDamage {
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error("epoch {} at {} follows epoch {} at {}", .after.epoch, .after.start, .before.epoch, .before.start)]
    Order { before: EpochStart, after: EpochStart },
}

pub fn encode(epochs: &[EpochStart]) -> Vec<u8> {
    checkpoint_file::encode(epochs.iter().map(|entry| format!("{} {}", entry.epoch, entry.start)))
}

pub fn decode(bytes: &[u8]) -> Result<Vec<EpochStart>, LeaderEpochsDamage> {
    let epochs = checkpoint_file::decode(bytes, parse)?;
    let disorder = epochs.array_windows().find(|[a, b]| a.epoch >= b.epoch || a.start >= b.start);
    match disorder {
        Some(&[before, after]) => Err(LeaderEpochsDamage::Order { before, after }),
        None => Ok(epochs),
    }
}

fn parse(line: &str) -> Option<EpochStart> {
    let (epoch, start) = line.split_once(' ')?;
    let epoch: i32 = epoch.parse().ok()?;
    let start: i64 = start.trim().parse().ok()?;
    let possible = epoch >= 0 && start >= 0;
    possible.then_some(EpochStart { epoch: LeaderEpoch::new(epoch), start: Offset::new(start) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(epoch: i32, start: i64) -> EpochStart {
        EpochStart { epoch: LeaderEpoch::new(epoch), start: Offset::new(start) }
    }

    #[test]
    fn kafkas_checkpoint_is_read_and_written_byte_for_byte() {
        let bytes =
            include_bytes!("../../../tests/golden/raw/clean-4.4/trimmed-0/leader-epoch-checkpoint");
        let epochs = decode(bytes).unwrap();
        assert_eq!(epochs, [at(0, 11), at(4, 20)]);
        assert_eq!(encode(&epochs), bytes);
    }

    #[test]
    fn an_empty_file_holds_nothing() {
        assert_eq!(decode(b""), Ok(vec![]));
        assert_eq!(encode(&[]), b"0\n0\n");
    }

    #[test]
    fn malformed_lines_are_refused() {
        for line in ["1", "1 2 3", "x 1", "1 x", "-1 0", "0 -1", "99999999999 0", ""] {
            let text = format!("0\n1\n{line}\n");
            assert!(
                matches!(decode(text.as_bytes()), Err(LeaderEpochsDamage::Checkpoint(_))),
                "{line}"
            );
        }
    }

    #[test]
    fn epochs_and_offsets_increase() {
        for (first, second) in
            [(at(1, 5), at(1, 6)), (at(2, 5), at(1, 6)), (at(1, 5), at(2, 5)), (at(1, 5), at(2, 4))]
        {
            let error = LeaderEpochsDamage::Order { before: first, after: second };
            assert_eq!(decode(&encode(&[first, second])), Err(error));
        }
    }
}
