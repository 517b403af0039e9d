//! Reads schedule partitions, within limits on time and memory.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_broker::{OffsetQuery, off_thread};
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_log::{
    Isolation, OwnedRecord, ScheduleHistory, ScheduleSelection, ScheduleState, ScheduleWindow,
    Scheduled, is_copied_when_fired,
};
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex};

use super::Schedule;
use crate::error::ApiError;
use crate::read::{OFFSET_OUT_OF_RANGE, Position, ReadOptions, find_offset, read, read_batches};
use crate::reserve;

/// The time that one request may spend on reading.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory for the states of records, and the fraction (1/n) of its pool that limits it.
const HISTORY_BYTES_MAX: usize = 16 << 20;
const POOL_SHARE: usize = 16;

/// The size of one read of several records.
const NEARBY_BYTES_MAX: usize = 64 << 10;

/// A schedule topic that the caller may read.
pub(super) struct Reader<'a> {
    session: &'a Session,
    stopping: &'a Shutdown,
    topic: Arc<str>,
    pub(super) partitions: usize,
    default_target: Option<String>,
    deadline: Duration,
    /// For one history at a time, and the entries that the caller keeps of earlier ones.
    pub(super) memory: BytePermit,
}

impl<'a> Reader<'a> {
    pub(super) async fn open(
        session: &'a Session,
        topic: &str,
        stopping: &'a Shutdown,
    ) -> Result<Self, ApiError> {
        let (partitions, default_target) = super::open(session, topic, Operation::Read)?;
        let pool_bytes = session.memory_pool(Pool::DecodedRequests).limit_bytes();
        let bytes = HISTORY_BYTES_MAX.min(pool_bytes / POOL_SHARE);
        let memory = reserve(session, Pool::DecodedRequests, bytes).await?;
        let deadline = session.clock().monotonic() + READ_TIMEOUT;
        Ok(Self {
            session,
            stopping,
            topic: topic.into(),
            partitions,
            default_target,
            deadline,
            memory,
        })
    }

    /// Returns the selected records of a partition in offset order. Lowers `window.until` if they
    /// do not all fit in memory.
    pub(super) async fn entries(
        &self,
        partition: PartitionIndex,
        selection: ScheduleSelection,
        window: &mut ScheduleWindow,
    ) -> Result<Vec<Scheduled>, ApiError> {
        let end = self.offset(partition, OffsetQuery::Latest).await?;
        self.entries_below(end, partition, selection, window).await
    }

    /// Returns the pending record with this id, if there is one, without reading the whole log.
    /// Returns `None` if the index is not available.
    pub(super) async fn pending_in_index(
        &self,
        partition: PartitionIndex,
        id: &str,
    ) -> Result<Option<Vec<Scheduled>>, ApiError> {
        let offset = match self.session.find_schedule_id(&self.topic, partition, id.into()).await {
            Some(Some(offset)) => offset,
            none => return Ok(none.map(|_| Vec::new())),
        };
        let window = &mut ScheduleWindow::default();
        let selection = ScheduleSelection::At(offset);
        let mut found = self.entries_below(offset.plus(1), partition, selection, window).await?;
        // The read may have ended before the commit marker.
        for entry in found.iter_mut().filter(|entry| entry.state == ScheduleState::Uncommitted) {
            entry.state = ScheduleState::Pending;
        }
        let is_pending = found.iter().any(|entry| entry.state == ScheduleState::Pending);
        Ok(is_pending.then_some(found))
    }

    async fn entries_below(
        &self,
        end: Offset,
        partition: PartitionIndex,
        selection: ScheduleSelection,
        window: &mut ScheduleWindow,
    ) -> Result<Vec<Scheduled>, ApiError> {
        window.bytes_max = Some(self.memory.bytes());
        let mut history = self.history(partition, selection, window).await?;
        while history.next_offset() < end {
            let (batches, _memory) = match self.fetch(partition, history.next_offset()).await {
                // Retention has overtaken the reader.
                Err(error) if error.error_code == OFFSET_OUT_OF_RANGE => {
                    history = self.history(partition, selection, window).await?;
                    continue;
                }
                fetched => fetched?,
            };
            if batches.is_empty() {
                break;
            }
            let read = off_thread(move || history.read(&batches).map(|()| history)).await;
            history = read.map_err(|error| self.unreadable(partition, &error))?;
        }
        window.until = history.window().until;
        Ok(off_thread(move || history.into_records()).await)
    }

    /// Adds the content of the record. Also returns its memory.
    pub(super) async fn schedule(
        &self,
        entry: Scheduled,
    ) -> Result<(Schedule, BytePermit), ApiError> {
        let (mut records, memory) = self.records(&entry, BTreeSet::new()).await?;
        Ok((self.with_record(entry, records.pop()), memory))
    }

    /// Reads the record of `entry`, and those at the later offsets `nearby` that the same read
    /// finds. Records that cannot be read are left out.
    pub(super) async fn records(
        &self,
        entry: &Scheduled,
        mut nearby: BTreeSet<Offset>,
    ) -> Result<(Vec<OwnedRecord>, BytePermit), ApiError> {
        nearby.insert(entry.offset);
        let options = ReadOptions {
            records_max: nearby.len(),
            bytes_max: if nearby.len() == 1 { 1 } else { NEARBY_BYTES_MAX },
            wait: self.time_left()?,
            isolation: Isolation::ReadUncommitted,
            filter: Some(Arc::new(move |record| Ok(nearby.contains(&record.offset)))),
        };
        let position = [self.position(entry.partition, entry.offset)];
        let mut read = read(self.session, &position, options, self.stopping).await?;
        match read.partitions.remove(0) {
            Ok(partition) => Ok((partition.records, read.memory)),
            Err(error) if error.is_retriable() => Err(error),
            Err(_) => Ok((Vec::new(), read.memory)),
        }
    }

    pub(super) fn with_record(
        &self,
        mut entry: Scheduled,
        mut record: Option<OwnedRecord>,
    ) -> Schedule {
        if let Some(record) = &mut record {
            record.headers.retain(|(name, _)| is_copied_when_fired(name.as_bytes()));
        }
        entry.target = entry.target.or_else(|| self.default_target.clone());
        Schedule { entry, record }
    }

    /// An empty history at the first offset that `selection` needs.
    async fn history(
        &self,
        partition: PartitionIndex,
        selection: ScheduleSelection,
        window: &ScheduleWindow,
    ) -> Result<ScheduleHistory, ApiError> {
        let mut start = self.offset(partition, OffsetQuery::Earliest).await?;
        if selection == ScheduleSelection::Pending {
            let pending = self.session.pending_schedules(&[(&self.topic, partition)]);
            let pending = pending.await.pop().flatten();
            start = pending.map_or(start, |pending| start.max(pending.first_offset));
        }
        Ok(ScheduleHistory::new(partition, start, selection).within(window.clone()))
    }

    async fn fetch(
        &self,
        partition: PartitionIndex,
        offset: Offset,
    ) -> Result<(Vec<u8>, BytePermit), ApiError> {
        let position = self.position(partition, offset);
        let wait = self.time_left()?;
        read_batches(self.session, &position, wait, self.stopping).await
    }

    async fn offset(
        &self,
        partition: PartitionIndex,
        query: OffsetQuery,
    ) -> Result<Offset, ApiError> {
        find_offset(self.session, &self.topic, partition, query, Isolation::ReadUncommitted).await
    }

    fn position(&self, partition: PartitionIndex, offset: Offset) -> Position {
        Position::new(Arc::clone(&self.topic), partition, offset)
    }

    fn time_left(&self) -> Result<Duration, ApiError> {
        if self.stopping.is_requested() {
            return Err(ApiError::new(503, "the broker is stopping"));
        }
        self.deadline.checked_sub(self.session.clock().monotonic()).ok_or_else(|| {
            let cause = format!("{} cannot be read within {READ_TIMEOUT:?}", self.topic);
            ApiError::new(504, format!("{cause}; use `highwater schedule`, which has no limit"))
        })
    }

    fn unreadable(&self, partition: PartitionIndex, error: &io::Error) -> ApiError {
        let place = format!("partition {partition} of {}", self.topic);
        match error.kind() {
            io::ErrorKind::OutOfMemory => {
                ApiError::new(413, format!("{place} has a transaction that is too large to follow"))
            }
            _ => ApiError::new(422, format!("cannot read {place}: {error}")),
        }
    }
}
