//! Connections, requests and threads.

use crate::setting::valid::*;
use crate::setting::{Setting, settings};

const PURGATORY: &str = "How often Kafka purges completed operations from a purgatory. Highwater removes them when they complete.";
const THREADS: &str =
    "Sizes a request thread pool in Kafka. In Highwater, connections share one thread per core.";
const QUEUED: &str =
    "Limits Kafka's request queue. Highwater limits requests by highwater.memory.bytes.";
const OUTGOING: &str = "Configures connections to other brokers. The brokers of a Highwater cluster use their own TLS connections.";

pub(super) const ROWS: &[Setting] = settings! {
    "advertised.listeners": List = null, NON_EMPTY_LIST, read_only, supported
        => "The addresses advertised to clients, by listener name. Defaults to listeners, with the canonical host name in place of a wildcard address.";
    "connection.failed.authentication.delay.ms": Int = "100", at_least(0), read_only, supported
        => "How long the response to a failed SASL login is held back, which slows down the guessing of passwords.";
    "connections.max.idle.ms": Long = "600000", ANY, read_only, supported
        => "The idle time after which a connection is closed. A negative value disables the timeout.";
    "controller.listener.names": List = null, ANY, read_only, supported
        => "The names of Kafka's controller listeners. Highwater accepts them in listeners but does not bind them.";
    "delete.records.purgatory.purge.interval.requests": Int = "1", ANY, read_only, ignored
        => PURGATORY;
    "early.start.listeners": List = null, ANY, read_only, ignored
        => "The listeners that Kafka opens before its authorizer is ready. Highwater opens all listeners together.";
    "fetch.max.bytes": Int = "57671680", at_least(1024), read_only, supported
        => "The maximum bytes of records in a fetch response. The first batch is returned even if it is larger.";
    "fetch.purgatory.purge.interval.requests": Int = "1000", ANY, read_only, ignored
        => PURGATORY;
    "inter.broker.listener.name": String = null, ANY, read_only, supported
        => "In a cluster, the listener whose hosts are the defaults of highwater.cluster.listen and highwater.cluster.advertised.host. Defaults to the first listener.";
    "listener.security.protocol.map": String = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", ANY, per_broker, supported
        => "The security protocol of each listener name.";
    "listeners": List = "PLAINTEXT://:9092", NON_EMPTY_LIST, per_broker, supported
        => "The addresses to listen on, as NAME://host:port. An empty host, 0.0.0.0 or [::] binds all IPv4 and IPv6 addresses, and port 0 lets the system choose. Names in controller.listener.names are skipped. If unset, it is derived from the variable KAFKA_ADVERTISED_LISTENERS when that is set.";
    "max.connection.creation.rate": Int = "2147483647", at_least(0), cluster_wide, supported
        => "The maximum number of new connections per second, with bursts of up to ten seconds' worth. The dynamic config listener.name.NAME.max.connection.creation.rate limits one listener.";
    "max.connections": Int = "2147483647", at_least(0), cluster_wide, supported
        => "The maximum number of open connections. Further connections wait in the listen backlog.";
    "max.connections.per.ip": Int = "2147483647", at_least(0), cluster_wide, supported
        => "The maximum number of connections from one IP address. Further connections are closed immediately.";
    "max.connections.per.ip.overrides": String = "", ANY, cluster_wide, supported
        => "Overrides max.connections.per.ip for some addresses or hosts, as in '10.0.0.1:200,localhost:5'. \
            Up to 64 host names, resolved when the setting is applied.";
    "max.incremental.fetch.session.cache.slots": Int = "1000", at_least(0), read_only, supported
        => "The maximum number of incremental fetch sessions. A client without a session sends full fetch requests.";
    "max.request.partition.size.limit": Int = "2000", at_least(1), read_only, supported
        => "The maximum number of partitions in a DescribeTopicPartitions response.";
    "num.io.threads": Int = "8", at_least(1), cluster_wide, ignored
        => THREADS;
    "num.network.threads": Int = "3", at_least(1), cluster_wide, ignored
        => THREADS;
    "producer.purgatory.purge.interval.requests": Int = "1000", ANY, read_only, ignored
        => PURGATORY;
    "queued.max.request.bytes": Long = "-1", ANY, read_only, ignored
        => QUEUED;
    "queued.max.requests": Int = "500", at_least(1), read_only, ignored
        => QUEUED;
    "request.timeout.ms": Int = "30000", ANY, read_only, ignored
        => OUTGOING;
    "socket.connection.setup.timeout.max.ms": Long = "30000", ANY, read_only, ignored
        => OUTGOING;
    "socket.connection.setup.timeout.ms": Long = "10000", ANY, read_only, ignored
        => OUTGOING;
    "socket.listen.backlog.size": Int = "50", at_least(1), read_only, supported
        => "The maximum number of connections waiting to be accepted.";
    "socket.receive.buffer.bytes": Int = "102400", ANY, read_only, supported
        => "The receive buffer of each connection (SO_RCVBUF). -1 uses the system default, unless memory is limited to less than 1 GiB.";
    "socket.request.max.bytes": Int = "104857600", at_least(1), read_only, supported
        => "The maximum request size. A connection that announces a larger request is closed.";
    "socket.send.buffer.bytes": Int = "102400", ANY, read_only, supported
        => "The send buffer of each connection (SO_SNDBUF). -1 uses the system default, unless memory is limited to less than 1 GiB.";
};
