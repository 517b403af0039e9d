//! `highwater dlq redrive`: produces the records of dead letters again. The position is committed
//! after each chunk has been acknowledged, so an interrupted run repeats at most one chunk.

use std::collections::BTreeMap;
use std::io::Write;
use std::num::NonZeroU32;
use std::time::Duration;

use clap::Args;
use highwater_broker::redrive::{Chunk, Chunks, Content, Filter, Letter, Positions};
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{Cluster, Topics};
use highwater_types::{Offset, PartitionIndex};

use super::filter::FilterArguments;
use super::sources::Sources;
use super::{GroupArguments, Queue, positions};
use crate::CommandError;
use crate::consume::consumer::RangeReader;
use crate::output::human::format_count;
use crate::output::progress::note;
use crate::produce::parse::Line;
use crate::produce::sender::{Sender, SenderOptions};
use crate::produce::{AcksName, CodecName};
use crate::record::Record;

/// With a rate, this many chunks are sent each second.
const CHUNKS_PER_SECOND: u32 = 10;

#[derive(Debug, Args)]
pub(crate) struct RedriveArguments {
    #[command(flatten)]
    group: GroupArguments,
    #[command(flatten)]
    filter: FilterArguments,
    /// Produce to this topic, instead of the partition that each record came from
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Produce at most this many records per second
    #[arg(long, value_name = "N")]
    rate: Option<NonZeroU32>,
    /// Compression codec
    #[arg(long, value_enum, default_value_t = CodecName::None)]
    codec: CodecName,
    /// Pass over pointers whose record is no longer in its topic, instead of stopping
    #[arg(long)]
    skip_lost: bool,
    /// Only count what would be redriven
    #[arg(long)]
    dry_run: bool,
}

struct Redrive<'a> {
    arguments: &'a RedriveArguments,
    filter: Filter,
    cluster: Cluster,
    queue: &'a Queue<'a>,
    positions: Positions,
    sources: Sources,
    chunks: Chunks,
    clock: SystemClock,
    /// When the rate allows the next chunk.
    next_chunk_at: Duration,
    /// The number of records by target topic.
    sent: BTreeMap<String, u64>,
    lost: u64,
}

pub(super) async fn redrive(
    arguments: &RedriveArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let (mut cluster, queue) = arguments.group.open().await?;
    if let Some(to) = &arguments.to {
        cluster.describe(Topics::Named(&[to])).await?;
    }
    // The ends are fixed first: a redriven record can fail again while this runs.
    let mut readers = Vec::new();
    for &partition in &queue.partitions {
        readers.push((partition, queue.reader(&mut cluster, partition).await?));
    }
    let positions = positions::load(&mut cluster, &queue).await?;
    let filter = arguments.filter.to_filter();
    let per_chunk = arguments.rate.map(|rate| (rate.get() / CHUNKS_PER_SECOND) as usize);
    let mut redrive = Redrive {
        arguments,
        filter,
        cluster,
        queue: &queue,
        positions,
        sources: Sources::default(),
        chunks: Chunks::new(arguments.to.clone(), per_chunk),
        clock: SystemClock::default(),
        next_chunk_at: Duration::ZERO,
        sent: BTreeMap::new(),
        lost: 0,
    };
    let result = redrive.run(readers).await;
    redrive.report(out)?;
    result
}

impl Redrive<'_> {
    async fn run(
        &mut self,
        readers: Vec<(PartitionIndex, RangeReader<'_>)>,
    ) -> Result<(), CommandError> {
        for (partition, mut reader) in readers {
            reader.skip_to(self.positions.resume_at(&self.filter, partition));
            if !reader.remaining.is_empty() {
                // Fails before anything is produced if the position cannot be saved.
                self.send_up_to(partition, reader.remaining.start).await?;
            }
            while let Some(fetched) = reader.next(&mut self.cluster).await? {
                self.redrive_records(partition, fetched.records, fetched.next_offset).await?;
            }
            reader.note_hidden_records();
        }
        Ok(())
    }

    async fn redrive_records(
        &mut self,
        partition: PartitionIndex,
        records: Vec<Record>,
        end: Offset,
    ) -> Result<(), CommandError> {
        let RedriveArguments { skip_lost, dry_run, .. } = self.arguments;
        let group = self.queue.group;
        for mut letter in
            records.into_iter().filter_map(Letter::parse).filter(|letter| letter.group == group)
        {
            let content = self.sources.resolve(&mut self.cluster, &mut letter).await?;
            let offset = letter.record.offset;
            if !self.positions.is_due(&self.filter, partition, &letter, content) {
                continue;
            }
            if let Some(reason) = content.obstacle(*skip_lost || *dry_run) {
                self.send_up_to(partition, offset).await?;
                let hint = match content {
                    Content::Lost => "pass --skip-lost to continue without such records",
                    Content::Present | Content::Uncommitted => "try again later",
                };
                let source = letter.source;
                return Err(CommandError::Failed(format!(
                    "a dead letter points to {source}, which {reason}; {hint}"
                )));
            }
            if content != Content::Present {
                self.lost += 1;
                continue;
            }
            for chunk in self.chunks.add(letter) {
                self.send(partition, chunk).await?;
            }
        }
        self.send_up_to(partition, end).await
    }

    async fn send_up_to(
        &mut self,
        partition: PartitionIndex,
        end: Offset,
    ) -> Result<(), CommandError> {
        let chunk = self.chunks.take(end);
        self.send(partition, chunk).await
    }

    /// Produces a chunk, and then commits its end. After a failure it commits the offset of the
    /// first dead letter that was not acknowledged.
    async fn send(&mut self, partition: PartitionIndex, chunk: Chunk) -> Result<(), CommandError> {
        let RedriveArguments { dry_run, .. } = self.arguments;
        let Chunk { topic, letters, mut end, .. } = chunk;
        let mut result = Ok(());
        if !letters.is_empty() {
            let mut count = letters.len();
            if !dry_run {
                self.wait_for_rate(count).await;
                if let Some((index, error)) = self.produce(&topic, &letters).await? {
                    count = index;
                    end = letters[index].record.offset;
                    result = Err(CommandError::Failed(format!(
                        "cannot redrive {}: {error}\nUse --to with a topic that accepts it, or \
                         --codec if it is too large.",
                        letters[index].source
                    )));
                }
            }
            *self.sent.entry(topic).or_default() += count as u64;
        }
        if !dry_run {
            positions::commit(&mut self.cluster, self.queue, &self.filter, partition, end).await?;
        }
        result
    }

    async fn wait_for_rate(&mut self, records: usize) {
        let Some(rate) = self.arguments.rate else { return };
        self.clock.sleep_until(self.next_chunk_at).await;
        self.next_chunk_at =
            self.clock.monotonic() + Duration::from_secs(records as u64) / rate.get();
    }

    /// Returns the index of the first letter that was not written, with the reason.
    async fn produce(
        &mut self,
        topic: &str,
        letters: &[Letter],
    ) -> Result<Option<(usize, CommandError)>, CommandError> {
        let described = self.cluster.describe(Topics::Named(&[topic])).await?;
        let options = SenderOptions {
            topic,
            partition: None,
            headers: &[],
            codec: self.arguments.codec,
            acks: AcksName::All,
            batch_bytes_max: None,
            sticky_bytes: 0,
        };
        let mut sender = Sender::new(self.cluster.fork(), &described, options).await?;
        let lines = (0..).zip(letters).map(|(number, letter)| Line {
            number,
            key: letter.record.key.as_deref(),
            value: letter.record.value.as_deref(),
            headers: &letter.record.headers,
            timestamp: None,
            partition: self.chunks.partition_for(letter, sender.partition_count()),
        });
        let lines: Vec<_> = lines.collect();
        let failure = sender.send(&lines).await.err();
        Ok(failure.map(|error| (sender.first_unwritten.unwrap_or(0) as usize, error)))
    }

    fn report(&self, out: &mut dyn Write) -> Result<(), CommandError> {
        let verb = if self.arguments.dry_run { "would redrive" } else { "redrove" };
        for (topic, count) in &self.sent {
            writeln!(out, "{verb} {} to {}", format_count(*count, "record"), topic.escape_debug())?;
        }
        if self.sent.is_empty() {
            writeln!(out, "{verb} 0 records")?;
        } else if self.arguments.to.is_none() {
            note("every group on the source topic sees a redriven record again; --to avoids that");
        }
        if self.lost > 0 {
            writeln!(
                out,
                "lost: {} deleted from the source topic",
                format_count(self.lost, "record")
            )?;
        }
        Ok(())
    }
}
