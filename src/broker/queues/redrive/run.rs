//! Produces the records of dead letters again, each exactly once.
//!
//! Each chunk and the position after it are one transaction. All redrives of a group use one
//! transactional id, so a run fences the previous one before it loads the positions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use highwater_broker_operations::admin::Mode;
use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex};

use super::chunks::Chunks;
use super::positions::{Positions, Remaining};
use super::scan::{Scan, examine};
use super::{Access, Chunk, Content, DeadLetterTopic, Filter, Letter, Position, Refusal, Target};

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
