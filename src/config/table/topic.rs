//! Topic-level settings.

use crate::setting::valid::*;
use crate::setting::{Setting, topic_settings};

const THROTTLED_REPLICATION: &str =
    "The replicas whose replication is throttled. Highwater does not replicate between brokers.";

pub(super) const ROWS: &[Setting] = topic_settings! {
    "cleanup.policy": List = "delete", list_of(&["compact", "delete"]), ["log.cleanup.policy"], supported
        => "How old data is removed. 'delete' removes old segments by age and size, 'compact' keeps the latest record of each key and rejects records without a key, and an empty list keeps everything.";
    "compression.gzip.level": Int = "-1", between_or(1, 9, -1), ["compression.gzip.level"], supported
        => "The level for compression.type=gzip; -1 is gzip's default.";
    "compression.lz4.level": Int = "9", between(1, 17), ["compression.lz4.level"], ignored
        => "The level for compression.type=lz4 in Kafka. Highwater's LZ4 encoder has a single level.";
    "compression.type": String = "producer", one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), ["compression.type"], supported
        => "The codec of stored batches. 'producer' keeps the producer's codec; any other value recompresses batches that use a different one.";
    "compression.zstd.level": Int = "3", between(-131072, 22), ["compression.zstd.level"], supported
        => "The level for compression.type=zstd.";
    "delete.retention.ms": Long = "86400000", at_least(0), ["log.cleaner.delete.retention.ms"], supported
        => "How long a tombstone or transaction marker is retained in a compacted topic after the records it refers to have been removed.";
    "errors.deadletterqueue.group.enable": Boolean = "false", ANY, [], supported
        => "Allows share groups to use this topic for their dead letters.";
    "file.delete.delay.ms": Long = "60000", at_least(0), ["log.segment.delete.delay.ms"], supported
        => "How long the renamed files of deleted segments are kept before they are removed.";
    "flush.messages": Long = "9223372036854775807", at_least(1), ["log.flush.interval.messages"], supported
        => "The number of records after which the partition is fsynced. Responses wait for that fsync. With highwater.durability=fsync, every acks=all response already waits for one.";
    "flush.ms": Long = "9223372036854775807", at_least(0), ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"], supported
        => "The maximum time that a record stays unsynced.";
    "follower.replication.throttled.replicas": List = "", THROTTLED_REPLICAS, [], ignored
        => THROTTLED_REPLICATION;
    "highwater.dead.letter.sources": List = "", ANY, [], supported
        => "Set by the broker: the topics whose records it has copied into dead letters here. Reading or configuring this topic needs Read on all of them.";
    "highwater.delivery.delay.lowered.at": Long = "0", at_least(0), [], supported
        => "Set by the broker: when the delay was last lowered, in Unix milliseconds.";
    "highwater.delivery.delay.lowered.from.ms": Millis = "0", between(0, 31536000000), [], supported
        => "Set by the broker: the longest earlier delay. Retention and compaction count from its end until the records that the change released have had their full time.";
    "highwater.delivery.delay.ms": Millis = "0", between(0, 31536000000), [], supported
        => "Hides each record from consumers for this long after its append, at most 365 days. Implies message.timestamp.type=LogAppendTime. Retention and compaction count from the end of the delay.";
    "highwater.delivery.max.delay.ms": Millis = "30d", at_least(0), [], supported
        => "With highwater.delivery.mode=schedule: a record that is due further ahead is rejected with INVALID_TIMESTAMP.";
    "highwater.delivery.mode": String = "immediate", one_of(&["immediate", "schedule"]), [], supported
        => "With 'schedule', each record is copied to a target topic at the time in its header x-deliver-at or x-deliver-after. Implies message.timestamp.type=LogAppendTime and no compaction.";
    "highwater.delivery.target.topic": String = "", ANY, [], supported
        => "With highwater.delivery.mode=schedule: the target of records without the header x-deliver-topic.";
    "highwater.delivery.was.schedule": Boolean = "false", ANY, [], supported
        => "Set by the broker when the schedule mode is turned off. Partitions cannot be added while it is set and a record has an x-schedule-id.";
    "highwater.durability": String = "fsync", one_of(&["fsync", "interval", "os"]), ["highwater.durability"], supported
        => "When an acks=all append to this topic is acknowledged: after the fsync ('fsync'), after the write to the page cache ('os'), or like 'os' with a periodic background fsync ('interval').";
    "highwater.durability.interval.bytes": Bytes = "64MiB", at_least(1), ["highwater.durability.interval.bytes"], supported
        => "With highwater.durability=interval: the maximum unsynced bytes per partition.";
    "highwater.durability.interval.ms": Millis = "200ms", at_least(1), ["highwater.durability.interval.ms"], supported
        => "With highwater.durability=interval: the maximum time that data stays unsynced.";
    "highwater.mirror.caught.up.at": Long = "0", ANY, [], supported
        => "Set by the broker: a mirrored, compacted topic has all records that its source had at this time, in Unix milliseconds.";
    "highwater.mirror.changed.at": Long = "0", ANY, [], supported
        => "Set by the broker: when the mirroring of the topic last started or stopped, in Unix milliseconds.";
    "highwater.mirror.error": String = "", ANY, [], supported
        => "Set by the broker: why the mirroring of the topic has failed.";
    "highwater.mirror.source.cluster.id": String = "", ANY, [], supported
        => "Set by the broker: the cluster from which the topic is or was mirrored.";
    "highwater.mirror.source.topic.id": String = "", ANY, [], supported
        => "Set by the broker: the id of the topic at the source, if it had none when its mirroring began.";
    "highwater.mirror.state": String = "", ANY, [], supported
        => "Set by the broker: 'mirroring', 'failed' or 'stopping' while the topic is a read-only mirror, and 'stopped' afterwards.";
    "highwater.schema.validation.key": String = "none", one_of(&["none", "id", "subject"]), [], supported
        => "Rejects a key with INVALID_RECORD unless it is null or starts with the id of a schema in the registry ('id') or in its subject TOPIC-key ('subject'). Needs the gateway.";
    "highwater.schema.validation.value": String = "none", one_of(&["none", "id", "subject"]), [], supported
        => "Rejects a value with INVALID_RECORD unless it is null or starts with the id of a schema in the registry ('id') or in its subject TOPIC-value ('subject'). Needs the gateway.";
    "index.interval.bytes": Int = "4096", at_least(0), ["log.index.interval.bytes"], supported
        => "The number of log bytes between two offset index entries.";
    "internal.segment.bytes": Int = null, ANY, [], supported
        => "Like segment.bytes, without its minimum. Intended for tests.";
    "leader.replication.throttled.replicas": List = "", THROTTLED_REPLICAS, [], ignored
        => THROTTLED_REPLICATION;
    "local.retention.bytes": Long = "-2", at_least(-2), ["log.local.retention.bytes"], supported
        => "In a tiered topic, the size of a partition on the local disk before uploaded segments are dropped from it; -2 for retention.bytes, -1 for unlimited.";
    "local.retention.ms": Long = "-2", at_least(-2), ["log.local.retention.ms"], supported
        => "In a tiered topic, how long an uploaded segment also stays on the local disk, counted from its newest record; -2 for retention.ms, -1 for unlimited.";
    "max.compaction.lag.ms": Long = "9223372036854775807", at_least(1), ["log.cleaner.max.compaction.lag.ms"], supported
        => "The maximum time that a record remains uncompacted. After it, the next append rolls the active segment and the log is cleaned regardless of its dirty ratio.";
    "max.decompressed.message.bytes": Int = "2147483639", between(1, 2147483639), ["max.decompressed.message.bytes"], supported
        => "The maximum decompressed size of a record in a compressed batch from a producer. Stored records stay readable if it is lowered. A whole batch may decompress to 2 GiB; in a compacted topic the limit is 128 times max.message.bytes, but at least 256 MiB.";
    "max.message.bytes": Int = "1048588", at_least(0), ["message.max.bytes"], supported
        => "The maximum size of a record batch after compression.";
    "message.timestamp.after.max.ms": Long = "3600000", at_least(0), ["log.message.timestamp.after.max.ms"], supported
        => "How far a record's timestamp may be ahead of the broker's clock (CreateTime only).";
    "message.timestamp.before.max.ms": Long = "9223372036854775807", at_least(0), ["log.message.timestamp.before.max.ms"], supported
        => "How far a record's timestamp may be behind the broker's clock (CreateTime only).";
    "message.timestamp.type": String = "CreateTime", one_of(&["CreateTime", "LogAppendTime"]), ["log.message.timestamp.type"], supported
        => "Whether record timestamps are set by the producer (CreateTime) or by the broker on append (LogAppendTime).";
    "min.cleanable.dirty.ratio": Double = "0.5", ratio(0.0, 1.0), ["log.cleaner.min.cleanable.ratio"], supported
        => "The minimum dirty ratio at which a log is cleaned.";
    "min.compaction.lag.ms": Long = "0", at_least(0), ["log.cleaner.min.compaction.lag.ms"], supported
        => "The minimum time that a record remains uncompacted.";
    "min.insync.replicas": Int = "1", at_least(1), ["min.insync.replicas"], supported
        => "The minimum number of in-sync replicas for acks=all. It never rejects a write: a single node has one replica, and a cluster relies on its object store.";
    "preallocate": Boolean = "false", ANY, ["log.preallocate"], ignored
        => "Whether Kafka creates segment files at their full size. Highwater never does.";
    "remote.copy.lag.bytes": Long = "-1", at_least(-1), ["log.remote.copy.lag.bytes"], supported
        => "In a tiered topic, a segment is uploaded once this many newer bytes follow it, or once remote.copy.lag.ms allows it; -1 for local.retention.bytes.";
    "remote.copy.lag.ms": Long = "0", at_least(-1), ["log.remote.copy.lag.ms"], supported
        => "In a tiered topic, a segment is uploaded once its newest record is this old, or once remote.copy.lag.bytes allows it; -1 for local.retention.ms.";
    "remote.log.copy.disable": Boolean = "false", ANY, [], supported
        => "Stops the uploads of a tiered topic. Its remote segments stay readable until retention deletes them.";
    "remote.log.delete.on.disable": Boolean = "false", ANY, [], supported
        => "Allows remote.storage.enable to change to false, which deletes the records that are only in the object store.";
    "remote.storage.enable": Boolean = "false", ANY, [], supported
        => "Uploads the topic's sealed segments to highwater.store, so that local.retention.ms and local.retention.bytes can drop them from the local disk.";
    "retention.bytes": Long = "-1", ANY, ["log.retention.bytes"], supported
        => "The maximum size of a partition before old segments are deleted; negative for unlimited.";
    "retention.ms": Long = "604800000", at_least(-1), ["log.retention.ms", "log.retention.minutes", "log.retention.hours"], supported
        => "The retention time of a segment, counted from its newest record; -1 for unlimited.";
    "segment.bytes": Int = "1073741824", at_least(1048576), ["log.segment.bytes"], supported
        => "The maximum segment size. The segment rolls before a batch that would exceed it.";
    "segment.index.bytes": Int = "10485760", at_least(4), ["log.index.size.max.bytes"], supported
        => "The maximum size of a segment's index. The segment rolls when its index is full. Indexes are not preallocated.";
    "segment.jitter.ms": Long = "0", at_least(0), ["log.roll.jitter.ms", "log.roll.jitter.hours"], supported
        => "The maximum random jitter subtracted from the roll time.";
    "segment.ms": Long = "604800000", at_least(1), ["log.roll.ms", "log.roll.hours"], supported
        => "The age at which the active segment rolls even if it is not full.";
    "unclean.leader.election.enable": Boolean = "false", ANY, ["unclean.leader.election.enable"], ignored
        => "Whether an out-of-sync replica may become leader. Each partition has one replica.";
};
