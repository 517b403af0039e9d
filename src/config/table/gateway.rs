//! The settings of the gateway.

use crate::setting::valid::*;
use crate::setting::{Setting, settings};

pub(super) const ROWS: &[Setting] = settings! {
    "highwater.gateway.advertised.url": String = "", ANY, read_only, supported
        => "The URL under which clients reach the gateway through a proxy, such as https://example.com/kafka. The base_uri of a consumer instance and the links of REST v3 start with it, and its host is allowed. By default it is taken from the request.";
    "highwater.gateway.allowed.hosts": List = "", ANY, read_only, supported
        => "Host names, without a port, under which the gateway and the port of highwater.http.listen may be addressed, besides localhost, IP addresses and the hosts of advertised.listeners. Both refuse other names from browsers. The gateway also refuses them from other clients if this is set, or on connections to a loopback address.";
    "highwater.gateway.allowed.origins": List = "", ANY, read_only, supported
        => "Origins whose web pages may use the gateway (CORS), such as https://app.example.com.";
    "highwater.gateway.connections.max": Int = "1024", at_least(2), read_only, supported
        => "The maximum number of connections to the gateway; above 32, at most one per MiB of highwater.memory.bytes. A further one closes the connection that has been idle longest, or is closed if none is idle.";
    "highwater.gateway.consumer.instance.timeout.ms": Int = "300000", at_least(1), read_only, supported
        => "The time without a request after which a consumer instance of the REST API is deleted.";
    "highwater.gateway.consumers.max": Int = "1000", at_least(1), read_only, supported
        => "The maximum number of REST consumer instances and gRPC consumers on the gateway.";
    "highwater.gateway.listen": String = "", ANY, read_only, supported
        => "The address of the gateway, such as 127.0.0.1:8082. Disabled by default.";
    "highwater.gateway.queue.receivers.max": Int = "500", at_least(1), read_only, supported
        => "The maximum number of share group members that the gateway runs for its callers. Each also counts against group.share.max.share.sessions.";
    "highwater.gateway.request.max.bytes": Bytes = "8MiB", at_least(1024), read_only, supported
        => "The maximum size of a request body on the gateway.";
    "highwater.gateway.searches.max": Int = "8", at_least(1), read_only, supported
        => "The maximum number of searches that the gateway runs at a time. Each can keep one processor busy.";
    "highwater.gateway.security.listener": String = "", ANY, read_only, supported
        => "The name of the Kafka listener whose TLS settings, SASL mechanisms and users the gateway shares. Defaults to the most secure one: listeners that require authentication come first, then those with TLS.";
    "highwater.gateway.streams.max": Int = "256", at_least(1), read_only, supported
        => "The maximum number of live tails and gRPC streams on the gateway.";
    "highwater.gateway.transactions.check.allowed.urls": List = "", ANY, read_only, supported
        => "The URLs that the gateway may call to learn the outcome of a transaction whose producer went silent. A transaction's URL must have the scheme, host, port and path of an entry. If empty, check-backs are refused.";
    "highwater.gateway.transactions.max": Int = "1000", at_least(1), read_only, supported
        => "The maximum number of open transactions of REST and gRPC clients.";
    "highwater.schema.compatibility.strict": Boolean = ("true", "false"), ANY, cluster_wide, supported
        => "The schema registry also rejects the changes that Confluent's accepts although a reader would misread or reject a value, such as another scale of a decimal.";
    "highwater.schema.id.gap": Int = "0", at_least(0), cluster_wide, supported
        => "Each time that this changes to a value above 0, the schema registry skips so many ids. A restore and a failover set it, because clients may have ids that the topic _schemas lacks.";
    "highwater.schema.ids.distinct": Boolean = ("true", "false"), ANY, cluster_wide, supported
        => "The schema registry issues ids that no context has, and refuses an id that several contexts have if the requested subject selects none of them. With false, each context counts from 1, as in Confluent's.";
    "highwater.schema.topic.deletable": Boolean = ("false", "true"), ANY, cluster_wide, supported
        => "Allows the deletion of the topic _schemas. The schema registry then issues its ids again, so existing records are decoded with other schemas.";
};
