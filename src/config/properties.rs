//! Java's `.properties` syntax as `java.util.Properties.load` reads it: `=`, `:` or white space
//! after the key, comments with `#` and `!`, continuation lines, `\t \n \r \f \uXXXX` escapes.
//!
//! For config files, unlike Java, this reads UTF-8 (see `text`) and treats no-break and zero-width
//! spaces, which are common in text copied from web pages, as white space. A comment may also start
//! with `;`, as in an INI file. Files that a broker has written get no such tolerance.

use std::iter::Peekable;
use std::str::Chars;

use crate::text::{EncodingError, UNDECODED, decode_text_lossy};

/// Only librdkafka has these keys, and its files have no escapes.
const LIBRDKAFKA_LOGIN: [&str; 2] = ["sasl.username", "sasl.password"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// Key with its escapes resolved.
    pub key: String,
    /// Value with its escapes resolved.
    pub value: String,
    /// The value as it is written, if it has a backslash that Java would not have written.
    pub literal: Option<String>,
    /// Number of the line it starts on, from 1.
    pub line: usize,
}

/// Why an entry cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProperty {
    /// The only syntax error for which Java rejects a file.
    #[error("line {line}: malformed \\uXXXX escape; a backslash in a value is written \\\\")]
    MalformedEscape {
        /// Number of the line the entry starts on, from 1.
        line: usize,
    },
    /// The key or the value did not decode.
    #[error(transparent)]
    Encoding(EncodingError),
}

/// An entry, with signs that its backslashes were not meant as escapes.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) property: Property,
    /// A backslash precedes a letter or digit that it does not escape, as in `..\data`.
    pub(super) has_dropped_backslash: bool,
    /// The line ends with a backslash and white space.
    pub(super) has_broken_continuation: bool,
}

/// How strictly a file is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Syntax {
    /// For files that people edit.
    Tolerant,
    /// For files that a broker writes.
    Strict,
}

impl Syntax {
    fn is_blank(self, c: char) -> bool {
        match self {
            Self::Tolerant => is_blank(c),
            Self::Strict => matches!(c, ' ' | '\t' | '\u{c}'),
        }
    }

    fn is_comment(self, line: &str) -> bool {
        line.starts_with(['#', '!']) || (self == Self::Tolerant && line.starts_with(';'))
    }
}

/// Parses the entries of a file in order, including duplicates.
pub fn parse(bytes: &[u8]) -> Result<Vec<Property>, InvalidProperty> {
    entries(bytes).map(|entry| entry.map(|entry| entry.property).map_err(|(e, _)| e)).collect()
}

/// Parses the keys and values of a file that a broker has written, in order. Returns `None` for a
/// malformed escape or an unpaired surrogate. CR and LF each end a line, so a backslash before
/// CR LF does not join the next line.
pub fn parse_strict(text: &str) -> Option<Vec<(String, String)>> {
    let lines = logical_lines(text.split(['\n', '\r']), Syntax::Strict);
    let entries = lines.iter().map(|(_, line)| {
        let (key, written) = split_key(line, Syntax::Strict)?;
        Some((key, unescape(&written, Syntax::Strict)?))
    });
    entries.collect()
}

/// Resolves the escapes and continued lines of one value. Unlike in a file, other line breaks are
/// part of the value. Returns `None` for a malformed escape.
pub fn unescape_value(text: &str) -> Option<String> {
    let mut joined = String::with_capacity(text.len());
    let mut is_continued = false;
    for line in natural_lines(text) {
        let line = if is_continued { line.trim_start_matches(is_blank) } else { line };
        is_continued = continued(line).is_some();
        joined.extend(continued(line).map_or([line, "\n"], |head| [head, ""]));
    }
    let value = joined.strip_suffix('\n').unwrap_or(&joined);
    unescape(value, Syntax::Tolerant)
}

/// Like [`parse`]. An error includes the key if it could be read.
pub(super) fn entries(
    bytes: &[u8],
) -> impl Iterator<Item = Result<Entry, (InvalidProperty, Option<String>)>> {
    let lines = logical_lines(decode_text_lossy(bytes).lines(), Syntax::Tolerant);
    lines.into_iter().map(|(line, text)| tolerant_entry(line, &text))
}

fn tolerant_entry(line: usize, text: &str) -> Result<Entry, (InvalidProperty, Option<String>)> {
    let malformed = InvalidProperty::MalformedEscape { line };
    let (key, written) = split_key(text, Syntax::Tolerant).ok_or((malformed, None))?;
    if text.contains(UNDECODED) {
        let key = if key.contains(UNDECODED) { None } else { Some(key) };
        return Err((InvalidProperty::Encoding(EncodingError { line }), key));
    }
    let literal = has_literal_backslash(&written).then(|| written.clone());
    let value = if LIBRDKAFKA_LOGIN.contains(&key.as_str()) && literal.is_some() {
        Some(written)
    } else {
        unescape(&written, Syntax::Tolerant)
    };
    let Some(value) = value else { return Err((malformed, Some(key))) };
    Ok(Entry {
        property: Property { key, value, literal, line },
        has_dropped_backslash: has_dropped_backslash(text),
        has_broken_continuation: continued(text.trim_end_matches(is_blank)).is_some(),
    })
}

/// True if `Properties.store` cannot have written this for a value without control characters.
fn has_literal_backslash(written: &str) -> bool {
    let mut rest = written.chars().peekable();
    while rest.any(|c| c == '\\') {
        let is_escape = match rest.next() {
            Some('u') => four_hex_digits(&mut rest).is_some(),
            next => matches!(next, Some('\\' | ':' | '=' | '#' | '!' | ' ')),
        };
        if !is_escape {
            return true;
        }
    }
    false
}

/// Removes white space, including the invisible kinds, from both ends.
pub(super) fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

fn has_dropped_backslash(line: &str) -> bool {
    let mut chars = line.chars();
    let is_plain = |c: char| c.is_alphanumeric() && !matches!(c, 't' | 'n' | 'r' | 'f' | 'u');
    while let Some(c) = chars.next() {
        if c == '\\' && chars.next().is_some_and(is_plain) {
            return true;
        }
    }
    false
}

/// Joins continued lines and drops comments and blank lines. Returns each logical line with the
/// number of its first line.
fn logical_lines<'a>(
    natural: impl Iterator<Item = &'a str>,
    syntax: Syntax,
) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (index, raw) in natural.enumerate() {
        let part = raw.trim_start_matches(|c| syntax.is_blank(c));
        let starts_entry = open.as_ref().is_none_or(|(_, joined)| joined.is_empty());
        if starts_entry && (part.is_empty() || syntax.is_comment(part)) {
            continue;
        }
        let (_, joined) = open.get_or_insert_with(|| (index + 1, String::new()));
        match continued(part) {
            Some(head) => joined.push_str(head),
            None => {
                joined.push_str(part);
                lines.extend(open.take());
            }
        }
    }
    lines.extend(open);
    lines
}

/// Lines end with LF, CR or CR LF.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'))
}

/// Strips the continuation backslash, if the line ends with an odd number of backslashes.
fn continued(line: &str) -> Option<&str> {
    let backslashes = line.bytes().rev().take_while(|&b| b == b'\\').count();
    if backslashes % 2 == 1 { line.strip_suffix('\\') } else { None }
}

fn is_blank(c: char) -> bool {
    // Zero-width space, word joiner, byte order mark, and the end-of-file mark of DOS.
    c.is_whitespace() || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}' | '\u{1a}')
}

/// Returns the key, and the value as it is written. Returns `None` for a malformed escape.
fn split_key(line: &str, syntax: Syntax) -> Option<(String, String)> {
    let mut rest = line.chars().peekable();
    let key = unescape_until(&mut rest, syntax, |c| syntax.is_blank(c) || c == '=' || c == ':')?;
    skip_blanks(&mut rest, syntax);
    if rest.next_if(|&c| c == '=' || c == ':').is_some() {
        skip_blanks(&mut rest, syntax);
    }
    Some((key, rest.collect()))
}

fn unescape(written: &str, syntax: Syntax) -> Option<String> {
    unescape_until(&mut written.chars().peekable(), syntax, |_| false)
}

fn skip_blanks(rest: &mut Peekable<Chars<'_>>, syntax: Syntax) {
    while rest.next_if(|&c| syntax.is_blank(c)).is_some() {}
}

/// Resolves escapes up to the first unescaped character for which `ends` is true, which stays in
/// `rest`.
fn unescape_until(
    rest: &mut Peekable<Chars<'_>>,
    syntax: Syntax,
    ends: impl Fn(char) -> bool,
) -> Option<String> {
    let mut units: Vec<u16> = Vec::new();
    let mut buffer = [0; 2];
    while let Some(c) = rest.next_if(|&c| !ends(c)) {
        if c != '\\' {
            units.extend_from_slice(c.encode_utf16(&mut buffer));
            continue;
        }
        match rest.next() {
            Some('u') => units.push(four_hex_digits(rest)?),
            Some(c) => units.extend_from_slice(escaped(c).encode_utf16(&mut buffer)),
            None => {}
        }
    }
    match syntax {
        Syntax::Tolerant => Some(String::from_utf16_lossy(&units)),
        Syntax::Strict => String::from_utf16(&units).ok(),
    }
}

fn escaped(c: char) -> char {
    match c {
        't' => '\t',
        'n' => '\n',
        'r' => '\r',
        'f' => '\u{c}',
        other => other,
    }
}

fn four_hex_digits(rest: &mut Peekable<Chars<'_>>) -> Option<u16> {
    let mut unit = 0;
    for _ in 0..4 {
        let digit = rest.next()?.to_digit(16)?;
        unit = unit * 16 + u16::try_from(digit).ok()?;
    }
    Some(unit)
}

#[test]
fn a_comment_after_an_empty_continued_line_hides_no_entry() {
    let properties = parse(b"\\\n# comment \\\nnum.partitions=7\n").unwrap();
    let keys: Vec<_> = properties.iter().map(|property| property.key.as_str()).collect();
    assert_eq!(keys, ["num.partitions"]);
}
