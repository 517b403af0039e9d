//! `meta.properties`, the identity of a log directory (Kafka's `MetaProperties` v1).
//!
//! It is a Java properties file with a date comment followed by `version=1`, `cluster.id`,
//! `node.id` and `directory.id` in any order. Parsing follows `java.util.Properties.load`, and
//! encoding follows `java.util.Properties.store`.

use std::fmt::Write as _;

use highwater_config::parse_strict_properties;
use highwater_types::{BrokerId, DirectoryId, Timestamp};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// `cluster.id`: 22 characters if Kafka generated it, any string if an operator chose it.
    pub cluster_id: String,
    pub node_id: BrokerId,
    /// `directory.id`; absent in directories that were formatted before Kafka 3.7.
    pub directory_id: Option<DirectoryId>,
}

/// Why `meta.properties` is invalid. The messages are shown to the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaPropertiesError {
    /// The file is not UTF-8 or has a malformed `\u` escape.
    #[error("it is not a valid properties file")]
    NotProperties,
    #[error("`{0}` is missing")]
    Missing(&'static str),
    #[error("`{key}={value}` is malformed")]
    Malformed { key: &'static str, value: String },
    #[error(
        "version 0 was written by a ZooKeeper-mode broker; migrate the cluster to KRaft with Kafka 3.9 first"
    )]
    ZooKeeper,
    #[error("version {0} is newer than this release supports")]
    Newer(i32),
}

impl MetaProperties {
    pub const FILE_NAME: &'static str = "meta.properties";

    pub fn decode(bytes: &[u8]) -> Result<Self, MetaPropertiesError> {
        let text = str::from_utf8(bytes).map_err(|_| MetaPropertiesError::NotProperties)?;
        let properties = parse_strict_properties(text).ok_or(MetaPropertiesError::NotProperties)?;
        // As in Java, the last value of a repeated key wins.
        let find = |key: &'static str| {
            let found = properties.iter().rev().find(|(k, _)| k == key);
            found.map(|(_, value)| value.as_str()).ok_or(MetaPropertiesError::Missing(key))
        };
        let malformed =
            |key, value: &str| MetaPropertiesError::Malformed { key, value: value.into() };
        let number = |key| {
            let value = find(key)?;
            value.trim().parse::<i32>().map_err(|_| malformed(key, value))
        };
        match number("version")? {
            0 => return Err(MetaPropertiesError::ZooKeeper),
            1 => {}
            newer => return Err(MetaPropertiesError::Newer(newer)),
        }
        let directory_id = match find("directory.id") {
            Ok(value) => Some(value.parse().map_err(|_| malformed("directory.id", value))?),
            Err(_) => None,
        };
        Ok(Self {
            cluster_id: find("cluster.id")?.to_owned(),
            node_id: BrokerId::new(number("node.id")?),
            directory_id,
        })
    }

    /// Encodes the file as Kafka does, with `now` in the date comment.
    pub fn encode(&self, now: Timestamp) -> Vec<u8> {
        let mut text = format!("#\n#{}\n", java_date(now));
        let mut put = |key: &str, value: &str| {
            text.push_str(key);
            text.push('=');
            escape(value, &mut text);
            text.push('\n');
        };
        put("node.id", &self.node_id.to_string());
        if let Some(id) = self.directory_id {
            put("directory.id", &id.to_string());
        }
        put("version", "1");
        put("cluster.id", &self.cluster_id);
        text.into_bytes()
    }
}

fn escape(value: &str, out: &mut String) {
    for (i, c) in value.chars().enumerate() {
        match c {
            ' ' if i == 0 => out.push_str("\\ "),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\u{c}' => out.push_str("\\f"),
            '\\' | '=' | ':' | '#' | '!' => {
                out.push('\\');
                out.push(c);
            }
            ' '..='~' => out.push(c),
            _ => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    // Writing to a string cannot fail.
                    let _ = write!(out, "\\u{unit:04X}");
                }
            }
        }
    }
}

/// Formats like `java.util.Date.toString` in UTC: `Mon Nov 30 00:43:00 UTC 2026`.
fn java_date(now: Timestamp) -> String {
    // The date is only a comment, so a clock beyond the year 9999 is not an error.
    let date = jiff::Timestamp::from_second(now.get().div_euclid(1000)).unwrap_or_default();
    date.strftime("%a %b %d %H:%M:%S UTC %Y").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `meta.properties` of a directory that Kafka 4.4.0 formatted.
    const KAFKA: &str = "#\n#Mon Nov 30 00:43:00 UTC 2026\nnode.id=1\ndirectory.id=LRQNidcbQouXy35s6tjW4Q\nversion=1\ncluster.id=Z29sZGVuLWNsdXN0ZXItMQ\n";

    #[test]
    fn kafkas_file_is_read_and_written_byte_for_byte() {
        let read = MetaProperties::decode(KAFKA.as_bytes()).unwrap();
        assert_eq!(read.node_id, BrokerId::new(1));
        assert_eq!(read.cluster_id, "Z29sZGVuLWNsdXN0ZXItMQ");
        assert_eq!(read.directory_id, "LRQNidcbQouXy35s6tjW4Q".parse().ok());
        let formatted = Timestamp::new(1_795_999_380_000);
        assert_eq!(String::from_utf8(read.encode(formatted)).unwrap(), KAFKA);
    }

    #[test]
    fn java_escapes_and_separators_are_understood() {
        let text = "! a comment\n  version : 1\r\nnode.id 7\ncluster.id = a\\u0062\\\n    c\\=\\\\d\\ \n#directory.id=x\nother=\\uD83D\\uDE00\n";
        let read = MetaProperties::decode(text.as_bytes()).unwrap();
        assert_eq!(read.cluster_id, "abc=\\d ");
        assert_eq!(read.node_id, BrokerId::new(7));
        assert_eq!(read.directory_id, None);
    }

    #[test]
    fn cluster_ids_round_trip() {
        for id in
            ["plain", " led by a space", "a=b:c#d!e\\f", "tab\tline\nfeed\u{c}", "\u{e9}\u{1f600}"]
        {
            let written = MetaProperties {
                cluster_id: id.to_owned(),
                node_id: BrokerId::new(0),
                directory_id: None,
            };
            let bytes = written.encode(Timestamp::new(0));
            assert!(bytes.is_ascii());
            assert_eq!(MetaProperties::decode(&bytes), Ok(written));
        }
    }

    #[test]
    fn errors_name_the_missing_or_malformed_key() {
        let refused = |text: &str| MetaProperties::decode(text.as_bytes()).unwrap_err();
        assert_eq!(refused(""), MetaPropertiesError::Missing("version"));
        assert_eq!(refused("version=1\nnode.id=1\n"), MetaPropertiesError::Missing("cluster.id"));
        assert_eq!(refused("version=0\nbroker.id=1\n"), MetaPropertiesError::ZooKeeper);
        assert_eq!(refused("version=2\n"), MetaPropertiesError::Newer(2));
        assert_eq!(refused("version=1\ncluster.id=\\u00\n"), MetaPropertiesError::NotProperties);
        assert_eq!(refused("version=1\ncluster.id=\\uD83D\n"), MetaPropertiesError::NotProperties);
        assert_eq!(refused("\u{a0}version=1\n"), MetaPropertiesError::Missing("version"));
        let malformed = MetaPropertiesError::Malformed { key: "node.id", value: "one".to_owned() };
        assert_eq!(refused("version=1\ncluster.id=c\nnode.id=one\n"), malformed);
    }

    #[test]
    fn date_format_matches_java() {
        let at = |ms| java_date(Timestamp::new(ms));
        assert_eq!(at(0), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(at(951_782_400_000), "Tue Feb 29 00:00:00 UTC 2000");
        assert_eq!(at(1_704_067_199_999), "Sun Dec 31 23:59:59 UTC 2023");
    }
}
