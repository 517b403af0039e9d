//! A firing: the records of a round for one target partition, in order of due time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker_partitions::delivery_context::DeliveryContext;
use highwater_broker_partitions::partition::{FiringToken, Partition, SyncWaiter, TopicPolicy};
use highwater_broker_partitions::record_spans::RecordSpans;
use highwater_config::TargetCodec;
use highwater_env::Clock;
use highwater_log::schedule::TimerKey;
use highwater_log::schedule::firing_log::{Intent, Target};
use highwater_log::{Origin, ValidatedBatch};
use highwater_records::batch::BatchHeader;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_types::{Offset, Timestamp};

use super::messages::{FiringBatches, partition_of};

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
            target: partition_of(&self.intent.target),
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

#[derive(Debug)]
pub(super) struct Appends {
    pub(super) partition: Arc<Partition>,
    offsets: Vec<Offset>,
    failure: Option<String>,
}

impl Appends {
    /// The first failure ends the appends. Blocks.
    pub(super) fn append(
        partition: Arc<Partition>,
        batches: Vec<Bytes>,
        clock: &dyn Clock,
    ) -> Self {
        partition.wait_for_descriptors();
        let mut appends = Self { partition, offsets: Vec::new(), failure: None };
        let mut batches = batches.into_iter();
        let appended =
            batches.try_for_each(|batch| appends.append_batch(batch.into(), clock.wall()));
        appends.failure = appended.err().map(|error| error.to_string());
        appends
    }

    /// Keeps `waiter` pending until the records are durable, whatever the durability of the topic.
    pub(super) fn request_sync(&self, waiter: &Arc<SyncWaiter>) {
        if let Some(last) = self.offsets.last() {
            self.partition.queue_sync();
            self.partition.add_sync_waiter(last.plus(1), waiter);
        }
    }

    /// Returns the offsets of the records, if all are durable.
    pub(super) fn result(&self) -> Result<Vec<Offset>, String> {
        let name = self.partition.name();
        if let Some(failure) = &self.failure {
            return Err(format!("cannot append to {name}: {failure}"));
        }
        if self.offsets.last().is_some_and(|last| *last >= self.partition.synced_offset()) {
            return Err(format!("{name} has not been synced"));
        }
        Ok(self.offsets.clone())
    }

    /// The batch gets LogAppendTime in any topic. Its time is later than its intent's, which lets a
    /// backup cut both logs consistently.
    fn append_batch(&mut self, bytes: Vec<u8>, now: Timestamp) -> io::Result<()> {
        let header = BatchHeader::parse(&bytes).expect("the batch was just built or checked");
        let spans = RecordSpans::start(&bytes);
        let batch = ValidatedBatch {
            header,
            bytes: bytes.into(),
            log_append_time: None,
            origin: Origin::Coordinator,
        };
        let appended = self.partition.append_batch(&batch.with_log_append_time(now), now);
        let (appended, _) = appended.map_err(io::Error::other)?;
        spans.finish("fire", &self.partition.name(), appended.base_offset);
        self.offsets
            .extend((appended.base_offset.get()..appended.end_offset.get()).map(Offset::new));
        Ok(())
    }
}
