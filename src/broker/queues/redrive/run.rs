//! Produces the records of dead letters again, each exactly once.
//!
//! Each chunk and the position after it are one transaction. All redrives of a group use one
//! transactional id, so a run fences the previous one before it loads the positions.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_broker_operations::admin::Mode;
use highwater_log::OwnedRecord;
use highwater_log::schedule::headers::{DELIVER_AFTER, DELIVER_AT, SCHEDULE_ID};
use highwater_types::{Offset, PartitionIndex};

use super::positions::{Positions, Remaining};
use super::scan::{Content, Scan, examine};
use super::{Access, DeadLetterTopic, Filter, Letter, Location, Position, Refusal, Target};

/// The most records that a redrive produces in one transaction.
const RECORDS_MAX: usize = 500;

/// A chunk ends with the record that reaches this size.
const BYTES_MAX: usize = 512 << 10;

/// A record of any further shape goes alone.
const SHAPES_MAX: usize = 1_024;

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
    /// Lowers the number of records in one transaction.
    pub chunk_records_max: Option<usize>,
    /// From the previous request of the same run.
    pub cursor: Option<String>,
}

#[derive(Debug)]
pub struct Redriven<E> {
    pub by_topic: BTreeMap<String, u64>,
    pub lost: u64,
    /// As the cursor of another run, it limits that to the dead letters that this request has seen.
    pub extent: Option<String>,
    /// `None` if the run is complete.
    pub cursor: Option<String>,
    /// What has stopped the request after it had redriven some records.
    pub error: Option<E>,
}

struct Redrive<'a, A> {
    scan: Scan<'a, A>,
    options: RedriveOptions,
    rules: Arc<(Filter, Positions)>,
    /// Starts at the committed positions.
    remaining: Remaining,
    chunks: Chunks,
    targets: BTreeMap<String, Target>,
    /// The records that were produced, or are in the chunk.
    count: u64,
    by_topic: BTreeMap<String, u64>,
    lost: u64,
}

/// A run ends at the dead letters that existed at its first request, because a redriven record can
/// fail again meanwhile.
pub async fn redrive<A: Access>(
    access: &mut A,
    of: &DeadLetterTopic,
    options: RedriveOptions,
) -> Result<Redriven<A::Error>, A::Error> {
    let mut targets = BTreeMap::new();
    if let Some(to) = &options.to {
        if *to == of.topic {
            return Err(Refusal::IntoItself(to.clone()).into());
        }
        targets.insert(to.clone(), access.target(to).await?);
    }
    let mut scan = Scan::new(access, of);
    let offsets = options.select(scan.offsets().await?)?;
    if options.mode == Mode::Apply && offsets.first().is_some() {
        scan.access.init_transactions(&Positions::group_id(&of.group, &Filter::default())).await?;
    }
    let positions = scan.positions().await?;
    let extent = offsets.to_cursor();
    let mut remaining = offsets;
    for (partition, range) in &mut remaining.0 {
        range.start = range.start.max(positions.resume_at(&options.filter, *partition));
    }
    let mut run = Redrive {
        scan,
        rules: Arc::new((options.filter.clone(), positions)),
        chunks: Chunks::new(options.to.clone(), options.chunk_records_max),
        options,
        remaining,
        targets,
        count: 0,
        by_topic: BTreeMap::new(),
        lost: 0,
    };
    let error = match run.run().await {
        Err(error) if run.by_topic.is_empty() && run.lost == 0 => return Err(error),
        result => result.err(),
    };
    let Redrive { by_topic, lost, remaining, .. } = run;
    Ok(Redriven { by_topic, lost, extent, cursor: remaining.to_cursor(), error })
}

impl RedriveOptions {
    /// The consumer group that has the position of such redrives of the share group `group`.
    pub fn group_id(&self, group: &str) -> String {
        Positions::group_id(group, &self.filter)
    }

    /// The part of `offsets` that the filter and the cursor leave.
    fn select(&self, mut offsets: Remaining) -> Result<Remaining, Refusal> {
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

impl<A: Access> Redrive<'_, A> {
    async fn run(&mut self) -> Result<(), A::Error> {
        while let Some((partition, range)) = self.remaining.first() {
            self.read(partition, range).await?;
            if self.is_done() {
                break;
            }
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.count >= self.options.limit || self.scan.access.is_out_of_time()
    }

    /// Redrives a prefix of `range`, and removes it from the remaining offsets.
    async fn read(
        &mut self,
        partition: PartitionIndex,
        range: Range<Offset>,
    ) -> Result<(), A::Error> {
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
    ) -> Result<Option<Letter>, A::Error> {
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
        match content {
            Content::Present => self.check_target(&letter).await.map(|()| Some(letter)),
            Content::Lost if self.options.skip_lost || self.options.mode != Mode::Apply => {
                self.lost += 1;
                Ok(None)
            }
            Content::Lost => Err(Refusal::Lost(letter.source).into()),
            Content::Uncommitted => Err(Refusal::Uncommitted(letter.source).into()),
        }
    }

    /// Only a caller who names the target may replace the values in a compacted topic.
    async fn check_target(&mut self, letter: &Letter) -> Result<(), A::Error> {
        let topic = self.chunks.target(letter).to_owned();
        if !self.targets.contains_key(&topic) {
            self.targets.insert(topic.clone(), self.scan.access.target(&topic).await?);
        }
        if self.options.to.is_some() || letter.record.key.is_none() {
            return Ok(());
        }
        match self.targets[&topic].is_compacted {
            Some(false) => Ok(()),
            Some(true) => Err(Refusal::Compacted(topic).into()),
            None => Err(Refusal::MayBeCompacted(topic).into()),
        }
    }

    async fn send_up_to(&mut self, partition: PartitionIndex, end: Offset) -> Result<(), A::Error> {
        let chunk = self.chunks.take(end);
        let is_committed = self.remaining.0.get(&partition).is_some_and(|range| range.start >= end);
        if chunk.letters.is_empty() && is_committed {
            return Ok(());
        }
        self.send(partition, chunk).await
    }

    async fn send(&mut self, partition: PartitionIndex, mut chunk: Chunk) -> Result<(), A::Error> {
        let topic = chunk.topic.clone();
        let count = chunk.letters.len() as u64;
        let end = chunk.end;
        if self.options.mode == Mode::Apply {
            chunk.partitions = self.targets.get(&topic).map_or(0, |target| target.partitions);
            let group_id = self.options.group_id(&self.scan.of.group);
            let position = Position { group_id, at: self.scan.location(partition, end) };
            self.scan.access.commit(position, chunk).await?;
        }
        if count > 0 {
            *self.by_topic.entry(topic).or_default() += count;
        }
        self.remaining.advance(partition, end);
        Ok(())
    }
}

/// Groups the dead letters of one run into chunks, in the order of each dead-letter partition.
#[derive(Debug)]
struct Chunks {
    to: Option<String>,
    records_max: usize,
    letters: Vec<Letter>,
    bytes: usize,
    /// By target topic.
    tried: HashMap<String, Tried>,
}

/// What a topic has accepted in this run, since a run ends at its first failure.
#[derive(Debug, Default)]
struct Tried {
    record_bytes_max: Option<usize>,
    shapes: HashSet<Shape>,
    /// A schedule topic judges the headers of each record, and the first one must have some.
    may_be_schedule: bool,
}

/// What a topic that is compacted, or validates schemas, judges a record by.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Shape {
    key: Payload,
    value: Payload,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Payload {
    Null,
    WithSchemaId([u8; 4]),
    Other,
}

#[derive(Debug)]
pub struct Chunk {
    pub topic: String,
    /// Their headers already count this redrive. Empty if only the position moves.
    pub letters: Vec<Letter>,
    /// The memory of the records.
    pub bytes: usize,
    /// The position to commit with the records.
    pub(super) end: Offset,
    /// Of the topic.
    pub(super) partitions: usize,
}

impl Chunks {
    /// `to` takes the place of each record's own topic.
    fn new(to: Option<String>, records_max: Option<usize>) -> Self {
        let records_max = records_max.unwrap_or(RECORDS_MAX).clamp(1, RECORDS_MAX);
        Self { to, records_max, letters: Vec::new(), bytes: 0, tried: HashMap::new() }
    }

    /// Returns the chunks that are complete with this dead letter.
    fn add(&mut self, mut letter: Letter) -> Vec<Chunk> {
        let offset = letter.record.offset;
        letter.count_redrive();
        // A rejected record aborts its chunk, whose other records a `read_uncommitted` consumer
        // then gets with every attempt. So one that the topic may reject goes alone.
        let target = self.target(&letter).to_owned();
        let changes_topic = self.letters.first().is_some_and(|first| self.target(first) != target);
        let goes_alone = self.tried.entry(target).or_default().add(&letter.record);
        let mut complete = Vec::new();
        if changes_topic || (goes_alone && !self.letters.is_empty()) {
            complete.push(self.take(offset));
        }
        self.bytes += letter.memory_bytes();
        self.letters.push(letter);
        if goes_alone || self.letters.len() >= self.records_max || self.bytes >= BYTES_MAX {
            complete.push(self.take(offset.plus(1)));
        }
        complete
    }

    /// Ends the current chunk. Every dead letter below `end` must have been added or passed over.
    fn take(&mut self, end: Offset) -> Chunk {
        let topic = self.letters.first().map_or("", |first| self.target(first)).to_owned();
        let letters = std::mem::take(&mut self.letters);
        Chunk { topic, letters, bytes: std::mem::take(&mut self.bytes), end, partitions: 0 }
    }

    fn target<'a>(&'a self, letter: &'a Letter) -> &'a str {
        self.to.as_ref().unwrap_or(&letter.source.topic)
    }
}

impl Chunk {
    /// The partition for one of its records, or `None` if the producer chooses.
    pub fn partition_for(&self, letter: &Letter) -> Option<PartitionIndex> {
        let Location { topic, partition, .. } = &letter.source;
        let exists = usize::try_from(partition.get()).is_ok_and(|index| index < self.partitions);
        (*topic == self.topic && exists).then_some(*partition)
    }
}

impl Tried {
    /// Returns true if the topic may reject the record although it has accepted the earlier ones.
    fn add(&mut self, record: &OwnedRecord) -> bool {
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = record.headers.iter().map(|(name, value)| name.len() + len(value));
        let bytes = Some(len(&record.key) + len(&record.value) + headers.sum::<usize>());
        let is_largest = bytes > self.record_bytes_max;
        if self.record_bytes_max.is_none() {
            let names = [DELIVER_AT, DELIVER_AFTER, SCHEDULE_ID];
            self.may_be_schedule = record.headers.iter().any(|(name, _)| names.contains(&&**name));
        }
        self.record_bytes_max = self.record_bytes_max.max(bytes);
        let shape = Shape { key: Payload::of(&record.key), value: Payload::of(&record.value) };
        let is_new_shape = !self.shapes.contains(&shape);
        if self.shapes.len() < SHAPES_MAX {
            self.shapes.insert(shape);
        }
        is_largest || is_new_shape || self.may_be_schedule
    }
}

impl Payload {
    fn of(bytes: &Option<Vec<u8>>) -> Self {
        match bytes.as_deref() {
            None => Self::Null,
            Some([0, a, b, c, d, ..]) => Self::WithSchemaId([*a, *b, *c, *d]),
            Some(_) => Self::Other,
        }
    }
}
