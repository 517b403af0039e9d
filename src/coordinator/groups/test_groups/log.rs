//! The log of a test shard. It rejects the writes that a real partition rejects, and supports
//! compaction.

use std::collections::{BTreeMap, HashMap};

use highwater_types::{ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionVersion};

use crate::groups::{GroupRecord, GroupShard};
use crate::machine::{Entry, KeyValue, LogProducer, Machine, TransactionResult, Write};
use crate::test_shard::Log;

/// All entries written and not removed by compaction.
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

    /// Appends a non-transactional record.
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
