//! Transactions, idempotent producers and share-group state.

use crate::setting::valid::*;
use crate::setting::{Setting, settings};

const SHARE_COORDINATOR: &str = "Tunes the internals of Kafka's share groups.";

pub(super) const ROWS: &[Setting] = settings! {
    "add.partitions.to.txn.retry.backoff.max.ms": Int = "100", at_least(0), read_only, supported
        => "How long the broker retries adding a partition to a transaction while the previous transaction is completing and too many requests already wait for it.";
    "add.partitions.to.txn.retry.backoff.ms": Int = "20", at_least(1), read_only, supported
        => "The backoff between attempts to add a partition to a transaction.";
    "errors.deadletterqueue.auto.create.topics.enable": Boolean = "false", ANY, cluster_wide, supported
        => "Whether a missing dead-letter topic is created when its first dead letter is written.";
    "errors.deadletterqueue.topic.name.prefix": String = "dlq.", ANY, cluster_wide, supported
        => "The prefix that the name of a dead-letter topic must have. Empty allows any name.";
    "producer.id.expiration.ms": Int = "86400000", at_least(1), cluster_wide, supported
        => "How long a partition keeps the state of an idempotent producer, from the timestamp of its last batch. If the append was over ten minutes later, it counts from the append, unless highwater.retention.start is 'timestamp'.";
    "share.coordinator.append.linger.ms": Int = "-1", at_least(-1), read_only, ignored
        => SHARE_COORDINATOR;
    "share.coordinator.cached.buffer.max.bytes": Int = "1048588", at_least(524288), cluster_wide, ignored
        => SHARE_COORDINATOR;
    "share.coordinator.load.buffer.size": Int = "5242880", at_least(1), read_only, ignored
        => SHARE_COORDINATOR;
    "share.coordinator.snapshot.update.records.per.snapshot": Int = "500", between(0, 500), read_only, supported
        => "The number of updates to a share-partition's state after which a snapshot of it is written.";
    "share.coordinator.state.topic.compression.codec": Int = "0", ANY, read_only, ignored
        => "The compression codec of __share_group_state in Kafka. Highwater does not compress these records.";
    "share.coordinator.state.topic.min.isr": Short = "2", at_least(1), read_only, ignored
        => "The min.insync.replicas of __share_group_state in Kafka. On one node it is 1.";
    "share.coordinator.state.topic.num.partitions": Int = "50", at_least(1), read_only, supported
        => "The number of partitions of __share_group_state. Applies when the topic is created on first use.";
    "share.coordinator.state.topic.replication.factor": Short = "3", at_least(1), read_only, supported
        => "The replication factor of __share_group_state, capped at the number of brokers.";
    "share.coordinator.state.topic.segment.bytes": Int = "104857600", at_least(1), read_only, supported
        => "The segment size of __share_group_state. Applies when the topic is created on first use.";
    "share.coordinator.threads": Int = "1", at_least(1), read_only, ignored
        => SHARE_COORDINATOR;
    "share.coordinator.write.timeout.ms": Int = "5000", at_least(1), read_only, ignored
        => "How long Kafka waits for share state to be replicated. In Highwater a write waits for the disk.";
    "share.fetch.purgatory.purge.interval.requests": Int = "1000", ANY, read_only, ignored
        => SHARE_COORDINATOR;
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": Int = "10000", at_least(1), read_only, ignored
        => "How often Kafka checks for timed-out transactions. Highwater aborts each transaction at its deadline.";
    "transaction.max.timeout.ms": Int = "900000", at_least(1), read_only, supported
        => "The maximum transaction.timeout.ms that a producer may request.";
    "transaction.partition.verification.enable": Boolean = "true", ANY, cluster_wide, supported
        => "Verifies with the coordinator that a partition belongs to the transaction before its first write, so that a late write cannot create a hanging transaction.";
    "transaction.remove.expired.transaction.cleanup.interval.ms": Int = "3600000", at_least(1), read_only, supported
        => "The interval between checks for expired transactional ids.";
    "transaction.state.log.load.buffer.size": Int = "5242880", at_least(1), read_only, ignored
        => "Sizes Kafka's buffer for loading __transaction_state. Highwater reads it through the fetch path.";
    "transaction.state.log.min.isr": Int = "2", at_least(1), read_only, ignored
        => "The minimum in-sync replicas of __transaction_state. Each partition has one replica.";
    "transaction.state.log.num.partitions": Int = "50", between(1, 9990), read_only, supported
        => "The number of partitions of __transaction_state. Applies when the topic is created on first use.";
    "transaction.state.log.replication.factor": Short = "3", at_least(1), read_only, supported
        => "The replication factor of __transaction_state, capped at the number of brokers.";
    "transaction.state.log.segment.bytes": Int = "104857600", at_least(1048576), read_only, supported
        => "The segment size of __transaction_state. Applies when the topic is created on first use.";
    "transaction.two.phase.commit.enable": Boolean = "false", ANY, read_only, supported
        => "Lets producers take part in a two-phase commit (KIP-939), in which their transactions never time out. Needs unstable.api.versions.enable.";
    "transactional.id.expiration.ms": Int = "604800000", at_least(1), read_only, supported
        => "The idle time after which a transactional id without an open transaction expires.";
    "unstable.api.versions.enable": Boolean = "false", ANY, read_only, supported
        => "Serves InitProducerId version 6, which two-phase commit (KIP-939) needs and Kafka has not declared stable.";
};
