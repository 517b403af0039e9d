//! The options of `consume` that select records by their content.

use clap::Args;
use regex::bytes::Regex;

use crate::record::Record;

// A group would commit the records that a filter has passed over.
#[derive(Clone, Debug, Args)]
#[group(multiple = true, conflicts_with = "group")]
pub(super) struct RecordFilter {
    /// Print only records with this key. Filters see keys and values after decoding
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
    /// Print only records whose value contains a match of this regular expression
    #[arg(long, value_name = "REGEX")]
    grep: Option<Regex>,
    /// Print only records with this header, and with this value if one is given; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME[=VALUE]")]
    headers: Vec<String>,
}

impl RecordFilter {
    #[cfg(feature = "gateway")]
    pub(super) fn reads_content(&self) -> bool {
        self.key.is_some() || self.grep.is_some()
    }

    pub(super) fn matches(&self, record: &Record) -> bool {
        let value = record.value.as_deref();
        self.key.as_ref().is_none_or(|key| record.key.as_deref() == Some(key.as_bytes()))
            && self.grep.as_ref().is_none_or(|grep| value.is_some_and(|value| grep.is_match(value)))
            && self.headers.iter().all(|wanted| has_header(record, wanted))
    }
}

fn has_header(record: &Record, wanted: &str) -> bool {
    record.headers.iter().any(|(name, value)| match wanted.split_once('=') {
        Some((key, text)) => name == key && value.as_deref() == Some(text.as_bytes()),
        None => name == wanted,
    })
}
