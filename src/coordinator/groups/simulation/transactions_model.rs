//! The models for the transactional commit simulation: a transaction coordinator, and an oracle of
//! the offsets that must be visible.

use std::collections::{BTreeMap, HashMap, HashSet};

use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionMarker, TransactionVersion,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetDeleteRequest, TopicName, TxnOffsetCommitRequest,
};

use super::TOPIC;
use super::client::{call, text};
use super::transactions::{GROUPS, PARTITIONS};
use crate::groups::test_groups::TestGroups;
use crate::groups::{GroupCommand, GroupRecord, GroupReply, GroupShard, VerifyTransaction};
use crate::machine::{Machine, TransactionResult, Write};
use crate::transactions::TransactionError;

/// A model of the transaction coordinator. It never loses state or messages.
#[derive(Default)]
pub(super) struct Coordinator {
    names: BTreeMap<usize, Name>,
}

struct Name {
    producer: ProducerIdAndEpoch,
    state: State,
}

#[derive(PartialEq, Eq)]
enum State {
    Empty,
    /// The shard is part of the transaction.
    Ongoing,
    Ending(TransactionMarker),
}

impl Coordinator {
    /// InitProducerId: returns the new identity once no earlier transaction is open, or else the
    /// abort marker to write.
    pub(super) fn init(
        &mut self,
        name: usize,
        version: TransactionVersion,
    ) -> (Option<ProducerIdAndEpoch>, Option<TransactionMarker>) {
        let id = ProducerId::new(1_000 + i64::try_from(name).expect("small"));
        let known = self.names.entry(name).or_insert_with(|| Name {
            producer: ProducerIdAndEpoch { id, epoch: ProducerEpoch::NONE },
            state: State::Empty,
        });
        match known.state {
            State::Ending(_) => (None, None),
            State::Empty => {
                known.producer = bumped(known.producer);
                (Some(known.producer), None)
            }
            State::Ongoing => {
                known.producer = bumped(known.producer);
                (None, Some(known.end(known.producer, TransactionResult::Abort, version)))
            }
        }
    }

    /// Starts a transaction; a version 1 producer adds the shard first. False if the producer must
    /// wait.
    pub(super) fn begin(
        &mut self,
        name: usize,
        producer: ProducerIdAndEpoch,
        version: TransactionVersion,
    ) -> bool {
        let known = self.named(name);
        assert_eq!(known.producer, producer);
        if version == TransactionVersion::V1 && known.state == State::Empty {
            known.state = State::Ongoing;
        }
        !matches!(known.state, State::Ending(_))
    }

    /// Verifies that the shard is part of the transaction.
    pub(super) fn verify(&mut self, request: &VerifyTransaction) -> Result<(), TransactionError> {
        let mut known = self.names.values_mut();
        let known = known.find(|known| known.producer.id == request.producer.id);
        let known = known.ok_or(TransactionError::InvalidProducerIdMapping)?;
        if known.producer != request.producer {
            return Err(TransactionError::ProducerFenced);
        }
        match (&known.state, request.version) {
            (State::Ending(_), _) => Err(TransactionError::ConcurrentTransactions),
            (State::Ongoing, _) => Ok(()),
            (State::Empty, TransactionVersion::V1) => Err(TransactionError::Abortable),
            (State::Empty, TransactionVersion::V2) => {
                known.state = State::Ongoing;
                Ok(())
            }
        }
    }

    /// EndTxn: returns the marker to write, or `None` if the shard is not part of the transaction.
    pub(super) fn end(
        &mut self,
        name: usize,
        version: TransactionVersion,
        outcome: TransactionResult,
    ) -> Option<TransactionMarker> {
        let known = self.named(name);
        let of = known.producer;
        if version == TransactionVersion::V2 {
            known.producer = bumped(of);
        }
        let producer = known.producer;
        (known.state == State::Ongoing).then(|| known.end(producer, outcome, version))
    }

    /// The producer's identity once its transaction has completed.
    pub(super) fn ended(&mut self, name: usize) -> Option<ProducerIdAndEpoch> {
        let known = self.named(name);
        (known.state == State::Empty).then_some(known.producer)
    }

    /// True while the marker has yet to be written.
    pub(super) fn is_ending(&self, marker: &TransactionMarker) -> bool {
        self.names.values().any(|known| known.state == State::Ending(*marker))
    }

    pub(super) fn marked(&mut self, marker: &TransactionMarker) {
        let ending = State::Ending(*marker);
        let known = self.names.values_mut().find(|known| known.state == ending);
        known.into_iter().for_each(|known| known.state = State::Empty);
    }

    fn named(&mut self, name: usize) -> &mut Name {
        self.names.get_mut(&name).expect("the producer was initialized")
    }
}

impl Name {
    fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        outcome: TransactionResult,
        version: TransactionVersion,
    ) -> TransactionMarker {
        let marker = TransactionMarker { producer, outcome, coordinator_epoch: 0, version };
        self.state = State::Ending(marker);
        marker
    }
}

fn bumped(producer: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    let epoch = ProducerEpoch::new(producer.epoch.get() + 1);
    ProducerIdAndEpoch { epoch, ..producer }
}

/// A group and a partition.
type Place = (String, i32);

/// A producer id and the ordinal of one of its transactions.
type Transaction = (ProducerId, u64);

#[derive(Default)]
pub(super) struct Oracle {
    /// The number of log entries processed.
    seen: usize,
    position: u64,
    /// The log position and value of each committed offset.
    visible: BTreeMap<Place, (u64, i64)>,
    pending: HashMap<ProducerId, BTreeMap<Place, (u64, i64)>>,
    written: HashSet<(Place, i64)>,
    /// Offsets are unique, so each one identifies its transaction.
    next_offset: i64,
    transactions: HashMap<i64, Transaction>,
    current: HashMap<ProducerId, u64>,
    outcomes: HashMap<Transaction, TransactionResult>,
}

impl Oracle {
    /// Allocates an offset for the producer's open transaction.
    pub(super) fn next_offset(&mut self, producer: ProducerIdAndEpoch) -> i64 {
        self.next_offset += 1;
        let transaction = (producer.id, *self.current.entry(producer.id).or_default());
        self.transactions.insert(self.next_offset, transaction);
        self.next_offset
    }

    /// Records the outcome of the producer's current transaction.
    pub(super) fn decided(&mut self, producer: ProducerId, outcome: TransactionResult) {
        let current = self.current.entry(producer).or_default();
        self.outcomes.insert((producer, *current), outcome);
        *current += 1;
    }

    /// Asserts that an acknowledged commit is in the log.
    pub(super) fn acknowledged(&self, request: &TxnOffsetCommitRequest) {
        for partition in &request.topics[0].partitions {
            let place = (request.group_id.to_string(), partition.partition_index);
            let written = (place, partition.committed_offset);
            assert!(self.written.contains(&written), "acknowledged, not written: {written:?}");
        }
    }

    pub(super) fn ended(&self, outcome: TransactionResult) -> usize {
        self.outcomes.values().filter(|known| **known == outcome).count()
    }

    pub(super) fn assert_nothing_hangs(&self) {
        assert!(self.pending.is_empty(), "transactions hang: {:?}", self.pending);
    }

    pub(super) fn compact(&mut self, shard: &mut TestGroups) {
        shard.log.compact();
        self.seen = shard.log.len();
    }

    /// Processes new log entries and compares the fetched offsets with the model.
    pub(super) fn observe(&mut self, shard: &mut TestGroups) {
        for entry in &shard.log.entries()[self.seen..] {
            self.position += 1;
            match entry {
                Write::Record(record) => self.take(&record.key, record.value.as_deref(), None),
                Write::Pending(by, record) => {
                    self.take(&record.key, record.value.as_deref(), Some(by.id));
                }
                Write::Marker(marker) => self.end(marker),
            }
        }
        self.seen = shard.log.len();
        for group in GROUPS {
            self.compare(shard, group);
        }
    }

    fn take(&mut self, key: &[u8], value: Option<&[u8]>, by: Option<ProducerId>) {
        let record = GroupShard::decode(key, value).expect("our own bytes").expect("a known type");
        let GroupRecord::OffsetCommit { group, partition, value, .. } = record else { return };
        let place = (group.as_str().to_owned(), partition.get());
        let Some(value) = value else {
            self.visible.remove(&place);
            for places in self.pending.values_mut() {
                places.remove(&place);
            }
            return;
        };
        let at = (self.position, value.offset.get());
        match by {
            None => drop(self.visible.insert(place, at)),
            Some(by) => {
                self.written.insert((place.clone(), at.1));
                self.pending.entry(by).or_default().insert(place, at);
            }
        }
    }

    fn end(&mut self, marker: &TransactionMarker) {
        for (place, at) in self.pending.remove(&marker.producer.id).unwrap_or_default() {
            let decided = self.outcomes.get(&self.transactions[&at.1]);
            assert_eq!(decided, Some(&marker.outcome), "{place:?} {at:?} in another transaction");
            let known = self.visible.get(&place);
            if marker.outcome == TransactionResult::Commit
                && known.is_none_or(|known| known.0 < at.0)
            {
                self.visible.insert(place, at);
            }
        }
    }

    fn compare(&self, shard: &mut TestGroups, group: &str) {
        let shown = fetch(shard, group, false);
        let must = |place: &Place| self.visible.get(place).map_or(-1, |at| at.1);
        for (at, offset, _) in shown {
            let place = (group.to_owned(), at);
            assert_eq!(offset, must(&place), "{place:?}");
            let transaction = self.transactions.get(&offset);
            let outcome = transaction.map(|transaction| self.outcomes.get(transaction));
            assert!(
                matches!(outcome, None | Some(Some(TransactionResult::Commit))),
                "{place:?} {offset}"
            );
        }
        for (at, offset, code) in fetch(shard, group, true) {
            let place = (group.to_owned(), at);
            let is_pending = self.pending.values().any(|places| places.contains_key(&place));
            let expected = if is_pending { (-1, 88) } else { (must(&place), 0) };
            assert_eq!((offset, code), expected, "{place:?}");
        }
    }

    /// A random non-transactional commit or deletion.
    pub(super) fn bystander(&mut self, number: u64) -> GroupCommand {
        let group = GroupId(text(GROUPS[usize::try_from(number % 2).expect("small")]));
        let at = i32::try_from(number / 2 % 3).expect("small");
        self.next_offset += 1;
        match number / 6 % 10 {
            0 => GroupCommand::DeleteGroup(group.as_str().into()),
            1 => {
                let partition = OffsetDeleteRequestPartition::default().with_partition_index(at);
                let topic = OffsetDeleteRequestTopic::default()
                    .with_name(TopicName(text(TOPIC)))
                    .with_partitions(vec![partition]);
                let request = OffsetDeleteRequest::default().with_group_id(group);
                GroupCommand::DeleteOffsets(request.with_topics(vec![topic]))
            }
            _ => {
                let partition = OffsetCommitRequestPartition::default()
                    .with_partition_index(at)
                    .with_committed_offset(self.next_offset)
                    .with_committed_metadata(Some(text("")));
                let topic = OffsetCommitRequestTopic::default()
                    .with_name(TopicName(text(TOPIC)))
                    .with_partitions(vec![partition]);
                let request = OffsetCommitRequest::default()
                    .with_group_id(group)
                    .with_generation_id_or_member_epoch(-1)
                    .with_retention_time_ms(-1)
                    .with_topics(vec![topic]);
                GroupCommand::CommitOffsets(call(9, request))
            }
        }
    }
}

/// Returns the partition, offset and error code of each partition.
fn fetch(shard: &mut TestGroups, group: &str, require_stable: bool) -> Vec<(i32, i64, i16)> {
    use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopics;
    let topic = OffsetFetchRequestTopics::default()
        .with_name(TopicName(text(TOPIC)))
        .with_partition_indexes((0..PARTITIONS).collect());
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(text(group)))
        .with_member_epoch(-1)
        .with_topics(Some(vec![topic]));
    let command = GroupCommand::FetchOffsets { version: 9, group, require_stable };
    let GroupReply::FetchOffsets(response) = shard.call(command) else {
        panic!("unexpected response type")
    };
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    partitions.map(|at| (at.partition_index, at.committed_offset, at.error_code)).collect()
}
