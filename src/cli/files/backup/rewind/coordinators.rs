//! The state of the group, transaction and share coordinators at the restore point, as far as other
//! logs depend on it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_coordinator::REDRIVE_GROUP_PREFIX;
use highwater_coordinator::records::{self, GroupRecord};
use highwater_coordinator::share_state::records::{self as share_records, ShareRecord};
use highwater_coordinator::share_state::{DeliveryState, SharePartitionKey, StoredStates};
use highwater_coordinator::transactions::{self, Transaction, TransactionState};
use highwater_metadata::Image;
use highwater_types::{
    Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicPartition,
};

use super::moved_records::WaitingLetters;
use super::point::{Decision, Ongoing};
use crate::backup::stored_log::{OpenTransaction, RestoredLog, for_each_record};

/// By the consumer group of the redrive, and the partition.
pub(super) type RedrivePositions = BTreeMap<(String, TopicPartition), Offset>;

/// The committed offsets and transactions at the restore point.
#[derive(Debug, Default)]
pub(super) struct Coordinators {
    commits: BTreeMap<(String, TopicPartition), Offset>,
    /// The offsets below which share groups had been given records.
    delivered: Vec<(TopicPartition, Offset)>,
    transactions: BTreeMap<String, Transaction>,
}

/// The constraints that the coordinator state puts on each partition.
#[derive(Debug, Default)]
pub(super) struct Constraints {
    pub committed: BTreeMap<TopicPartition, Offset>,
    /// The producers whose transaction was decided, so that all of its records existed.
    pub decided: BTreeMap<TopicPartition, BTreeMap<ProducerId, Decision>>,
    /// Transactions that the coordinator will abort when they time out.
    pub ongoing: BTreeMap<TopicPartition, BTreeMap<ProducerId, Ongoing>>,
    /// The start times of those among them that have no timeout.
    two_phase: BTreeMap<TopicPartition, BTreeMap<ProducerId, Timestamp>>,
    /// The highest epoch of each producer id that a transactional id has.
    pub issued_epochs: BTreeMap<ProducerId, ProducerEpoch>,
}

impl Coordinators {
    /// Reads a partition of `__consumer_offsets`. Transactional offsets count even if their
    /// transaction was not committed, because the consumed records must have existed. Those for
    /// another topic of the same name do not.
    pub fn read_groups(&mut self, log: &RestoredLog<'_>, image: &Image) -> io::Result<()> {
        read(log, |key, value| {
            let Ok(Some(GroupRecord::OffsetCommit { group, topic, partition, value })) =
                records::decode(key, value)
            else {
                return;
            };
            let topic_id = image.topic(topic.as_str()).map(|topic| topic.id);
            let value = value
                .filter(|commit| commit.topic_id.is_zero() || Some(commit.topic_id) == topic_id);
            let key = (group.as_str().to_owned(), TopicPartition { topic, partition });
            match value {
                Some(commit) => self.commits.insert(key, commit.offset),
                None => self.commits.remove(&key),
            };
        })
    }

    /// How far each redrive has come in the partitions of its dead-letter topic.
    pub fn redrive_positions(&self) -> RedrivePositions {
        let commits = self.commits.iter();
        let redrives = commits.filter(|((group, _), _)| group.starts_with(REDRIVE_GROUP_PREFIX));
        redrives.map(|(key, offset)| (key.clone(), *offset)).collect()
    }

    pub fn add_delivered(&mut self, ends: impl Iterator<Item = (TopicPartition, Offset)>) {
        self.delivered.extend(ends);
    }

    pub fn read_transactions(&mut self, log: &RestoredLog<'_>) -> io::Result<()> {
        read(log, |key, value| {
            let Ok(Some(record)) = transactions::decode(key, value) else { return };
            let id = record.id.as_str().to_owned();
            match record.value {
                Some((transaction, _)) => self.transactions.insert(id, transaction),
                None => self.transactions.remove(&id),
            };
        })
    }

    pub fn constraints(&self) -> Constraints {
        let mut constraints = Constraints::default();
        let commits = self.commits.iter().map(|((_, partition), offset)| (partition, offset));
        let delivered = self.delivered.iter().map(|(partition, offset)| (partition, offset));
        for (partition, offset) in commits.chain(delivered) {
            let committed = constraints.committed.entry(partition.clone()).or_insert(*offset);
            *committed = (*committed).max(*offset);
        }
        for transaction in self.transactions.values() {
            constraints.issued_epochs.insert(transaction.next_id, transaction.next_epoch);
            constraints.issued_epochs.insert(transaction.producer.id, transaction.producer.epoch);
            let is_decided = match transaction.state {
                TransactionState::PrepareCommit | TransactionState::PrepareAbort => true,
                TransactionState::Ongoing | TransactionState::PrepareEpochFence => false,
                TransactionState::Empty
                | TransactionState::CompleteCommit
                | TransactionState::CompleteAbort
                | TransactionState::Dead => continue,
            };
            let ProducerIdAndEpoch { id, epoch } = transaction.producer;
            let decision = Decision { epoch, at: transaction.last_update };
            for partition in transaction.partitions.iter().cloned() {
                if is_decided {
                    constraints.decided.entry(partition).or_default().insert(id, decision);
                    continue;
                }
                if transaction.deadline().is_none() {
                    let began = constraints.two_phase.entry(partition.clone()).or_default();
                    began.insert(id, transaction.start);
                }
                let ongoing = Ongoing { epoch, version: transaction.version };
                constraints.ongoing.entry(partition).or_default().insert(id, ongoing);
            }
        }
        constraints
    }
}

impl Constraints {
    /// The highest committed offset. All records below it existed at the restore point.
    pub fn committed(&self, partition: &TopicPartition) -> Offset {
        self.committed.get(partition).copied().unwrap_or(Offset::ZERO)
    }

    /// The producers and start times of the open transactions that an external system decides.
    pub fn two_phase(
        &self,
        partition: &TopicPartition,
    ) -> impl Iterator<Item = (ProducerId, Timestamp)> {
        self.two_phase.get(partition).into_iter().flatten().map(|(id, began)| (*id, *began))
    }

    /// Whether the restored coordinator will correctly complete a transaction that is open in the
    /// partition. A transaction that starts after the marker of a decided one is unknown to it.
    pub fn is_known_to_coordinator(
        &self,
        partition: &TopicPartition,
        open: &OpenTransaction,
    ) -> bool {
        let ProducerIdAndEpoch { id, epoch } = open.producer;
        let ongoing = self.ongoing.get(partition).and_then(|producers| producers.get(&id));
        let decided = self.decided.get(partition).and_then(|producers| producers.get(&id));
        ongoing.is_some_and(|known| epoch <= known.epoch)
            || decided.is_some_and(|known| epoch <= known.epoch && open.previous_marker < known.at)
    }
}

/// Visits the key and value of every readable record.
fn read(log: &RestoredLog<'_>, mut visit: impl FnMut(&[u8], Option<&[u8]>)) -> io::Result<()> {
    log.for_each_batch(|_, batch| {
        for_each_record(batch, &mut visit);
        Ok(())
    })
}

/// The share-partitions of one partition of `__share_group_state`. That topic is pruned rather than
/// compacted, so the snapshot from which a state at the restore point follows may be deleted.
#[derive(Debug, Default)]
pub(super) struct ShareStatesAt {
    states: StoredStates,
    /// Whether the earliest remaining records of each key give its state at the restore point.
    is_complete: BTreeMap<SharePartitionKey, bool>,
}

impl ShareStatesAt {
    /// Reads a log that has not been truncated yet.
    pub(super) fn read(log: &RestoredLog<'_>, at: Timestamp) -> io::Result<Self> {
        let mut read = Self::default();
        log.for_each_batch(|_, batch| {
            for_each_record(batch, |key, value| {
                if let Ok(Some(record)) = share_records::decode(key, value) {
                    read.observe(&record, batch.max_timestamp() <= at, at);
                }
            });
            io::Result::Ok(())
        })?;
        Ok(read)
    }

    fn observe(&mut self, record: &ShareRecord, is_kept: bool, at: Timestamp) {
        let settles = match record {
            ShareRecord::Snapshot(_, snapshot) => is_kept || snapshot.created > at,
            ShareRecord::Update(..) => false,
            ShareRecord::Tombstone(_) => is_kept,
        };
        let is_complete = self.is_complete.entry(record.key().clone()).or_insert(settles);
        if is_kept {
            *is_complete |= settles;
            self.states.apply(record);
        }
    }

    /// Adds the records whose dead letters were not known to be written.
    pub(super) fn add_waiting_letters(
        &self,
        image: &Image,
        waiting: &mut BTreeMap<TopicPartition, WaitingLetters>,
    ) {
        for key in self.states.with_held_records() {
            let Some(topic) = image.topic_by_id(key.topic_id) else { continue };
            let Some(snapshot) = self.states.get(key) else { continue };
            let name = TopicPartition { topic: topic.name.clone(), partition: key.partition };
            let letters = waiting.entry(name).or_default();
            let batches = snapshot.state.batches.iter();
            for batch in batches.filter(|batch| batch.state == DeliveryState::Archiving) {
                letters.insert(&key.group, batch.first, batch.last);
            }
        }
    }

    /// The groups for which some state at the restore point has been pruned.
    pub(super) fn incomplete_groups(&self) -> BTreeSet<&str> {
        let incomplete = self.is_complete.iter().filter(|(_, is_complete)| !**is_complete);
        incomplete.map(|(key, _)| &*key.group).collect()
    }

    /// For each share-partition, the offset below which its group had been given records.
    pub(super) fn delivered_ends<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (TopicPartition, Offset)> + 'a {
        self.states.keys().into_iter().filter_map(|key| {
            let topic = image.topic_by_id(key.topic_id)?;
            let end = self.states.get(&key)?.state.end_offset()?;
            Some((TopicPartition { topic: topic.name.clone(), partition: key.partition }, end))
        })
    }
}
