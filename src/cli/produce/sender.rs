//! Sends records in batches that fit the topic's size limit, and tracks which lines were written.

use std::collections::VecDeque;

use bytes::Bytes;

use super::ProduceArguments;
use super::parse::Line;
use super::partitioner::partition_of;
use crate::cli::CommandError;
use crate::cli::connect::command_error;
use crate::cli::output::progress::{Progress, note};
use crate::env::{Clock, Random, SystemClock, SystemRandom};
use crate::kafka::ErrorCode;
use crate::kafka::client::{Client, ClientError, Topics};
use crate::log::batch::HEADER_LEN;
use crate::log::builder::{BatchBuilder, BatchTemplate};
use crate::log::compress::Compression;
use crate::types::PartitionIndex;

/// The maximum uncompressed size of a batch, unless the topic's limit is lower.
const BATCH_BYTES_MAX: usize = 512 * 1024;

/// No further batch is added to a request of this size.
const REQUEST_BYTES: usize = 1024 * 1024;

/// The maximum size of a record apart from its key, value and headers.
const RECORD_OVERHEAD_MAX: usize = 32;

/// The maximum size of a header apart from its name and value.
const HEADER_OVERHEAD_MAX: usize = 10;

/// The unsent lines of each partition.
type Queues<'l> = Vec<VecDeque<Line<'l>>>;

pub(super) struct Sender<'a> {
    arguments: &'a ProduceArguments,
    client: Client,
    clock: SystemClock,
    partitions: Vec<PartitionIndex>,
    /// The index into `partitions` of the last record without a key.
    round_robin_index: usize,
    batch_bytes_max: usize,
    pub progress: Progress,
    /// After a failure, the first line that is not known to be written.
    pub first_unwritten: Option<u64>,
}

impl<'a> Sender<'a> {
    pub async fn open(arguments: &'a ProduceArguments) -> Result<Self, CommandError> {
        let mut client = arguments.address.connect().await?;
        let partitions = partitions(&mut client, arguments).await?;
        // With acks=0 the broker cannot report an oversized batch, so the limit must be known in
        // advance.
        let limit =
            client.batch_limit(&arguments.topic).await.map_err(|error| command_error(&error))?;
        Ok(Self {
            arguments,
            client,
            clock: SystemClock::default(),
            round_robin_index: SystemRandom.next_u64() as usize % partitions.len(),
            partitions,
            batch_bytes_max: limit.unwrap_or(usize::MAX).min(BATCH_BYTES_MAX),
            progress: Progress::for_input(),
            first_unwritten: None,
        })
    }

    /// Writes the lines. A line that may exceed the batch limit is sent alone, after all earlier
    /// lines.
    pub async fn send(&mut self, lines: &[Line<'_>]) -> Result<(), CommandError> {
        let mut queues: Queues<'_> = vec![VecDeque::new(); self.partitions.len()];
        for line in lines {
            let is_large = HEADER_LEN + self.record_bytes_max(line) > self.batch_bytes_max;
            if is_large {
                self.flush(&mut queues).await?;
            }
            let index = self.choose_partition(line);
            queues[index].push_back(*line);
            if is_large {
                self.flush(&mut queues).await?;
            }
        }
        self.flush(&mut queues).await
    }

    fn choose_partition(&mut self, line: &Line<'_>) -> usize {
        let count = self.partitions.len();
        match line.key {
            Some(key) => partition_of(key, count),
            None => {
                self.round_robin_index = (self.round_robin_index + 1) % count;
                self.round_robin_index
            }
        }
    }

    fn record_bytes_max(&self, line: &Line<'_>) -> usize {
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = self.arguments.headers.iter();
        let headers =
            headers.map(|(name, value)| HEADER_OVERHEAD_MAX + name.len() + len(value.as_deref()));
        RECORD_OVERHEAD_MAX + len(line.key) + len(line.value) + headers.sum::<usize>()
    }

    async fn flush(&mut self, queues: &mut Queues<'_>) -> Result<(), CommandError> {
        while queues.iter().any(|queue| !queue.is_empty()) {
            if let Err(error) = self.send_request(queues).await {
                let waiting = queues.iter().filter_map(VecDeque::front);
                self.first_unwritten = waiting.map(|line| line.number).min();
                return Err(error);
            }
        }
        Ok(())
    }

    /// Sends one request with at most one batch per partition, and dequeues the lines that were
    /// written.
    async fn send_request(&mut self, queues: &mut Queues<'_>) -> Result<(), CommandError> {
        let (mut sent, mut batches, mut request_bytes) = (Vec::new(), Vec::new(), 0);
        for (index, queue) in queues.iter().enumerate().filter(|(_, queue)| !queue.is_empty()) {
            let batch = self.batch(queue);
            sent.push((index, batch.count().unsigned_abs() as usize, batch.len()));
            request_bytes += batch.len();
            batches.push((self.partitions[index], Bytes::from(batch.build()?)));
            if request_bytes >= REQUEST_BYTES {
                break;
            }
        }
        let (topic, acks) = (&self.arguments.topic, self.arguments.acks.into());
        let results = self.client.produce_all(topic, acks, &batches).await;
        let mut outcome = Ok(());
        for ((index, count, bytes), result) in
            sent.into_iter().zip(results.map_err(|e| command_error(&e))?)
        {
            match result {
                Ok(()) => {
                    queues[index].drain(..count);
                    self.progress.add_records(count as u64, bytes as u64);
                }
                Err(error) if count > 1 && is_too_large(&error) => {
                    self.batch_bytes_max = self.batch_bytes_max.min(bytes / 2);
                }
                Err(error) => outcome = outcome.and(Err(command_error(&error))),
            }
        }
        outcome
    }

    /// Builds a batch from the first lines of a queue; it holds at least one.
    fn batch(&self, queue: &VecDeque<Line<'_>>) -> BatchBuilder {
        let compression = Compression::default_of(self.arguments.codec.into());
        let mut batch = BatchBuilder::new(BatchTemplate { compression, ..Default::default() });
        let headers = self.arguments.headers.iter();
        let headers = headers.map(|(name, value)| (name.as_bytes(), value.as_deref()));
        let now = self.clock.wall();
        for line in queue {
            if !batch.is_empty() && batch.len() + self.record_bytes_max(line) > self.batch_bytes_max
            {
                break;
            }
            batch.append_with_headers(now, line.key, line.value, headers.clone());
        }
        batch
    }
}

fn is_too_large(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge))
}

/// The partitions to write to; never empty.
async fn partitions(
    client: &mut Client,
    arguments: &ProduceArguments,
) -> Result<Vec<PartitionIndex>, CommandError> {
    let topic = arguments.topic.as_str();
    let cluster = match client.describe(Topics::Named(&[topic])).await {
        Err(error)
            if error.code() == Some(ErrorCode::UnknownTopicOrPartition) && !arguments.no_create =>
        {
            let created = client.auto_create_topic(topic).await;
            created.inspect(|_| note(&format!("created {topic} with the broker's defaults")))
        }
        described => described,
    };
    let cluster = cluster.map_err(|error| command_error(&error))?;
    let existing: Vec<i32> =
        cluster.topics.iter().flat_map(|t| &t.partitions).map(|p| p.index).collect();
    match arguments.partition {
        None if existing.is_empty() => {
            Err(CommandError::Failed(format!("{topic} has no partitions")))
        }
        None => Ok(existing.into_iter().map(PartitionIndex::new).collect()),
        Some(one) if existing.contains(&one) => Ok(vec![PartitionIndex::new(one)]),
        Some(one) => {
            let count = existing.len();
            Err(CommandError::Usage(format!(
                "partition {one} does not exist: {topic} has {count} partitions, numbered from 0"
            )))
        }
    }
}
