//! Sends records in batches that fit the topic's size limit, and tracks which lines were written.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use highwater_broker::key_placement::{KeyPlacement, KeySample};
use highwater_cli_base::output::progress::{Progress, note};
use highwater_cli_base::{CommandError, failed};
use highwater_config::DELIVERY_MODE;
use highwater_env::{Clock, Random, SystemClock, SystemRandom};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{
    ClientError, Cluster, ClusterDescription, ConfigResource, Producer, Sequence, Topics,
};
use highwater_log::{SCHEDULE_ID, partition_of};
use highwater_records::batch::HEADER_LEN;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_types::PartitionIndex;

use super::parse::Line;
use super::{AcksName, CodecName, PartitionerName, ProduceArguments};
use crate::consume::consumer::{RangeReader, select_partitions};
use crate::record::Header;

/// The maximum uncompressed size of a batch, unless the topic's limit is lower.
const BATCH_BYTES_MAX: usize = 512 * 1024;

/// No further batch is added to a request of this size.
const REQUEST_BYTES: usize = 1024 * 1024;

/// The maximum size of a record apart from its key, value and headers.
const RECORD_OVERHEAD_MAX: usize = 32;
const RECORD_OVERHEAD_MIN: usize = 7;

/// The maximum size of a header apart from its name and value.
const HEADER_OVERHEAD_MAX: usize = 10;

/// The unsent lines of each partition.
type Queues<'l> = Vec<VecDeque<Line<'l>>>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct SenderOptions<'a> {
    pub topic: &'a str,
    /// `None` for all partitions.
    pub partition: Option<i32>,
    /// The headers of every record.
    pub headers: &'a [Header],
    pub codec: CodecName,
    pub acks: AcksName,
    /// Lowers the limit on the size of a batch.
    pub batch_bytes_max: Option<usize>,
    /// Records without a key go to the next partition after this many bytes.
    pub sticky_bytes: usize,
}

pub(crate) struct Sender<'a> {
    options: SenderOptions<'a>,
    producer: Producer,
    clock: SystemClock,
    partitions: Vec<PartitionIndex>,
    key_placement: KeyPlacement,
    /// Present while the topic has yet to be asked for `key_placement`, which the first key does.
    unsampled: Option<Cluster>,
    /// The index into `partitions` of the last record without a key.
    round_robin_index: usize,
    /// What such records have added to that partition since it was chosen.
    round_robin_bytes: usize,
    batch_bytes_max: usize,
    pub progress: Progress,
    /// After a failure, the first line that is not known to be written.
    pub first_unwritten: Option<u64>,
}

/// Stays silent if the caller may not describe the topic's configs.
async fn warn_about_ignored_due_time(cluster: &mut Cluster, arguments: &ProduceArguments) {
    let topic = arguments.topic.as_str();
    if arguments.headers.iter().any(|(name, _)| name.starts_with("x-deliver-"))
        && let Ok(configs) = cluster.config_values(ConfigResource::Topic(topic)).await
        && configs.get(DELIVERY_MODE).is_none_or(|mode| mode != "schedule")
    {
        note(&format!(
            "warning: {topic} is not a schedule topic, so x-deliver-* headers have no effect"
        ));
    }
}

impl<'a> Sender<'a> {
    pub async fn open(
        arguments: &'a ProduceArguments,
        mut cluster: Cluster,
    ) -> Result<Self, CommandError> {
        let topic = arguments.topic.as_str();
        let described = match arguments.no_create {
            true => cluster.describe(Topics::Named(&[topic])).await?,
            false => describe_or_create(&mut cluster, topic).await?,
        };
        warn_about_ignored_due_time(&mut cluster, arguments).await;
        let options = SenderOptions {
            topic,
            partition: arguments.partition,
            headers: &arguments.headers,
            codec: arguments.codec,
            acks: arguments.acks,
            batch_bytes_max: None,
            sticky_bytes: 0,
        };
        let reader = cluster.fork();
        let mut sender = Self::new(cluster, &described, options).await?;
        match arguments.partitioner {
            Some(PartitionerName::Java) => sender.key_placement = KeyPlacement::Java,
            Some(PartitionerName::Librdkafka) => sender.key_placement = KeyPlacement::Librdkafka,
            None if sender.partition_count() > 1 => sender.unsampled = Some(reader),
            None => {}
        }
        Ok(sender)
    }

    /// `described` is the metadata of the topic.
    pub async fn new(
        mut cluster: Cluster,
        described: &ClusterDescription,
        options: SenderOptions<'a>,
    ) -> Result<Self, CommandError> {
        let topic = options.topic;
        let partitions = select_partitions(described, topic, options.partition.as_slice())?;
        // With acks=0 the broker cannot report an oversized batch, so the limit must be known in
        // advance.
        let limit = cluster.batch_limit(topic).await?;
        let producer = Producer::new(cluster, topic, options.acks.into()).await?;
        Ok(Self::with_producer(producer, partitions, limit, options))
    }

    /// `limit` is the topic's on the size of a batch, if it is known.
    pub fn with_producer(
        producer: Producer,
        partitions: Vec<PartitionIndex>,
        limit: Option<usize>,
        options: SenderOptions<'a>,
    ) -> Self {
        let limits = limit.into_iter().chain(options.batch_bytes_max);
        Self {
            options,
            producer,
            clock: SystemClock::default(),
            round_robin_index: SystemRandom.next_u64() as usize % partitions.len(),
            round_robin_bytes: 0,
            partitions,
            key_placement: KeyPlacement::Java,
            unsampled: None,
            batch_bytes_max: limits.fold(BATCH_BYTES_MAX, usize::min),
            progress: Progress::for_input(),
            first_unwritten: None,
        }
    }

    pub fn into_producer(self) -> Producer {
        self.producer
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Writes the lines. A line that may exceed the batch limit is sent alone, after all earlier
    /// lines.
    pub async fn send(&mut self, lines: &[Line<'_>]) -> Result<(), CommandError> {
        let mut queues: Queues<'_> = vec![VecDeque::new(); self.partitions.len()];
        for line in lines {
            let index = match self.choose_partition(line).await {
                Ok(index) => index,
                Err(error) => {
                    self.flush(&mut queues).await?;
                    self.first_unwritten = Some(line.number);
                    return Err(error);
                }
            };
            let is_large = HEADER_LEN + self.record_bytes_max(line) > self.batch_bytes_max;
            if is_large {
                self.flush(&mut queues).await?;
            }
            queues[index].push_back(*line);
            if is_large {
                self.flush(&mut queues).await?;
            }
        }
        self.flush(&mut queues).await
    }

    async fn choose_partition(&mut self, line: &Line<'_>) -> Result<usize, CommandError> {
        // The parser has checked it, and drops it unless all partitions are written to.
        if let Some(partition) = line.partition {
            return Ok(partition.get().unsigned_abs() as usize);
        }
        let Some(key) = line.key else { return Ok(self.partition_without_key(line)) };
        if let Some(mut cluster) = self.unsampled.take() {
            let topic = self.options.topic;
            self.key_placement = key_placement(&mut cluster, topic, &self.partitions).await?;
        }
        self.key_placement.partition_of(key, line.value, self.partitions.len()).map_err(|cause| {
            let number = line.number;
            failed(format!("line {number}: {cause}; use --partition or --partitioner"))
        })
    }

    fn partition_without_key(&mut self, line: &Line<'_>) -> usize {
        let count = self.partitions.len();
        // A record replaces another only in its partition. The gateway chooses the same.
        let mut headers = line.headers.iter().chain(self.options.headers);
        if let Some((_, Some(id))) = headers.rfind(|(name, _)| name == SCHEDULE_ID) {
            return partition_of(id, count);
        }
        if self.round_robin_bytes >= self.options.sticky_bytes {
            self.round_robin_index = (self.round_robin_index + 1) % count;
            self.round_robin_bytes = 0;
        }
        self.round_robin_bytes += RECORD_OVERHEAD_MIN + line.value.map_or(0, <[u8]>::len);
        self.round_robin_index
    }

    fn record_bytes_max(&self, line: &Line<'_>) -> usize {
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = line.headers.iter().chain(self.options.headers);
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
        let mut sent = Vec::new();
        let mut batches = BTreeMap::new();
        let mut request_bytes = 0;
        for (index, queue) in queues.iter().enumerate().filter(|(_, queue)| !queue.is_empty()) {
            let batch = self.batch(self.partitions[index], queue);
            let count = batch.count();
            sent.push((index, count.unsigned_abs() as usize, batch.len()));
            request_bytes += batch.len();
            batches.insert(self.partitions[index], (Bytes::from(batch.build()?), count));
            if request_bytes >= REQUEST_BYTES {
                break;
            }
        }
        // Both `sent` and the results are sorted by partition.
        let results = self.producer.send(&batches).await;
        let mut outcome = Ok(());
        for ((index, count, bytes), (_, result)) in sent.into_iter().zip(results) {
            match result {
                Ok(()) => {
                    queues[index].drain(..count);
                    self.progress.add_records(count as u64, bytes as u64);
                }
                Err(error) if count > 1 && is_too_large(&error) => {
                    self.batch_bytes_max = self.batch_bytes_max.min(bytes / 2);
                }
                Err(error) => outcome = outcome.and(Err(error.into())),
            }
        }
        outcome
    }

    /// Builds a batch from the first lines of a queue; it holds at least one.
    fn batch(&self, partition: PartitionIndex, queue: &VecDeque<Line<'_>>) -> BatchBuilder {
        let mut batch = new_batch(self.options.codec, self.producer.sequence(partition));
        let now = self.clock.wall();
        for line in queue {
            if !batch.is_empty() && batch.len() + self.record_bytes_max(line) > self.batch_bytes_max
            {
                break;
            }
            let headers = line.headers.iter().chain(self.options.headers);
            let headers = headers.map(|(name, value)| (name.as_bytes(), value.as_deref()));
            batch.append_with_headers(line.timestamp.unwrap_or(now), line.key, line.value, headers);
        }
        batch
    }
}

async fn key_placement(
    cluster: &mut Cluster,
    topic: &str,
    partitions: &[PartitionIndex],
) -> Result<KeyPlacement, CommandError> {
    let configs = match cluster.config_values(ConfigResource::Topic(topic)).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            return Ok(KeyPlacement::Unknown);
        }
        configs => configs?,
    };
    if !configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
        return Ok(KeyPlacement::Java);
    }
    // A producer need not have the right to read.
    Ok(sample_keys(cluster, topic, partitions).await.unwrap_or(KeyPlacement::Unknown))
}

async fn sample_keys(
    cluster: &mut Cluster,
    topic: &str,
    partitions: &[PartitionIndex],
) -> Result<KeyPlacement, CommandError> {
    let mut sample = KeySample::new(partitions.len());
    for &partition in partitions {
        if !sample.wants(partition) {
            break;
        }
        let mut reader = RangeReader::open(cluster, topic, partition).await?;
        while sample.wants(partition)
            && let Some(fetched) = reader.next(cluster).await?
        {
            sample.add(partition, &fetched.records);
        }
    }
    Ok(sample.placement())
}

fn is_too_large(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge))
}

/// Starts a batch that carries the sequence numbers of an idempotent producer, if there is one.
pub(crate) fn new_batch(codec: CodecName, sequence: Option<Sequence>) -> BatchBuilder {
    let compression = Compression::default_of(codec.into());
    let mut template = BatchTemplate { compression, ..Default::default() };
    if let Some(Sequence { producer, base_sequence, is_transactional }) = sequence {
        template.transactional = is_transactional;
        template.producer_id = producer.id;
        template.producer_epoch = producer.epoch;
        template.base_sequence = base_sequence;
    }
    BatchBuilder::new(template)
}

/// Describes a topic, after letting the broker create it if it does not exist.
pub(crate) async fn describe_or_create(
    cluster: &mut Cluster,
    topic: &str,
) -> Result<ClusterDescription, ClientError> {
    match cluster.describe(Topics::Named(&[topic])).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            let created = cluster.auto_create_topic(topic).await;
            created.inspect(|_| note(&format!("created {topic} with the broker's defaults")))
        }
        described => described,
    }
}
