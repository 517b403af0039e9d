//! Produces the records of dead letters again. The position is committed after each chunk has been
//! acknowledged, so an interrupted request repeats at most one chunk.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_broker::Acks;
use highwater_broker::redrive::{Chunk, Chunks, Content, Filter, Letter, Positions};
use highwater_broker::session::{Session, TopicRef};
use highwater_broker::topics::Mode;
use highwater_env::{Pool, Shutdown};
use highwater_log::OwnedRecord;
use highwater_security::acl::{Operation, Resource};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};
use parking_lot::Mutex;

use super::remaining::Remaining;
use super::scan::{Scan, examine};
use super::{DeadLetterTopic, check_filter, progress};
use crate::error::ApiError;
use crate::produce::{NewRecord, produce};
use crate::reserve;

const ALREADY_RUNNING: u32 = 40911;
const RECORD_UNAVAILABLE: u32 = 40912;

/// A larger limit is lowered to this.
const LIMIT_MAX: u64 = 100_000;

#[derive(Clone, Debug)]
pub struct RedriveOptions {
    pub filter: Filter,
    /// By default each record goes to the partition that it came from.
    pub to: Option<String>,
    /// Passes over pointers whose record is gone, instead of stopping.
    pub skip_lost: bool,
    pub mode: Mode,
    /// The most records that this request produces.
    pub limit: u64,
    /// From the previous request of the same run.
    pub cursor: Option<String>,
}

#[derive(Debug, Default)]
pub struct Redriven {
    /// The number of records by target topic.
    pub by_topic: BTreeMap<String, u64>,
    pub lost: u64,
    /// `None` if the run is complete.
    pub cursor: Option<String>,
    /// What has stopped the request after it had redriven some records.
    pub error: Option<ApiError>,
}

/// The groups with a redrive in progress. Two at the same time could each redrive a record.
/// In a cluster, a redrive runs on the coordinator of its group, and ends when that changes.
#[derive(Debug, Default)]
pub struct Redrives(Mutex<HashSet<String>>);

struct Running<'a>(&'a Redrives, &'a str);

struct Redrive<'a> {
    scan: Scan<'a>,
    options: RedriveOptions,
    rules: Arc<(Filter, Positions)>,
    /// That of the group's coordinator, before the positions were loaded.
    epoch: LeaderEpoch,
    /// Starts at the committed positions.
    remaining: Remaining,
    chunks: Chunks,
    /// The records that were produced, or are in the chunk.
    count: u64,
    result: Redriven,
}

impl Redrives {
    /// A run ends at the dead letters that existed at its first request, because a redriven record
    /// can fail again meanwhile.
    pub async fn redrive(
        &self,
        session: &Session,
        of: &DeadLetterTopic,
        mut options: RedriveOptions,
        stopping: &Shutdown,
    ) -> Result<Redriven, ApiError> {
        check_filter(&options.filter)?;
        options.limit = options.limit.clamp(1, LIMIT_MAX);
        let progress_group = Positions::group_id(&of.group, &options.filter);
        session.authorize(Operation::Read, Resource::group(&progress_group))?;
        options.to.as_ref().map(|to| partition_count(session, to)).transpose()?;
        let _running = (options.mode == Mode::Apply).then(|| self.start(&of.group)).transpose()?;
        let epoch = session.coordinator_epoch(&of.group).ok_or_else(ApiError::group_moved)?;
        let positions = progress::load(session, of).await?;
        let scan = Scan::new(session, of, stopping);
        let remaining = options.select(scan.offsets().await?, &positions)?;
        let rules = Arc::new((options.filter.clone(), positions));
        let mut run = Redrive {
            scan,
            chunks: Chunks::new(options.to.clone(), None),
            options,
            rules,
            epoch,
            remaining,
            count: 0,
            result: Redriven::default(),
        };
        match run.run().await {
            Err(error) if run.result.by_topic.is_empty() && run.result.lost == 0 => Err(error),
            ran => {
                Ok(Redriven { cursor: run.remaining.to_cursor(), error: ran.err(), ..run.result })
            }
        }
    }

    fn start<'a>(&'a self, group: &'a str) -> Result<Running<'a>, ApiError> {
        if !self.0.lock().insert(group.to_owned()) {
            return Err(ApiError::new(ALREADY_RUNNING, "a redrive of this group is in progress"));
        }
        Ok(Running(self, group))
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(self.1);
    }
}

impl RedriveOptions {
    /// The part of `offsets` that the run has yet to read.
    fn select(&self, mut offsets: Remaining, positions: &Positions) -> Result<Remaining, ApiError> {
        for (partition, range) in &mut offsets.0 {
            range.start = range.start.max(positions.resume_at(&self.filter, *partition));
        }
        if let Some((partition, offset)) = self.filter.at {
            let single = Remaining([(partition, offset..offset.plus(1))].into());
            offsets.end_with(&single);
            offsets.start_with(&single);
        }
        if let Some(cursor) = self.cursor.as_deref().map(Remaining::parse).transpose()? {
            offsets.end_with(&cursor);
            // A real run starts at its committed position, so no cursor makes it skip records.
            if self.mode != Mode::Apply {
                offsets.start_with(&cursor);
            }
        }
        Ok(offsets)
    }
}

impl Redrive<'_> {
    async fn run(&mut self) -> Result<(), ApiError> {
        if let Some((partition, range)) = self.remaining.first() {
            // Fails before anything is produced if the position cannot be saved.
            self.commit(partition, range.start).await?;
        }
        while let Some((partition, range)) = self.remaining.first() {
            self.read(partition, range).await?;
            if self.is_done() {
                break;
            }
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.count >= self.options.limit || self.scan.is_out_of_time()
    }

    /// Redrives a prefix of `range`, and removes it from the remaining offsets.
    async fn read(
        &mut self,
        partition: PartitionIndex,
        range: Range<Offset>,
    ) -> Result<(), ApiError> {
        let read = self.scan.records(partition, range).await?;
        for record in read.records {
            let offset = record.offset;
            let letter = match self.select(partition, record).await {
                Ok(letter) => letter,
                Err(error) => return self.send_up_to(partition, offset).await.and(Err(error)),
            };
            if let Some(letter) = letter {
                self.count += 1;
                for chunk in self.chunks.add(letter) {
                    self.send(partition, chunk).await?;
                }
            }
            if self.is_done() {
                return self.send_up_to(partition, offset.plus(1)).await;
            }
        }
        self.send_up_to(partition, read.next_offset).await
    }

    /// Returns the dead letter in `record` if it is to be produced.
    async fn select(
        &mut self,
        partition: PartitionIndex,
        record: OwnedRecord,
    ) -> Result<Option<Letter>, ApiError> {
        let letter =
            self.scan.letter(record).filter(|letter| self.rules.0.may_match(partition, letter));
        let Some(mut letter) = letter else { return Ok(None) };
        let content = self.scan.resolve(&mut letter).await?;
        let (is_due, letter) = examine(&self.rules, letter, move |(filter, positions), letter| {
            positions.is_due(filter, partition, letter, content)
        })
        .await;
        if !is_due {
            return Ok(None);
        }
        let RedriveOptions { skip_lost, mode, .. } = self.options;
        if let Some(reason) = content.obstacle(skip_lost || mode != Mode::Apply) {
            let hint = match content {
                Content::Lost => "set skip_lost to continue without such records",
                Content::Present | Content::Uncommitted => "try again later",
            };
            let cause = format!("a dead letter points to {}, which {reason}", letter.source);
            return Err(ApiError::new(RECORD_UNAVAILABLE, format!("{cause}; {hint}")));
        }
        self.result.lost += u64::from(content == Content::Lost);
        Ok((content == Content::Present).then_some(letter))
    }

    async fn send_up_to(&mut self, partition: PartitionIndex, end: Offset) -> Result<(), ApiError> {
        let chunk = self.chunks.take(end);
        self.send(partition, chunk).await
    }

    /// Produces the chunk, and then commits its end. After a failure it commits the offset of the
    /// first dead letter that was not acknowledged.
    async fn send(&mut self, partition: PartitionIndex, chunk: Chunk) -> Result<(), ApiError> {
        let Scan { session, of, .. } = self.scan;
        if session.coordinator_epoch(&of.group) != Some(self.epoch) {
            return Err(ApiError::group_moved());
        }
        let Chunk { topic, letters, bytes, end } = chunk;
        if letters.is_empty() {
            return self.commit(partition, end).await;
        }
        let places: Vec<_> =
            letters.iter().map(|letter| (letter.record.offset, letter.source.clone())).collect();
        let produced = self.produce(&topic, letters, bytes).await;
        let failure = produced.unwrap_or_else(|error| Some((0, error)));
        let count = failure.as_ref().map_or(places.len(), |(index, _)| *index);
        if count > 0 {
            *self.result.by_topic.entry(topic).or_default() += count as u64;
        }
        let Some((index, error)) = failure else { return self.commit(partition, end).await };
        let (offset, source) = &places[index];
        self.commit(partition, *offset).await?;
        Err(ApiError::new(error.error_code, format_args!("cannot redrive {source}: {error}")))
    }

    /// Returns the index of the first letter that was not written, with the reason.
    async fn produce(
        &self,
        topic: &str,
        letters: Vec<Letter>,
        bytes: usize,
    ) -> Result<Option<(usize, ApiError)>, ApiError> {
        let session = self.scan.session;
        let partitions = partition_count(session, topic)?;
        if self.options.mode != Mode::Apply {
            return Ok(None);
        }
        let _memory = reserve(session, Pool::DecodedRequests, 2 * bytes).await?;
        let record = |letter: Letter| {
            let partition = self.chunks.partition_for(&letter, partitions);
            let OwnedRecord { key, value, headers, .. } = letter.record;
            NewRecord { partition, timestamp: None, key, value, headers }
        };
        let records = letters.into_iter().map(record).collect();
        let results = produce(session, topic, records, Acks::All, None).await?;
        let mut results = results.into_iter().enumerate();
        Ok(results.find_map(|(index, result)| Some((index, ApiError::clone(&*result.err()?)))))
    }

    async fn commit(&mut self, partition: PartitionIndex, offset: Offset) -> Result<(), ApiError> {
        if self.options.mode == Mode::Apply {
            let Scan { session, of, .. } = self.scan;
            progress::commit(session, of, &self.options.filter, partition, offset).await?;
        }
        self.remaining.advance(partition, offset);
        Ok(())
    }
}

/// Checks the right to write. A redrive never creates a topic.
fn partition_count(session: &Session, topic: &str) -> Result<usize, ApiError> {
    let metadata = session.metadata();
    let found = metadata.topic_for(Operation::Write, TopicRef::Name(topic))?;
    Ok(found.ok_or_else(|| ApiError::unknown_topic(topic))?.partitions.len())
}
