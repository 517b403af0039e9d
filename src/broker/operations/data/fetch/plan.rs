//! The decisions of a fetch that need no I/O: which offsets and epochs are valid, and how many
//! bytes a partition may return (Kafka's `ReplicaManager.readFromLog`, `Partition.fetchRecords`).

use highwater_log::{LogView, ReadLimit};
use highwater_types::{LeaderEpoch, Offset};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    #[error("there is no such partition")]
    UnknownPartition,
    /// The offset is below the log start offset or above the log end offset.
    #[error("the offset is out of range")]
    OutOfRange,
    #[error("the leader epoch is older than the broker's")]
    FencedLeaderEpoch,
    #[error("the leader epoch is newer than the broker's")]
    UnknownLeaderEpoch,
    /// Another broker leads the partition, or none does.
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The fetch comes from an unknown replica.
    #[error("this broker holds the only replica")]
    UnknownReplica,
    #[error("the log cannot be read")]
    Storage,
    /// The read has reached a batch whose header is corrupt.
    #[error("the log has a corrupt batch")]
    Corrupt,
}

/// The kind of client that a fetch claims to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    Consumer,
    Replica,
    /// A consumer that also gets the records that a delay topic still hides.
    Mirror,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    /// The exclusive end offset of the epoch's records.
    pub end: Offset,
}

/// Validates the leader epoch that a client sent (Kafka's `checkCurrentLeaderEpoch`).
pub fn check_leader_epoch(claimed: LeaderEpoch, actual: LeaderEpoch) -> Result<(), FetchError> {
    match claimed {
        LeaderEpoch::NONE => Ok(()),
        _ if claimed < actual => Err(FetchError::FencedLeaderEpoch),
        _ if claimed > actual => Err(FetchError::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}

/// Checks that this client may read. A replica gets a retriable error (Kafka's
/// `followerReplicaOrThrow`).
pub fn check_reader(
    reader: Reader,
    claimed: LeaderEpoch,
    actual: LeaderEpoch,
) -> Result<(), FetchError> {
    check_leader_epoch(claimed, actual)?;
    match reader {
        Reader::Consumer | Reader::Mirror => Ok(()),
        Reader::Replica if claimed == LeaderEpoch::NONE => Err(FetchError::UnknownReplica),
        Reader::Replica => Err(FetchError::UnknownLeaderEpoch),
    }
}

/// Returns the end of the largest epoch at or below `epoch`, as Kafka does. Kafka's cache gets an
/// epoch when the leader takes over, and ours only with the first append.
pub fn end_of_epoch(
    view: &LogView,
    epoch: LeaderEpoch,
    leader_epoch: LeaderEpoch,
) -> Option<EpochEnd> {
    match view.end_of_epoch(epoch) {
        Some((epoch, end)) => Some(EpochEnd { epoch, end }),
        None => end_of_unwritten(epoch, leader_epoch, view.epoch_at(view.log_end), view.log_end),
    }
}

/// Like [`end_of_epoch`], for a partition without a log.
pub fn end_of_epoch_without_log(epoch: LeaderEpoch, leader_epoch: LeaderEpoch) -> Option<EpochEnd> {
    end_of_unwritten(epoch, leader_epoch, None, Offset::ZERO)
}

/// `epoch` is newer than `last_written`, so it ends at the log end offset if it has ever begun.
fn end_of_unwritten(
    epoch: LeaderEpoch,
    leader_epoch: LeaderEpoch,
    last_written: Option<LeaderEpoch>,
    end: Offset,
) -> Option<EpochEnd> {
    if epoch == leader_epoch {
        return Some(EpochEnd { epoch, end });
    }
    let has_ended = epoch != LeaderEpoch::NONE && epoch < leader_epoch;
    has_ended.then(|| EpochEnd { epoch: last_written.unwrap_or(epoch), end })
}

/// Returns the diverging epoch to which a consumer must truncate, or `None` if its log matches.
/// `known_end` is the end of the largest epoch at or below `last_fetched_epoch`.
pub fn check_divergence(
    offset: Offset,
    last_fetched_epoch: LeaderEpoch,
    log_start_offset: Offset,
    known_end: Option<EpochEnd>,
) -> Result<Option<EpochEnd>, FetchError> {
    if last_fetched_epoch == LeaderEpoch::NONE {
        return Ok(None);
    }
    let known_end = known_end.ok_or(FetchError::OutOfRange)?;
    if offset < log_start_offset {
        return Err(FetchError::OutOfRange);
    }
    let diverges = known_end.epoch < last_fetched_epoch || known_end.end < offset;
    Ok(diverges.then_some(known_end))
}

/// The bytes that a fetch response may still contain.
#[derive(Clone, Copy, Debug)]
pub struct FetchBudget {
    left: usize,
    /// Nothing has been read yet, so the next batch is returned even if it exceeds the limits.
    first_batch_whole: bool,
}

impl FetchBudget {
    pub fn new(bytes_max: usize) -> Self {
        Self { left: bytes_max, first_batch_whole: true }
    }

    /// Returns the limit for the next partition, up to `end`, or `None` if it may return nothing.
    pub fn limit(&self, partition_bytes_max: usize, end: Offset) -> Option<ReadLimit> {
        let bytes_max = self.left.min(partition_bytes_max);
        let first_batch_whole = self.first_batch_whole;
        (bytes_max > 0 || first_batch_whole).then_some(ReadLimit {
            end,
            bytes_max,
            first_batch_whole,
        })
    }

    pub fn consume(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(bytes);
        if bytes > 0 {
            self.first_batch_whole = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: Offset = Offset::new(100);

    fn epoch(raw: i32) -> LeaderEpoch {
        LeaderEpoch::new(raw)
    }

    #[test]
    fn only_the_first_partition_with_data_may_exceed_the_limit() {
        let mut budget = FetchBudget::new(10);
        assert!(budget.limit(5, END).is_some_and(|l| l.first_batch_whole && l.bytes_max == 5));
        budget.consume(0);
        assert!(budget.limit(0, END).is_some_and(|l| l.first_batch_whole), "nothing read yet");
        budget.consume(1000);
        assert!(budget.limit(5, END).is_none());
    }

    #[test]
    fn bytes_of_one_partition_reduce_the_limit_of_the_next() {
        let mut budget = FetchBudget::new(10);
        budget.consume(4);
        let limit = budget.limit(100, END).expect("six bytes are left");
        assert_eq!((limit.bytes_max, limit.first_batch_whole, limit.end), (6, false, END));
    }

    #[test]
    fn an_older_leader_epoch_is_fenced_and_a_newer_one_is_unknown() {
        assert_eq!(check_leader_epoch(LeaderEpoch::NONE, epoch(3)), Ok(()));
        assert_eq!(check_leader_epoch(epoch(3), epoch(3)), Ok(()));
        assert_eq!(check_leader_epoch(epoch(2), epoch(3)), Err(FetchError::FencedLeaderEpoch));
        assert_eq!(check_leader_epoch(epoch(4), epoch(3)), Err(FetchError::UnknownLeaderEpoch));
    }

    #[test]
    fn replica_fetches_are_rejected() {
        let check = |claimed| check_reader(Reader::Replica, epoch(claimed), epoch(3));
        assert_eq!(check(-1), Err(FetchError::UnknownReplica));
        assert_eq!(check(2), Err(FetchError::FencedLeaderEpoch));
        assert_eq!(check(3), Err(FetchError::UnknownLeaderEpoch));
    }

    #[test]
    fn a_consumer_beyond_the_end_of_its_epoch_gets_a_diverging_epoch() {
        let offsets = |raw, end| Some(EpochEnd { epoch: epoch(raw), end: Offset::new(end) });
        let check = |offset, last, known| {
            check_divergence(Offset::new(offset), epoch(last), Offset::new(5), known)
        };
        assert_eq!(check(10, -1, None), Ok(None), "no last fetched epoch");
        assert_eq!(check(10, 2, offsets(2, 10)), Ok(None));
        assert_eq!(check(11, 2, offsets(2, 10)), Ok(offsets(2, 10)), "beyond the end of the epoch");
        assert_eq!(check(8, 3, offsets(2, 10)), Ok(offsets(2, 10)), "an unknown epoch");
        assert_eq!(
            check(4, 3, offsets(2, 10)),
            Err(FetchError::OutOfRange),
            "below the log start offset"
        );
        assert_eq!(check(8, 3, None), Err(FetchError::OutOfRange), "no epoch known");
    }
}
