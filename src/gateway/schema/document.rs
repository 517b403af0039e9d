//! A JSON tree that keeps the order of members and the digits of numbers. Canonical texts depend on
//! both, and `serde_json::Value` keeps neither. serde_json still checks the syntax.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::fmt::{self, Write};

use serde::de::IgnoredAny;

use super::error::{InvalidRecord, InvalidSchema};
use super::limits::{Exceeded, TreeSize, descend};
use super::scalar::Decimal;

pub(super) type Member<'a> = (Cow<'a, str>, Json<'a>);

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Json<'a> {
    Null,
    Bool(bool),
    Number(Cow<'a, str>),
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    Object(Vec<Member<'a>>),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidJson {
    #[error("invalid JSON: {0}")]
    Syntax(#[from] serde_json::Error),
    #[error(transparent)]
    Limit(#[from] Exceeded),
}

impl From<InvalidJson> for InvalidSchema {
    fn from(error: InvalidJson) -> Self {
        Self::new(error)
    }
}

impl From<InvalidJson> for InvalidRecord {
    fn from(error: InvalidJson) -> Self {
        Self::new(error)
    }
}

/// Checks the syntax and the limits of `text` without recursion, and without building a tree.
pub(super) fn check(text: &str, size: &mut TreeSize) -> Result<(), InvalidJson> {
    serde_json::from_str::<IgnoredAny>(text)?;
    let mut depth = 0;
    for token in Tokens(text) {
        match token {
            "]" | "}" => depth -= 1,
            "[" | "{" => depth = descend(depth)?,
            _ => {}
        }
        match token {
            "]" | "}" => {}
            "{" => size.add_object()?,
            _ => size.add_values(1)?,
        }
    }
    Ok(())
}

/// Fails if an object repeats a name, because its meaning is then ambiguous.
pub(super) fn check_unique_names(text: &str) -> Result<(), InvalidRecord> {
    check(text, &mut TreeSize::default())?;
    Tokens(text).skip_unique().map(drop)
}

/// Returns valid JSON in a form that has one notation for each number, and is no JSON itself.
pub(super) fn with_plain_numbers(json: &str) -> String {
    let mut plain = String::with_capacity(json.len());
    for token in Tokens(json) {
        match Decimal::parse(token) {
            Some(number) => _ = write!(plain, "{number} "),
            None => plain.extend([token, " "]),
        }
    }
    plain
}

/// Returns a text that is the same for equal JSON values, whatever the order of their members and
/// the notation of their numbers. It is `None` for invalid JSON, and beyond the limits of a tree.
pub fn comparable_json(json: &str) -> Option<String> {
    Some(Json::parse(json, &mut TreeSize::default()).ok()?.into_comparable())
}

/// Whether two valid JSON texts differ only in white space.
pub(super) fn is_same(first: &str, second: &str) -> bool {
    Tokens(first).eq(Tokens(second))
}

impl<'a> Json<'a> {
    pub(super) fn parse(text: &'a str, size: &mut TreeSize) -> Result<Json<'a>, InvalidJson> {
        check(text, size)?;
        Ok(Tokens(text).value()?.unwrap_or(Json::Null))
    }

    pub(super) fn members(&self) -> &[Member<'a>] {
        if let Json::Object(members) = self { members } else { &[] }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Json<'a>> {
        self.members().iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    /// The digits of a number, or the text of a string.
    pub(super) fn as_number_or_str(&self) -> Option<&str> {
        if let Json::Number(digits) = self { Some(digits) } else { self.as_str() }
    }

    pub(super) fn as_array(&self) -> Option<&[Json<'a>]> {
        if let Json::Array(items) = self { Some(items) } else { None }
    }

    /// The kind of value, for a message.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Bool(_) => "a boolean",
            Json::Number(_) => "a number",
            Json::String(_) => "a string",
            Json::Array(_) => "an array",
            Json::Object(_) => "an object",
        }
    }

    /// Applies `change` to this value and to all values inside it.
    pub(super) fn visit(&mut self, change: &impl Fn(&mut Json<'a>)) {
        change(self);
        match self {
            Json::Array(items) => items.iter_mut().for_each(|item| item.visit(change)),
            Json::Object(members) => members.iter_mut().for_each(|(_, value)| value.visit(change)),
            _ => {}
        }
    }

    /// See [`comparable_json`].
    pub(super) fn into_comparable(mut self) -> String {
        self.sort_members();
        with_plain_numbers(&self.to_string())
    }

    pub(super) fn sort_members(&mut self) {
        self.visit(&|value| {
            if let Json::Object(members) = value {
                members.sort_by(|a, b| a.0.cmp(&b.0));
            }
        });
    }
}

/// JSON without whitespace.
impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quote = |text: &str| serde_json::to_string(text).map_err(|_| fmt::Error);
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Json::Null => f.write_str("null"),
            Json::Bool(value) => write!(f, "{value}"),
            Json::Number(digits) => f.write_str(digits),
            Json::String(text) => f.write_str(&quote(text)?),
            Json::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_char(']')
            }
            Json::Object(members) => {
                f.write_char('{')?;
                for (index, (key, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", comma(index), quote(key)?)?;
                }
                f.write_char('}')
            }
        }
    }
}

/// The brackets and scalars of valid JSON.
struct Tokens<'a>(&'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let is_separator = |byte: u8| byte <= b' ' || byte == b',' || byte == b':';
        let rest = &self.0[self.0.bytes().position(|byte| !is_separator(byte))?..];
        let len = match rest.as_bytes()[0] {
            b'[' | b']' | b'{' | b'}' => 1,
            b'"' => quoted_len(rest),
            _ => {
                let ends = |byte| is_separator(byte) || byte == b']' || byte == b'}';
                rest.bytes().position(ends).unwrap_or(rest.len())
            }
        };
        self.0 = &rest[len..];
        Some(&rest[..len])
    }
}

impl<'a> Tokens<'a> {
    /// The next value, or `None` at the end of the enclosing one.
    fn value(&mut self) -> Result<Option<Json<'a>>, serde_json::Error> {
        Ok(Some(match self.next() {
            None | Some("]" | "}") => return Ok(None),
            Some("null") => Json::Null,
            Some("true") => Json::Bool(true),
            Some("false") => Json::Bool(false),
            Some("[") => {
                let items = std::iter::from_fn(|| self.value().transpose());
                Json::Array(items.collect::<Result<_, _>>()?)
            }
            Some("{") => Json::Object(self.members()?),
            Some(digits) if !digits.starts_with('"') => Json::Number(digits.into()),
            Some(escaped) if escaped.contains('\\') => {
                Json::String(serde_json::from_str::<String>(escaped)?.into())
            }
            Some(quoted) => Json::String(quoted[1..quoted.len() - 1].into()),
        }))
    }

    /// Skips the next value. Returns false at the end of the enclosing one.
    fn skip_unique(&mut self) -> Result<bool, InvalidRecord> {
        match self.next() {
            None | Some("]" | "}") => return Ok(false),
            Some("[") => {
                let mut index = 0;
                while self.skip_unique().map_err(|error| error.within(index))? {
                    index += 1;
                }
            }
            Some("{") => {
                let mut names = HashSet::new();
                while let Some(Json::String(name)) = self.value().map_err(InvalidJson::from)? {
                    self.skip_unique().map_err(|error| error.within(&name))?;
                    if let Some(name) = names.replace(name) {
                        return Err(InvalidRecord::new("the field is repeated").within(name));
                    }
                }
            }
            Some(_) => {}
        }
        Ok(true)
    }

    /// A repeated key keeps its first position and its last value, as in Java's parsers.
    fn members(&mut self) -> Result<Vec<Member<'a>>, serde_json::Error> {
        let mut members: Vec<Member<'a>> = Vec::new();
        let mut positions = HashMap::new();
        while let Some(Json::String(key)) = self.value()? {
            let value = self.value()?.unwrap_or(Json::Null);
            let position = *positions.entry(key.clone()).or_insert(members.len());
            match members.get_mut(position) {
                Some(member) => member.1 = value,
                None => members.push((key, value)),
            }
        }
        Ok(members)
    }
}

/// The length of the string literal that `text` starts with, including its quotes.
pub(super) fn quoted_len(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut at = 1;
    while let Some(&byte) = bytes.get(at) {
        if byte == bytes[0] {
            return at + 1;
        }
        at += if byte == b'\\' { 2 } else { 1 };
    }
    text.len()
}
