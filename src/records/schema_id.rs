//! How Confluent's serializers name the schema of a key or value.
//!
//! An id is a zero byte and a big-endian `i32`, or a one and a GUID of 16 bytes. It is either the
//! prefix of the data, or the last header `__key_schema_id` or `__value_schema_id`. Protobuf's
//! message indexes follow the id in both places.

use std::borrow::Cow;
use std::fmt;

use highwater_types::TopicName;

const NUMBER_MAGIC: u8 = 0;
const GUID_MAGIC: u8 = 1;

/// The message indexes that stand for the first message of a Protobuf schema.
const FIRST_MESSAGE: &[u8] = &[0];

const TARGET_HEADER: &[u8] = b"x-deliver-topic";

/// The headers that name the topic for which a dead letter or a scheduled record was serialized.
const ORIGIN_HEADERS: [&[u8]; 2] = [b"__dlq.errors.topic", TARGET_HEADER];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecordPart {
    Key,
    Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// Unique within a context of the registry.
    Number(i32),
    /// Derived from the schema's content.
    Guid(Guid),
}

/// Written like a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

/// A key or value that names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Framed<'a> {
    pub id: SchemaId,
    /// The topic for which a dead letter or a scheduled record was serialized.
    pub origin: Option<&'a str>,
    /// What follows the id, if that is in a header.
    header_rest: Option<&'a [u8]>,
    payload: &'a [u8],
}

/// The other topics that the headers of a record name.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Route {
    /// See [`Framed::origin`].
    pub origin: Option<String>,
    /// Where a schedule topic delivers the record, instead of its default target.
    pub target: Option<String>,
}

impl RecordPart {
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The subject of the default strategy, `TopicNameStrategy`.
    pub fn subject_of(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    pub fn header_name(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }

    /// Returns `None` if `data` has no id. A header takes precedence, also one that is malformed.
    pub fn unframe<'a, Name: AsRef<[u8]>>(
        self,
        headers: impl IntoIterator<Item = (Name, Option<&'a [u8]>)>,
        data: &'a [u8],
    ) -> Option<Framed<'a>> {
        let wanted = self.header_name().as_bytes();
        let mut header = None;
        let mut origin = None;
        for (name, value) in headers {
            if name.as_ref() == wanted {
                header = value;
            }
            origin = origin_in(name.as_ref(), value).or(origin);
        }
        let (id, rest) = SchemaId::split(header.unwrap_or(data))?;
        Some(match header {
            Some(_) => Framed { id, origin, header_rest: Some(rest), payload: data },
            None => Framed { id, origin, header_rest: None, payload: rest },
        })
    }

    /// Like [`Self::unframe`], for the headers of an owned record.
    pub fn unframe_owned<'a>(
        self,
        headers: &'a [(String, Option<Vec<u8>>)],
        data: &'a [u8],
    ) -> Option<Framed<'a>> {
        self.unframe(headers.iter().map(|(name, value)| (name, value.as_deref())), data)
    }
}

impl Route {
    pub fn of<'a>(headers: impl IntoIterator<Item = (&'a str, Option<&'a [u8]>)>) -> Self {
        let mut route = Self::default();
        for (name, value) in headers {
            let Some(topic) = origin_in(name.as_bytes(), value) else { continue };
            route.origin = Some(topic.to_owned());
            if name.as_bytes() == TARGET_HEADER {
                route.target = Some(topic.to_owned());
            }
        }
        route
    }

    pub fn of_owned(headers: &[(String, Option<Vec<u8>>)]) -> Self {
        Self::of(headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())))
    }
}

fn origin_in<'a>(header: &[u8], value: Option<&'a [u8]>) -> Option<&'a str> {
    let value = value?;
    if !ORIGIN_HEADERS.contains(&header) {
        return None;
    }
    let topic = str::from_utf8(value).ok()?;
    TopicName::new(topic).is_ok().then_some(topic)
}

impl SchemaId {
    /// Returns the id at the start of `bytes`, and the rest.
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes.split_first()? {
            (&NUMBER_MAGIC, rest) => {
                let (number, rest) = rest.split_first_chunk()?;
                Some((Self::Number(i32::from_be_bytes(*number)), rest))
            }
            (&GUID_MAGIC, rest) => {
                let (guid, rest) = rest.split_first_chunk()?;
                Some((Self::Guid(Guid(*guid)), rest))
            }
            _ => None,
        }
    }

    /// Returns `payload` with this id as its prefix.
    pub fn frame(self, payload: &[u8]) -> Vec<u8> {
        match self {
            Self::Number(number) => [&[NUMBER_MAGIC][..], &number.to_be_bytes(), payload].concat(),
            Self::Guid(Guid(guid)) => [&[GUID_MAGIC][..], &guid, payload].concat(),
        }
    }
}

impl<'a> Framed<'a> {
    /// True if data without a schema often starts like this: a small integer in eight bytes, or one
    /// in 256 random values. So an unknown id is no error then.
    pub fn may_be_accidental(&self) -> bool {
        self.header_rest.is_none() && matches!(self.id, SchemaId::Number(0) | SchemaId::Guid(_))
    }

    /// One in 2^24 numbers of Kafka's `LongSerializer` starts like each id. So a key of its length
    /// is not decoded by a schema whose `subject` belongs to values, or to another topic.
    pub fn check_key(&self, topic: &str, subject: &str) -> Result<(), String> {
        const LONG_PAYLOAD_BYTES: usize = 3;
        let is_like_long = self.header_rest.is_none()
            && self.origin.is_none()
            && matches!(self.id, SchemaId::Number(_))
            && self.payload.len() == LONG_PAYLOAD_BYTES;
        let own = RecordPart::Key.subject_of(topic);
        // A context comes before a colon, which the name of a topic does not have.
        let name = subject.rsplit(':').next().unwrap_or(subject);
        if is_like_long && name != own && (name.ends_with("-value") || name.ends_with("-key")) {
            return Err(format!(
                "the key may be a number, since the schema is not registered under {own}; use \
                 the key format long, or register the schema there"
            ));
        }
        Ok(())
    }

    /// The Avro or JSON data.
    pub fn payload(&self) -> &'a [u8] {
        self.payload
    }

    /// The message indexes and the Protobuf data.
    pub fn protobuf_payload(&self) -> Cow<'a, [u8]> {
        match self.header_rest {
            None => self.payload.into(),
            Some([]) => [FIRST_MESSAGE, self.payload].concat().into(),
            Some(indexes) => [indexes, self.payload].concat().into(),
        }
    }
}

impl Guid {
    /// Accepts 32 hexadecimal digits, with or without hyphens.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.replace('-', "");
        let is_valid = digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        let number = u128::from_str_radix(&digits, 16).ok()?;
        is_valid.then_some(Self(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(index, byte)| {
            let hyphen = if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" };
            write!(f, "{hyphen}{byte:02x}")
        })
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUID: &str = "00010203-0405-0607-0809-0a0b0c0d0e0f";
    const HEADER: &[u8] = &[1, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 2, 4];
    const PREFIXED: &[u8] = &[0, 0, 0, 1, 2, 9];

    fn unframe(headers: &[(&str, Option<&'static [u8]>)]) -> Option<(String, Vec<u8>)> {
        let framed = RecordPart::Value.unframe(headers.iter().copied(), PREFIXED)?;
        Some((framed.id.to_string(), framed.protobuf_payload().into()))
    }

    #[test]
    fn the_last_header_of_the_part_takes_precedence_over_the_prefix() {
        let by_prefix = Some(("258".to_owned(), vec![9]));
        let by_header = Some((GUID.to_owned(), [&[2, 4], PREFIXED].concat()));
        let header = |value| ("__value_schema_id", value);
        assert_eq!(unframe(&[("__key_schema_id", Some(HEADER))]), by_prefix);
        assert_eq!(unframe(&[header(Some(PREFIXED)), header(Some(HEADER))]), by_header);
        assert_eq!(unframe(&[header(Some(HEADER)), header(None)]), by_prefix);
        assert_eq!(unframe(&[header(Some(&[2, 0, 0, 0, 1]))]), None);
    }

    #[test]
    fn no_part_of_an_id_is_an_id() {
        for (bytes, len) in [(HEADER, 17), (PREFIXED, 5)] {
            assert!((0..len).all(|end| SchemaId::split(&bytes[..end]).is_none()));
            let (id, rest) = SchemaId::split(bytes).unwrap();
            assert_eq!(id.frame(rest), bytes);
        }
        assert_eq!(Guid::parse(GUID).unwrap().0, HEADER[1..17]);
        assert_eq!(Guid::parse(&GUID.replacen('0', "+", 1)), None);
    }
}
