//! Names of the directories in a log directory (Kafka's `LocalLog.parseTopicPartitionName`).
//!
//! | name | meaning |
//! |---|---|
//! | `topic-0` | a partition |
//! | `topic-0.<32 hex>-delete` | a partition being deleted; the topic name may be truncated |
//! | `topic-0.<32 hex>-future` | a future log: the target of a move between directories |
//! | `topic-0.<32 hex>-stray` | a partition unknown to the metadata; the topic name may be truncated |
//!
//! The partition is what follows the last `-`.

use highwater_types::{PartitionIndex, TopicName, TopicPartition, Uuid};

pub const METADATA_DIRECTORY: &str = "__cluster_metadata-0";

/// Makes Kafka refuse a log directory whose journal has not been replayed.
pub const JOURNAL_GUARD: &str = "start-and-stop-highwater-to-replay-its-journal";

/// The maximum file name length on common file systems, in bytes.
pub const NAME_LENGTH_MAX: usize = 255;

/// The kind of a subdirectory, derived from its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryName {
    /// `__cluster_metadata-0`.
    Metadata,
    /// A live partition.
    Partition(TopicPartition),
    /// A partition awaiting deletion.
    Delete,
    /// The future log of an unfinished move.
    Future(TopicPartition),
    /// A partition that was renamed because it is not in the metadata.
    Stray,
    /// Kafka's index cache for tiered storage.
    RemoteIndexCache,
    /// [`JOURNAL_GUARD`].
    JournalGuard,
    /// An unrecognized name, with which Kafka would fail to start.
    Alien,
}

impl DirectoryName {
    pub fn parse(name: &str) -> Self {
        match name {
            METADATA_DIRECTORY => return Self::Metadata,
            JOURNAL_GUARD => return Self::JournalGuard,
            "remote-log-index-cache" => return Self::RemoteIndexCache,
            _ => {}
        }
        if let Some(stem) = name.strip_suffix("-future") {
            // The topic name of a future log is never truncated.
            return match stem.rsplit_once('.') {
                Some((partition, _)) if is_marked_partition(stem) => {
                    parse_partition(partition).map_or(Self::Alien, Self::Future)
                }
                _ => Self::Alien,
            };
        }
        for (suffix, kind) in [("-delete", Self::Delete), ("-stray", Self::Stray)] {
            if let Some(stem) = name.strip_suffix(suffix) {
                return if is_marked_partition(stem) { kind } else { Self::Alien };
            }
        }
        parse_partition(name).map_or(Self::Alien, Self::Partition)
    }

    /// Returns the partition if this is a live partition's directory.
    pub fn partition(self) -> Option<TopicPartition> {
        match self {
            Self::Partition(partition) => Some(partition),
            _ => None,
        }
    }
}

/// Returns the name for a partition directory that awaits deletion. `id` makes it unique.
pub fn deleted_name(partition: &TopicPartition, id: Uuid) -> String {
    suffixed_name(partition, id, "delete")
}

/// Returns the name of a `-delete` directory without its unique suffix.
pub fn deleted_stem(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(stem, _)| stem)
}

/// Returns the directory name of a future log. As in Kafka it is not truncated, so it may exceed
/// [`NAME_LENGTH_MAX`].
pub fn future_name(partition: &TopicPartition, id: Uuid) -> String {
    format!("{partition}.{}-future", hex(id))
}

/// Returns the name for the directory of a partition that is not in the metadata.
pub fn stray_name(partition: &TopicPartition, id: Uuid) -> String {
    suffixed_name(partition, id, "stray")
}

fn suffixed_name(partition: &TopicPartition, id: Uuid, kind: &str) -> String {
    let suffix = format!("-{}.{}-{kind}", partition.partition, hex(id));
    let topic = partition.topic.as_str();
    // Topic names are ASCII, so any length is a character boundary.
    let kept = topic.len().min(NAME_LENGTH_MAX - suffix.len());
    format!("{}{suffix}", &topic[..kept])
}

fn hex(id: Uuid) -> String {
    id.to_bytes().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Matches `topic-partition.id` without white space.
fn is_marked_partition(stem: &str) -> bool {
    let Some((partition, id)) = stem.rsplit_once('.') else {
        return false;
    };
    let whole = !id.is_empty() && !stem.contains(char::is_whitespace);
    whole && split_partition(partition).is_some()
}

fn split_partition(name: &str) -> Option<(&str, i32)> {
    let (topic, partition) = name.rsplit_once('-')?;
    let partition = partition.parse().ok()?;
    (!topic.is_empty()).then_some((topic, partition))
}

/// Accepts only the canonical spelling: `t-01` is not the directory of `t-1`.
fn parse_partition(name: &str) -> Option<TopicPartition> {
    let (topic, partition) = split_partition(name)?;
    let partition = TopicPartition {
        topic: TopicName::new(topic).ok()?,
        partition: PartitionIndex::new(partition),
    };
    (partition.to_string() == name).then_some(partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(topic: &str, index: i32) -> TopicPartition {
        TopicPartition {
            topic: TopicName::new(topic).unwrap(),
            partition: PartitionIndex::new(index),
        }
    }

    #[test]
    fn names_are_parsed_as_in_kafka() {
        let hex = "0123456789abcdef0123456789abcdef";
        let live = |topic, index| DirectoryName::Partition(partition(topic, index));
        let cases = [
            ("plain-0".to_owned(), live("plain", 0)),
            ("a-b-12".to_owned(), live("a-b", 12)),
            ("a-delete-0".to_owned(), live("a-delete", 0)),
            ("name.with_all-legal.CHARS_0-0".to_owned(), live("name.with_all-legal.CHARS_0", 0)),
            ("__cluster_metadata-0".to_owned(), DirectoryName::Metadata),
            ("remote-log-index-cache".to_owned(), DirectoryName::RemoteIndexCache),
            (format!("t-0.{hex}-delete"), DirectoryName::Delete),
            (format!("t-0.{hex}-future"), DirectoryName::Future(partition("t", 0))),
            (format!("t-0.{hex}-stray"), DirectoryName::Stray),
        ];
        for (name, kind) in cases {
            assert_eq!(DirectoryName::parse(&name), kind, "{name}");
        }
    }

    #[test]
    fn other_names_are_unrecognized() {
        for name in [
            "lost+found",
            "",
            "-",
            "-0",
            "a-",
            "a-x",
            "a-01",
            "a-+1",
            "a b-0",
            "t-delete",
            "t-0-delete",
        ] {
            assert_eq!(DirectoryName::parse(name), DirectoryName::Alien, "{name}");
        }
    }

    #[test]
    fn a_deleted_name_is_parsed_back_and_never_too_long() {
        let id = Uuid::from_bytes([0xab; 16]);
        let short = deleted_name(&partition("t", 3), id);
        assert_eq!(short, format!("t-3.{}-delete", "ab".repeat(16)));
        let long = deleted_name(&partition(&"x".repeat(249), 2_147_483_647), id);
        assert_eq!(long.len(), 255);
        assert_eq!(DirectoryName::parse(&long), DirectoryName::Delete);
    }
}
