//! A round: the due records that share one sync of the journal and one of each target partition.
//!
//! [`Planner`] takes them from the index, reads them, chooses their partitions and builds their
//! batches. Nothing is written until the round's intents are durable.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::blocked::BlockedTargets;
use super::clock::ScheduleClock;
use super::{Schedules, open};
use crate::broker::delivery_context::DeliveryContext;
use crate::broker::partition::{FiringHold, Partition, SyncWaiter};
use crate::broker::record_spans::RecordSpans;
use crate::config::{ScheduleSettings, TargetCodec};
use crate::env::{BytePermit, Clock};
use crate::log::batch::BatchHeader;
use crate::log::builder::{BatchBuilder, BatchTemplate};
use crate::log::compress::Compression;
use crate::log::record::Record;
use crate::log::schedule::headers::{
    Instruction, PROVENANCE, is_copied, provenance_bytes, record_bytes,
};
use crate::log::schedule::journal::{Intent, Target};
use crate::log::schedule::reading::read_records;
use crate::log::schedule::{ScheduleIndex, Timer, TimerKey, target_hash};
use crate::log::{Origin, ValidatedBatch, partition_of};
use crate::types::{Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};

/// The limits of a round. They bound its memory, and how long it holds a target's lock.
const RECORDS_MAX: usize = 4096;
const BYTES_MAX: usize = 1 << 20;
/// The most records of blocked targets that one round skips.
const SKIPPED_MAX: usize = 16_384;

#[derive(Debug)]
pub(super) struct Round {
    firings: Vec<Firing>,
    pub(super) expired: Vec<Offset>,
    memory: BytePermit,
}

/// The records of a round for one target partition, in order of due time.
#[derive(Debug)]
pub(super) struct Firing {
    pub(super) intent: Intent,
    partition: Arc<Partition>,
    first_key: TimerKey,
    /// When each record could first have been fired.
    ready_times: Vec<Timestamp>,
    batches: Vec<BatchBuilder>,
    /// The offset of each appended record in the target.
    appended: Vec<Offset>,
    failure: Option<String>,
}

/// A due record, copied from the log.
#[derive(Debug)]
struct DueRecord {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// An upper bound for its encoded size in the target.
    bytes: usize,
    topic: Option<String>,
    partition: Option<PartitionIndex>,
    ready: Timestamp,
    expires: Option<Timestamp>,
}

/// Builds one round. Everything blocks.
pub(super) struct Planner<'a> {
    schedules: &'a Schedules,
    source: &'a Partition,
    default_target: &'a str,
    blocked: &'a mut BlockedTargets,
    round: Round,
    /// The position in the round of each target partition.
    positions: HashMap<(TopicName, PartitionIndex), usize>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        schedules: &'a Schedules,
        source: &'a Partition,
        settings: &'a ScheduleSettings,
        blocked: &'a mut BlockedTargets,
    ) -> Self {
        let default_target = settings.target.as_ref().map_or("", TopicName::as_str);
        let memory = schedules.context.memory.empty_permit();
        let round = Round { firings: Vec::new(), expired: Vec::new(), memory };
        Self { schedules, source, default_target, blocked, round, positions: HashMap::new() }
    }

    /// Returns `None` if nothing is due. A round may be empty if all its records were skipped.
    pub(super) fn plan(
        mut self,
        index: &mut ScheduleIndex,
        clock: ScheduleClock,
    ) -> io::Result<Option<Round>> {
        let Some(timers) = self.take_due(index, clock.now_ms())? else { return Ok(None) };
        let mut records = self.read(&timers)?;
        // Records without a key share a partition within a round, which saves syncs.
        let rotation = self.schedules.env.random.next_u64() as usize;
        for timer in &timers {
            let offset = timer.key.offset();
            let Some(record) = records.remove(&offset) else {
                tracing::warn!(partition = %self.source.name(), %offset, "a pending record is no longer in the log; it cannot be fired");
                index.forget(offset);
                continue;
            };
            let topic = record.topic.as_deref().unwrap_or(self.default_target);
            if record.expires.is_some_and(|expires| expires < clock.expiry_time()) {
                self.round.expired.push(offset);
            } else if !self.blocked.skip(target_hash(topic), timer.key) {
                match self.route(topic, &record, timer.key, rotation) {
                    Ok(position) => self.round.add(position, offset, &record, clock.expiry_time()),
                    Err(reason) => self.blocked.block(topic, timer.key, &reason),
                }
            }
        }
        let batches = self.round.firings.iter().flat_map(|firing| &firing.batches);
        self.round.memory.resize(batches.map(BatchBuilder::len).sum());
        Ok(Some(self.round))
    }

    fn take_due(
        &mut self,
        index: &mut ScheduleIndex,
        now_ms: i64,
    ) -> io::Result<Option<Vec<Timer>>> {
        let (unnamed, default_target) = (target_hash(""), target_hash(self.default_target));
        let (mut timers, mut bytes, mut skipped) = (Vec::new(), 0, 0);
        while timers.len() < RECORDS_MAX
            && bytes < BYTES_MAX
            && skipped < SKIPPED_MAX
            && let Some(timer) = index.pop_due(now_ms)?
        {
            let target = if timer.target == unnamed { default_target } else { timer.target };
            if self.blocked.skip(target, timer.key) {
                skipped += 1;
            } else {
                bytes += timer.bytes as usize;
                timers.push(timer);
            }
        }
        Ok((timers.len() + skipped > 0).then_some(timers))
    }

    /// Reads in offset order, so that each batch is located and decompressed once.
    fn read(&self, timers: &[Timer]) -> io::Result<HashMap<Offset, DueRecord>> {
        let mut by_offset = timers.to_vec();
        by_offset.sort_unstable_by_key(|timer| timer.key.offset());
        let (source, mut records) = (self.source.name(), HashMap::with_capacity(timers.len()));
        let read = read_records(&self.source.offsets().view, &by_offset, |header, record| {
            records.extend(
                DueRecord::copy(&source, header, record).map(|it| (record.offset(header), it)),
            );
        });
        self.source.files_were_read();
        read.map(|()| records)
    }

    /// Returns the position in the round of the record's target partition, or why it has none.
    fn route(
        &mut self,
        topic: &str,
        record: &DueRecord,
        key: TimerKey,
        rotation: usize,
    ) -> Result<usize, String> {
        let image = self.schedules.metadata.image();
        let topic = image.topic(topic).ok_or("the topic does not exist")?;
        let count = topic.partitions.len();
        let chosen =
            || record.key.as_ref().map_or(rotation % count.max(1), |key| partition_of(key, count));
        let index = record.partition.unwrap_or_else(|| PartitionIndex::new(chosen() as i32));
        if let Some(position) = self.positions.get(&(topic.name.clone(), index)) {
            return Ok(*position);
        }
        self.schedules.partitions.target_policy(topic)?;
        let partition = open(self.schedules.partitions.find(topic, index))?;
        let target = Target { topic_id: topic.id, topic: topic.name.clone(), partition: index };
        self.positions.insert((topic.name.clone(), index), self.round.firings.len());
        self.round.firings.push(Firing::new(target, partition, key));
        Ok(self.round.firings.len() - 1)
    }
}

impl DueRecord {
    fn copy(source: &TopicPartition, header: &BatchHeader, record: &Record<'_>) -> Option<Self> {
        let appended = record.timestamp(header);
        let Ok(Instruction::Deliver(deliver)) = Instruction::of(record, appended) else {
            return None;
        };
        let numbers = [
            source.partition.get().into(),
            record.offset(header).get(),
            appended.get(),
            deliver.due.get(),
        ];
        let values =
            [source.topic.to_string()].into_iter().chain(numbers.map(|it: i64| it.to_string()));
        let provenance = PROVENANCE
            .iter()
            .zip(values)
            .map(|(name, it)| (name.as_bytes().to_vec(), Some(it.into_bytes())));
        let own = record.headers.iter().filter(|(key, _)| is_copied(key));
        let own = own.map(|(key, value)| (key.to_vec(), value.map(<[u8]>::to_vec)));
        Some(Self {
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: own.chain(provenance).collect(),
            bytes: record_bytes(record) + provenance_bytes(source.topic.as_str()),
            topic: deliver.topic.map(str::to_owned),
            partition: deliver.partition,
            ready: deliver.due.max(appended),
            expires: deliver.expires,
        })
    }
}

impl Round {
    pub(super) fn firings(&self) -> &[Firing] {
        &self.firings
    }

    pub(super) fn holds(&self) -> impl Iterator<Item = (Target, FiringHold)> {
        let hold = |it: &Firing| {
            (it.intent.target.clone(), it.partition.hold_for_firing(it.intent.search_from))
        };
        self.firings.iter().map(hold)
    }

    /// Appends the records to their targets. A target's first failure ends its appends. Blocks.
    pub(super) fn append(&mut self, clock: &dyn Clock) {
        for firing in &mut self.firings {
            firing.partition.wait_for_descriptors();
            let mut batches = std::mem::take(&mut firing.batches).into_iter();
            firing.failure = batches.try_for_each(|batch| firing.append(batch, clock.wall())).err();
        }
    }

    /// Keeps `waiter` pending until the appended records are durable, whatever the durability of
    /// their topics.
    pub(super) fn request_syncs(&self, waiter: &Arc<SyncWaiter>) {
        for firing in &self.firings {
            if let Some(last) = firing.appended.last() {
                firing.partition.queue_sync();
                firing.partition.add_sync_waiter(last.plus(1), waiter);
            }
        }
    }

    fn add(&mut self, position: usize, offset: Offset, record: &DueRecord, now: Timestamp) {
        let firing = &mut self.firings[position];
        firing.intent.offsets.push(offset);
        firing.ready_times.push(record.ready);
        let headers = record.headers.iter().map(|(key, value)| (&key[..], value.as_deref()));
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        firing.batch_for(record.bytes).append_with_headers(now, key, value, headers);
    }
}

impl Firing {
    fn new(target: Target, partition: Arc<Partition>, first_key: TimerKey) -> Self {
        let search_from = partition.offsets().view.log_end;
        Self {
            intent: Intent { target, search_from, offsets: Vec::new() },
            partition,
            first_key,
            ready_times: Vec::new(),
            batches: Vec::new(),
            appended: Vec::new(),
            failure: None,
        }
    }

    pub(super) fn first_key(&self) -> TimerKey {
        self.first_key
    }

    /// Returns each record's offset in the schedule partition and in the target, if all are
    /// durable.
    pub(super) fn result(&self) -> Result<Vec<(Offset, Offset)>, String> {
        let name = self.partition.name();
        if let Some(failure) = &self.failure {
            return Err(format!("cannot append to {name}: {failure}"));
        }
        if self.appended.last().is_some_and(|last| *last >= self.partition.synced_offset()) {
            return Err(format!("{name} has not been synced"));
        }
        Ok(self.intent.offsets.iter().copied().zip(self.appended.iter().copied()).collect())
    }

    pub(super) fn observe_lateness(&self, context: &DeliveryContext) {
        let now = context.clock.wall();
        for ready in &self.ready_times {
            let late_ms = now.get().saturating_sub(ready.get()).max(0);
            context.metrics.lateness.observe(Duration::from_millis(late_ms.unsigned_abs()));
        }
    }

    /// Returns a batch that can take `bytes` more. A record that was accepted is written even if
    /// the target's limit has been lowered since.
    fn batch_for(&mut self, bytes: usize) -> &mut BatchBuilder {
        let rules = &self.partition.topic().policy().rules;
        let bytes_max =
            usize::try_from(rules.max_message_bytes.min(rules.segment_bytes)).unwrap_or(0);
        if self.batches.last().is_none_or(|batch| batch.len() + bytes > bytes_max) {
            let mut template = BatchTemplate::default();
            if let TargetCodec::Fixed(codec) = rules.compression {
                template.compression = Compression { codec, level: rules.compression_level };
            }
            self.batches.push(BatchBuilder::new(template));
        }
        self.batches.last_mut().expect("a batch was added above")
    }

    /// The batch gets LogAppendTime in any topic. Its time is later than its intent's, which lets a
    /// backup cut both logs consistently.
    fn append(&mut self, batch: BatchBuilder, now: Timestamp) -> Result<(), String> {
        let bytes = batch.build().map_err(|error| error.to_string())?;
        let header = BatchHeader::parse(&bytes).expect("a batch that was just built has a header");
        let spans = RecordSpans::start(&bytes);
        let batch = ValidatedBatch {
            header,
            bytes: bytes.into(),
            log_append_time: None,
            origin: Origin::Coordinator,
        };
        let appended = self.partition.append(&batch.with_log_append_time(now), now);
        let (appended, _) = appended.map_err(|error| error.to_string())?;
        spans.finish("fire", &self.partition.name(), appended.base_offset);
        self.appended
            .extend((appended.base_offset.get()..appended.end_offset.get()).map(Offset::new));
        Ok(())
    }
}
