//! The access of a command to a dead-letter topic and its sources.

use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroU32;
use std::ops::Range;
use std::time::Duration;

use highwater_broker::redrive::{
    Access, Chunk, Location, Position, Read, Refusal, TRANSACTION_TIMEOUT_MS, Target,
};
use highwater_cli_base::{CommandError, failed};
use highwater_env::{Clock, SystemClock};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{
    Cluster, CommittedOffset, ConfigResource, OffsetAt, Producer, Topics, Transactions,
};
use highwater_log::Isolation;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TransactionResult};

use crate::consume::consumer::{RangeReader, select_partitions};
use crate::produce::parse::Line;
use crate::produce::sender::{Sender, SenderOptions};
use crate::produce::{AcksName, CodecName};

const CACHE_BYTES_MAX: usize = 64 << 20;

pub(super) struct ClusterAccess {
    cluster: Cluster,
    pub(super) codec: CodecName,
    /// The most records that are produced each second.
    pub(super) rate: Option<NonZeroU32>,
    clock: SystemClock,
    /// When the rate allows the next chunk.
    next_chunk_at: Duration,
    transactions: Option<Transactions>,
    /// By topic. They keep the sequence numbers.
    producers: HashMap<String, Producer>,
}

impl ClusterAccess {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self {
            cluster,
            codec: CodecName::None,
            rate: None,
            clock: SystemClock::default(),
            next_chunk_at: Duration::ZERO,
            transactions: None,
            producers: HashMap::new(),
        }
    }

    async fn partitions(&mut self, topic: &str) -> Result<Vec<PartitionIndex>, CommandError> {
        select_partitions(&self.cluster.describe(Topics::Named(&[topic])).await?, topic, &[])
    }

    async fn wait_for_rate(&mut self, records: usize) {
        let Some(rate) = self.rate else { return };
        self.clock.sleep_until(self.next_chunk_at).await;
        self.next_chunk_at =
            self.clock.monotonic() + Duration::from_secs(records as u64) / rate.get();
    }

    async fn write(
        &mut self,
        transactions: &Transactions,
        Position { group_id, at }: Position,
        chunk: &Chunk,
    ) -> Result<(), CommandError> {
        let Location { topic, partition, offset } = at;
        let offset = CommittedOffset { topic, partition, offset, leader_epoch: LeaderEpoch::NONE };
        transactions
            .commit_offset(&mut self.cluster, &group_id, &offset)
            .await
            .map_err(|error| failed(format!("cannot save the position of the redrive: {error}")))?;
        if chunk.letters.is_empty() {
            return Ok(());
        }
        let mut sender = self.sender(transactions, &chunk.topic).await?;
        let lines = (0..).zip(&chunk.letters).map(|(number, letter)| Line {
            number,
            key: letter.record.key.as_deref(),
            value: letter.record.value.as_deref(),
            headers: &letter.record.headers,
            timestamp: None,
            partition: chunk.partition_for(letter),
        });
        if let Err(error) = sender.send(&Vec::from_iter(lines)).await {
            let source = &chunk.letters[sender.first_unwritten.unwrap_or(0) as usize].source;
            return Err(failed(format!(
                "cannot redrive {source}: {error}\nUse --to with a topic that accepts it, or \
                 --codec if it is too large."
            )));
        }
        self.producers.insert(chunk.topic.clone(), sender.into_producer());
        Ok(())
    }

    async fn sender<'a>(
        &mut self,
        transactions: &Transactions,
        topic: &'a str,
    ) -> Result<Sender<'a>, CommandError> {
        let options = SenderOptions {
            topic,
            partition: None,
            headers: &[],
            codec: self.codec,
            acks: AcksName::All,
            batch_bytes_max: None,
            sticky_bytes: 0,
        };
        let partitions = self.partitions(topic).await?;
        let limit = self.cluster.batch_limit(topic).await?;
        let producer = match self.producers.remove(topic) {
            Some(producer) => producer,
            None => Producer::transactional(self.cluster.fork(), topic, transactions),
        };
        Ok(Sender::with_producer(producer, partitions, limit, options))
    }
}

impl Access for ClusterAccess {
    type Error = CommandError;

    fn cache_bytes_max(&self) -> usize {
        CACHE_BYTES_MAX
    }

    fn is_out_of_time(&self) -> bool {
        false
    }

    fn offset_after(_: &CommandError) -> Option<Offset> {
        None
    }

    async fn topic_id(&mut self, topic: &str) -> Result<Option<TopicId>, CommandError> {
        super::topic_id(&mut self.cluster, topic).await
    }

    async fn offsets(
        &mut self,
        topic: &str,
    ) -> Result<BTreeMap<PartitionIndex, Range<Offset>>, CommandError> {
        let all = self.partitions(topic).await?;
        let isolation = Isolation::ReadCommitted;
        let starts = self.cluster.offsets(topic, &all, OffsetAt::Earliest, isolation).await?;
        let ends = self.cluster.offsets(topic, &all, OffsetAt::Latest, isolation).await?;
        Ok(all.into_iter().map(|index| (index, starts[&index]..ends[&index])).collect())
    }

    async fn read(&mut self, at: &Location) -> Result<Option<Read>, CommandError> {
        if self.topic_id(&at.topic).await?.is_none() {
            return Ok(None);
        }
        let mut reader = RangeReader::open(&mut self.cluster, &at.topic, at.partition).await?;
        if !reader.remaining.contains(&at.offset) {
            return Ok(None);
        }
        reader.skip_to(at.offset);
        reader.isolation = Isolation::ReadCommitted;
        let fetched = reader.next(&mut self.cluster).await?;
        let records = fetched.map_or_else(Vec::new, |fetched| fetched.records);
        Ok(Some(Read { records, next_offset: reader.remaining.start, memory: None }))
    }

    async fn positions(
        &mut self,
        prefix: &str,
        topic: &str,
    ) -> Result<Vec<(String, BTreeMap<PartitionIndex, Offset>)>, CommandError> {
        let mut positions = Vec::new();
        let groups = self.cluster.list_groups(&[], &[]).await?.into_iter();
        for listed in groups.filter(|listed| listed.group.starts_with(prefix)) {
            let committed = self.cluster.committed(&listed.group).await?.into_iter();
            let of_topic = committed.filter(|committed| committed.topic == topic);
            let offsets = of_topic.map(|committed| (committed.partition, committed.offset));
            positions.push((listed.group, offsets.collect()));
        }
        Ok(positions)
    }

    async fn target(&mut self, topic: &str) -> Result<Target, CommandError> {
        let partitions = self.partitions(topic).await?.len();
        let is_compacted = match self.cluster.config_values(ConfigResource::Topic(topic)).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => None,
            configs => configs?.get("cleanup.policy").map(|policy| policy.contains("compact")),
        };
        Ok(Target { partitions, is_compacted })
    }

    async fn init_transactions(&mut self, id: &str) -> Result<(), CommandError> {
        let transactions =
            Transactions::init(&mut self.cluster, id, TRANSACTION_TIMEOUT_MS).await?;
        self.transactions = Some(transactions);
        Ok(())
    }

    async fn commit(&mut self, position: Position, chunk: Chunk) -> Result<(), CommandError> {
        let transactions = self.transactions.clone().expect("a redrive initializes them first");
        self.wait_for_rate(chunk.letters.len()).await;
        let written = self.write(&transactions, position, &chunk).await;
        let outcome =
            if written.is_ok() { TransactionResult::Commit } else { TransactionResult::Abort };
        match transactions.end(&mut self.cluster, outcome).await {
            Err(error) if error.is_fenced() => Err(Refusal::Fenced.into()),
            ended => written.and(ended.map_err(CommandError::from)),
        }
    }

    async fn delete_records(
        &mut self,
        topic: &str,
        ends: &BTreeMap<PartitionIndex, Offset>,
    ) -> Result<(), CommandError> {
        let deleted = self.cluster.delete_records(topic, ends).await;
        Ok(deleted.into_iter().try_for_each(|(_, result)| result.map(drop))?)
    }
}
