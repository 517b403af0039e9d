//! The conditions by which a search or a tail selects records, evaluated on the stored bytes.
//!
//! A filter gets the labels of Avro's unions marked, so that it can tell them from fields.

mod conditions;
mod json_path;

use std::borrow::Cow;
use std::io;
use std::sync::Arc;

use highwater_log::{RecordPart, StoredRecord};
use highwater_types::{Timestamp, spaced_json};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::Deserializer;

pub use self::conditions::parse_conditions;
pub use self::json_path::JsonCondition;
use super::error::ApiError;

/// Bounds the time to compile a search for text.
const TEXT_BYTES_MAX: usize = 1024;

/// An object whose only member has a name with `LABEL_MARK`. No string can contain this text.
const LABEL_START: &str = r#"{"\u0000"#;

/// Turns a key or value of a record into JSON with marked labels; `None` if it stands for itself.
/// It fails with `ResourceBusy` if it cannot tell now.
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
pub struct Text {
    literal: Regex,
    /// It may have been copied from JSON to which the console has added spaces.
    may_be_spaced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Case {
    Sensitive,
    Insensitive,
}

/// A key or value, as the conditions see it.
enum Content<'a> {
    Stored(&'a [u8]),
    Decoded(String),
}

impl Text {
    pub fn new(text: &str, case: Case) -> Result<Self, ApiError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(ApiError::new(400, format!("text exceeds {TEXT_BYTES_MAX} bytes")));
        }
        let mut literal = RegexBuilder::new(&regex::escape(text));
        let built = literal.case_insensitive(case == Case::Insensitive).build();
        let literal =
            built.map_err(|error| ApiError::new(400, format!("invalid text: {error}")))?;
        Ok(Self { literal, may_be_spaced: text.contains(": ") || text.contains(", ") })
    }

    fn is_in(&self, bytes: &[u8]) -> bool {
        self.literal.is_match(bytes)
    }

    fn is_in_spaced(&self, bytes: &[u8]) -> bool {
        self.may_be_spaced && spaced_json(bytes).is_some_and(|json| self.is_in(&json))
    }

    /// Also finds text that JSON has written with escapes, such as `ü` as `\u00fc`.
    fn is_in_json(&self, bytes: &[u8]) -> bool {
        self.is_in(bytes)
            || self.is_in_spaced(bytes)
            || (bytes.contains(&b'\\') && self.is_in_strings(bytes))
    }

    fn is_in_strings(&self, mut rest: &[u8]) -> bool {
        while let Some(start) = rest.iter().position(|byte| *byte == b'"') {
            let mut strings = Deserializer::from_slice(&rest[start..]).into_iter::<String>();
            let Some(Ok(string)) = strings.next() else { break };
            if self.is_in(string.as_bytes()) {
                return true;
            }
            rest = &rest[start + strings.byte_offset()..];
        }
        false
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
        Ok(match self.content(record, RecordPart::Key)? {
            None => false,
            Some(Content::Stored(key)) => key == wanted.as_bytes(),
            // A decoded string is in quotes.
            Some(Content::Decoded(json)) => {
                without_marks(&json) == wanted
                    || serde_json::from_str::<String>(&json).is_ok_and(|key| key == wanted)
            }
        })
    }

    fn has_content(&self, record: &StoredRecord<'_>) -> io::Result<bool> {
        let decode_if_needed = |part| {
            let is_needed = self.text.is_some() || self.json.iter().any(|(of, _)| *of == part);
            if is_needed { self.content(record, part) } else { Ok(None) }
        };
        let key = decode_if_needed(RecordPart::Key)?;
        let value = decode_if_needed(RecordPart::Value)?;
        let has_text = |text: &Text| {
            value.iter().chain(&key).any(|content| self.shows(content, text))
                || record.headers().any(|(name, value)| {
                    text.is_in(name)
                        || value.is_some_and(|value| self.shows(&Content::Stored(value), text))
                })
        };
        let holds = |(part, condition): &(RecordPart, JsonCondition)| {
            let content = if *part == RecordPart::Key { &key } else { &value };
            content.as_ref().is_some_and(|content| match content {
                Content::Decoded(json) => condition.holds(json.as_bytes()),
                Content::Stored(bytes) => condition.holds_for_plain(bytes),
            })
        };
        Ok(self.text.as_ref().is_none_or(has_text) && self.json.iter().all(holds))
    }

    fn shows(&self, content: &Content<'_>, text: &Text) -> bool {
        match content {
            Content::Stored(bytes) if self.decode.is_none() => text.is_in(bytes),
            Content::Stored(bytes) => text.is_in_json(bytes),
            Content::Decoded(json) => text.is_in_json(without_marks(json).as_bytes()),
        }
    }

    fn content<'a>(
        &self,
        record: &StoredRecord<'a>,
        part: RecordPart,
    ) -> io::Result<Option<Content<'a>>> {
        let bytes = if part == RecordPart::Key { record.key } else { record.value };
        let Some(bytes) = bytes else { return Ok(None) };
        let json = self.decode.as_ref().map_or(Ok(None), |decode| decode(record, part, bytes))?;
        Ok(Some(json.map_or(Content::Stored(bytes), Content::Decoded)))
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

/// The JSON as it is shown.
fn without_marks(json: &str) -> Cow<'_, str> {
    if json.contains(LABEL_START) { json.replace(LABEL_START, "{\"").into() } else { json.into() }
}

/// The value of a union, or else `json` itself.
fn without_label(json: &str) -> &str {
    let inner = || Some(json.strip_prefix(LABEL_START)?.strip_suffix('}')?.split_once("\":")?.1);
    inner().unwrap_or(json)
}
