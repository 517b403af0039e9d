//! Log offsets: looking them up, and advancing the log start offset. Committed consumer offsets
//! belong to groups.

use std::time::Duration;

use super::{LeaderError, Session, TopicRef, map_step};
use crate::broker::{
    DeleteRecords, DeleteRecordsError, ListOffsetsPartition, ListedOffsets, OffsetQuery, Step,
};
use crate::log::Isolation;
use crate::types::{LeaderEpoch, Offset, PartitionIndex};

/// An offset query whose partition has been resolved by [`Session::offset_lookup`].
#[derive(Debug)]
pub(crate) struct OffsetLookup(ListOffsetsPartition);

/// A request to delete the records of one partition below an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordDeletion<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: PartitionIndex,
    pub(crate) before: Offset,
}

/// The new log start offset of a partition.
type DeletionResult = Result<Offset, LeaderError<DeleteRecordsError>>;

impl Session {
    /// Finds a partition in order to describe its offsets. [`Self::list_offsets`] runs the query,
    /// which lets a front end defer it until its earlier responses have been sent.
    pub(crate) fn offset_lookup(
        &self,
        topic: &str,
        partition: PartitionIndex,
        current_leader_epoch: LeaderEpoch,
        query: OffsetQuery,
    ) -> OffsetLookup {
        let partition = self.find(TopicRef::Name(topic), partition);
        OffsetLookup(ListOffsetsPartition { partition, current_leader_epoch, query })
    }

    /// Runs offset queries. The results are in the order of `lookups`.
    pub(crate) fn list_offsets(
        &self,
        lookups: Vec<OffsetLookup>,
        isolation: Isolation,
    ) -> Step<ListedOffsets> {
        self.broker().list_offsets(lookups.into_iter().map(|lookup| lookup.0).collect(), isolation)
    }

    /// Deletes records. The results are in the order of `deletions`.
    pub(crate) fn delete_records<'t>(
        &self,
        deletions: impl Iterator<Item = RecordDeletion<'t>>,
        timeout: Duration,
    ) -> Step<Vec<DeletionResult>> {
        let deletions: Vec<_> = deletions.map(|deletion| self.find_for_delete(deletion)).collect();
        let leaderless: Vec<bool> = deletions.iter().map(|d| d.partition.lacks_leader()).collect();
        let with_leadership = |(result, is_leaderless): (Result<_, _>, bool)| {
            if is_leaderless {
                Err(LeaderError::NotLeader)
            } else {
                result.map_err(LeaderError::Failed)
            }
        };
        map_step(self.broker().delete_records(deletions, timeout), move |results| {
            results.into_iter().zip(leaderless).map(with_leadership).collect()
        })
    }

    fn find_for_delete(&self, deletion: RecordDeletion<'_>) -> DeleteRecords {
        let RecordDeletion { topic, partition, before } = deletion;
        DeleteRecords { partition: self.find(TopicRef::Name(topic), partition), before }
    }
}
