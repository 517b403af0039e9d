//! A minimal model of a partition's transactional behaviour, independent of `log` and `broker`.

use std::collections::HashMap;

use highwater_types::{ProducerId, ProducerIdAndEpoch, TransactionResult, TransactionVersion};

use crate::transactions::test_coordinator::producer;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Write {
    pub(super) producer: ProducerIdAndEpoch,
    pub(super) sequence: i32,
    /// The simulation's transaction number, which a real partition would not know.
    pub(super) transaction: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Data(Write),
    Marker(ProducerIdAndEpoch, TransactionResult),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppendResult {
    Appended,
    Duplicate,
    /// The transaction is not open here. Verify it, then retry with this verification guard.
    NeedsVerification(u64),
    Fenced,
    /// The sequence number leaves a gap.
    OutOfOrder,
}

#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) log: Vec<Entry>,
    /// The durable length of the log.
    pub(super) synced: usize,
    producers: HashMap<ProducerId, ProducerEntry>,
    next_guard: u64,
}

#[derive(Debug)]
struct ProducerEntry {
    epoch: i16,
    /// `None` after a marker or in a new epoch.
    sequence: Option<i32>,
    is_open: bool,
    guard: Option<u64>,
}

impl Partition {
    /// Validates and appends a record. `guard` comes from an earlier
    /// [`AppendResult::NeedsVerification`].
    pub(super) fn append(&mut self, write: Write, guard: Option<u64>) -> AppendResult {
        let next_guard = &mut self.next_guard;
        let ProducerIdAndEpoch { id, epoch } = write.producer;
        let known = self.producers.entry(id).or_insert(ProducerEntry {
            epoch: -1,
            sequence: None,
            is_open: false,
            guard: None,
        });
        if epoch.get() < known.epoch {
            return AppendResult::Fenced;
        }
        let is_same_epoch = epoch.get() == known.epoch;
        let last = known.sequence.filter(|_| is_same_epoch);
        match last {
            Some(last) if write.sequence == last => return AppendResult::Duplicate,
            Some(last) if write.sequence != last + 1 => return AppendResult::OutOfOrder,
            None if !is_same_epoch && known.epoch >= 0 && write.sequence != 0 => {
                return AppendResult::OutOfOrder;
            }
            _ => {}
        }
        if !(known.is_open && is_same_epoch) {
            let wanted = *known.guard.get_or_insert_with(|| {
                *next_guard += 1;
                *next_guard
            });
            if guard != Some(wanted) {
                return AppendResult::NeedsVerification(wanted);
            }
        }
        self.take(Entry::Data(write));
        AppendResult::Appended
    }

    /// Writes a marker. Returns false if its epoch is stale.
    pub(super) fn write_marker(
        &mut self,
        producer: ProducerIdAndEpoch,
        outcome: TransactionResult,
        version: TransactionVersion,
    ) -> bool {
        let epoch = producer.epoch.get();
        let known = self.producers.get(&producer.id);
        let taken = known.is_none_or(|known| match version {
            TransactionVersion::V1 => epoch >= known.epoch,
            TransactionVersion::V2 => {
                epoch > known.epoch || epoch == known.epoch && (!known.is_open || epoch == i16::MAX)
            }
        });
        if taken {
            self.take(Entry::Marker(producer, outcome));
        }
        taken
    }

    /// Simulates a crash: only `survivors` unsynced entries remain, and all verification guards are
    /// lost.
    pub(super) fn crash(&mut self, survivors: usize) {
        let log: Vec<_> = self.log.drain(..self.synced + survivors).collect();
        self.log.clear();
        self.producers.clear();
        log.into_iter().for_each(|entry| self.take(entry));
        self.synced = self.log.len();
        self.next_guard += 1_000_000;
    }

    /// True if no transaction is open.
    pub(super) fn is_stable(&self) -> bool {
        self.producers.values().all(|known| !known.is_open)
    }

    /// The transactions that a read_committed consumer sees, with their record counts.
    pub(super) fn committed(&self) -> HashMap<u64, usize> {
        let mut open: HashMap<ProducerId, Vec<u64>> = HashMap::new();
        let mut committed = HashMap::new();
        for entry in &self.log {
            match entry {
                Entry::Data(write) => {
                    open.entry(write.producer.id).or_default().push(write.transaction);
                }
                Entry::Marker(producer, outcome) => {
                    let ended = open.remove(&producer.id).unwrap_or_default();
                    if *outcome == TransactionResult::Commit {
                        ended
                            .into_iter()
                            .for_each(|record| *committed.entry(record).or_default() += 1);
                    }
                }
            }
        }
        committed
    }

    fn take(&mut self, entry: Entry) {
        self.log.push(entry);
        let (producer, sequence) = match entry {
            Entry::Data(write) => (write.producer, Some(write.sequence)),
            Entry::Marker(producer, _) => (producer, None),
        };
        let epoch = producer.epoch.get();
        let known = self.producers.entry(producer.id).or_insert(ProducerEntry {
            epoch,
            sequence: None,
            is_open: false,
            guard: None,
        });
        // A marker with the same epoch does not reset the sequence.
        if sequence.is_some() || known.epoch != epoch {
            known.sequence = sequence;
        }
        known.epoch = epoch;
        known.is_open = sequence.is_some();
        known.guard = None;
    }
}

#[test]
fn partition_model_verifies_and_fences_writes() {
    let mut partition = Partition::default();
    let write = |epoch, sequence| Write { producer: producer(1, epoch), sequence, transaction: 1 };
    let AppendResult::NeedsVerification(guard) = partition.append(write(0, 0), None) else {
        panic!("the first write must be verified")
    };
    assert_eq!(partition.append(write(0, 0), Some(guard)), AppendResult::Appended);
    assert_eq!(partition.append(write(0, 0), None), AppendResult::Duplicate);
    assert_eq!(partition.append(write(0, 2), None), AppendResult::OutOfOrder);
    assert!(!partition.is_stable());
    let marker = producer(1, 1);
    assert!(!partition.write_marker(
        producer(1, 0),
        TransactionResult::Commit,
        TransactionVersion::V2
    ));
    assert!(partition.write_marker(marker, TransactionResult::Commit, TransactionVersion::V2));
    assert!(
        partition.write_marker(marker, TransactionResult::Commit, TransactionVersion::V2),
        "again"
    );
    assert_eq!(partition.append(write(0, 1), Some(guard)), AppendResult::Fenced);
    assert!(partition.is_stable() && partition.committed() == HashMap::from([(1, 1)]));
}
