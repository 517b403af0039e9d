//! Parses the topics of a consumer's subscription (Kafka's `ConsumerProtocolSubscription`).
//!
//! ```text
//! version i16 | count i32 | count × (length i16, name)
//!             | user data: length i32 (-1 is null), bytes | fields of later versions
//! ```
//!
//! Later versions only append fields, so every version is parsed as version 0, as in Kafka.

use std::collections::BTreeSet;

use bytes::Buf;

/// The bytes are not a valid consumer subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed consumer subscription")]
pub(crate) struct MalformedSubscription;

/// Adds the topics of one member's subscription to `topics`.
pub(crate) fn read_topics(
    mut bytes: &[u8],
    topics: &mut BTreeSet<Box<str>>,
) -> Result<(), MalformedSubscription> {
    bytes.try_get_i16().map_err(|_| MalformedSubscription)?;
    let count = bytes.try_get_i32().map_err(|_| MalformedSubscription)?;
    if count < 0 {
        return Err(MalformedSubscription);
    }
    for _ in 0..count {
        topics.insert(read_name(&mut bytes)?.into());
    }
    let user_data = bytes.try_get_i32().map_err(|_| MalformedSubscription)?;
    match usize::try_from(user_data) {
        Ok(length) if length > bytes.len() => Err(MalformedSubscription),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn read_name<'a>(bytes: &mut &'a [u8]) -> Result<&'a str, MalformedSubscription> {
    let length = bytes.try_get_i16().map_err(|_| MalformedSubscription)?;
    let length = usize::try_from(length).map_err(|_| MalformedSubscription)?;
    let (name, rest) = bytes.split_at_checked(length).ok_or(MalformedSubscription)?;
    *bytes = rest;
    std::str::from_utf8(name).map_err(|_| MalformedSubscription)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A subscription to the topic `offsets` from Kafka's Java consumer (version 3, with owned
    /// partitions, generation and rack).
    const JAVA: &[u8] = b"\x00\x03\x00\x00\x00\x01\x00\x07offsets\xff\xff\xff\xff\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff";

    fn topics(bytes: &[u8]) -> Result<Vec<String>, MalformedSubscription> {
        let mut topics = BTreeSet::new();
        read_topics(bytes, &mut topics)?;
        Ok(topics.iter().map(|topic| topic.to_string()).collect())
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
            assert_eq!(topics(&version_0[..end]), Err(MalformedSubscription), "truncated at {end}");
        }
        for bytes in [
            &b"\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff"[..],
            b"\x00\x00\x7f\xff\xff\xff\x00\x01a",
            b"\x00\x00\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff",
            b"\x00\x00\x00\x00\x00\x01\x00\x01\xff\xff\xff\xff\xff",
            b"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x05abcd",
            b"{\"not\":\"a consumer\"}",
        ] {
            assert_eq!(topics(bytes), Err(MalformedSubscription), "{bytes:?}");
        }
    }
}
