//! Group-level settings (resource type GROUP, Kafka's `GroupConfig`).

use crate::setting::valid::*;
use crate::setting::{Setting, group_settings};

const ASSIGNOR_THREAD: &str =
    "An internal Kafka setting that computes assignments on a background thread.";

pub(super) const ROWS: &[Setting] = group_settings! {
    "consumer.assignment.interval.ms": Int = "1000", at_least(0), ["group.consumer.assignment.interval.ms"], supported
        => "The minimum time between two assignment computations of a consumer group.";
    "consumer.assignor.offload.enable": Boolean = "true", ANY, [], ignored
        => ASSIGNOR_THREAD;
    "consumer.heartbeat.interval.ms": Int = "5000", at_least(1), ["group.consumer.heartbeat.interval.ms"], supported
        => "The heartbeat interval for members of a consumer-protocol group (KIP-848).";
    "consumer.session.timeout.ms": Int = "45000", at_least(1), ["group.consumer.session.timeout.ms"], supported
        => "The time without a heartbeat after which a member of a consumer-protocol group (KIP-848) is removed.";
    "errors.deadletterqueue.copy.record.enable": Boolean = ("true", "false"), ANY, [], supported
        => "Whether a dead letter has the key and value of its record. Otherwise it only points to the record. Unless this is set, only those who may read the source topic can read the copies.";
    "errors.deadletterqueue.topic.name": String = ("_dlq.{group}", ""), ANY, [], supported
        => "The topic for records that a share group rejects or that reach the delivery count limit. The broker creates the default one. Empty: they are dropped.";
    "highwater.share.redelivery.backoff.jitter": Double = "0.2", ratio(0.0, 1.0), [], supported
        => "The fraction by which the wait before a redelivery varies at random.";
    "highwater.share.redelivery.backoff.max.ms": Millis = "300000", between(0, 86400000), [], supported
        => "The longest wait before a redelivery.";
    "highwater.share.redelivery.backoff.ms": Millis = ("1000", "0"), between(0, 86400000), [], supported
        => "The wait before a record is delivered again after its first release or expired lock. 0 redelivers immediately.";
    "highwater.share.redelivery.backoff.multiplier": Double = "2.0", ratio(1.0, 1000.0), [], supported
        => "The factor by which the wait grows with each further delivery.";
    "share.assignment.interval.ms": Int = "1000", at_least(0), ["group.share.assignment.interval.ms"], supported
        => "The minimum time between two assignment computations of a share group.";
    "share.assignor.offload.enable": Boolean = "true", ANY, [], ignored
        => ASSIGNOR_THREAD;
    "share.auto.offset.reset": String = "latest", OFFSET_RESET, [], supported
        => "Where a share group starts in a partition that it reads for the first time.";
    "share.delivery.count.limit": Int = "5", at_least(2), ["group.share.delivery.count.limit"], supported
        => "How often a share group is given a record before the record is archived or sent to the dead-letter topic.";
    "share.heartbeat.interval.ms": Int = "5000", at_least(1), ["group.share.heartbeat.interval.ms"], supported
        => "The heartbeat interval for members of a share group.";
    "share.isolation.level": String = ("read_committed", "read_uncommitted"), one_of(&["read_committed", "read_uncommitted"]), [], supported
        => "Whether a share group is given records of open and aborted transactions.";
    "share.partition.max.record.locks": Int = "2000", at_least(100), ["group.share.partition.max.record.locks"], supported
        => "The most records in flight for one share group and partition.";
    "share.record.lock.duration.ms": Int = "30000", at_least(1000), ["group.share.record.lock.duration.ms"], supported
        => "How long a member of a share group holds a record before it is delivered again.";
    "share.renew.acknowledge.enable": Boolean = "true", ANY, [], supported
        => "Whether members of a share group may renew their locks.";
    "share.session.timeout.ms": Int = "45000", at_least(1), ["group.share.session.timeout.ms"], supported
        => "The time without a heartbeat after which a member of a share group is removed.";
    "streams.acceptable.recovery.lag": Long = "10000", at_least(0), [], supported
        => "The changelog lag up to which a member of a streams group considers a task caught up.";
    "streams.assignment.interval.ms": Int = "1000", at_least(0), ["group.streams.assignment.interval.ms"], supported
        => "The minimum time between two assignment computations of a streams group.";
    "streams.assignor.name": String = null, ANY, ["group.streams.assignors"], supported
        => "The task assignor of a streams group. The only one is sticky.";
    "streams.assignor.offload.enable": Boolean = "true", ANY, [], ignored
        => ASSIGNOR_THREAD;
    "streams.heartbeat.interval.ms": Int = "5000", at_least(1), ["group.streams.heartbeat.interval.ms"], supported
        => "The heartbeat interval for members of a streams group (KIP-1071).";
    "streams.initial.rebalance.delay.ms": Int = "3000", at_least(0), ["group.streams.initial.rebalance.delay.ms"], supported
        => "How long an empty streams group waits for more members before its first assignment.";
    "streams.num.standby.replicas": Int = "0", at_least(0), ["group.streams.num.standby.replicas"], supported
        => "The number of standby replicas of each stateful task of a streams group.";
    "streams.num.warmup.replicas": Int = "2", at_least(0), [], ignored
        => "Limits warm-up tasks, which the sticky assignor does not create.";
    "streams.rack.aware.assignment.tags": List = "", ANY, ["group.streams.rack.aware.assignment.tags"], supported
        => "The client tags that members of a streams group are told to set. As in Kafka, the assignor does not use them yet.";
    "streams.session.timeout.ms": Int = "45000", at_least(1), ["group.streams.session.timeout.ms"], supported
        => "The time without a heartbeat after which a member of a streams group is removed.";
    "streams.task.offset.interval.ms": Int = "60000", at_least(1), [], supported
        => "How often members of a streams group report the offsets of their local state.";
};

/// Kafka shows these only where they are set.
pub(super) const INTERNAL: &[&str] = &[
    "consumer.assignor.offload.enable",
    "share.assignor.offload.enable",
    "streams.acceptable.recovery.lag",
    "streams.assignor.offload.enable",
    "streams.num.warmup.replicas",
    "streams.task.offset.interval.ms",
];
