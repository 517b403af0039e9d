//! The subscription and assignment formats that classic consumers embed in JoinGroup and SyncGroup
//! (Kafka's `ConsumerProtocol`).
//!
//! ```text
//! subscription: version i16 | topics: count i32, (length i16, name)…
//!               | user data: length i32 (-1 null), bytes
//!               | v1+: owned: count i32, (topic, partitions)… | v2+: generation i32
//!               | v3+: rack: length i16 (-1 null), text
//! assignment:   version i16 | count i32, (topic, partitions)… | user data
//! partitions:   count i32, i32…
//! ```
//!
//! Versions above 3 append fields, which are ignored. Counts in the input are never used to
//! preallocate.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use highwater_metadata::Image;

use crate::groups::consumer::partitions::{TopicIdPartition, by_existing_topic};
use crate::groups::consumer::records::ClassicMemberMetadata;

pub(crate) const PROTOCOL_TYPE: &str = "consumer";

const NEWEST: i16 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed consumer protocol metadata")]
pub(crate) struct Malformed;

pub(crate) type NamedPartitions = (String, Vec<i32>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub(crate) topics: Vec<String>,
    pub(crate) owned: Vec<NamedPartitions>,
    pub(crate) rack: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) partitions: Vec<NamedPartitions>,
    pub(crate) has_user_data: bool,
}

pub(crate) fn read_subscription(mut bytes: &[u8]) -> Result<Subscription, Malformed> {
    let version = read_version(&mut bytes)?;
    let topics = read_list(&mut bytes, read_text)?;
    read_user_data(&mut bytes)?;
    let owned = if version >= 1 { read_list(&mut bytes, read_topic)? } else { Vec::new() };
    if version >= 2 {
        bytes.try_get_i32().map_err(|_| Malformed)?;
    }
    let rack = if version >= 3 { read_nullable_text(&mut bytes)? } else { None };
    Ok(Subscription { topics, owned, rack })
}

/// Adds the topics of a subscription to `topics`, so that a repeated name takes no memory. Later
/// versions only append fields, so every version is parsed as version 0, as in Kafka.
pub(crate) fn read_topics(
    mut bytes: &[u8],
    topics: &mut BTreeSet<Box<str>>,
) -> Result<(), Malformed> {
    bytes.try_get_i16().map_err(|_| Malformed)?;
    for _ in 0..read_count(&mut bytes)? {
        topics.insert(read_text(&mut bytes)?.into());
    }
    read_user_data(&mut bytes).map(drop)
}

pub(crate) fn read_assignment(mut bytes: &[u8]) -> Result<Assignment, Malformed> {
    read_version(&mut bytes)?;
    let partitions = read_list(&mut bytes, read_topic)?;
    let has_user_data = read_user_data(&mut bytes)? > 0;
    Ok(Assignment { partitions, has_user_data })
}

/// Omits the partitions of unknown topics.
pub(crate) fn with_topic_ids(image: &Image, named: &[NamedPartitions]) -> Vec<TopicIdPartition> {
    let mut all = Vec::new();
    for (name, partitions) in named {
        let Some(topic) = image.topic(name) else { continue };
        all.extend(partitions.iter().map(|at| TopicIdPartition::new(topic.id, *at)));
    }
    all
}

/// Serializes partitions as a classic consumer assignment.
pub(crate) fn member_assignment(
    image: &Image,
    classic: &ClassicMemberMetadata,
    partitions: &[TopicIdPartition],
) -> Bytes {
    let named = by_existing_topic(image, partitions);
    let named: Vec<_> = named.map(|(topic, indexes)| (topic.name.to_string(), indexes)).collect();
    let subscription = classic.supported_protocols.first().map(|(_, bytes)| bytes);
    write_assignment(subscription.map_or(&[][..], |bytes| bytes), &named)
}

/// Serializes an assignment in the version of the member's `subscription`.
pub(crate) fn write_assignment(subscription: &[u8], partitions: &[NamedPartitions]) -> Bytes {
    let version = read_version(&mut &*subscription).unwrap_or(0);
    let mut bytes = BytesMut::new();
    bytes.put_i16(version);
    bytes.put_i32(count(partitions.len()));
    for (topic, partitions) in partitions {
        bytes.put_i16(i16::try_from(topic.len()).unwrap_or(i16::MAX));
        bytes.put_slice(topic.as_bytes());
        bytes.put_i32(count(partitions.len()));
        partitions.iter().for_each(|partition| bytes.put_i32(*partition));
    }
    bytes.put_i32(-1);
    bytes.freeze()
}

fn read_version(bytes: &mut &[u8]) -> Result<i16, Malformed> {
    let version = bytes.try_get_i16().map_err(|_| Malformed)?;
    if version < 0 { Err(Malformed) } else { Ok(version.min(NEWEST)) }
}

fn read_list<T>(
    bytes: &mut &[u8],
    item: fn(&mut &[u8]) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    (0..read_count(bytes)?).map(|_| item(bytes)).collect()
}

fn read_count(bytes: &mut &[u8]) -> Result<u32, Malformed> {
    let count = bytes.try_get_i32().map_err(|_| Malformed)?;
    u32::try_from(count).map_err(|_| Malformed)
}

fn read_topic(bytes: &mut &[u8]) -> Result<NamedPartitions, Malformed> {
    let partition = |bytes: &mut &[u8]| bytes.try_get_i32().map_err(|_| Malformed);
    Ok((read_text(bytes)?, read_list(bytes, partition)?))
}

fn read_text(bytes: &mut &[u8]) -> Result<String, Malformed> {
    read_nullable_text(bytes)?.ok_or(Malformed)
}

fn read_nullable_text(bytes: &mut &[u8]) -> Result<Option<String>, Malformed> {
    let length = bytes.try_get_i16().map_err(|_| Malformed)?;
    let Ok(length) = usize::try_from(length) else { return Ok(None) };
    let (text, rest) = bytes.split_at_checked(length).ok_or(Malformed)?;
    *bytes = rest;
    std::str::from_utf8(text).map(|text| Some(text.to_owned())).map_err(|_| Malformed)
}

/// Skips the user data and returns its length, which is 0 for null.
fn read_user_data(bytes: &mut &[u8]) -> Result<usize, Malformed> {
    let length = bytes.try_get_i32().map_err(|_| Malformed)?;
    let Ok(length) = usize::try_from(length) else { return Ok(0) };
    let (_, rest) = bytes.split_at_checked(length).ok_or(Malformed)?;
    *bytes = rest;
    Ok(length)
}

/// An assignment holds only existing partitions, so its counts are far below 2^31.
fn count(length: usize) -> i32 {
    i32::try_from(length).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A subscription to the topic `offsets` from Kafka's Java consumer (version 3, with owned
    /// partitions, generation and rack).
    const JAVA: &[u8] = b"\x00\x03\x00\x00\x00\x01\x00\x07offsets\xff\xff\xff\xff\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff";

    fn topics(bytes: &[u8]) -> Result<Vec<String>, Malformed> {
        let mut topics = BTreeSet::new();
        read_topics(bytes, &mut topics)?;
        Ok(topics.into_iter().map(String::from).collect())
    }

    #[test]
    fn a_repeated_topic_is_kept_once() {
        let repeated = b"\0\0\0\0\0\x03\0\x01t\0\x01t\0\x01t\xff\xff\xff\xff";
        assert_eq!(topics(repeated), Ok(vec!["t".to_owned()]));
    }

    #[test]
    fn topics_are_parsed_from_any_subscription_version() {
        assert_eq!(topics(JAVA), Ok(vec!["offsets".to_owned()]));
        assert_eq!(topics(b"\x7f\xff\x00\x00\x00\x00\x00\x00\x00\x00future"), Ok(Vec::new()));
    }

    #[test]
    fn truncated_input_and_invalid_lengths_are_malformed() {
        let version_0 = &JAVA[..19];
        assert!(topics(version_0).is_ok());
        for end in 0..version_0.len() {
            assert_eq!(topics(&version_0[..end]), Err(Malformed), "truncated at {end}");
        }
        for bytes in [
            &b"\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff"[..],
            b"\x00\x00\x7f\xff\xff\xff\x00\x01a",
            b"\x00\x00\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff",
            b"\x00\x00\x00\x00\x00\x01\x00\x01\xff\xff\xff\xff\xff",
            b"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x05abcd",
            b"{\"not\":\"a consumer\"}",
        ] {
            assert_eq!(topics(bytes), Err(Malformed), "{bytes:?}");
        }
    }
}
