//! Chooses the partition of a key, for `highwater produce` and the console.
//!
//! In a compacted topic, a record replaces or deletes its key only in its own partition. The Java
//! client and librdkafka hash keys differently, so the topic's oldest keys decide which is used.

use highwater_log::{OwnedRecord, librdkafka_partition_of, partition_of};
use highwater_types::PartitionIndex;

/// The sample ends with the read that reaches this many records.
const SAMPLED_RECORDS: usize = 1_000;

/// How many of them a partition adds before the next one is read.
const SAMPLED_RECORDS_PER_PARTITION: usize = 100;

/// How the keys of a topic are spread over its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPlacement {
    /// By murmur2.
    Java,
    /// By CRC-32.
    Librdkafka,
    /// By neither hash.
    Irregular,
    /// The caller cannot read the topic, or cannot tell whether the placement matters.
    Unknown,
}

/// Why the user must choose the partition.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum UnplacedKey {
    #[error(
        "the topic is compacted, and its keys are not where the Java client or librdkafka would \
         put them, so the record could miss the earlier values of its key"
    )]
    Irregular,
    #[error(
        "the partition of the key is unknown, so the tombstone could miss it; the check needs Read \
         and DescribeConfigs on the topic"
    )]
    Unknown,
}

/// What the oldest records of a topic tell about its keys. Its caller reads one partition after
/// the other, from the start, for as long as it [wants](Self::wants) records.
#[derive(Debug)]
pub struct KeySample {
    /// How many records each partition has added.
    counts: Vec<usize>,
    total: usize,
    fits_java: bool,
    fits_librdkafka: bool,
}

impl KeyPlacement {
    /// Returns the partition, out of `count`, for a record with this key and value.
    pub fn partition_of(
        self,
        key: &[u8],
        value: Option<&[u8]>,
        count: usize,
    ) -> Result<usize, UnplacedKey> {
        match self {
            Self::Irregular => Err(UnplacedKey::Irregular),
            Self::Unknown if value.is_none() => Err(UnplacedKey::Unknown),
            Self::Java | Self::Unknown => Ok(partition_of(key, count)),
            Self::Librdkafka => Ok(librdkafka_partition_of(key, count)),
        }
    }
}

impl KeySample {
    pub fn new(partitions: usize) -> Self {
        Self { counts: vec![0; partitions], total: 0, fits_java: true, fits_librdkafka: true }
    }

    pub fn wants(&self, partition: PartitionIndex) -> bool {
        let count = self.counts[partition.get().unsigned_abs() as usize];
        self.total < SAMPLED_RECORDS && count < SAMPLED_RECORDS_PER_PARTITION
    }

    pub fn add(&mut self, partition: PartitionIndex, records: &[OwnedRecord]) {
        let index = partition.get().unsigned_abs() as usize;
        let partitions = self.counts.len();
        // A read without records counts too, so that the sample ends.
        self.counts[index] += records.len().max(1);
        self.total += records.len().max(1);
        // A tombstone in the wrong partition has deleted nothing, and librdkafka puts an empty key
        // anywhere.
        let values = records.iter().filter(|record| record.value.is_some());
        for key in values.filter_map(|record| record.key.as_deref()).filter(|key| !key.is_empty()) {
            self.fits_java &= partition_of(key, partitions) == index;
            self.fits_librdkafka &= librdkafka_partition_of(key, partitions) == index;
        }
    }

    /// It is [`KeyPlacement::Java`] for a topic that has no keys yet.
    pub fn placement(&self) -> KeyPlacement {
        match (self.fits_java, self.fits_librdkafka) {
            (true, _) => KeyPlacement::Java,
            (false, true) => KeyPlacement::Librdkafka,
            (false, false) => KeyPlacement::Irregular,
        }
    }
}
