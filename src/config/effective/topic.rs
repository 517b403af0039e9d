//! The effective settings of a topic.

use std::time::Duration;

use crate::layers::{Layers, Lookup, Overrides};
use crate::setting::value::Value;

/// How old data is removed (`cleanup.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Old segments are deleted by age and size.
    pub delete: bool,
    /// Only the latest record of each key is kept.
    pub compact: bool,
}

impl CleanupPolicy {
    /// An empty policy removes nothing by itself, but permits DeleteRecords.
    pub fn permits_delete_records(self) -> bool {
        self.delete || !self.compact
    }
}

/// When an acks=all append is acknowledged (`highwater.durability`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// After the data is fsynced. Appends that arrive during one fsync share the next one.
    Fsync,
    /// After the write to the page cache, as in Kafka.
    Os,
    /// Like `Os`, with a background fsync after a time or byte limit.
    Interval {
        /// The maximum time that data stays unsynced.
        every: Duration,
        /// The maximum number of unsynced bytes per partition.
        bytes: u64,
    },
}

/// A compression codec, as stored in the lowest three attribute bits of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    None,
    /// RFC 1952.
    Gzip,
    /// Snappy in xerial framing.
    Snappy,
    Lz4,
    /// Zstandard frame.
    Zstd,
}

impl Codec {
    /// As in a producer's `compression.type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

/// The compression of stored batches (`compression.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetCodec {
    Producer,
    /// Recompresses batches that use another codec.
    Fixed(Codec),
}

/// The source of record timestamps (`message.timestamp.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer sets the timestamp.
    CreateTime,
    /// The broker sets the timestamp when it appends the batch.
    LogAppendTime,
}

/// The effective settings of a topic: its overrides applied over the broker's values.
///
/// Fields are named after their Kafka keys, which `docs/reference/configs.md` describes. Sizes are
/// in bytes and times in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicSettings {
    pub cleanup_policy: CleanupPolicy,
    pub compression_type: TargetCodec,
    pub compression_gzip_level: i32,
    pub compression_lz4_level: i32,
    pub compression_zstd_level: i32,
    pub delete_retention_ms: i64,
    pub file_delete_delay_ms: i64,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub index_interval_bytes: i32,
    pub max_compaction_lag_ms: i64,
    pub max_decompressed_message_bytes: i32,
    pub max_message_bytes: i32,
    pub message_timestamp_type: TimestampType,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_after_max_ms: i64,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub retention_bytes: i64,
    pub retention_ms: i64,
    /// The age of a segment is that of its last append, if that is later than its timestamps.
    pub retention_counts_from_append: bool,
    pub segment_bytes: i32,
    pub segment_index_bytes: i32,
    pub segment_jitter_ms: i64,
    pub segment_ms: i64,
    /// When an acks=all append is acknowledged (`highwater.durability`).
    pub durability: Durability,
}

impl Default for TopicSettings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self::resolve(Layers::from_statics(&crate::StaticValues::default()), &Overrides::new())
    }
}

impl TopicSettings {
    /// Resolves the settings of a topic with these overrides. An override that does not parse, such
    /// as one written by a newer version, is ignored.
    pub fn resolve(layers: Layers<'_>, overrides: &Overrides) -> Self {
        let lookup = Lookup::topic(layers, overrides);
        Self {
            cleanup_policy: lookup.cleanup_policy(),
            compression_type: lookup.target_codec(),
            compression_gzip_level: lookup.int("compression.gzip.level"),
            compression_lz4_level: lookup.int("compression.lz4.level"),
            compression_zstd_level: lookup.int("compression.zstd.level"),
            delete_retention_ms: lookup.number("delete.retention.ms"),
            file_delete_delay_ms: lookup.number("file.delete.delay.ms"),
            flush_messages: lookup.number("flush.messages"),
            flush_ms: lookup.number("flush.ms"),
            index_interval_bytes: lookup.int("index.interval.bytes"),
            max_compaction_lag_ms: lookup.number("max.compaction.lag.ms"),
            max_decompressed_message_bytes: lookup.int("max.decompressed.message.bytes"),
            max_message_bytes: lookup.int("max.message.bytes"),
            message_timestamp_type: lookup.timestamp_type(),
            message_timestamp_before_max_ms: lookup.number("message.timestamp.before.max.ms"),
            message_timestamp_after_max_ms: lookup.number("message.timestamp.after.max.ms"),
            min_cleanable_dirty_ratio: lookup.double("min.cleanable.dirty.ratio"),
            min_compaction_lag_ms: lookup.number("min.compaction.lag.ms"),
            retention_bytes: lookup.number("retention.bytes"),
            retention_ms: lookup.number("retention.ms"),
            retention_counts_from_append: lookup.retention_counts_from_append(),
            segment_bytes: lookup.segment_bytes(),
            segment_index_bytes: lookup.int("segment.index.bytes"),
            segment_jitter_ms: lookup.number("segment.jitter.ms"),
            segment_ms: lookup.number("segment.ms"),
            durability: lookup.durability(),
        }
    }
}

impl Lookup<'_> {
    fn cleanup_policy(self) -> CleanupPolicy {
        match self.value("cleanup.policy") {
            Some(Value::List(list)) => {
                let has = |policy: &str| list.iter().any(|p| p == policy);
                CleanupPolicy { delete: has("delete"), compact: has("compact") }
            }
            other => unreachable!("cleanup.policy is not a list with a default: {other:?}"),
        }
    }

    fn target_codec(self) -> TargetCodec {
        match self.text("compression.type").as_str() {
            "uncompressed" => TargetCodec::Fixed(Codec::None),
            "gzip" => TargetCodec::Fixed(Codec::Gzip),
            "snappy" => TargetCodec::Fixed(Codec::Snappy),
            "lz4" => TargetCodec::Fixed(Codec::Lz4),
            "zstd" => TargetCodec::Fixed(Codec::Zstd),
            "producer" => TargetCodec::Producer,
            other => unreachable!("the table rejects compression.type {other}"),
        }
    }

    fn timestamp_type(self) -> TimestampType {
        match self.text("message.timestamp.type").as_str() {
            "LogAppendTime" => TimestampType::LogAppendTime,
            _ => TimestampType::CreateTime,
        }
    }

    fn retention_counts_from_append(self) -> bool {
        match self.layers.text("highwater.retention.start").as_deref() {
            Some("append") => true,
            Some("auto") => !self.is_set("retention.ms"),
            _ => false,
        }
    }

    /// True if the topic or the broker has a value other than the default.
    fn is_set(self, name: &str) -> bool {
        self.overrides.contains_key(name)
            || self.row(name).synonyms().iter().any(|synonym| self.layers.is_set(synonym))
    }

    /// `internal.segment.bytes` lets tests go below the minimum of `segment.bytes`.
    fn segment_bytes(self) -> i32 {
        match self.value("internal.segment.bytes") {
            Some(Value::Number(_)) => self.int("internal.segment.bytes"),
            _ => self.int("segment.bytes"),
        }
    }

    fn durability(self) -> Durability {
        match self.text("highwater.durability").as_str() {
            "os" => Durability::Os,
            "interval" => Durability::Interval {
                every: Duration::from_millis(
                    self.number("highwater.durability.interval.ms").unsigned_abs(),
                ),
                bytes: self.number("highwater.durability.interval.bytes").unsigned_abs(),
            },
            _ => Durability::Fsync,
        }
    }
}
