//! A round: the due records that share one sync of the firing log and one of each target partition.
//!
//! [`Planner`] takes them from the index, reads them, chooses their partitions and builds their
//! batches. Nothing is written until the round's intents are durable.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::delivery_context::DeliveryContext;
use highwater_broker_partitions::partition::{FiringToken, Partition, TopicPolicy};
use highwater_config::{ScheduleSettings, TargetCodec};
use highwater_env::BytePermit;
use highwater_log::partition_of;
use highwater_log::schedule::firing_log::{Intent, ROUND_RECORDS_MAX, Target};
use highwater_log::schedule::headers::{
    Instruction, PROVENANCE, is_copied, provenance_bytes, record_bytes,
};
use highwater_log::schedule::reading::read_records;
use highwater_log::schedule::{ScheduleIndex, Timer, TimerKey, target_hash};
use highwater_observe::warn;
use highwater_records::batch::BatchHeader;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_records::record::{OwnedHeaders, Record};
use highwater_types::{Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};

use super::Schedules;
use super::blocked::{BlockedTargets, Scope};
use super::clock::ScheduleClock;
use super::messages::{self, FiringBatches};

/// With [`ROUND_RECORDS_MAX`], this bounds a round's memory, and how long it holds a target's lock.
const BYTES_MAX: usize = 1 << 20;
/// The most records of blocked targets that one round skips.
const SKIPPED_MAX: usize = 16_384;

#[derive(Debug)]
pub(super) struct Round {
    pub(super) firings: Vec<Firing>,
    pub(super) expired: Vec<Offset>,
    memory: BytePermit,
}

/// A due record, copied from the log.
#[derive(Debug)]
struct DueRecord {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: OwnedHeaders,
    /// The values of the [`PROVENANCE`] headers.
    provenance: [String; 5],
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
                warn!(partition = %self.source.name(), %offset, "a pending record is no longer in the log; it cannot be fired");
                index.forget(offset);
                continue;
            };
            let topic = record.topic.as_deref().unwrap_or(self.default_target);
            if record.expires.is_some_and(|expires| expires < clock.expiry_time()) {
                self.round.expired.push(offset);
            } else if !self.blocked.skip(target_hash(topic), timer.key) {
                match self.route(topic, &record, timer.key, rotation) {
                    Ok(Some(position)) => {
                        self.round.add(position, timer.key, &record, clock.expiry_time())
                    }
                    Ok(None) => {}
                    Err((scope, reason)) => self.blocked.forbid(scope, timer.key, &reason),
                }
            }
        }
        self.round.memory.resize(self.round.firings.iter().map(Firing::bytes).sum());
        Ok(Some(self.round))
    }

    fn take_due(
        &mut self,
        index: &mut ScheduleIndex,
        now_ms: i64,
    ) -> io::Result<Option<Vec<Timer>>> {
        let unnamed = target_hash("");
        let default_target = target_hash(self.default_target);
        let mut timers = Vec::new();
        let mut bytes = 0;
        let mut skipped = 0;
        while timers.len() < ROUND_RECORDS_MAX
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
        let source = self.source.name();
        let mut records = HashMap::with_capacity(timers.len());
        let read = read_records(&self.source.offsets().view, &by_offset, |header, record| {
            records.extend(
                DueRecord::copy(&source, header, record).map(|due| (record.offset(header), due)),
            );
        });
        self.source.files_were_read();
        read.map(|()| records)
    }

    /// Returns the position in the round of the record's target partition, `None` if the record is
    /// skipped, or what must be blocked and why.
    fn route<'t>(
        &mut self,
        name: &'t str,
        record: &DueRecord,
        key: TimerKey,
        rotation: usize,
    ) -> Result<Option<usize>, (Scope<'t>, String)> {
        let unusable = |reason: &str| (Scope::Topic(name), reason.to_owned());
        let image = self.schedules.metadata.image();
        let topic = image.topic(name).ok_or_else(|| unusable("the topic does not exist"))?;
        let count = topic.partitions.len();
        let chosen =
            || record.key.as_ref().map_or(rotation % count.max(1), |key| partition_of(key, count));
        let index = record.partition.unwrap_or_else(|| PartitionIndex::new(chosen() as i32));
        let scope = Scope::Partition(name, index);
        let mut scopes =
            record.key.is_none().then_some(Scope::Keyless(name)).into_iter().chain([scope]);
        if !self.blocked.is_empty() && scopes.any(|scope| self.blocked.skip(scope.hash(), key)) {
            return Ok(None);
        }
        let position = self.positions.get(&(topic.name.clone(), index)).copied();
        let policy = match position {
            Some(position) => Arc::clone(&self.round.firings[position].policy),
            None => self.schedules.partitions.target_policy(topic).map_err(unusable)?,
        };
        if policy.rules.keys_required && record.key.is_none() {
            return Err((
                Scope::Keyless(name),
                "they have no key, and the topic is compacted".to_owned(),
            ));
        }
        if position.is_some() {
            return Ok(position);
        }
        if topic.partition(index).is_none() {
            return Err((scope, "the partition does not exist".to_owned()));
        }
        let target = Target { topic_id: topic.id, topic: topic.name.clone(), partition: index };
        self.positions.insert((topic.name.clone(), index), self.round.firings.len());
        self.round.firings.push(Firing::new(target, policy, key));
        Ok(Some(self.round.firings.len() - 1))
    }
}

impl DueRecord {
    fn copy(source: &TopicPartition, header: &BatchHeader, record: &Record<'_>) -> Option<Self> {
        let appended = record.timestamp(header);
        let Ok(Instruction::Deliver(deliver)) = Instruction::of(record, appended) else {
            return None;
        };
        let provenance = [
            source.topic.to_string(),
            source.partition.to_string(),
            record.offset(header).to_string(),
            appended.get().to_string(),
            deliver.due.get().to_string(),
        ];
        Some(Self {
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: OwnedHeaders::from(record.headers),
            provenance,
            bytes: record_bytes(record) + provenance_bytes(source.topic.as_str()),
            topic: deliver.topic.map(str::to_owned),
            partition: deliver.partition,
            ready: deliver.due.max(appended),
            expires: deliver.expires,
        })
    }
}

impl Round {
    fn add(&mut self, position: usize, key: TimerKey, record: &DueRecord, now: Timestamp) {
        let firing = &mut self.firings[position];
        if record.key.is_none() && record.partition.is_none() {
            firing.first_rotated.get_or_insert(key);
        }
        let batch = firing.add(key.offset(), record.ready, record.bytes);
        let provenance = PROVENANCE.iter().zip(&record.provenance);
        let provenance = provenance.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        let headers =
            record.headers.as_headers().iter().filter(|(key, _)| is_copied(key)).chain(provenance);
        batch.append_with_headers(now, record.key.as_deref(), record.value.as_deref(), headers);
    }
}

/// The records of a round for one target partition, in order of due time.
#[derive(Debug)]
pub(super) struct Firing {
    pub(super) intent: Intent,
    pub(super) first_key: TimerKey,
    /// The first record that a retry may send to another partition.
    pub(super) first_rotated: Option<TimerKey>,
    pub(super) policy: Arc<TopicPolicy>,
    /// When each record could first have been fired.
    ready_times: Vec<Timestamp>,
    batches: Vec<BatchBuilder>,
    /// Set by [`Self::begin`]. No leader accepts the default.
    token: FiringToken,
}

impl Firing {
    pub(super) fn new(target: Target, policy: Arc<TopicPolicy>, first_key: TimerKey) -> Self {
        Self {
            intent: Intent { target, search_from: Offset::ZERO, offsets: Vec::new() },
            first_key,
            first_rotated: None,
            policy,
            ready_times: Vec::new(),
            batches: Vec::new(),
            token: FiringToken::default(),
        }
    }

    /// Adds the record at `offset`, and returns a batch that can take its `bytes`. A record that
    /// was accepted is written even if the target's limit has been lowered since.
    pub(super) fn add(
        &mut self,
        offset: Offset,
        ready: Timestamp,
        bytes: usize,
    ) -> &mut BatchBuilder {
        self.intent.offsets.push(offset);
        self.ready_times.push(ready);
        let rules = &self.policy.rules;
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

    pub(super) fn bytes(&self) -> usize {
        self.batches.iter().map(BatchBuilder::len).sum()
    }

    /// Takes what the target's leader has returned. Must precede the intent.
    pub(super) fn begin(&mut self, token: FiringToken, log_end: Offset) {
        self.token = token;
        self.intent.search_from = log_end;
    }

    /// Builds the batches for the target's leader. Blocks.
    pub(super) fn take_request(&mut self) -> io::Result<FiringBatches> {
        let built =
            std::mem::take(&mut self.batches).into_iter().map(|batch| Ok(batch.build()?.into()));
        Ok(FiringBatches {
            target: messages::partition_of(&self.intent.target),
            token: self.token.clone(),
            batches: built.collect::<io::Result<_>>()?,
        })
    }

    pub(super) fn observe_lateness(&self, context: &DeliveryContext) {
        let now = context.clock.wall();
        for ready in &self.ready_times {
            let late_ms = now.get().saturating_sub(ready.get()).max(0);
            context.metrics.lateness.observe(Duration::from_millis(late_ms.unsigned_abs()));
        }
    }
}
