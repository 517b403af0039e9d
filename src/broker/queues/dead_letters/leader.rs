//! What the leader of a dead-letter partition does: it appends for another broker, and finds the
//! dead letters that an interrupted attempt has written.
//!
//! The search starts at the time at which the group gave up. That bounds its cost, and leaves out
//! the dead letters that the same records got before a reset of the group.

use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use highwater_broker_partitions::partition::PartitionAppendError;
use highwater_broker_peers::router::{PartitionRef, is_plain_batch};
use highwater_broker_peers::{PeerError, peer_requests};
use highwater_env::{Pool, Step, off_thread};
use highwater_log::{LogView, StoredRecord, TimeQuery};
use highwater_observe::warn;
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, Offset, Timestamp};

use super::{
    Appended, DeadLetter, DeadLetters, Route, WriteError, append, find_route, open_target,
};

wire_structs! {
    struct AppendDeadLetters {
        target: PartitionRef,
        batch: Bytes,
    }

    struct AppendedDeadLetters {
        error: Option<String>,
        /// The number of dead letters. They are durable.
        letters: i64,
    }

    struct FindWrittenDeadLetters {
        target: PartitionRef,
        since: Timestamp,
        group: String,
        source: PartitionRef,
        /// The range of source offsets.
        first: Offset,
        end: Offset,
    }

    struct WrittenDeadLetters {
        error: Option<String>,
        /// In the source. Their dead letters are durable.
        offsets: Vec<Offset>,
    }
}

peer_requests! {
    210 AppendDeadLetters -> AppendedDeadLetters;
    211 FindWrittenDeadLetters -> WrittenDeadLetters;
}

/// The append is serial, so that the batches of one broker keep their order.
pub(super) fn append_dead_letters(
    writer: &Arc<DeadLetters>,
    _: BrokerId,
    request: AppendDeadLetters,
) -> Step<AppendedDeadLetters> {
    let writer = Arc::clone(writer);
    let backpressure = writer.persistence.backpressure();
    Step::serial(async move {
        let appended = append_when_current(writer, request).await;
        Step::later(async move {
            // The sender limits its requests in flight, so a late response slows it down.
            if let Some(backpressure) = backpressure {
                backpressure.await;
            }
            match async { appended?.until_durable().await }.await {
                Ok(letters) => AppendedDeadLetters { error: None, letters: letters.cast_signed() },
                Err(error) => AppendedDeadLetters { error: Some(error.to_string()), letters: 0 },
            }
        })
    })
}

/// The sender may just have restricted the readers of the topic, which this broker must know first.
async fn append_when_current(
    writer: Arc<DeadLetters>,
    AppendDeadLetters { target, batch }: AppendDeadLetters,
) -> Result<Appended, WriteError> {
    if let Some(caught_up) = writer.persistence.confirm_leadership() {
        caught_up.await.map_err(|_| PartitionAppendError::Retired)?;
    }
    off_thread(move || {
        if !is_plain_batch(&batch) {
            return Err(WriteError::Malformed);
        }
        append(open_target(&writer, target)?, batch.into(), writer.env.clock.wall())
    })
    .await
}

/// Returns the remaining records of `letter` that have a durable dead letter.
pub(super) async fn find_written(
    writer: &Arc<DeadLetters>,
    letter: &DeadLetter,
) -> Result<BTreeSet<Offset>, WriteError> {
    let Some(since) = letter.ranges.iter().filter_map(|range| range.given_up_at).min() else {
        return Ok(BTreeSet::new());
    };
    let writer = Arc::clone(writer);
    let route = off_thread({
        let writer = Arc::clone(&writer);
        let key = letter.key.clone();
        move || find_route(&writer, &key)
    });
    let Some(Route { target, .. }) = route.await? else { return Ok(BTreeSet::new()) };
    let request = FindWrittenDeadLetters {
        target: target.partition,
        since,
        group: letter.key.group.to_string(),
        source: PartitionRef { topic_id: letter.key.topic_id, index: letter.key.partition },
        first: letter.remaining.start,
        end: letter.remaining.end,
    };
    let Some(leader) = target.remote_leader else { return search_durably(writer, request).await };
    match writer.router.call(leader, request).await {
        Ok(WrittenDeadLetters { error: None, offsets }) => Ok(BTreeSet::from_iter(offsets)),
        Ok(WrittenDeadLetters { error: Some(error), .. }) => Err(WriteError::Search(error)),
        // That broker has not been upgraded yet. A duplicate is better than a stalled queue.
        Err(PeerError::Unsupported) => Ok(BTreeSet::new()),
        Err(error) => Err(WriteError::Search(error.to_string())),
    }
}

/// Runs after the appends that the same broker has sent earlier, because those are serial.
pub(super) fn find_written_dead_letters(
    writer: &Arc<DeadLetters>,
    _: BrokerId,
    request: FindWrittenDeadLetters,
) -> Step<WrittenDeadLetters> {
    let writer = Arc::clone(writer);
    Step::later(async move {
        match search_durably(writer, request).await {
            Ok(offsets) => WrittenDeadLetters { error: None, offsets: Vec::from_iter(offsets) },
            Err(error) => {
                WrittenDeadLetters { error: Some(error.to_string()), offsets: Vec::new() }
            }
        }
    })
}

async fn search_durably(
    writer: Arc<DeadLetters>,
    request: FindWrittenDeadLetters,
) -> Result<BTreeSet<Offset>, WriteError> {
    let (partition, end, found) = off_thread(move || {
        let partition = open_target(&writer, request.target)?;
        let view = partition.offsets().view;
        let mut found = BTreeSet::new();
        let searched = request.search(&writer, &view, &mut found);
        partition.count_read_descriptors();
        match searched {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                warn!(partition = %partition.name(), %error, "cannot search a damaged dead-letter topic; some dead letters may be written twice");
            }
            Err(error) => return Err(WriteError::Search(error.to_string())),
            Ok(()) => {}
        }
        Ok((partition, view.log_end, found))
    })
    .await?;
    if !partition.sync_to(end).await {
        return Err(PartitionAppendError::Offline.into());
    }
    Ok(found)
}

impl FindWrittenDeadLetters {
    /// Blocks.
    fn search(
        &self,
        writer: &DeadLetters,
        view: &LogView,
        found: &mut BTreeSet<Offset>,
    ) -> io::Result<()> {
        let Some(start) = view.offset_at(TimeQuery::At(self.since), view.log_end)? else {
            return Ok(());
        };
        let pool = writer.budget.pool(Pool::Decompression);
        view.read_records(start.offset..view.log_end, &pool, &mut |record| {
            found.extend(self.source_offset(&record));
            ControlFlow::Continue(())
        })
    }

    /// Returns `None` unless `record` is one of the wanted dead letters.
    fn source_offset(&self, record: &StoredRecord<'_>) -> Option<Offset> {
        let offset = Offset::new(header(record, "__dlq.errors.offset")?.parse().ok()?);
        let is_wanted = (self.first..self.end).contains(&offset)
            && header(record, "__dlq.errors.group")? == self.group
            && header(record, "__dlq.errors.partition")?.parse() == Ok(self.source.index.get())
            && header(record, "__dlq.errors.topic.id")? == self.source.topic_id.to_string();
        is_wanted.then_some(offset)
    }
}

fn header<'a>(record: &'a StoredRecord<'_>, name: &str) -> Option<&'a str> {
    let (_, value) = record.headers().find(|(key, _)| *key == name.as_bytes())?;
    str::from_utf8(value?).ok()
}
