//! Log offsets: looking them up, and advancing the log start offset. Committed consumer offsets
//! belong to groups.

use std::time::Duration;

use highwater_log::Isolation;
use highwater_security::acl::{Operation, Resource};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicName};

use crate::session::{Denied, LeaderError, Session, TopicRef};
use crate::{
    DeleteRecords, DeleteRecordsError, ListOffsetsPartition, ListedOffsets, Lookup, OffsetQuery,
    Step,
};

/// An offset query whose partition has been resolved by `DescribableTopic::offset_lookup`.
#[derive(Debug)]
pub struct OffsetLookup(ListOffsetsPartition);

/// A request to delete the records of one partition below an offset.
#[derive(Clone, Copy, Debug)]
pub struct RecordDeletion<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub before: Offset,
}

/// The new log start offset of a partition.
type DeletionResult = Result<Offset, LeaderError<DeleteRecordsError>>;

/// A topic whose offsets the caller may look up. It need not exist.
#[derive(Clone, Copy, Debug)]
pub struct DescribableTopic<'a> {
    session: &'a Session,
    name: &'a str,
}

impl DescribableTopic<'_> {
    /// Finds a partition in order to describe its offsets. [`Session::list_offsets`] runs the
    /// query, which lets a front end defer it until its earlier responses have been sent.
    pub fn offset_lookup(
        self,
        partition: PartitionIndex,
        current_leader_epoch: LeaderEpoch,
        query: OffsetQuery,
    ) -> OffsetLookup {
        let partition = self.session.find(TopicRef::Name(self.name), partition);
        OffsetLookup(ListOffsetsPartition { partition, current_leader_epoch, query })
    }
}

impl Session {
    pub fn topic_for_offsets<'a>(&'a self, name: &'a str) -> Result<DescribableTopic<'a>, Denied> {
        self.authorize(Operation::Describe, Resource::topic(name))?;
        Ok(DescribableTopic { session: self, name })
    }

    /// Like [`Self::topic_for_offsets`], but a replica needs no right on the topic.
    pub fn topic_for_epochs<'a>(&'a self, name: &'a str) -> Result<DescribableTopic<'a>, Denied> {
        if self.allows(Operation::ClusterAction, Resource::CLUSTER) {
            return Ok(DescribableTopic { session: self, name });
        }
        self.topic_for_offsets(name)
    }

    /// Runs offset queries. The results are in the order of `lookups`.
    pub fn list_offsets(
        &self,
        lookups: Vec<OffsetLookup>,
        isolation: Isolation,
    ) -> Step<ListedOffsets> {
        let lookups: Vec<_> = lookups.into_iter().map(|lookup| lookup.0).collect();
        if self.routes_to_leaders() {
            return self.list_offsets_on_leaders(&lookups, isolation);
        }
        self.broker().data_plane.list_offsets(lookups, isolation)
    }

    /// Deletes records. The results are in the order of `deletions`.
    pub fn delete_records<'t>(
        &self,
        deletions: impl Iterator<Item = RecordDeletion<'t>>,
        timeout: Duration,
    ) -> Step<Vec<DeletionResult>> {
        let mut requested = Vec::new();
        let mut found = Vec::new();
        let mut refusals = Vec::new();
        for deletion in deletions {
            let (target, refusal) = self.find_for_delete(&deletion);
            let topic = if refusal.is_none() { TopicName::new(deletion.topic).ok() } else { None };
            requested.push((topic, deletion.partition));
            found.push(target);
            refusals.push(refusal);
        }
        let session = self.clone();
        let deleted = if self.routes_to_leaders() {
            self.delete_records_on_leaders(&found, timeout)
        } else {
            self.broker().data_plane.delete_records(found, timeout).map(|results| {
                results.into_iter().map(|result| result.map_err(LeaderError::Failed)).collect()
            })
        };
        deleted.map(move |results: Vec<DeletionResult>| {
            let results = results.into_iter().zip(refusals);
            let results: Vec<_> =
                results.map(|(result, refusal)| refusal.map_or(result, Err)).collect();
            for (result, (topic, partition)) in results.iter().zip(requested) {
                if let (Ok(log_start), Some(topic)) = (result, topic) {
                    let name = format_args!("{topic}-{partition}");
                    let details = format_args!("before offset {log_start}");
                    session.audit_with("deleted records", name, details);
                }
            }
            results
        })
    }

    /// Also returns the error that replaces the broker's result, if any.
    fn find_for_delete(
        &self,
        deletion: &RecordDeletion<'_>,
    ) -> (DeleteRecords, Option<LeaderError<DeleteRecordsError>>) {
        let RecordDeletion { topic, partition, before } = *deletion;
        if let Err(denied) = self.authorize(Operation::Delete, Resource::topic(topic)) {
            let nothing = DeleteRecords { partition: Lookup::Unknown, before };
            return (nothing, Some(LeaderError::Denied(denied)));
        }
        let partition = self.find(TopicRef::Name(topic), partition);
        let is_refused = partition.lacks_leader() && !self.routes_to_leaders();
        let refusal = is_refused.then_some(LeaderError::NotLeader);
        (DeleteRecords { partition, before }, refusal)
    }
}
