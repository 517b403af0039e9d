//! Looks up offsets and deletes records on the leaders.

use std::sync::Arc;
use std::time::Duration;

use highwater_log::Isolation;
use highwater_types::wire::wire_structs;
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::codes::Coded;
use super::fetch::isolation;
use super::route::{
    Located, Operation, Parts, Served, Unserved, from_ms, partition_of, route, to_ms,
};
use crate::session::{LeaderError, Session};
use crate::{
    Broker, DeleteRecords, DeleteRecordsError, FetchError, ListOffsetsPartition, ListedOffset,
    ListedOffsets, OffsetQuery, Step,
};

wire_structs! {
    struct FindOffsets {
        is_read_committed: bool,
    }

    struct OffsetSearch {
        kind: i8,
        /// A timestamp or a leader epoch, for the kinds that have one.
        argument: i64,
    }

    struct FoundOffset {
        error_code: i8,
        offset: Offset,
        timestamp: Timestamp,
        leader_epoch: LeaderEpoch,
    }

    struct DeleteBefore {
        timeout_ms: i32,
    }

    struct LogStart {
        error_code: i8,
        offset: Offset,
    }
}

impl Session {
    /// The caller's leader epochs are ignored.
    pub(crate) fn list_offsets_on_leaders(
        &self,
        lookups: &[ListOffsetsPartition],
        isolation: Isolation,
    ) -> Step<ListedOffsets> {
        let operation = FindOffsets { is_read_committed: isolation == Isolation::ReadCommitted };
        let parts =
            lookups.iter().map(|at| (partition_of(&at.partition), at.query.into())).collect();
        let broker = Arc::clone(self.broker());
        Step::later(async move {
            let outcomes = route(&broker, operation, parts).await;
            outcomes.into_iter().map(|outcome| outcome?.into_listed()).collect()
        })
    }

    pub(crate) fn delete_records_on_leaders(
        &self,
        deletions: &[DeleteRecords],
        timeout: Duration,
    ) -> Step<Vec<Result<Offset, LeaderError<DeleteRecordsError>>>> {
        let parts =
            deletions.iter().map(|deletion| (partition_of(&deletion.partition), deletion.before));
        let broker = Arc::clone(self.broker());
        let parts = parts.collect();
        let result = |outcome: Result<LogStart, Unserved>| match outcome {
            Ok(LogStart { error_code, offset }) => {
                DeleteRecordsError::check(error_code).map(|()| offset).map_err(LeaderError::Failed)
            }
            Err(Unserved::UnknownPartition) => {
                Err(LeaderError::Failed(DeleteRecordsError::UnknownPartition))
            }
            Err(Unserved::NoLeader) => Err(LeaderError::NotLeader),
            Err(Unserved::NoResponse(_)) => Err(LeaderError::Failed(DeleteRecordsError::TimedOut)),
        };
        Step::serial(async move {
            let operation = DeleteBefore { timeout_ms: to_ms(timeout) };
            Step::Now(route(&broker, operation, parts).await.into_iter().map(result).collect())
        })
    }
}

impl Operation for FindOffsets {
    const KEY: i16 = 303;

    type Part = OffsetSearch;
    type Outcome = FoundOffset;

    async fn serve(self, broker: Arc<Broker>, parts: Parts<Self>) -> Served<Self> {
        let lookup = |(located, search): &(Located, OffsetSearch)| ListOffsetsPartition {
            partition: located.lookup.clone(),
            current_leader_epoch: LeaderEpoch::NONE,
            query: search.query(),
        };
        let lookups = parts.iter().map(lookup).collect();
        let listed = broker.data_plane.list_offsets(lookups, isolation(self.is_read_committed));
        let results = listed.finish().await.into_iter().zip(&parts);
        let results = results.map(|(result, (at, _))| at.unless_moved(&broker, result));
        results.map(|result| result.map(FoundOffset::of)).collect()
    }
}

impl From<OffsetQuery> for OffsetSearch {
    fn from(query: OffsetQuery) -> Self {
        let (kind, argument) = match query {
            OffsetQuery::At(time) => (0, time.get()),
            OffsetQuery::EarliestLocal => (0, -4),
            OffsetQuery::EarliestPendingUpload => (0, -6),
            OffsetQuery::Earliest => (1, 0),
            OffsetQuery::Latest => (2, 0),
            OffsetQuery::MaxTimestamp => (3, 0),
            OffsetQuery::Tiered => (4, 0),
            OffsetQuery::EndOfEpoch(epoch) => (5, epoch.get().into()),
        };
        Self { kind, argument }
    }
}

impl OffsetSearch {
    fn query(&self) -> OffsetQuery {
        match self.kind {
            1 => OffsetQuery::Earliest,
            2 => OffsetQuery::Latest,
            3 => OffsetQuery::MaxTimestamp,
            4 => OffsetQuery::Tiered,
            5 => OffsetQuery::EndOfEpoch(LeaderEpoch::new(self.argument.try_into().unwrap_or(-1))),
            _ if self.argument == -4 => OffsetQuery::EarliestLocal,
            _ if self.argument == -6 => OffsetQuery::EarliestPendingUpload,
            _ => OffsetQuery::At(Timestamp::new(self.argument)),
        }
    }
}

impl FoundOffset {
    fn of(result: Result<ListedOffset, FetchError>) -> Self {
        let listed = result.unwrap_or(ListedOffset::NONE);
        Self {
            error_code: result.err().map_or(0, Coded::code),
            offset: listed.offset,
            timestamp: listed.timestamp,
            leader_epoch: listed.leader_epoch,
        }
    }

    fn into_listed(self) -> Result<ListedOffset, FetchError> {
        FetchError::check(self.error_code).map(|()| ListedOffset {
            offset: self.offset,
            timestamp: self.timestamp,
            leader_epoch: self.leader_epoch,
        })
    }
}

impl Operation for DeleteBefore {
    const KEY: i16 = 304;

    /// The first offset to keep.
    type Part = Offset;
    type Outcome = LogStart;

    fn wait(&self) -> Duration {
        from_ms(self.timeout_ms)
    }

    async fn serve(self, broker: Arc<Broker>, parts: Parts<Self>) -> Served<Self> {
        let deletion = |(located, before): &(Located, Offset)| DeleteRecords {
            partition: located.lookup.clone(),
            before: *before,
        };
        let deletions = parts.iter().map(deletion).collect();
        let deleted = broker.data_plane.delete_records(deletions, self.wait()).finish().await;
        let outcome = |result: Result<Offset, DeleteRecordsError>| LogStart {
            error_code: result.err().map_or(0, Coded::code),
            offset: result.unwrap_or(Offset::NONE),
        };
        let results = deleted.into_iter().zip(&parts);
        results.map(|(result, (at, _))| at.unless_moved(&broker, result).map(outcome)).collect()
    }
}
