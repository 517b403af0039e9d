//! Log directories and the defaults that topics inherit.

use crate::setting::valid::*;
use crate::setting::{Setting, settings};

pub(super) const ROWS: &[Setting] = settings! {
    "background.threads": Int = "10", at_least(1), cluster_wide, ignored
        => "Sizes Kafka's background thread pool. Highwater uses one scheduler task.";
    "compression.gzip.level": Int = "-1", between_or(1, 9, -1), cluster_wide, supported
        => "The level for compression.type=gzip; -1 is gzip's default.";
    "compression.lz4.level": Int = "9", between(1, 17), cluster_wide, ignored
        => "The level for compression.type=lz4 in Kafka. Highwater's LZ4 encoder has a single level.";
    "compression.type": String = "producer", one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), cluster_wide, supported
        => "The codec of stored batches. 'producer' keeps the producer's codec; any other value recompresses batches that use a different one.";
    "compression.zstd.level": Int = "3", between(-131072, 22), cluster_wide, supported
        => "The level for compression.type=zstd.";
    "cordoned.log.dirs": List = "", ANY, per_broker, ignored
        => "Log directories that receive no new partitions. Not supported yet.";
    "log.cleaner.backoff.ms": Long = "15000", at_least(0), cluster_wide, supported
        => "The delay between a change to a compacted log and the check whether it needs cleaning.";
    "log.cleaner.dedupe.buffer.size": Long = "134217728", ANY, cluster_wide, supported
        => "The memory for the offset maps of all cleaner threads. It is allocated on demand, released after each log, counted against highwater.memory.bytes and capped at 5/32 of it. A log with more keys spills to a temporary file of 24 bytes per record.";
    "log.cleaner.delete.retention.ms": Long = "86400000", at_least(0), cluster_wide, supported
        => "How long a tombstone is retained after the records it deletes have been compacted away. The default for delete.retention.ms.";
    "log.cleaner.enable": Boolean = "true", ANY, read_only, supported
        => "Whether the log cleaner runs.";
    "log.cleaner.io.buffer.load.factor": Double = "0.9", ANY, cluster_wide, supported
        => "The maximum load factor of an offset map.";
    "log.cleaner.io.buffer.size": Int = "524288", at_least(0), cluster_wide, supported
        => "The memory for the I/O buffers of all cleaner threads.";
    "log.cleaner.io.max.bytes.per.second": Double = "1.7976931348623157E308", ANY, cluster_wide, supported
        => "The maximum combined read and write rate of all cleaner threads.";
    "log.cleaner.max.compaction.lag.ms": Long = "9223372036854775807", at_least(1), cluster_wide, supported
        => "The maximum time that a record remains uncompacted. The default for max.compaction.lag.ms.";
    "log.cleaner.min.cleanable.ratio": Double = "0.5", ratio(0.0, 1.0), cluster_wide, supported
        => "The minimum dirty ratio at which a log is cleaned. The default for min.cleanable.dirty.ratio.";
    "log.cleaner.min.compaction.lag.ms": Long = "0", at_least(0), cluster_wide, supported
        => "The minimum time that a record remains uncompacted. The default for min.compaction.lag.ms.";
    "log.cleaner.threads": Int = "1", at_least(0), cluster_wide, supported
        => "The number of logs cleaned concurrently. One dynamic update can at most double or halve it.";
    "log.cleanup.policy": List = "delete", list_of(&["compact", "delete"]), cluster_wide, supported
        => "The default cleanup policy. 'delete' removes old segments by age and size, 'compact' keeps the latest record of each key and rejects records without a key, and an empty list keeps everything.";
    "log.dir": List = "/tmp/kafka-logs", NON_EMPTY_LIST, read_only, supported
        => "The log directory, used if log.dirs is not set.";
    "log.dir.failure.timeout.ms": Long = "30000", at_least(1), read_only, not_yet
        => "How long a Kafka broker tries to report a failed directory to the controller. Highwater is its own controller.";
    "log.dirs": List = null, NON_EMPTY_LIST, read_only, supported
        => "The comma-separated log directories. Defaults to log.dir.";
    "log.flush.interval.messages": Long = "9223372036854775807", at_least(1), cluster_wide, supported
        => "The number of records after which a partition is fsynced. Responses wait for that fsync. With highwater.durability=fsync, every acks=all response already waits for one.";
    "log.flush.interval.ms": Long = null, ANY, cluster_wide, supported
        => "The maximum time that a record stays unsynced. Defaults to log.flush.scheduler.interval.ms.";
    "log.flush.offset.checkpoint.interval.ms": Int = "60000", at_least(0), read_only, supported
        => "The maximum delay before changed recovery points, log start offsets and high watermarks are checkpointed.";
    "log.flush.scheduler.interval.ms": Long = "9223372036854775807", ANY, read_only, supported
        => "The fallback for log.flush.interval.ms. Highwater does not run a periodic flush check.";
    "log.flush.start.offset.checkpoint.interval.ms": Int = "60000", at_least(0), read_only, ignored
        => "Highwater writes all checkpoints together; see log.flush.offset.checkpoint.interval.ms.";
    "log.index.interval.bytes": Int = "4096", at_least(0), cluster_wide, supported
        => "The number of log bytes between two offset index entries.";
    "log.index.size.max.bytes": Int = "10485760", at_least(4), cluster_wide, supported
        => "The maximum size of a segment's index. The segment rolls when its index is full. Indexes are not preallocated.";
    "log.initial.task.delay.ms": Long = "30000", at_least(0), read_only, ignored
        => "The delay before Kafka's first background tasks. Highwater schedules them when there is work.";
    "log.message.timestamp.after.max.ms": Long = "3600000", at_least(0), cluster_wide, supported
        => "How far a record's timestamp may be ahead of the broker's clock (CreateTime only).";
    "log.message.timestamp.before.max.ms": Long = "9223372036854775807", at_least(0), cluster_wide, supported
        => "How far a record's timestamp may be behind the broker's clock (CreateTime only).";
    "log.message.timestamp.type": String = "CreateTime", one_of(&["CreateTime", "LogAppendTime"]), cluster_wide, supported
        => "Whether record timestamps are set by the producer (CreateTime) or by the broker on append (LogAppendTime).";
    "log.preallocate": Boolean = "false", ANY, cluster_wide, ignored
        => "Whether Kafka creates segment files at their full size. Highwater never does.";
    "log.retention.bytes": Long = "-1", ANY, cluster_wide, supported
        => "The maximum size of a partition before old segments are deleted; negative for unlimited.";
    "log.retention.check.interval.ms": Long = "300000", at_least(1), read_only, supported
        => "The interval between retention checks.";
    "log.retention.hours": Int = "168", ANY, read_only, supported
        => "The retention time in hours, used if neither log.retention.ms nor log.retention.minutes is set.";
    "log.retention.minutes": Int = null, ANY, read_only, supported
        => "The retention time in minutes, used if log.retention.ms is not set.";
    "log.retention.ms": Long = null, ANY, cluster_wide, supported
        => "The retention time of a segment, counted from its newest record; negative for unlimited. Takes precedence over log.retention.minutes and log.retention.hours.";
    "log.roll.hours": Int = "168", at_least(1), read_only, supported
        => "The maximum age of the active segment in hours, used if log.roll.ms is not set.";
    "log.roll.jitter.hours": Int = "0", at_least(0), read_only, supported
        => "The maximum random jitter, in hours, subtracted from the roll time. Used if log.roll.jitter.ms is not set.";
    "log.roll.jitter.ms": Long = null, ANY, cluster_wide, supported
        => "The maximum random jitter subtracted from the roll time.";
    "log.roll.ms": Long = null, ANY, cluster_wide, supported
        => "The age at which the active segment rolls even if it is not full.";
    "log.segment.bytes": Int = "1073741824", at_least(1048576), cluster_wide, supported
        => "The maximum segment size. The segment rolls before a batch that would exceed it.";
    "log.segment.delete.delay.ms": Long = "60000", at_least(0), cluster_wide, supported
        => "How long the renamed files of deleted segments and topics are kept before they are removed.";
    "max.decompressed.message.bytes": Int = "2147483639", between(1, 2147483639), cluster_wide, supported
        => "The maximum decompressed size of a record in a compressed batch from a producer. Stored records stay readable if it is lowered. A whole batch may decompress to 2 GiB; in a compacted topic the limit is 128 times max.message.bytes, but at least 256 MiB.";
    "message.max.bytes": Int = "1048588", at_least(0), cluster_wide, supported
        => "The maximum size of a record batch after compression. The default for max.message.bytes.";
    "num.recovery.threads.per.data.dir": Int = "2", at_least(1), cluster_wide, supported
        => "The number of threads per log directory that recover partitions after an unclean shutdown. A dynamic update takes effect at the next startup.";
    "num.replica.alter.log.dirs.threads": Int = null, ANY, read_only, ignored
        => "Sizes Kafka's thread pool for moving partitions between directories. Highwater uses at most one thread per directory.";
};
