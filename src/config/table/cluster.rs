//! Identity, metadata quorum, replication and quotas.

use crate::setting::valid::*;
use crate::setting::{Setting, settings};

const QUOTA_WINDOWS: &str =
    "Configures the throttling of replication and of partition moves, which is not supported.";
const QUORUM: &str =
    "Configures the controller quorum in Kafka. A Highwater cluster uses etcd instead.";
const REPLICATION: &str =
    "Configures replication in Kafka. A Highwater cluster uses an object store instead.";
const METADATA_LOG: &str = "Configures the metadata log and its snapshots in Kafka. Highwater writes snapshots based on size only.";

pub(super) const ROWS: &[Setting] = settings! {
    "alter.log.dirs.replication.quota.window.num": Int = "11", at_least(1), read_only, not_yet
        => QUOTA_WINDOWS;
    "alter.log.dirs.replication.quota.window.size.seconds": Int = "1", at_least(1), read_only, not_yet
        => QUOTA_WINDOWS;
    "auto.leader.rebalance.enable": Boolean = "true", ANY, read_only, ignored
        => "Enables preferred leader election in Kafka. A Highwater cluster assigns leaders by its own rules.";
    "broker.heartbeat.interval.ms": Int = "2000", ANY, read_only, ignored
        => QUORUM;
    "broker.id": Int = "-1", ANY, read_only, supported
        => "Deprecated name of node.id.";
    "broker.rack": String = null, ANY, read_only, supported
        => "The rack of this broker, returned to clients in metadata.";
    "broker.session.timeout.ms": Int = "9000", ANY, read_only, ignored
        => QUORUM;
    "client.quota.callback.class": Class = null, ANY, read_only, not_yet
        => "A Java class that computes quotas. Java classes cannot be loaded, so setting it fails startup.";
    "config.providers": List = "", ANY, cluster_wide, supported
        => "Names of the providers that replace ${provider:path:key} in values at startup. Kafka's FileConfigProvider, \
            DirectoryConfigProvider and EnvVarConfigProvider are built in. Dynamic configs are not resolved.";
    "controlled.shutdown.enable": Boolean = "true", ANY, read_only, supported
        => "In a cluster, a broker that is stopped first hands its partitions over, and serves each until it moves.";
    "controller.quorum.append.linger.ms": Int = "25", at_least(0), read_only, ignored
        => QUORUM;
    "controller.quorum.auto.join.enable": Boolean = "false", ANY, read_only, ignored
        => QUORUM;
    "controller.quorum.bootstrap.servers": List = "", ANY, read_only, ignored
        => "Addresses of the controllers. This node is its own controller, so startup fails if several are listed.";
    "controller.quorum.election.backoff.max.ms": Int = "1000", at_least(0), read_only, ignored
        => QUORUM;
    "controller.quorum.election.timeout.ms": Int = "1000", at_least(0), read_only, ignored
        => QUORUM;
    "controller.quorum.fetch.max.bytes": Int = "1048576", at_least(1), read_only, ignored
        => QUORUM;
    "controller.quorum.fetch.snapshot.max.bytes": Int = "1048576", at_least(1), read_only, ignored
        => QUORUM;
    "controller.quorum.fetch.timeout.ms": Int = "2000", at_least(0), read_only, ignored
        => QUORUM;
    "controller.quorum.request.timeout.ms": Int = "2000", at_least(0), read_only, ignored
        => QUORUM;
    "controller.quorum.retry.backoff.ms": Int = "20", at_least(0), read_only, ignored
        => QUORUM;
    "controller.quorum.voters": List = "", ANY, read_only, ignored
        => "The controllers of a static quorum. Startup fails if a voter is another node.";
    "controller.quota.window.num": Int = "11", at_least(1), read_only, supported
        => "The number of windows of controller_mutation_rate that an idle client may use at once.";
    "controller.quota.window.size.seconds": Int = "1", at_least(1), read_only, supported
        => "The length of a window of controller_mutation_rate.";
    "controller.socket.timeout.ms": Int = "30000", ANY, read_only, ignored
        => QUORUM;
    "initial.broker.registration.timeout.ms": Int = "60000", ANY, read_only, ignored
        => QUORUM;
    "leader.imbalance.check.interval.seconds": Long = "300", at_least(1), read_only, ignored
        => "How often Kafka checks for leader imbalance. A Highwater cluster assigns leaders by its own rules.";
    "metadata.log.dir": String = null, ANY, read_only, supported
        => "The directory of the metadata log: one of log.dirs, or a dedicated directory without partitions. Defaults to the first of log.dirs.";
    "metadata.log.max.record.bytes.between.snapshots": Long = "20971520", at_least(1), read_only, supported
        => "Bytes of metadata records after which a snapshot is written.";
    "metadata.log.max.snapshot.interval.ms": Long = "3600000", at_least(0), read_only, not_yet
        => METADATA_LOG;
    "metadata.log.segment.bytes": Int = "1073741824", at_least(8388608), read_only, ignored
        => METADATA_LOG;
    "metadata.log.segment.ms": Long = "604800000", ANY, read_only, ignored
        => METADATA_LOG;
    "metadata.max.idle.interval.ms": Int = "500", at_least(0), read_only, ignored
        => METADATA_LOG;
    "metadata.max.retention.bytes": Long = "104857600", ANY, read_only, not_yet
        => METADATA_LOG;
    "metadata.max.retention.ms": Long = "604800000", ANY, read_only, not_yet
        => METADATA_LOG;
    "node.id": Int = null, at_least(0), read_only, supported
        => "The id of this node, which is written to new log directories. Defaults to the id in the log directory, or else 1.";
    "num.replica.fetchers": Int = "1", at_least(1), cluster_wide, ignored
        => REPLICATION;
    "process.roles": List = null, list_of(&["broker", "controller"]), read_only, supported
        => "The roles of this process: 'broker', 'controller' or both. The broker manages the metadata itself, so 'controller' alone is rejected, and so is 'broker' alone with a controller on another host.";
    "quota.window.num": Int = "11", at_least(1), read_only, supported
        => "An idle client may use the quota of one window less than this at once. Also applies to max.connection.creation.rate.";
    "quota.window.size.seconds": Int = "1", at_least(1), read_only, supported
        => "The length of a quota window, and the longest throttle time of request_percentage.";
    "replica.fetch.backoff.ms": Int = "1000", at_least(0), read_only, ignored
        => REPLICATION;
    "replica.fetch.max.bytes": Int = "1048576", at_least(0), read_only, ignored
        => REPLICATION;
    "replica.fetch.min.bytes": Int = "1", ANY, read_only, ignored
        => REPLICATION;
    "replica.fetch.response.max.bytes": Int = "10485760", at_least(0), read_only, ignored
        => REPLICATION;
    "replica.fetch.wait.max.ms": Int = "500", ANY, read_only, ignored
        => REPLICATION;
    "replica.high.watermark.checkpoint.interval.ms": Long = "5000", ANY, read_only, ignored
        => REPLICATION;
    "replica.lag.time.max.ms": Long = "30000", ANY, read_only, ignored
        => REPLICATION;
    "replica.selector.class": String = null, ANY, read_only, ignored
        => REPLICATION;
    "replica.socket.receive.buffer.bytes": Int = "65536", ANY, read_only, ignored
        => REPLICATION;
    "replica.socket.timeout.ms": Int = "30000", ANY, read_only, ignored
        => REPLICATION;
    "replication.quota.window.num": Int = "11", at_least(1), read_only, not_yet
        => QUOTA_WINDOWS;
    "replication.quota.window.size.seconds": Int = "1", at_least(1), read_only, not_yet
        => QUOTA_WINDOWS;
};
