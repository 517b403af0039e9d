//! Splits a line into a key and a value, and warns about input that is probably unintended.

use std::collections::BTreeSet;

use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_env::{Clock, SystemClock};
use highwater_types::{PartitionIndex, Timestamp};

use super::ProduceArguments;
use crate::record::Header;
use crate::record::json::{self, JsonRecord};

/// A parsed line. `None` is a null key or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Line<'a> {
    pub number: u64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// Headers in addition to those of `--header`.
    pub headers: &'a [Header],
    /// `None` for the current time.
    pub timestamp: Option<Timestamp>,
    /// `None` leaves the choice to the sender.
    pub partition: Option<PartitionIndex>,
}

impl<'a> Line<'a> {
    pub fn from_json(number: u64, object: &'a JsonRecord) -> Self {
        let JsonRecord { partition, timestamp, .. } = *object;
        Self {
            number,
            key: object.key.as_deref(),
            value: object.value.as_deref(),
            headers: &object.headers,
            timestamp,
            partition,
        }
    }
}

#[derive(Debug)]
pub(super) struct Parser<'a> {
    arguments: &'a ProduceArguments,
    partition_count: usize,
    now: Timestamp,
    /// Empty if lines have no key.
    separator: Vec<u8>,
    /// The warnings that were already printed; each is printed once.
    warned: BTreeSet<&'static str>,
}

impl<'a> Parser<'a> {
    pub fn new(arguments: &'a ProduceArguments, partition_count: usize) -> Self {
        let separator = unescape(arguments.key_separator.as_deref().unwrap_or_default());
        let now = SystemClock::default().wall();
        Self { arguments, partition_count, now, separator, warned: BTreeSet::new() }
    }

    /// Returns `None` for a blank line that is skipped.
    pub fn parse<'l>(&mut self, number: u64, line: &'l [u8]) -> Result<Option<Line<'l>>, String> {
        let width = self.separator.len();
        let at = line.windows(width.max(1)).position(|window| window == self.separator);
        let is_blank = line.trim_ascii().is_empty();
        let (key, value) = match at {
            Some(at) => (Some(&line[..at]), &line[at + width..]),
            None if is_blank && (width > 0 || self.arguments.skips_blank_lines()) => {
                return Ok(None);
            }
            None if width == 0 => (None, line),
            None => {
                let separator = String::from_utf8_lossy(&self.separator);
                let separator = printable(&separator);
                return Err(format!("line {number} has no '{separator}' between key and value"));
            }
        };
        let line = Line {
            number,
            key: key.and_then(|key| self.field(key)),
            value: self.field(value),
            headers: &[],
            timestamp: None,
            partition: None,
        };
        if !self.arguments.raw {
            self.check(line);
        }
        Ok(Some(line))
    }

    /// Parses a line of `--json` input. Returns `None` for a blank line.
    pub fn parse_json(
        &mut self,
        number: u64,
        line: &[u8],
    ) -> Result<Option<(u64, JsonRecord)>, String> {
        if line.trim_ascii().is_empty() {
            return Ok(None);
        }
        let mut object = json::decode(line).map_err(|cause| format!("line {number}: {cause}"))?;
        self.check_timestamp(number, &object)?;
        if let (Some(given), Some(written)) = (self.arguments.partition, object.partition)
            && given != written.get()
            && !object.is_copy
        {
            return Err(format!(
                "line {number} has partition {written}, but --partition is {given}; remove one"
            ));
        }
        if self.arguments.repartition || self.arguments.partition.is_some() {
            object.partition = None;
        }
        match object.partition {
            Some(index) if index.get().unsigned_abs() as usize >= self.partition_count => {
                Err(format!(
                    "line {number}: partition {index} does not exist in {}; --repartition chooses \
                 partitions by key",
                    self.arguments.topic
                ))
            }
            _ => Ok(Some((number, object))),
        }
    }

    /// A copy stays exact, even if its original has the mistake.
    fn check_timestamp(&mut self, number: u64, object: &JsonRecord) -> Result<(), String> {
        let Some(Err(cause)) = object.timestamp.map(|time| time.check_unit(self.now)) else {
            return Ok(());
        };
        if !object.is_copy {
            return Err(format!("line {number}: {cause}"));
        }
        if self.warned.insert("timestamp") {
            note(&format!("warning: line {number} has an offset, so it is copied, but {cause}"));
        }
        Ok(())
    }

    fn field<'l>(&self, bytes: &'l [u8]) -> Option<&'l [u8]> {
        let bytes = if self.arguments.trim { bytes.trim_ascii() } else { bytes };
        Some(bytes)
            .filter(|bytes| Some(*bytes) != self.arguments.null.as_deref().map(str::as_bytes))
    }

    fn check(&mut self, line: Line<'_>) {
        let fields = || line.key.into_iter().chain(line.value);
        let mut warn = |warning| {
            if self.warned.insert(warning) {
                note(&format!("warning: line {} {warning}", line.number));
            }
        };
        if line.key.is_none() && line.value.is_some_and(<[u8]>::is_empty) {
            warn("is empty and becomes an empty record; --trim skips blank lines");
        }
        if fields().any(|field| field.trim_ascii().len() < field.len()) {
            warn("has whitespace around its key or value, which is kept; --trim removes it");
        }
        if fields().any(|field| str::from_utf8(field).is_err()) {
            warn(
                "is not UTF-8 and is sent unchanged; convert text first, for example with \
                 `iconv -f WINDOWS-1252 -t UTF-8`, or use --raw for binary data",
            );
        }
        if fields().any(|field| field.contains(&0)) {
            warn(
                "has NUL bytes and is sent unchanged; convert UTF-16 that has no byte order mark \
                 with `iconv -f UTF-16LE -t UTF-8`, or use --raw for binary data",
            );
        }
    }
}

/// Resolves `\t`, `\xNN` and `\\` as kcat does. Any other backslash is literal.
fn unescape(text: &str) -> Vec<u8> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let mut rest = text.as_bytes();
    let mut bytes = Vec::new();
    while let Some(first) = rest.first() {
        let escape = match rest {
            [b'\\', b't', ..] => Some((b'\t', 2)),
            [b'\\', b'\\', ..] => Some((b'\\', 2)),
            [b'\\', b'x', high, low, ..] => {
                digit(high).zip(digit(low)).map(|(high, low)| ((high << 4 | low) as u8, 4))
            }
            _ => None,
        };
        let (byte, len) = escape.unwrap_or((*first, 1));
        bytes.push(byte);
        rest = &rest[len..];
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_may_be_written_with_escapes() {
        assert_eq!(unescape(r"\t"), b"\t");
        assert_eq!(unescape(r"a\x1F\\t"), b"a\x1f\\t");
        for literal in [":", r"\", r"\q", r"\x", r"\x1", r"\xzz", r"\xé", "→"] {
            assert_eq!(unescape(literal), literal.as_bytes());
        }
    }
}
