//! A group coordinator shard for tests, with its log and helpers that create and delete topics.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_config::streams::StreamsSettings;
use highwater_config::{Layers, Overrides, StaticValues};
use highwater_metadata::{Image, PartitionState, Topic};
use highwater_types::error_code::ErrorCode;
use highwater_types::{
    BrokerId, LeaderEpoch, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TopicId, TopicName,
    TransactionVersion,
};

use super::share::{MembershipSettings, ShareGroups, ShareSettingsSource};
use super::streams::{StreamsGroups, StreamsSettingsSource};
use super::{GroupEffect, GroupRecord, GroupSettings, GroupShard};
use crate::machine::{Entry, KeyValue, LogProducer, Machine, TransactionResult, Write};
use crate::test_shard::{Log, TestShard};

pub(super) type TestGroups = TestShard<GroupShard, TestLog, GroupEffect>;

/// The defaults of Kafka 4.4.
pub(super) const SHARE_DEFAULTS: MembershipSettings = MembershipSettings {
    new_topics_start_at_zero: true,
    session_timeout_ms: 45_000,
    heartbeat_interval_ms: 5_000,
    assignment_interval_ms: 1_000,
    members_max: 200,
};

impl ShareSettingsSource for MembershipSettings {
    fn resolve(&self, _: &Image, _: &str) -> Self {
        *self
    }
}

impl StreamsSettingsSource for StreamsSettings {
    fn resolve(&self, _: &Image, _: &str) -> Self {
        self.clone()
    }
}

pub(super) fn streams_defaults() -> StreamsSettings {
    StreamsSettings::resolve(Layers::from_statics(&StaticValues::default()), &Overrides::new())
}

impl TestGroups {
    pub(super) fn new(settings: GroupSettings) -> Self {
        Self::with_streams_settings(settings, streams_defaults())
    }

    pub(super) fn with_streams_settings(settings: GroupSettings, streams: StreamsSettings) -> Self {
        let share = ShareGroups::new(Arc::new(SHARE_DEFAULTS));
        let streams = StreamsGroups::new(Arc::new(streams), Arc::default());
        let groups = GroupShard::new(Arc::new(settings), Arc::default(), share, streams);
        Self::with_machine(groups, Image::default())
    }

    /// Creates a topic or adds partitions to it.
    pub(super) fn topic(&mut self, name: &str, partitions: usize) -> TopicId {
        let name = TopicName::new(name).expect("a legal name");
        let known = self.image.topic(name.as_str()).map(|topic| topic.id);
        let id = known.unwrap_or_else(|| self.new_uuid());
        let topic = Arc::new(Topic {
            id,
            name: name.clone(),
            partitions: (0..partitions).map(|_| partition()).collect(),
        });
        Arc::make_mut(&mut self.image.topics).insert(name, Arc::clone(&topic));
        Arc::make_mut(&mut self.image.topics_by_id).insert(id, topic);
        self.turn(|groups, turn| groups.image_changed(turn));
        id
    }

    pub(super) fn delete_topic(&mut self, name: &str) {
        let topic = Arc::make_mut(&mut self.image.topics).remove(name).expect("a known topic");
        Arc::make_mut(&mut self.image.topics_by_id).remove(&topic.id);
        Arc::make_mut(&mut self.image.removed_topics).push_back(topic.id);
        self.turn(|groups, turn| groups.image_changed(turn));
    }

    /// Simulates a crash and reload. Pending requests get no response.
    pub(super) fn restart(&mut self) {
        let mut before = std::mem::take(&mut self.hard);
        self.replay_log(self.fresh());
        // The incrementally maintained size must equal the replayed one. Only the choice of
        // unpacked group may differ.
        for hard in [&mut before, &mut self.hard] {
            hard.pack_last_used();
            hard.offsets.pack_last_written();
        }
        assert_eq!(self.machine.state_bytes(&self.hard), self.machine.state_bytes(&before));
        self.replay_log(self.fresh());
        self.loaded();
    }

    /// Like [`Self::restart`], but with a different log.
    pub(super) fn restart_with(&mut self, log: Vec<KeyValue>) {
        self.log = TestLog::of(log);
        self.replay_log(self.fresh());
        self.loaded();
    }

    /// A new state machine with the same settings.
    pub(super) fn fresh(&self) -> GroupShard {
        let GroupShard { settings, metrics, expiry, share, streams, .. } = &self.machine;
        let share = ShareGroups::new(Arc::clone(&share.settings));
        let streams = StreamsGroups::new(Arc::clone(&streams.settings), Arc::default());
        let mut groups = GroupShard::new(Arc::clone(settings), Arc::clone(metrics), share, streams);
        groups.expiry.commit_refresh_ms = expiry.commit_refresh_ms;
        groups
    }

    pub(super) fn state_bytes(&self) -> usize {
        self.machine.state_bytes(&self.hard)
    }

    /// A dump of the shard's whole state, for comparison.
    pub(super) fn state(&self) -> String {
        let GroupShard { classic, consumer, consumer_topics, expiry, .. } = &self.machine;
        let soft = (classic, consumer, consumer_topics, expiry);
        format!("{soft:?} {:?} {:?} {}", self.hard, self.timers, self.log.len())
    }
}

pub(crate) fn partition() -> PartitionState {
    PartitionState {
        replicas: vec![BrokerId::new(1)],
        isr: vec![BrokerId::new(1)],
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader: BrokerId::new(1),
        leader_recovery_state: 0,
        leader_epoch: LeaderEpoch::new(0),
        partition_epoch: 0,
        directories: Vec::new(),
        eligible_leader_replicas: Vec::new(),
        last_known_elr: Vec::new(),
    }
}

/// The error that a response's error code stands for, or `None` for success.
pub(super) fn error_of(code: i16) -> Option<ErrorCode> {
    Some(ErrorCode::from_number(code).expect("a known error code")).filter(|code| code.is_error())
}

/// All entries written and not removed by compaction. It rejects what a real partition rejects.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestLog {
    entries: Vec<Write<KeyValue>>,
    producers: BTreeMap<ProducerId, LogProducer>,
}

impl TestLog {
    /// A log of non-transactional records.
    pub(crate) fn of(records: Vec<KeyValue>) -> Self {
        let entries = records.into_iter().map(Write::Record).collect();
        Self { entries, producers: BTreeMap::new() }
    }

    /// Number of records and markers.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn entries(&self) -> &[Write<KeyValue>] {
        &self.entries
    }

    /// All records, transactional or not.
    pub(crate) fn records(&self) -> Vec<KeyValue> {
        self.entries.iter().filter_map(record_of).cloned().collect()
    }

    pub(crate) fn push(&mut self, record: KeyValue) {
        self.entries.push(Write::Record(record));
    }

    fn admit(&mut self, producer: ProducerIdAndEpoch) {
        let known = self.known(producer);
        assert!(producer.epoch >= known.producer.epoch, "{producer} is fenced by {known:?}");
        known.producer = producer;
        known.in_transaction = true;
    }

    fn admit_marker(&mut self, marker: &highwater_types::TransactionMarker) {
        let known = self.known(marker.producer);
        let epoch = marker.producer.epoch;
        let last = known.producer.epoch;
        let is_late =
            marker.version == TransactionVersion::V2 && epoch == last && known.in_transaction;
        assert!(epoch >= last && !is_late, "{marker:?} after {known:?}");
        assert!(marker.coordinator_epoch >= known.coordinator_epoch, "{marker:?} after {known:?}");
        *known = LogProducer {
            producer: marker.producer,
            coordinator_epoch: marker.coordinator_epoch,
            in_transaction: false,
        };
    }

    fn known(&mut self, producer: ProducerIdAndEpoch) -> &mut LogProducer {
        self.producers.entry(producer.id).or_insert(LogProducer {
            producer: ProducerIdAndEpoch { id: producer.id, epoch: ProducerEpoch::NONE },
            coordinator_epoch: -1,
            in_transaction: false,
        })
    }

    /// The latest committed value of each key that is not deleted: the result of full compaction.
    pub(crate) fn compacted(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let outcomes = self.outcomes();
        let mut newest = BTreeMap::new();
        for (entry, outcome) in self.entries.iter().zip(outcomes) {
            let Some(KeyValue { key, value }) = record_of(entry) else { continue };
            match (outcome, value) {
                (Some(TransactionResult::Commit), Some(value)) => {
                    newest.insert(key.clone(), value.clone())
                }
                (Some(TransactionResult::Commit), None) => newest.remove(key),
                _ => continue,
            };
        }
        newest
    }

    /// Compacts the log up to the first open transaction, keeping the latest entry of each key and
    /// dropping tombstones. Producer state is retained.
    pub(crate) fn compact(&mut self) {
        let outcomes = self.outcomes();
        let unstable = outcomes.iter().position(Option::is_none).unwrap_or(outcomes.len());
        let mut newest = HashMap::new();
        for (at, entry) in self.entries[..unstable].iter().enumerate() {
            if let (Some(record), Some(TransactionResult::Commit)) =
                (record_of(entry), outcomes[at])
            {
                newest.insert(record.key.clone(), at);
            }
        }
        let is_kept = |at: usize, entry: &Write<KeyValue>| {
            at >= unstable
                || record_of(entry).is_none_or(|record| {
                    record.value.is_some() && newest.get(&record.key) == Some(&at)
                })
        };
        let entries = std::mem::take(&mut self.entries).into_iter().enumerate();
        self.entries =
            entries.filter(|(at, entry)| is_kept(*at, entry)).map(|(_, entry)| entry).collect();
    }

    /// The outcome of each entry; `None` while its transaction is open.
    fn outcomes(&self) -> Vec<Option<TransactionResult>> {
        let mut ends = HashMap::new();
        let mut outcomes: Vec<_> = self
            .entries
            .iter()
            .rev()
            .map(|entry| match entry {
                Write::Record(_) => Some(TransactionResult::Commit),
                Write::Pending(producer, _) => ends.get(&producer.id).copied(),
                Write::Marker(marker) => {
                    ends.insert(marker.producer.id, marker.outcome);
                    Some(marker.outcome)
                }
            })
            .collect();
        outcomes.reverse();
        outcomes
    }
}

impl Log<GroupShard> for TestLog {
    fn append(&mut self, write: &Write<GroupRecord>) {
        let entry = match write {
            Write::Record(record) => Write::Record(GroupShard::encode(record)),
            Write::Pending(producer, record) => {
                self.admit(*producer);
                Write::Pending(*producer, GroupShard::encode(record))
            }
            Write::Marker(marker) => {
                self.admit_marker(marker);
                Write::Marker(*marker)
            }
        };
        self.entries.push(entry);
    }

    fn read(&self, mut each: impl FnMut(&Entry<GroupRecord>)) {
        let decode = |KeyValue { key, value }: &KeyValue| {
            let record = GroupShard::decode(key, value.as_deref()).expect("our own bytes");
            record.expect("a known type")
        };
        for entry in &self.entries {
            each(&match entry {
                Write::Record(record) => Entry::Record(decode(record)),
                Write::Pending(producer, record) => {
                    Entry::Pending { producer: producer.id, record: decode(record) }
                }
                Write::Marker(marker) => {
                    Entry::Ended { producer: marker.producer.id, outcome: marker.outcome }
                }
            });
        }
    }

    fn producers(&self) -> Vec<LogProducer> {
        self.producers.values().copied().collect()
    }
}

fn record_of(entry: &Write<KeyValue>) -> Option<&KeyValue> {
    match entry {
        Write::Record(record) | Write::Pending(_, record) => Some(record),
        Write::Marker(_) => None,
    }
}
