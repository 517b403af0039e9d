//! Highwater-specific settings, the only ones that accept units.

use crate::setting::valid::*;
use crate::setting::{Setting, settings};

/// Those of `src/kafka/api_table/releases.tsv`.
const RELEASES: &[&str] = &[
    "2.1", "2.2", "2.3", "2.4", "2.5", "2.6", "2.7", "2.8", "3.0", "3.1", "3.2", "3.3", "3.4",
    "3.5", "3.6", "3.7", "3.8", "3.9", "4.0", "4.1", "4.2", "4.3", "4.4",
];

pub(super) const ROWS: &[Setting] = settings! {
    "highwater.advertised.release": String = null, one_of(RELEASES), read_only, supported
        => "For tests: advertises only the APIs and versions that this release of Apache Kafka has. It implies highwater.defaults=kafka. The broker still serves the other versions.";
    "highwater.allow.unenforced.acls": Boolean = "false", ANY, read_only, supported
        => "Turns the authorizer off, whatever authorizer.class.name says, and allows startup although the metadata contains ACLs: every client may read, write and delete everything, and a warning is logged at each startup.";
    "highwater.authentication.timeout.ms": Millis = "10s", at_least(1), read_only, supported
        => "How long a client of a TLS or SASL listener may take to complete its handshake and login before it is disconnected.";
    "highwater.backup.dir": String = "", ANY, read_only, supported
        => "The directory that 'highwater backup --keep' writes to. The broker only lists it, for the metric highwater_backup_newest_timestamp_seconds.";
    "highwater.cluster.advertised.host": String = "", ANY, read_only, supported
        => "In a cluster, the host at which the other brokers reach highwater.cluster.listen. Defaults to the host of that setting unless it is a wildcard, and else to the advertised host of the inter-broker listener.";
    "highwater.cluster.id": String = "", ANY, read_only, supported
        => "The cluster id for newly formatted log directories, also read from the environment variable CLUSTER_ID. Defaults to a random id. A directory of another cluster is rejected.";
    "highwater.cluster.listen": String = "", ANY, read_only, supported
        => "In a cluster, the HOST:PORT for requests from the other brokers, which use mutual TLS with generated certificates. Defaults to the host of the inter-broker listener and a free port.";
    "highwater.cluster.rebalance.interval.ms": Millis = "0", between(0, 86400000), read_only, supported
        => "In a cluster, how often the controller moves partitions away from brokers whose traffic in that time was 20% above the mean. It changes their replicas, including those assigned by hand. 0 turns that off.";
    "highwater.defaults": String = ("safe", "kafka"), one_of(&["safe", "kafka"]), read_only, supported
        => "With 'kafka', every setting whose default differs from Kafka's or Confluent's to prevent a loss or a wrong result has their default, so that a test predicts them. Durability and the verification of batches do not change. highwater.advertised.release implies 'kafka'.";
    "highwater.disk.floor.bytes": Bytes = "512MiB", at_least(0), read_only, supported
        => "The free space on the volume of each log directory below which producers get a retriable error, while commits, transactions and deletions go on. It is capped at a tenth of the volume. With 0, producers may fill the volume.";
    "highwater.durability": String = "fsync", one_of(&["fsync", "interval", "os"]), cluster_wide, supported
        => "When an acks=all append is acknowledged. 'fsync': after the data is synced to disk. 'os': after the write to the page cache, as in Kafka. 'interval': like 'os', with a background fsync after highwater.durability.interval.ms or highwater.durability.interval.bytes.";
    "highwater.durability.interval.bytes": Bytes = "64MiB", at_least(1), cluster_wide, supported
        => "With highwater.durability=interval: the maximum unsynced bytes per partition.";
    "highwater.durability.interval.ms": Millis = "200ms", at_least(1), cluster_wide, supported
        => "With highwater.durability=interval: the maximum time that data stays unsynced.";
    "highwater.etcd": List = "", ANY, read_only, supported
        => "The client URLs of etcd, such as http://etcd:2379, which are tried in turn. They make the broker part of a cluster, whose data is in highwater.store; the log directory is then only a cache.";
    "highwater.etcd.ca.file": String = "", ANY, read_only, supported
        => "A PEM file with the certificate authorities of etcd. Defaults to those of the system.";
    "highwater.etcd.certificate.file": String = "", ANY, read_only, supported
        => "A PEM file with a client certificate for etcd and its private key.";
    "highwater.etcd.lease.ms": Millis = "3s", between(2000, 600000), read_only, supported
        => "How long after the leader's last contact with etcd another broker takes over. It is rounded up to seconds. A leader that cannot reach etcd stops serving after twice this time.";
    "highwater.etcd.password": Password = null, ANY, read_only, supported
        => "The password of highwater.etcd.username.";
    "highwater.etcd.prefix": String = "/highwater", ANY, read_only, supported
        => "The prefix of the cluster's keys in etcd.";
    "highwater.etcd.username": String = "", ANY, read_only, supported
        => "The user for an etcd with authentication. It needs to read and write the keys below highwater.etcd.prefix.";
    "highwater.group.protect.positions": Boolean = ("true", "false"), ANY, read_only, supported
        => "Keeps consumer groups from skipping records for want of a committed offset. A partition that is newer than a group's subscription or commits starts at offset 0, and so does one that is empty when a member first commits in its topic. Unless offsets.retention.minutes is set, an offset does not expire before retention has passed it, as far as memory allows.";
    "highwater.http.listen": String = "", ANY, read_only, supported
        => "The address of the HTTP listener for /metrics, /healthz and /readyz, such as 127.0.0.1:9644. Disabled by default.";
    "highwater.jaas.file": String = "", ANY, read_only, supported
        => "The JAAS file for SASL listeners, with a section LISTENER.KafkaServer or KafkaServer. Defaults to -Djava.security.auth.login.config in KAFKA_OPTS, or in another environment variable with options for Kafka's JVM.";
    "highwater.journal.batch.max.bytes": Bytes = "32KiB", at_least(0), read_only, supported
        => "The largest batch that is made durable through the write-ahead journal, and so is written twice. A larger one waits for an fsync of its own segment.";
    "highwater.journal.bytes": Bytes = "256MiB", at_least(0), read_only, supported
        => "The most disk space that the write-ahead journal takes in each log directory. It is capped at a twentieth of the volume, and rounded up to 128KiB. With 0 there is no journal, and each partition needs its own fsync.";
    "highwater.legacy.api.versions": Boolean = "false", ANY, read_only, supported
        => "Serves and advertises the versions of the admin, offset and group APIs that Kafka 4.0 removed (KIP-896), for old clients. Old versions of Produce and Fetch stay unsupported.";
    "highwater.log.level": String = "info", ANY, read_only, supported
        => "The log level (error, warn, info, debug or trace) or a filter such as info,highwater::log=debug. RUST_LOG takes precedence. IncrementalAlterConfigs on the broker loggers changes levels until the next restart.";
    "highwater.lost.directory.ids": List = "", ANY, read_only, supported
        => "The ids of log directories that are lost for good. A partition that was moved or restored from one of them is then served without the records that were only there.";
    "highwater.memory.bytes": Bytes = "1GiB", at_least(1048576), read_only, supported
        => "The memory budget for everything that grows with load: requests, responses, caches, metadata, and the state of groups and producers. Memory is taken only when it is used. The resident size is at most twice the budget plus 16 MiB. On Linux, the budget is lowered until that fits into the container or machine.";
    "highwater.metrics.client.series.max": Int = "50000", at_least(0), read_only, supported
        => "The maximum number of series that clients have pushed (KIP-714) which the broker keeps. Further data points are dropped and counted in highwater_telemetry_dropped_points_total.";
    "highwater.metrics.group.series.max": Int = "100000", at_least(0), read_only, supported
        => "The maximum number of per-group series (members, state, offsets, lag) in one /metrics response; 0 omits them all. Groups with members come first, then those that committed within the last hour. Totals always include every group, and highwater_consumergroups_omitted counts the groups without series.";
    "highwater.mirror.config": String = "", ANY, read_only, supported
        => "A properties file that describes another cluster, whose topics, committed offsets and ACLs this broker mirrors. Only for a single node.";
    "highwater.mirror.epoch.min": Int = "0", between(0, 536870912), cluster_wide, supported
        => "The least leader epoch that the mirror gives a partition without records. `highwater mirror stop` raises it, because clients ignore a topic that returns with its id and a lower epoch.";
    "highwater.mirror.stopped": Boolean = "false", ANY, cluster_wide, supported
        => "Ends the mirroring of new topics and of ACLs once no topic is read-only. `highwater mirror stop` sets it, and `start` removes it.";
    "highwater.oauthbearer.allow.unsigned": Boolean = "false", ANY, read_only, supported
        => "Accepts unsigned OAUTHBEARER tokens on listeners without a JWKS URL. Anyone can then log in as any user, so it is only for tests.";
    "highwater.replication.factor.cap": Boolean = "false", ANY, read_only, supported
        => "Gives a new topic one replica on each broker if it asks for more, instead of refusing it, and reports min.insync.replicas as at most the number of brokers. The container images turn this on.";
    "highwater.retention.start": String = ("auto", "timestamp"), one_of(&["auto", "append", "timestamp"]), read_only, supported
        => "What the retention time of a segment counts from. 'timestamp': its newest record timestamp, as in Kafka; producer state then also expires by timestamp alone. 'append': its last append, if that is later. 'auto': 'append' for topics with the default retention, and 'timestamp' where retention.ms or one of its broker synonyms is set.";
    "highwater.revoke.deleted.credentials": Boolean = ("true", "false"), ANY, read_only, supported
        => "Deleting a SCRAM user removes its delegation tokens, and the connections and streams of a deleted user or a removed token are closed. Kafka keeps both.";
    "highwater.scram.initial.users": Password = null, ANY, read_only, supported
        => "SCRAM users to create at startup if the metadata has none, separated by semicolons: SCRAM-SHA-256=[name=admin,password=secret].";
    "highwater.scram.users": Password = null, ANY, read_only, supported
        => "SCRAM users to create, or to give this password, at every startup; written as in highwater.scram.initial.users. Other users stay as they are.";
    "highwater.ssl.reload.interval.ms": Millis = "5s", at_least(0), read_only, supported
        => "How often the files of key and trust stores are checked for changes and reloaded. With 0 they are reloaded only by AlterConfigs, as in Kafka.";
    "highwater.store": String = "", ANY, read_only, supported
        => "The object store for tiered topics, or of a cluster: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY. The endpoint, region and credentials come from the provider's environment variables. Disabled by default.";
    "highwater.store.cache.bytes": Bytes = "4GiB", at_least(33554432), read_only, supported
        => "The most disk space for downloaded blocks of remote segments, in the first log directory. It is capped at a tenth of the volume, but is at least 32MiB.";
    "highwater.validation": String = "strict", one_of(&["strict", "fast"]), read_only, supported
        => "How record batches from producers are validated. 'strict': every record, with a limit on decompressed size. 'fast': header, size and checksum; records are read only if a setting requires it (compacted topics, compression.type other than producer, message.timestamp.before.max.ms, max.decompressed.message.bytes) or the header is suspect. With 'fast', a faulty producer can store records that consumers cannot read.";
    "highwater.wal.interval.ms": Millis = "0", between(0, 10000), read_only, supported
        => "In a cluster, the least time between two objects of the write-ahead log. Longer is cheaper and slower. With 0 it is the store's recent median PUT time, within 10 to 250 ms, or from 1 ms with highwater.wal.store.";
    "highwater.wal.replay.bytes": Bytes = "512MiB", between(4096, 4294967296), read_only, supported
        => "In a cluster, how much is written to the write-ahead log before a summary replaces it. Larger gives larger segments and a longer failover.";
    "highwater.wal.store": String = "", ANY, read_only, supported
        => "In a cluster, a faster place than highwater.store for the objects of the write-ahead log: postgres://USER@HOST[:PORT][,HOST[:PORT]]/DATABASE, or a URL as for that setting. PostgreSQL is reached over verified TLS, unless the URL ends with ?sslmode=disable. It is used only while all brokers name the same.";
    "highwater.wal.store.ca.file": String = "", ANY, read_only, supported
        => "A PEM file with the certificate authorities of PostgreSQL. Defaults to those of the system.";
    "highwater.wal.store.password": Password = null, ANY, read_only, supported
        => "The password of the PostgreSQL user in highwater.wal.store.";
    "mirror.metadata.refresh.interval.ms": Millis = "5000", between(10, 3600000), read_only, supported
        => "With highwater.mirror.config: how often new topics and partitions, configs, committed offsets and ACLs are copied from the source.";
};
