//! The conditions by which a search or a tail selects records, evaluated on the stored bytes.

mod comparison;
mod conditions;
mod json_path;

use std::borrow::Cow;
use std::io;
use std::sync::Arc;

use highwater_log::{RecordPart, StoredRecord};
use highwater_types::Timestamp;
use regex::bytes::{Regex, RegexBuilder};

pub use self::conditions::parse_conditions;
pub use self::json_path::JsonCondition;
use super::error::ApiError;

/// Bounds the time to compile a search for text.
const TEXT_BYTES_MAX: usize = 1024;

/// Turns a key or value of a record into JSON; `None` if it stands for itself. It fails with
/// `ResourceBusy` if it cannot tell now.
pub type Decode =
    Arc<dyn Fn(&StoredRecord<'_>, RecordPart, &[u8]) -> io::Result<Option<String>> + Send + Sync>;

/// A record matches if every condition that is set holds.
#[derive(Clone, Default)]
pub struct RecordFilter {
    /// The earliest and the latest timestamp, both inclusive.
    pub from: Option<Timestamp>,
    pub to: Option<Timestamp>,
    pub key: Option<String>,
    pub header: Option<HeaderCondition>,
    pub text: Option<Text>,
    pub json: Vec<(RecordPart, JsonCondition)>,
    /// If set, the conditions see the decoded form of the keys and values that have one.
    pub decode: Option<Decode>,
}

/// A header has this name, and this value if one is given.
#[derive(Clone, Debug)]
pub struct HeaderCondition {
    pub name: String,
    pub value: Option<String>,
}

/// A substring of the key, the value, or the name or value of a header.
#[derive(Clone, Debug)]
pub struct Text(Regex);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Case {
    Sensitive,
    Insensitive,
}

impl Text {
    pub fn new(text: &str, case: Case) -> Result<Self, ApiError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(ApiError::new(400, format!("text exceeds {TEXT_BYTES_MAX} bytes")));
        }
        let mut literal = RegexBuilder::new(&regex::escape(text));
        let built = literal.case_insensitive(case == Case::Insensitive).build();
        built.map(Self).map_err(|error| ApiError::new(400, format!("invalid text: {error}")))
    }

    fn is_in(&self, bytes: Option<&[u8]>) -> bool {
        bytes.is_some_and(|bytes| self.0.is_match(bytes))
    }
}

impl RecordFilter {
    /// The cheap conditions come first.
    pub(crate) fn matches(&self, record: &StoredRecord<'_>) -> io::Result<bool> {
        Ok(self.from.is_none_or(|from| record.timestamp >= from)
            && self.to.is_none_or(|to| record.timestamp <= to)
            && self.header.as_ref().is_none_or(|header| header.matches(record))
            && self.key.as_ref().map_or(Ok(true), |key| self.has_key(record, key))?
            && self.has_content(record)?)
    }

    fn has_key(&self, record: &StoredRecord<'_>, wanted: &str) -> io::Result<bool> {
        Ok(match self.decoded(record, RecordPart::Key)? {
            None => false,
            Some(key) if *key == *wanted.as_bytes() => true,
            Some(Cow::Borrowed(_)) => false,
            // A decoded string is in quotes.
            Some(Cow::Owned(json)) => {
                serde_json::from_slice::<String>(&json).is_ok_and(|key| key == wanted)
            }
        })
    }

    fn has_content(&self, record: &StoredRecord<'_>) -> io::Result<bool> {
        let decode_if_needed = |part| {
            let is_needed = self.text.is_some() || self.json.iter().any(|(of, _)| *of == part);
            if is_needed { self.decoded(record, part) } else { Ok(None) }
        };
        let key = decode_if_needed(RecordPart::Key)?;
        let value = decode_if_needed(RecordPart::Value)?;
        let has_text = |text: &Text| {
            text.is_in(value.as_deref())
                || text.is_in(key.as_deref())
                || record.headers().any(|(name, value)| text.is_in(Some(name)) || text.is_in(value))
        };
        let holds =
            |(part, condition): &(RecordPart, JsonCondition)| match if *part == RecordPart::Key {
                &key
            } else {
                &value
            } {
                Some(Cow::Owned(json)) => condition.holds(json),
                Some(Cow::Borrowed(bytes)) => condition.holds_for_plain(bytes),
                None => false,
            };
        Ok(self.text.as_ref().is_none_or(has_text) && self.json.iter().all(holds))
    }

    fn decoded<'a>(
        &self,
        record: &StoredRecord<'a>,
        part: RecordPart,
    ) -> io::Result<Option<Cow<'a, [u8]>>> {
        let bytes = if part == RecordPart::Key { record.key } else { record.value };
        let Some(bytes) = bytes else { return Ok(None) };
        let json = self.decode.as_ref().map_or(Ok(None), |decode| decode(record, part, bytes))?;
        Ok(Some(json.map_or(Cow::Borrowed(bytes), |json| Cow::Owned(json.into_bytes()))))
    }
}

impl HeaderCondition {
    fn matches(&self, record: &StoredRecord<'_>) -> bool {
        record.headers().any(|(name, value)| {
            name == self.name.as_bytes()
                && self.value.as_ref().is_none_or(|wanted| value == Some(wanted.as_bytes()))
        })
    }
}
