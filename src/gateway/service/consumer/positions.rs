//! The partitions of a consumer, and how far each has been delivered, acknowledged and committed.
//! It does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_types::{Offset, TopicId};

use super::{Commit, ILLEGAL_STATE, Partition, Subscription};
use crate::error::ApiError;
use crate::read::NextOffset;

/// How long a revoked partition is kept for a client that has not finished its records. The next
/// owner then reads them again.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Positions {
    pub(super) mode: Mode,
    /// Why the latest heartbeat failed.
    pub(super) failure: Option<ApiError>,
    /// The partition that the latest poll served first. The next poll starts behind it.
    pub(super) served_first: Option<Partition>,
    cursors: BTreeMap<Partition, Cursor>,
    last_version: Version,
}

/// Where the partitions come from.
#[derive(Clone, Debug, Default)]
pub(super) enum Mode {
    #[default]
    Unsubscribed,
    Subscribed(Arc<Subscription>),
    Manual,
}

/// Changes with every assignment of a partition and every seek, which make reads in progress stale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Version(u64);

#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) topic_id: TopicId,
    pub(super) version: Version,
    /// The next offset to deliver. The first poll looks it up.
    pub(super) position: Option<NextOffset>,
    /// The end offset at the time of the assignment, if the consumer resets to the latest offset.
    pub(super) initial_end: Option<Offset>,
    /// The offset after the last record that the client may still be processing.
    pub(super) processing_until: Option<Offset>,
    /// The position at the latest acknowledgement.
    acknowledged: Option<NextOffset>,
    /// Whether auto commit has yet to save `acknowledged`.
    is_commit_due: bool,
    /// On the monotonic clock.
    revoked_at: Option<Duration>,
}

/// A partition of a new assignment.
#[derive(Debug)]
pub(super) struct Assigned {
    pub(super) topic_id: TopicId,
    pub(super) initial_end: Option<Offset>,
}

impl Positions {
    pub(super) fn subscription(&self) -> Option<&Arc<Subscription>> {
        match &self.mode {
            Mode::Subscribed(subscription) => Some(subscription),
            Mode::Unsubscribed | Mode::Manual => None,
        }
    }

    /// The partitions to read.
    pub(super) fn active(&self) -> impl Iterator<Item = (&Partition, &Cursor)> {
        self.cursors.iter().filter(|(_, cursor)| cursor.revoked_at.is_none())
    }

    /// The partitions that are no longer read, but have not been handed over.
    pub(super) fn revoked(&self) -> impl Iterator<Item = (&Partition, &Cursor)> {
        self.cursors.iter().filter(|(_, cursor)| cursor.revoked_at.is_some())
    }

    pub(super) fn has(&self, partition: &Partition, topic_id: TopicId) -> bool {
        self.cursors.get(partition).is_some_and(|cursor| cursor.topic_id == topic_id)
    }

    /// The cursor on which a read was based, unless it has been replaced or moved by a seek.
    pub(super) fn unchanged(
        &mut self,
        partition: &Partition,
        version: Version,
    ) -> Option<&mut Cursor> {
        self.cursors.get_mut(partition).filter(|cursor| cursor.version == version)
    }

    /// Adds the new partitions and revokes the missing ones.
    pub(super) fn assign(&mut self, assignment: BTreeMap<Partition, Assigned>, now: Duration) {
        for (partition, cursor) in &mut self.cursors {
            let is_revoked = !assignment.contains_key(partition);
            cursor.revoked_at = is_revoked.then(|| cursor.revoked_at.unwrap_or(now));
        }
        for (partition, assigned) in assignment {
            if !self.has(&partition, assigned.topic_id) {
                self.add(partition, &assigned);
            }
        }
    }

    /// Adds a partition, or replaces that of a deleted topic with the same name.
    pub(super) fn add(&mut self, partition: Partition, assigned: &Assigned) {
        let cursor = Cursor {
            topic_id: assigned.topic_id,
            version: self.next_version(),
            position: None,
            initial_end: assigned.initial_end,
            processing_until: None,
            acknowledged: None,
            is_commit_due: false,
            revoked_at: None,
        };
        self.cursors.insert(partition, cursor);
    }

    /// Forgets the revoked partitions that are ready for their next owner.
    pub(super) fn release_finished(&mut self, now: Duration) {
        self.cursors.retain(|_, cursor| {
            let is_busy = cursor.processing_until.is_some() || cursor.is_commit_due;
            cursor.revoked_at.is_none_or(|since| is_busy && now < since + REVOCATION_TIMEOUT)
        });
    }

    pub(super) fn release_revoked(&mut self) {
        self.cursors.retain(|_, cursor| cursor.revoked_at.is_none());
    }

    pub(super) fn release_all(&mut self) {
        self.cursors.clear();
    }

    pub(super) fn check_assigned<'a>(
        &self,
        mut partitions: impl Iterator<Item = &'a Partition>,
    ) -> Result<(), ApiError> {
        let is_active = |partition| self.cursors.get(partition).is_some_and(Cursor::is_active);
        partitions.find(|partition| !is_active(*partition)).map_or(Ok(()), |partition| {
            let message = format!("{partition} is not assigned to this consumer");
            Err(ApiError::new(ILLEGAL_STATE, message))
        })
    }

    pub(super) fn seek(&mut self, offsets: &[(Partition, NextOffset)]) -> Result<(), ApiError> {
        self.check_assigned(offsets.iter().map(|(partition, _)| partition))?;
        let version = self.next_version();
        for (partition, offset) in offsets {
            if let Some(cursor) = self.cursors.get_mut(partition) {
                cursor.position = Some(*offset);
                cursor.version = version;
            }
        }
        Ok(())
    }

    pub(super) fn acknowledge(&mut self) {
        for cursor in self.cursors.values_mut() {
            cursor.is_commit_due |= offset_of(cursor.acknowledged) != offset_of(cursor.position);
            cursor.acknowledged = cursor.position;
            cursor.processing_until = None;
        }
    }

    /// The positions of those partitions that have one.
    pub(super) fn delivered(&self) -> Vec<(Commit, TopicId)> {
        self.commits(|cursor| cursor.position)
    }

    /// The acknowledged positions that have not been committed.
    pub(super) fn due(&self) -> Vec<(Commit, TopicId)> {
        self.commits(|cursor| if cursor.is_commit_due { cursor.acknowledged } else { None })
    }

    /// Takes note that auto commit is done with an entry of [`Self::due`].
    pub(super) fn settle(&mut self, commit: &Commit) {
        if let Some(cursor) = self.cursors.get_mut(&commit.partition) {
            cursor.is_commit_due &= offset_of(cursor.acknowledged) != Some(commit.next.offset);
        }
    }

    /// Takes note of a commit by the client, which auto commit must not replace by an earlier
    /// acknowledgement.
    pub(super) fn committed(&mut self, commit: &Commit) {
        if let Some(cursor) = self.cursors.get_mut(&commit.partition) {
            cursor.processing_until.take_if(|until| *until <= commit.next.offset);
            cursor.is_commit_due = false;
            if offset_of(cursor.position) == Some(commit.next.offset) {
                cursor.acknowledged = cursor.position;
            }
        }
    }

    fn commits(&self, next: impl Fn(&Cursor) -> Option<NextOffset>) -> Vec<(Commit, TopicId)> {
        let commits = self.cursors.iter().filter_map(|(partition, cursor)| {
            let next = next(cursor)?;
            let commit = Commit { partition: partition.clone(), next, metadata: String::new() };
            Some((commit, cursor.topic_id))
        });
        commits.collect()
    }

    fn next_version(&mut self) -> Version {
        self.last_version.0 += 1;
        self.last_version
    }
}

impl Cursor {
    pub(super) fn is_active(&self) -> bool {
        self.revoked_at.is_none()
    }

    /// Moves the position without a delivery, and returns true if it goes back. What was
    /// acknowledged is then no longer in the log.
    pub(super) fn move_to(&mut self, next: NextOffset) -> bool {
        let goes_back = self.position.replace(next).is_some_and(|old| next.offset < old.offset);
        if goes_back {
            self.acknowledged = None;
            self.is_commit_due = false;
        }
        goes_back
    }

    /// Starts at an offset of the group, which need not be committed again.
    pub(super) fn resume_at(&mut self, committed: NextOffset) {
        self.position = Some(committed);
        self.acknowledged = Some(committed);
    }
}

/// A new epoch alone is no reason for a commit.
fn offset_of(next: Option<NextOffset>) -> Option<Offset> {
    next.map(|next| next.offset)
}

#[cfg(test)]
mod tests {
    use highwater_types::PartitionIndex;

    use super::*;

    /// A partition whose records 5 to 7 have been delivered, and which is revoked at time zero.
    fn revoked_while_processing() -> (Positions, Partition) {
        let partition = Partition { topic: "t".into(), index: PartitionIndex::new(0) };
        let mut positions = Positions::default();
        positions.add(partition.clone(), &Assigned { topic_id: TopicId::ZERO, initial_end: None });
        let cursor = positions.cursors.get_mut(&partition).expect("it was added");
        cursor.resume_at(Offset::new(5).into());
        cursor.position = Some(Offset::new(8).into());
        cursor.processing_until = Some(Offset::new(8));
        positions.assign(BTreeMap::new(), Duration::ZERO);
        (positions, partition)
    }

    fn is_kept(positions: &mut Positions, now: Duration) -> bool {
        positions.release_finished(now);
        positions.revoked().count() == 1
    }

    #[test]
    fn a_revoked_partition_is_kept_until_its_records_are_committed() {
        let (mut positions, partition) = revoked_while_processing();
        assert_eq!(positions.active().count(), 0);
        for (offset, kept) in [(7, true), (8, false)] {
            positions.committed(&Commit {
                partition: partition.clone(),
                next: Offset::new(offset).into(),
                metadata: String::new(),
            });
            assert_eq!(is_kept(&mut positions, Duration::ZERO), kept);
        }
    }

    #[test]
    fn an_acknowledged_partition_is_kept_until_auto_commit_has_saved_it() {
        let (mut positions, _) = revoked_while_processing();
        assert!(positions.due().is_empty());
        positions.acknowledge();
        assert!(is_kept(&mut positions, Duration::ZERO));
        let (due, _) = positions.due().remove(0);
        assert_eq!(due.next.offset, Offset::new(8));
        positions.settle(&due);
        assert!(!is_kept(&mut positions, Duration::ZERO));
    }

    #[test]
    fn a_silent_client_loses_a_revoked_partition_after_the_timeout() {
        let (mut positions, _) = revoked_while_processing();
        positions.assign(BTreeMap::new(), REVOCATION_TIMEOUT / 2);
        assert!(is_kept(&mut positions, REVOCATION_TIMEOUT / 2));
        assert!(!is_kept(&mut positions, REVOCATION_TIMEOUT));
    }
}
