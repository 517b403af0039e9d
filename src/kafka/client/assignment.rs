//! Parses the assignment of a classic consumer (Kafka's `ConsumerProtocolAssignment`).
//!
//! The format is an `i16` version, an array of topics, each with a name and an array of `i32`
//! partitions, and then user data. The bytes come from the group leader and are not trusted.

use highwater_types::PartitionIndex;
use highwater_types::wire::{Malformed, Reader};

/// The size of the smallest topic entry: an empty name and no partitions.
const TOPIC_LEN_MIN: usize = 6;
const PARTITION_LEN: usize = 4;

/// The assigned partitions, sorted. Empty input is the empty assignment of a member that has not
/// been assigned anything yet.
pub(super) fn assigned_partitions(
    bytes: &[u8],
) -> Result<Vec<(String, PartitionIndex)>, Malformed> {
    let mut partitions = Vec::new();
    if bytes.is_empty() {
        return Ok(partitions);
    }
    let mut reader = Reader::new(bytes, false);
    // Newer versions only append fields, so the version can be ignored.
    reader.int16()?;
    for _ in 0..reader.elements(TOPIC_LEN_MIN)? {
        let topic = reader.text()?;
        for _ in 0..reader.elements(PARTITION_LEN)? {
            partitions.push((topic.to_owned(), PartitionIndex::new(reader.int32()?)));
        }
    }
    partitions.sort();
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output of Kafka 4.4's `ConsumerProtocol.serializeAssignment` for `t-0, t-2, u-1`:
    /// version 3, null user data.
    const KAFKA: &[u8] = b"\0\x03\0\0\0\x02\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x02\0\x01u\0\0\0\x01\0\0\0\x01\xff\xff\xff\xff";

    fn partition(topic: &str, index: i32) -> (String, PartitionIndex) {
        (topic.to_owned(), PartitionIndex::new(index))
    }

    #[test]
    fn partitions_are_parsed_and_user_data_is_ignored() {
        let expected = [partition("t", 0), partition("t", 2), partition("u", 1)];
        assert_eq!(assigned_partitions(KAFKA).unwrap(), expected);
        assert_eq!(assigned_partitions(b"").unwrap(), []);
    }

    #[test]
    fn truncated_assignment_is_an_error() {
        let before_user_data = KAFKA.len() - 4;
        for len in 1..before_user_data {
            assert!(assigned_partitions(&KAFKA[..len]).is_err(), "{len} bytes");
        }
    }

    #[test]
    fn count_larger_than_the_input_is_an_error() {
        let mut bytes = KAFKA.to_vec();
        bytes[2..6].copy_from_slice(&i32::MAX.to_be_bytes());
        assert!(assigned_partitions(&bytes).is_err());
        let mut bytes = KAFKA.to_vec();
        bytes[9..13].copy_from_slice(&(1_i32 << 30).to_be_bytes());
        assert!(assigned_partitions(&bytes).is_err());
    }
}
