//! The methods of [`Broker`] that forward to the data plane.

use std::sync::Arc;
use std::time::Duration;

use crate::broker::fetch_sessions::{SessionError, SessionFetch};
use crate::broker::{
    Broker, DeleteRecords, DeletedRecords, Fetch, FetchedPartitions, ListedOffsets, OffsetQuestion,
    Produce, Produced, SessionFetched, Step,
};
use crate::log::Isolation;

impl Broker {
    /// Starts to drop the caches if the budget is short and they hold any of it.
    pub(crate) fn evict_caches_if_short(self: &Arc<Self>) {
        self.data_plane.evict_caches_if_short()
    }

    /// Raises log starts.
    pub fn delete_records(
        self: &Arc<Self>,
        asked: Vec<DeleteRecords>,
        timeout: Duration,
    ) -> Step<DeletedRecords> {
        self.data_plane.delete_records(asked, timeout)
    }

    /// Reads the partitions of `session` within the limits of `request`, whose own are ignored.
    pub(crate) fn fetch_in_session(
        self: &Arc<Self>,
        session: SessionFetch,
        request: Fetch,
    ) -> Step<Result<SessionFetched, SessionError>> {
        self.data_plane.fetch_in_session(session, request)
    }

    /// Reads; waits for more if there is too little. Dropping the future ends the wait.
    pub fn fetch(self: &Arc<Self>, request: Fetch) -> Step<FetchedPartitions> {
        self.data_plane.fetch(request)
    }

    /// Answers questions about offsets.
    pub fn list_offsets(
        self: &Arc<Self>,
        questions: Vec<OffsetQuestion>,
        isolation: Isolation,
    ) -> Step<ListedOffsets> {
        self.data_plane.list_offsets(questions, isolation)
    }

    /// Appends batches to their partitions.
    pub fn produce(self: &Arc<Self>, request: Produce) -> Step<Produced> {
        self.data_plane.produce(request)
    }
}
