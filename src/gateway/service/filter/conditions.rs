//! The parameter `where`: comparisons that are joined by `and`, as in
//! `after.customer = "Ada Lovelace" and after.amount > 100`.

use std::borrow::Cow;
use std::cmp::Ordering;

use highwater_gateway_schema::{Decimal, comparable_json, parse_instant};
use highwater_log::RecordPart;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::json_path::JsonCondition;
use super::{without_label, without_marks};
use crate::error::ApiError;

/// Each condition parses the record again.
const CONDITIONS_MAX: usize = 16;

/// The longer of two with the same start comes first.
const OPERATORS: [(&str, Operator); 7] = [
    ("!=", Operator::NotEqual),
    ("<=", Operator::AtMost),
    (">=", Operator::AtLeast),
    ("=", Operator::Equal),
    ("<", Operator::Less),
    (">", Operator::Greater),
    ("contains ", Operator::Contains),
];

/// A longer object or array equals nothing, so that it is never parsed into a tree.
const TREE_BYTES_MAX: usize = 64 * 1024;

/// How much of a large value is copied at a time.
const WINDOW_BYTES: usize = 64 * 1024;

const EMPTY_STRING: &str = "\"\"";

pub fn parse_conditions(text: &str) -> Result<Vec<(RecordPart, JsonCondition)>, ApiError> {
    parse(text).map_err(|cause| ApiError::new(400, format_args!("invalid condition: {cause}")))
}

fn parse(text: &str) -> Result<Vec<(RecordPart, JsonCondition)>, String> {
    let mut rest = text.trim();
    let mut conditions = Vec::new();
    while conditions.len() < CONDITIONS_MAX {
        let start = rest;
        let (part, root) = read_root(&mut rest);
        let path = format!("{root}{rest}");
        let (mut condition, after) = JsonCondition::read_path(&path)?;
        rest = rest[rest.len() - after.len()..].trim_start();
        let field = start[..start.len() - after.len()].trim_end();
        condition.comparison =
            read_comparison(&mut rest).map_err(|cause| format!("{field}: {cause}"))?;
        conditions.push((part, condition));
        if rest.is_empty() {
            return Ok(conditions);
        }
        let (word, next) = rest.trim_start().split_once(' ').unwrap_or_default();
        if !word.eq_ignore_ascii_case("and") {
            return Err(format!(
                "expected `and` at `{}`; put text with spaces in quotes",
                rest.trim()
            ));
        }
        rest = next.trim_start();
    }
    Err(format!("there are more than {CONDITIONS_MAX}"))
}

/// Returns what makes a JSON path of the rest. `$` stands for the value, and may be left out.
fn read_root(rest: &mut &str) -> (RecordPart, &'static str) {
    if let Some(path) = rest.strip_prefix("$key") {
        *rest = path;
        return (RecordPart::Key, "$");
    }
    match rest.chars().next() {
        Some('$') => (RecordPart::Value, ""),
        Some('[') => (RecordPart::Value, "$"),
        _ => (RecordPart::Value, "$."),
    }
}

fn read_comparison(rest: &mut &str) -> Result<Option<Comparison>, String> {
    if let Some(after) = rest.strip_prefix("exists") {
        *rest = after;
        return Ok(None);
    }
    let found = OPERATORS
        .iter()
        .find_map(|(symbol, operator)| Some((operator, rest.strip_prefix(symbol)?)));
    let expected = || format!("expected =, !=, <, <=, >, >=, contains or exists at `{rest}`");
    let (operator, after) = found.ok_or_else(expected)?;
    let after = after.trim_start();
    let len = if after.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(after).into_iter::<String>();
        strings.next().and_then(Result::ok).map_or(0, |_| strings.byte_offset())
    } else {
        after.find(char::is_whitespace).unwrap_or(after.len())
    };
    if len == 0 || after.starts_with(['=', '<', '>', '\'']) {
        return Err(format!("expected a number, a word or text in double quotes at `{after}`"));
    }
    let written = &after[..len];
    let comparison = Comparison::new(*operator, written);
    if comparison.is_doubtful() && !written.starts_with('"') {
        return Err(format!("`{written}` is no number or timestamp; put text in double quotes"));
    }
    *rest = &after[len..];
    Ok(Some(comparison))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    /// The parameter `equals`: it compares times as text.
    Identical,
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
    Contains,
}

/// An operator with its right side, in each of its meanings.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    operator: Operator,
    /// Without quotes; for [`Operator::Contains`] in lower case.
    text: String,
    /// Unless it was in quotes.
    number: Option<Decimal>,
    instant: Option<i128>,
    written: String,
    /// The JSON value that it spells, as [`comparable_json`] returns it.
    value: Option<String>,
}

impl Comparison {
    pub(super) fn new(operator: Operator, written: &str) -> Self {
        let spelled = serde_json::from_str::<Value>(written).ok();
        let text = spelled.as_ref().and_then(Value::as_str).unwrap_or(written);
        Self {
            operator,
            text: if operator == Operator::Contains { text.to_lowercase() } else { text.into() },
            number: Decimal::parse(written),
            instant: parse_instant(text),
            written: written.to_owned(),
            value: comparable_json(written),
        }
    }

    /// Whether it orders by text that looks like a mistyped number or time. Times of day have the
    /// order of their text.
    fn is_doubtful(&self) -> bool {
        use Operator::{AtLeast, AtMost, Greater, Less};
        matches!(self.operator, Less | AtMost | Greater | AtLeast)
            && self.number.is_none()
            && self.instant.is_none()
            && !matches!(self.text.as_bytes(), [_, _, b':', _, _, ..])
            && !self.text.starts_with(char::is_alphabetic)
            && self.text.contains(|c: char| c.is_ascii_digit() || "+-".contains(c))
    }

    /// `json` is valid.
    pub(super) fn accepts(&self, json: &str) -> bool {
        let json = if self.operator == Operator::Identical { json } else { without_label(json) };
        let json = &*without_marks(json);
        self.compare(json, string_in(json).as_deref())
    }

    /// Plain text is a string, unless both sides are numbers. JSON's notation excludes `007`.
    pub(super) fn accepts_plain(&self, bytes: &[u8]) -> bool {
        if self.operator == Operator::Contains {
            return contains_in_any_case(bytes, &self.text);
        }
        let text = str::from_utf8(bytes).map(Cow::Borrowed).unwrap_or_else(|_| {
            // A repair can triple the size, and only the start decides the comparison.
            String::from_utf8_lossy(&bytes[..bytes.len().min(self.written.len() + WINDOW_BYTES)])
        });
        if self.number.is_some() && is_json_number(&text) && is_json_number(&self.text) {
            return self.compare(&text, None);
        }
        self.compare(EMPTY_STRING, Some(&text))
    }

    /// `text` is the content of a string, for which `json` only has to be some string.
    fn compare(&self, json: &str, text: Option<&str>) -> bool {
        let order = || self.order(json, text);
        match self.operator {
            Operator::Identical => self.is_identical(json, text),
            Operator::Equal => self.equals(json, text),
            Operator::NotEqual => !self.equals(json, text),
            Operator::Less => order().is_some_and(Ordering::is_lt),
            Operator::AtMost => order().is_some_and(Ordering::is_le),
            Operator::Greater => order().is_some_and(Ordering::is_gt),
            Operator::AtLeast => order().is_some_and(Ordering::is_ge),
            Operator::Contains => {
                json != "null" && contains_in_any_case(text.unwrap_or(json).as_bytes(), &self.text)
            }
        }
    }

    /// A string equals a number only if it has the same text, because `007` may be a name.
    fn equals(&self, json: &str, text: Option<&str>) -> bool {
        if let Some(number) = Decimal::parse(json) {
            return self.number == Some(number);
        }
        self.instant.is_some() && self.instant == text.and_then(parse_instant)
            || self.is_identical(json, text)
    }

    /// Whether `json` is the string that was written, or the value that this spells.
    fn is_identical(&self, json: &str, text: Option<&str>) -> bool {
        if let Some(text) = text {
            return text == self.text || text == self.written;
        }
        if let (Some(wanted), Some(stored)) = (&self.number, Decimal::parse(json)) {
            return self.value.is_some() && *wanted == stored;
        }
        self.value.is_some() && json.len() <= TREE_BYTES_MAX && comparable_json(json) == self.value
    }

    /// A number is compared only with numbers, also in quotes, and a time only with times.
    fn order(&self, json: &str, text: Option<&str>) -> Option<Ordering> {
        match (&self.number, &self.instant) {
            (Some(number), _) => Some(Decimal::parse(text.unwrap_or(json))?.cmp(number)),
            (None, Some(wanted)) => Some(parse_instant(text?)?.cmp(wanted)),
            (None, None) => Some(text?.cmp(&self.text)),
        }
    }
}

/// The content of `json` if that is a string. It is copied only if it has escapes.
fn string_in(json: &str) -> Option<Cow<'_, str>> {
    let content = json.strip_prefix('"')?.strip_suffix('"')?;
    if content.contains('\\') {
        return serde_json::from_str::<String>(json).ok().map(Cow::Owned);
    }
    Some(content.into())
}

fn is_json_number(text: &str) -> bool {
    Decimal::parse(text).is_some() && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// `lowercase` is searched in overlapping windows, so that `bytes` is never copied whole.
fn contains_in_any_case(bytes: &[u8], lowercase: &str) -> bool {
    // A capital letter has at most three times the bytes of its small one.
    let overlap = 3 * lowercase.len();
    (0..=bytes.len()).step_by(WINDOW_BYTES).any(|start| {
        let window = &bytes[start..bytes.len().min(start + WINDOW_BYTES + overlap)];
        String::from_utf8_lossy(window).to_lowercase().contains(lowercase)
    })
}

#[test]
fn a_large_value_is_compared_as_a_whole() {
    let contains = Comparison::new(Operator::Contains, "grüße");
    for position in WINDOW_BYTES - 8..=WINDOW_BYTES {
        let bytes = [&vec![0xff; position], "GRÜßE".as_bytes(), &[0xff; WINDOW_BYTES]].concat();
        assert!(contains.accepts_plain(&bytes), "{position}");
    }
    let binary = [b"b".as_slice(), &[0xff; 3 * WINDOW_BYTES]].concat();
    assert!(!contains.accepts_plain(&binary));
    for (operator, expected) in
        [(Operator::Equal, false), (Operator::Greater, true), (Operator::AtMost, false)]
    {
        assert_eq!(Comparison::new(operator, "b").accepts_plain(&binary), expected, "{operator:?}");
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ORDER: &str = r#"{"customer": "Ada Lovelace", "amount": 1200.50, "id": "9007199254740993",
        "on": "2026-12-28", "at": "2026-12-28T10:00:00.5Z", "note": null, "paid": true,
        "items": [{"n": 1}, {"n": 5}], "a b": -0.1, "u": {"\u0000int":1}, "until": "9999-12-31",
        "size": {"bytes":1}, "cutoff": "17:00:00"}"#;

    fn holds(text: &str) -> bool {
        parse(text).unwrap().iter().all(|(_, condition)| condition.holds(ORDER.as_bytes()))
    }

    #[test]
    fn numbers_times_and_text_are_compared_by_their_meaning() {
        for (text, expected) in [
            (r#"customer = "Ada Lovelace" and amount > 1000"#, true),
            (r#"customer = "Ada Lovelace" AND amount>1200.5"#, false),
            ("amount >= 1.2005e3 and amount <= 1200.500 and amount = 1200.5", true),
            ("amount < 1200.50000000000000000001 and amount > 999", true),
            ("amount != 1200.50000000000000000001", true),
            ("id > 9007199254740992 and id < 10000000000000000", true),
            ("['a b'] < 0 and ['a b'] > -0.11 and ['a b'] < -0.09", true),
            ("at > 2026-12-28T10:00:00Z and at < 2026-12-28T11:00:01+01:00", true),
            ("at = 2026-12-28T11:00:00.500+01:00", true),
            ("at > 2026-12-28 and on >= 2026-12-28 and on < 2027-01-01", true),
            ("customer contains lovelace and customer < B", true),
            ("u > 0 and u = 1 and u.int = 1", true),
            ("size = 1", false),
            ("cutoff > 12:00:00 and cutoff < 17:30", true),
            ("until > 2027-01-01 and until = 9999-12-31", true),
            ("customer > 5", false),
            ("amount < x", false),
            ("note = null and paid = true and note exists and $.paid != false", true),
            ("note < 1", false),
            ("note contains l", false),
            ("missing != 1", false),
            ("items[*].n > 4 and items[0].n < 2", true),
        ] {
            assert_eq!(holds(text), expected, "{text}");
        }
    }

    #[test]
    fn plain_text_is_a_string_or_a_number() {
        for (text, stored, expected) in [
            ("$ = user-1", "user-1", true),
            ("$ contains USER", "user-1", true),
            ("a exists", "user-1", false),
            (r#"$ = "123""#, "123", true),
            ("$ = 123", "123", true),
            ("$ > 99", "123", true),
            ("$ = 1000", "1e3", true),
            ("$ != 1000", "1e3", false),
            ("$ = 1.5", "1.50", true),
            (r#"$ = "1000""#, "1e3", false),
            ("$ = 7", "007", false),
            ("$ = 007", "007", true),
            ("$ = 007", "7", false),
            ("$ = 007", "7.0", false),
            ("$ != 007", "7", true),
            ("$ > 007", "10", true),
            ("$ = 1000", r#"{"a": 1e3}"#, false),
            ("a = 1000", r#"{"a": 1e3}"#, true),
        ] {
            let holds = parse(text).unwrap()[0].1.holds_for_plain(stored.as_bytes());
            assert_eq!(holds, expected, "{text}");
        }
    }

    #[test]
    fn the_key_has_its_own_root() {
        let parts = parse("$key.id = 1 and $key > 2 and key = 3 and $ exists").unwrap();
        let parts: Vec<_> = parts.iter().map(|(part, _)| part.name()).collect();
        assert_eq!(parts, ["key", "key", "value", "value"]);
    }

    #[test]
    fn an_error_says_what_was_expected() {
        for (text, expected) in [
            ("", "expected .name"),
            ("a", "expected =, !="),
            ("a == 1", "expected a number"),
            ("a = 'x'", "double quotes"),
            ("a = \"x", "double quotes"),
            ("a = Ada Lovelace", "put text with spaces in quotes"),
            ("a > 1,000", "no number or timestamp"),
            ("b = 1 and amount > $100", "amount: `$100` is no number"),
            ("$key.a <= €5", "$key.a: `€5` is no number"),
            ("a < 2026-13-45", "no number or timestamp"),
            ("a = 1 or a = 2", "expected `and`"),
            (&["a = 1"; 17].join(" and "), "more than 16"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(text in r#"(a|é|\$|\$key|\.|\[|\]|'|"|\\| |and|=|>|1|e|-|exists){0,12}"#) {
            for (_, condition) in parse(&text).unwrap_or_default() {
                condition.holds(ORDER.as_bytes());
            }
        }
    }
}
