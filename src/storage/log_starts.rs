//! `highwater-log-start-offsets`: a copy of `log-start-offset-checkpoint` with a checksum and
//! topic ids. Without it, one changed digit in Kafka's file would delete records.
//!
//! ```text
//! <version 1> <broker epoch, 20 digits>
//! <topic id, or the zero id if unknown> <topic> <partition> <offset>     one line for each entry
//! <CRC-32C of the entries, hex>
//! ```
//!
//! It is written before Kafka's file, which therefore never has a higher offset unless another
//! broker has run since. The epoch tells: each run replaces it in place, without a sync, since a
//! wrong epoch only makes the entries lower bounds. Kafka ignores the file.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, OpenMode, write_atomically};
use highwater_observe::error;
use highwater_types::{Offset, TopicId, TopicName, TopicPartition, Uuid};

use crate::OffsetCheckpoint;
use crate::checkpoint_file::partition_from_fields;
use crate::checksum::crc32c;

const FILE_NAME: &str = "highwater-log-start-offsets";
const VERSION: &str = "1";

/// The log start offsets of a log directory, except those that are 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStarts {
    /// The last run that has kept the file up to date.
    pub broker_epoch: Option<i64>,
    pub entries: BTreeMap<TopicPartition, (TopicId, Offset)>,
}

impl LogStarts {
    pub fn path_in(directory: &Path) -> PathBuf {
        directory.join(FILE_NAME)
    }

    /// Returns `None` if there is no file. A damaged one is logged, and counts as a copy without
    /// entries that is not complete, so that it corrects nothing. Blocks.
    pub fn read(files: &dyn FileSystem, directory: &Path) -> io::Result<Option<Self>> {
        let path = Self::path_in(directory);
        let Some(bytes) = files.read(&path)? else { return Ok(None) };
        Ok(Some(Self::decode(&bytes).unwrap_or_else(|| {
            error!(file = %path.display(), "ignoring a file that is damaged or of a later release; log-start-offset-checkpoint is used unverified");
            Self::default()
        })))
    }

    /// Replaces the file durably. Without entries, none is created. Blocks.
    pub fn write(&self, files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
        let path = Self::path_in(directory);
        if self.entries.is_empty() && files.stat(&path)?.is_none() {
            return Ok(());
        }
        write_atomically(files, &path, self.encode().as_bytes())
    }

    /// Records that a file which is up to date stays so in the run with `broker_epoch`. Blocks.
    pub fn renew(files: &dyn FileSystem, directory: &Path, broker_epoch: i64) -> io::Result<()> {
        let file = files.open(&Self::path_in(directory), OpenMode::Existing)?;
        file.write_all_at(header(broker_epoch).as_bytes(), 0)
    }

    /// True if no broker has changed a log start offset without recording it here.
    pub fn is_complete(&self, last_broker_epoch: Option<i64>) -> bool {
        self.broker_epoch.is_some() && self.broker_epoch == last_broker_epoch
    }

    /// Corrects Kafka's checkpoint, and returns those of its entries that were too high.
    /// `topic_id` returns the current id of a topic.
    pub fn correct(
        &self,
        checkpoint: &mut OffsetCheckpoint,
        last_broker_epoch: Option<i64>,
        topic_id: impl Fn(&TopicName) -> Option<TopicId>,
    ) -> OffsetCheckpoint {
        let is_complete = self.is_complete(last_broker_epoch);
        let recorded = |name: &_| self.entries.get(name).map_or(Offset::ZERO, |entry| entry.1);
        let too_high =
            checkpoint.extract_if(.., |name, offset| is_complete && *offset > recorded(name));
        let too_high = too_high.collect();
        for (name, (id, offset)) in &self.entries {
            if topic_id(&name.topic) == Some(*id) || (is_complete && *id == Uuid::ZERO) {
                let entry = checkpoint.entry(name.clone()).or_insert(*offset);
                *entry = (*entry).max(*offset);
            }
        }
        too_high
    }

    fn encode(&self) -> String {
        let line = |(name, (id, offset)): (&TopicPartition, &(TopicId, Offset))| {
            format!("{id} {} {} {offset}\n", name.topic, name.partition)
        };
        let entries: String = self.entries.iter().map(line).collect();
        let header = header(self.broker_epoch.unwrap_or(-1));
        format!("{header}{entries}{:08x}\n", crc32c(entries.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (header, rest) = str::from_utf8(bytes).ok()?.split_once('\n')?;
        let (VERSION, broker_epoch) = header.split_once(' ')? else { return None };
        let (entries, checksum) = rest.split_at_checked(rest.len().checked_sub(9)?)?;
        if checksum != format!("{:08x}\n", crc32c(entries.as_bytes())) {
            return None;
        }
        let entries = entries.lines().map(decode_entry).collect::<Option<_>>()?;
        Some(Self { broker_epoch: broker_epoch.parse().ok(), entries })
    }
}

fn header(broker_epoch: i64) -> String {
    format!("{VERSION} {broker_epoch:020}\n")
}

fn decode_entry(line: &str) -> Option<(TopicPartition, (TopicId, Offset))> {
    let [id, topic, partition, offset] = line.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let name = partition_from_fields(topic, partition)?;
    Some((name, (id.parse().ok()?, Offset::new(offset.parse().ok()?))))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_env::{Disk, Overlay};
    use highwater_types::PartitionIndex;

    use super::*;

    /// Version 1. The checksum was computed with an independent CRC-32C implementation.
    const FIXTURE: &[u8] = include_bytes!("../../tests/golden/log-start-offsets-v1");
    const ORDERS: TopicId = Uuid::from_bytes([1; 16]);

    fn orders(index: i32) -> TopicPartition {
        let topic = TopicName::new("orders").unwrap();
        TopicPartition { topic, partition: PartitionIndex::new(index) }
    }

    fn checkpoint(entries: &[(i32, i64)]) -> OffsetCheckpoint {
        entries.iter().map(|(index, offset)| (orders(*index), Offset::new(*offset))).collect()
    }

    fn fixture() -> LogStarts {
        let entries =
            [(orders(0), (ORDERS, Offset::new(100))), (orders(1), (Uuid::ZERO, Offset::new(7)))];
        LogStarts { broker_epoch: Some(492), entries: entries.into() }
    }

    #[test]
    fn version_1_is_read_and_written_byte_for_byte() {
        assert_eq!(LogStarts::decode(FIXTURE), Some(fixture()));
        assert_eq!(fixture().encode().as_bytes(), FIXTURE);
    }

    #[test]
    fn no_flipped_bit_or_truncation_changes_an_entry() {
        for bit in 0..FIXTURE.len() * 8 {
            let mut bytes = FIXTURE.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let found = LogStarts::decode(&bytes);
            assert!(found.is_none_or(|found| found.entries == fixture().entries), "bit {bit}");
            assert_eq!(LogStarts::decode(&FIXTURE[..bit / 8]), None);
        }
    }

    #[test]
    fn a_damaged_file_corrects_nothing() {
        let files = Overlay::new(Arc::new(Disk));
        let directory = Path::new("/in-memory");
        files.create_dir_all(directory).unwrap();
        assert_eq!(LogStarts::read(&files, directory).unwrap(), None);
        write_atomically(&files, &LogStarts::path_in(directory), &FIXTURE[..40]).unwrap();
        let damaged = LogStarts::read(&files, directory).unwrap().unwrap();
        let mut offsets = checkpoint(&[(0, 900)]);
        damaged.correct(&mut offsets, Some(492), |_| Some(ORDERS));
        assert_eq!(offsets, checkpoint(&[(0, 900)]));
    }

    #[test]
    fn higher_offsets_count_only_after_another_broker_and_lower_ones_never() {
        let corrected = |last_broker_epoch, topic_id, entries: &[_]| {
            let mut offsets = checkpoint(entries);
            let too_high =
                fixture().correct(&mut offsets, Some(last_broker_epoch), |_| Some(topic_id));
            (offsets, too_high.len())
        };
        let recorded = checkpoint(&[(0, 100), (1, 7)]);
        assert_eq!(corrected(492, ORDERS, &[(0, 900), (3, 7)]), (recorded.clone(), 2));
        assert_eq!(corrected(492, ORDERS, &[(0, 10)]), (recorded, 0));
        assert_eq!(corrected(500, ORDERS, &[(0, 900)]), (checkpoint(&[(0, 900)]), 0));
        assert_eq!(corrected(500, ORDERS, &[]), (checkpoint(&[(0, 100)]), 0));
        assert_eq!(corrected(500, Uuid::from_bytes([2; 16]), &[]), (checkpoint(&[]), 0));
    }
}
