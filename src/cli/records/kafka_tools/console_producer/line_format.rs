//! Splits a line into headers, key and value as Kafka's `LineMessageReader` does.

use highwater_cli_base::kafka_tools::{Failure, Properties, invalid};

use crate::record::Header;

#[derive(Debug)]
pub(super) struct LineFormat {
    /// `None` if lines have no key.
    key_separator: Option<String>,
    /// `None` if lines have no headers.
    headers_delimiter: Option<String>,
    headers_separator: String,
    headers_key_separator: String,
    null_marker: Option<String>,
    /// Whether a field whose separator is missing counts as absent.
    ignores_errors: bool,
}

/// The fields of a line. `None` is null.
#[derive(Debug)]
pub(super) struct Fields<'a> {
    pub(super) headers: Vec<Header>,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
}

impl LineFormat {
    pub(super) fn new(mut properties: Properties) -> Result<Self, Failure> {
        let mut is_set = |key| properties.take_bool(key).unwrap_or(false);
        let has_key = is_set("parse.key");
        let has_headers = is_set("parse.headers");
        let ignores_errors = is_set("ignore.error");
        let mut separator = |key, default: &str| match properties.take(key) {
            Some(text) if text.is_empty() => Err(invalid(key, "\"\"")),
            text => Ok(text.unwrap_or_else(|| default.to_owned())),
        };
        let format = Self {
            key_separator: has_key.then_some(separator("key.separator", "\t")?),
            headers_delimiter: has_headers.then_some(separator("headers.delimiter", "\t")?),
            headers_separator: separator("headers.separator", ",")?,
            headers_key_separator: separator("headers.key.separator", ":")?,
            null_marker: properties.take("null.marker"),
            ignores_errors,
        };
        properties.finish()?;
        Ok(format)
    }

    /// The error is the message of Kafka's exception.
    pub(super) fn parse<'a>(&self, number: u64, line: &'a [u8]) -> Result<Fields<'a>, String> {
        let missing = |what: &str, text: &[u8]| {
            format!("No {what} on line number {number}: '{}'", String::from_utf8_lossy(text))
        };
        let mut rest = line;
        let mut field = |separator: &Option<String>, what| {
            let Some(separator) = separator else { return Ok(None) };
            match split_once(rest, separator) {
                Some((field, after)) => {
                    rest = after;
                    Ok(self.unless_null(field))
                }
                None if self.ignores_errors => Ok(None),
                None => Err(missing(what, line)),
            }
        };
        let headers = field(&self.headers_delimiter, "headers delimiter found")?;
        let key = field(&self.key_separator, "key separator found")?;
        let headers = headers.map(|text| self.headers(text)).transpose();
        let headers =
            headers.map_err(|pair| missing("header key separator found in a pair", pair))?;
        Ok(Fields { headers: headers.unwrap_or_default(), key, value: self.unless_null(rest) })
    }

    /// The error is the pair that has no separator.
    fn headers<'a>(&self, text: &'a [u8]) -> Result<Vec<Header>, &'a [u8]> {
        let mut headers = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let pair;
            (pair, rest) = split_once(rest, &self.headers_separator).unwrap_or((rest, &[]));
            let (name, value) = match split_once(pair, &self.headers_key_separator) {
                Some((name, value)) => (name, self.unless_null(value)),
                None if self.ignores_errors => (pair, None),
                None => return Err(pair),
            };
            headers.push((String::from_utf8_lossy(name).into_owned(), value.map(<[u8]>::to_vec)));
        }
        Ok(headers)
    }

    fn unless_null<'a>(&self, field: &'a [u8]) -> Option<&'a [u8]> {
        Some(field).filter(|field| Some(*field) != self.null_marker.as_deref().map(str::as_bytes))
    }
}

/// `separator` is not empty.
fn split_once<'a>(text: &'a [u8], separator: &str) -> Option<(&'a [u8], &'a [u8])> {
    let at = text.windows(separator.len()).position(|window| window == separator.as_bytes())?;
    Some((&text[..at], &text[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn with_ignore_error_every_line_has_a_value(line in "[ab\t,:é]{0,16}") {
            let set = ["parse.key", "parse.headers", "ignore.error"];
            let set = set.map(|key| (key.into(), "true".into()));
            let format = LineFormat::new(Properties(set.into())).unwrap();
            let fields = format.parse(1, line.as_bytes()).unwrap();
            prop_assert!(line.as_bytes().ends_with(fields.value.unwrap()));
        }
    }
}
