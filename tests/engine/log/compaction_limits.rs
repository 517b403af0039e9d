//! Compaction with more keys than the key map holds, and with a damaged transaction index.

use std::cell::Cell;
use std::collections::HashMap;
use std::path::Path;

use highwater_config::{CleanupPolicy, TopicSettings};
use highwater_env::{ByteBudget, FileSystem, OpenMode, Random, SeededRandom};
use highwater_log::Isolation::{ReadCommitted, ReadUncommitted};
use highwater_log::compaction::{
    Cancelled, CleaningLimits, DirtyRange, KeyMapLimits, Round, Throttler,
};
use highwater_log::{Log, OpenLog};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::support::batches::{checked, marker};
use crate::support::consumer::consume;
use crate::support::logs::{NOW, open, open_args};
use crate::support::simulated_disk::SimulatedDisk;

/// The smallest key map that spills to disk. It holds 39,321 keys.
const MAP_BYTES: usize = 1 << 20;

/// Counts the bytes that the cleaner reads and writes.
#[derive(Debug, Default)]
struct IoCounter(Cell<u64>);

impl Throttler for IoCounter {
    fn go_on(&self, bytes: u64) -> Result<(), Cancelled> {
        self.0.set(self.0.get() + bytes);
        Ok(())
    }
}

/// A log, and the newest committed offset of each key.
struct KeyedLog {
    disk: SimulatedDisk,
    args: OpenLog,
    log: Log,
    newest: HashMap<u32, i64>,
    transactions: i64,
}

impl KeyedLog {
    fn new() -> Self {
        let disk = SimulatedDisk::new();
        let cleanup_policy = CleanupPolicy { compact: true, delete: false };
        let settings =
            TopicSettings { cleanup_policy, segment_bytes: 200_000, ..Default::default() };
        let args = open_args(&disk.env(1), Path::new("/data/t-0"), settings);
        Self { log: open(&args), disk, args, newest: HashMap::new(), transactions: 0 }
    }

    /// Writes transactions of one batch of 500 records each and aborts every fifth.
    fn write(&mut self, keys: &[u32]) {
        for keys in keys.chunks(500) {
            self.transactions += 1;
            let id = self.transactions;
            let commits = self.transactions % 5 != 2;
            let mut builder = BatchBuilder::new(BatchTemplate {
                producer_id: ProducerId::new(id),
                producer_epoch: ProducerEpoch::new(0),
                base_sequence: 0,
                transactional: true,
                ..BatchTemplate::default()
            });
            keys.iter().for_each(|key| builder.append(NOW, Some(&key.to_be_bytes()), Some(b"v")));
            let base = self.append(&builder.build().unwrap());
            self.append(&marker(id, 0, commits, NOW.get()));
            self.newest.extend(keys.iter().copied().zip(base..).filter(|_| commits));
        }
    }

    fn append(&mut self, bytes: &[u8]) -> i64 {
        self.log.append(&checked(bytes), LeaderEpoch::new(0), NOW).unwrap().base_offset.get()
    }

    /// Forces a roll, so that everything written so far is in sealed segments.
    fn seal(&mut self) {
        let mut builder = BatchBuilder::new(BatchTemplate::default());
        let key = u32::MAX - self.transactions as u32;
        builder.append(NOW, Some(&key.to_be_bytes()), Some(&[0; 199_900]));
        let offset = self.append(&builder.build().unwrap());
        self.newest.insert(key, offset);
    }

    /// Cleans from `from` up to the active segment. Returns the number of rounds and the bytes of
    /// I/O.
    fn clean(&mut self, mut from: Offset) -> (usize, u64) {
        let to = self.log.active_base_offset();
        let counter = IoCounter::default();
        let mut rounds = 0;
        let keys = KeyMapLimits { bytes_max: MAP_BYTES, load_factor: 0.9 };
        let limits = CleaningLimits { keys, buffer_bytes: 64 << 10 };
        let budget = ByteBudget::new(MAP_BYTES * 8 / 5);
        while from < to {
            let source = self.log.cleaning_source();
            let range = DirtyRange { from, to };
            let mut round = Round::begin(source, range, limits, &budget, &counter).unwrap();
            while let Some(replacement) = round.next(&counter).unwrap() {
                self.log.replace(&replacement, NOW).unwrap();
            }
            from = round.end();
            rounds += 1;
        }
        assert_eq!(budget.used_bytes(), 0);
        (rounds, counter.0.get())
    }

    fn assert_only_latest_records_remain(&self) {
        let mut newest: Vec<i64> = self.newest.values().copied().collect();
        newest.sort_unstable();
        for isolation in [ReadUncommitted, ReadCommitted] {
            assert!(consume(self.log.view(), isolation).offsets == newest, "{isolation:?}");
        }
    }
}

fn random_keys(count: usize, distinct: u64) -> Vec<u32> {
    let random = SeededRandom::new(count as u64);
    (0..count).map(|_| (random.next_u64() % distinct) as u32).collect()
}

#[test]
fn keys_that_do_not_fit_the_map_are_cleaned_in_one_round_and_a_few_passes() {
    let mut keyed = KeyedLog::new();
    keyed.write(&random_keys(10_000, 200_000));
    keyed.seal();
    keyed.clean(Offset::ZERO);
    let clean_end = keyed.log.active_base_offset();
    keyed.write(&random_keys(100_000, 200_000));
    keyed.seal();
    let log_bytes = keyed.log.view().size_bytes();
    let (rounds, io_bytes) = keyed.clean(clean_end);
    assert_eq!(rounds, 1);
    // At most three reads and one write of the log, plus a write and a read of 24 bytes per record.
    assert!(io_bytes <= 4 * log_bytes + 48 * 110_000, "{io_bytes} bytes for a log of {log_bytes}");
    keyed.assert_only_latest_records_remain();
    assert!(!keyed.disk.all_files().iter().any(|file| file.ends_with("cleaner-keys.deleted")));
}

#[test]
fn the_cleaner_does_not_trust_a_damaged_transaction_index() {
    let corruptions: [fn(&mut Vec<u8>); 3] =
        [Vec::clear, |bytes| bytes.truncate(34), |bytes| bytes[9] ^= 1];
    for corrupt in corruptions {
        let mut keyed = KeyedLog::new();
        keyed.write(&random_keys(5_000, 2_000));
        keyed.seal();
        keyed.log.close().unwrap();
        let index = Path::new("/data/t-0/00000000000000000000.txnindex");
        let mut bytes = keyed.disk.read(index).unwrap().unwrap();
        corrupt(&mut bytes);
        keyed
            .disk
            .open(index, OpenMode::CreateOrTruncate)
            .unwrap()
            .write_all_at(&bytes, 0)
            .unwrap();
        keyed.log = open(&keyed.args);
        keyed.clean(Offset::ZERO);
        keyed.assert_only_latest_records_remain();
    }
}
