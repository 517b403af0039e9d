//! The metrics of optional features: delayed and scheduled delivery, the gateway, the mirror,
//! racks, the object store and a cluster's write-ahead log. Each group is written by itself, so
//! that a scrape can omit it.

use std::sync::Arc;
use std::time::Duration;

use super::metric::{Counter, DurationHistogram, Gauge, Label, PerLabel, write_family};
use super::metrics::label;
use super::sink::{MetricKind, MetricSink};

/// The totals over all delay and schedule topics of one broker.
#[derive(Debug, Default)]
pub struct DeliveryMetrics {
    pub pending: Gauge,
    pub fired: Counter,
    pub expired: Counter,
    pub lateness: DurationHistogram,
    pub blocked_targets: Gauge,
    pub steps_forward: Counter,
    pub steps_backward: Counter,
}

impl DeliveryMetrics {
    pub fn write_to(&self, out: &mut dyn MetricSink) {
        let help = "Records of schedule topics that wait for their due time or their target.";
        write_family(out, "highwater_schedules_pending", help, &self.pending);
        let help = "Records of schedule topics that were written to their target.";
        write_family(out, "highwater_schedules_fired_total", help, &self.fired);
        let help = "Records of schedule topics that were dropped because x-expires-at had passed.";
        write_family(out, "highwater_schedules_expired_total", help, &self.expired);
        let help = "Time from a record's due time, or its append if that is later, until it is durable in its target.";
        write_family(out, "highwater_schedule_lateness_seconds", help, &self.lateness);
        let help = "Targets that are missing or failing while records are due, counted for each schedule partition.";
        write_family(out, "highwater_schedule_blocked_targets", help, &self.blocked_targets);
        let name = "highwater_delivery_clock_steps_total";
        let help = "Steps of the system clock by more than a second that delay and schedule topics have compensated.";
        out.family(name, MetricKind::Counter, help);
        out.sample(&[("direction", &"forward")], self.steps_forward.get());
        out.sample(&[("direction", &"backward")], self.steps_backward.get());
    }
}

/// A broker without a gateway has none of these.
#[derive(Debug, Default)]
pub struct GatewayMetrics {
    pub requests: PerLabel<GatewayApi, PerLabel<StatusClass, Counter>>,
    pub request_seconds: PerLabel<GatewayApi, DurationHistogram>,
    pub streams: Arc<Gauge>,
    pub streams_max: usize,
}

impl GatewayMetrics {
    pub fn write_to(&self, out: &mut dyn MetricSink) {
        let help =
            "Requests that clients have sent to this broker's gateway, without probes and scrapes.";
        write_family(out, "highwater_gateway_requests_total", help, &self.requests);
        let help = "Time from receiving a request to the headers of its response, including waits.";
        let name = "highwater_gateway_request_duration_seconds";
        write_family(out, name, help, &self.request_seconds);
        let help = "Open live tails and gRPC streams.";
        write_family(out, "highwater_gateway_streams", help, &*self.streams);
        let help = "The setting highwater.gateway.streams.max.";
        out.gauge("highwater_gateway_streams_limit", help, self.streams_max);
    }
}

label! {
    GatewayApi as "api" {
        /// Also the paths that no API has.
        Rest = "rest",
        Registry = "registry",
        Grpc = "grpc",
        /// The console's files. Its pages get their data from the other APIs.
        Console = "console",
    }
}

label! {
    /// How a request of the gateway has ended.
    StatusClass as "status" {
        Success = "2xx",
        Redirection = "3xx",
        ClientError = "4xx",
        ServerError = "5xx",
        /// The client went away before the response.
        Cancelled = "cancelled",
    }
}

/// A broker without a mirror has none of these.
#[derive(Debug, Default)]
pub struct MirrorMetrics {
    pub lag: Gauge,
    pub partitions: PerLabel<MirroredAs, Gauge>,
    pub errors: PerLabel<MirrorErrorCause, Gauge>,
    pub copied_bytes: Counter,
    pub missed_offsets: Counter,
    /// The monotonic time of the last complete refresh in milliseconds; -1 if none is due.
    pub refreshed_at_ms: Gauge,
}

impl MirrorMetrics {
    pub fn write_to(&self, out: &mut dyn MetricSink, now: Duration) {
        let help = "Offsets that the source was last known to have and this broker lacks.";
        write_family(out, "highwater_mirror_lag_records", help, &self.lag);
        let help = "Read-only partitions by their state.";
        write_family(out, "highwater_mirror_partitions", help, &self.partitions);
        let help = "Partitions, and other parts of the mirror, that an error holds up.";
        write_family(out, "highwater_mirror_errors", help, &self.errors);
        let help = "Bytes of the batches that the mirror has appended.";
        write_family(out, "highwater_mirror_copied_bytes_total", help, &self.copied_bytes);
        let help = "Offsets that the source deleted before they were copied.";
        write_family(out, "highwater_mirror_missed_offsets_total", help, &self.missed_offsets);
        let refreshed_at =
            u64::try_from(self.refreshed_at_ms.get()).map_or(now, Duration::from_millis);
        let help = "Time since topics, configs, committed offsets and ACLs were last all copied.";
        let age = now.saturating_sub(refreshed_at).as_secs_f64();
        out.gauge("highwater_mirror_refresh_age_seconds", help, age);
    }
}

label! {
    MirroredAs as "state" {
        Mirroring = "mirroring",
        Paused = "paused",
        Failed = "failed",
    }
}

label! {
    MirrorErrorCause as "cause" {
        Unreachable = "unreachable",
        /// TLS or the login.
        Authentication = "authentication",
        Authorization = "authorization",
        /// The source's log or topic is no longer the one that was copied.
        Diverged = "diverged",
        Other = "other",
    }
}

/// The traffic within and between racks, which a cloud bills differently. Counts a fetch only if
/// both its consumer and the broker have a rack.
#[derive(Debug, Default)]
pub struct RackBytes {
    pub same_rack: Counter,
    pub other_rack: Counter,
}

impl RackBytes {
    pub fn write_to(&self, out: &mut dyn MetricSink) {
        let help = "Bytes of batches sent to consumers whose client.rack is this broker's rack.";
        write_family(out, "highwater_fetch_same_rack_bytes_total", help, &self.same_rack);
        let help = "Bytes of batches sent to consumers whose client.rack is another rack.";
        write_family(out, "highwater_fetch_other_rack_bytes_total", help, &self.other_rack);
    }
}

label! {
    StoreOperation as "operation" {
        Put = "put",
        Get = "get",
        List = "list",
        Delete = "delete",
    }
}

/// The totals of one broker for the object store and tiered storage.
#[derive(Debug, Default)]
pub struct StoreMetrics {
    pub requests: PerLabel<StoreOperation, DurationHistogram>,
    pub failures: PerLabel<StoreOperation, Counter>,
    pub uploaded_bytes: Counter,
    pub downloaded_bytes: Counter,
    pub cache_hits: Counter,
    pub cache_misses: Counter,
    pub cache_bytes: Gauge,
    pub tiering_failures: Counter,
    pub merges: Counter,
    pub wal: WalMetrics,
}

/// The write-ahead log of a cluster.
#[derive(Debug, Default)]
pub struct WalMetrics {
    pub puts: DurationHistogram,
    pub confirmations: DurationHistogram,
    pub written_bytes: Counter,
    pub replay_bytes: Gauge,
    pub summaries: Counter,
    pub summary_bytes: Counter,
    pub adoptions: DurationHistogram,
    pub store_attached: Gauge,
    pub store_detachments: Counter,
    pub store_synchronous: Gauge,
    pub store_bytes: Gauge,
}

impl StoreMetrics {
    pub fn write_to(&self, out: &mut dyn MetricSink) {
        let help = "Duration of requests to the object store, including their retries.";
        write_family(out, "highwater_store_request_seconds", help, &self.requests);
        let help = "Requests to the object store that failed after their retries. A missing object counts only if it must exist.";
        write_family(out, "highwater_store_request_failures_total", help, &self.failures);
        let help = "Bytes of segments and summaries uploaded to the object store.";
        write_family(out, "highwater_store_uploaded_bytes_total", help, &self.uploaded_bytes);
        let help = "Bytes downloaded into the block cache, or to adopt partitions in a cluster.";
        write_family(out, "highwater_store_downloaded_bytes_total", help, &self.downloaded_bytes);
        let help = "Lookups that found a block of a remote segment in the cache.";
        write_family(out, "highwater_store_cache_hits_total", help, &self.cache_hits);
        let help = "Lookups that started the download of a block; read-ahead is not counted.";
        write_family(out, "highwater_store_cache_misses_total", help, &self.cache_misses);
        let help = "Disk space used by the block cache.";
        write_family(out, "highwater_store_cache_bytes", help, &self.cache_bytes);
        let help = "Attempts to upload, offload, merge or delete the segments of a partition that failed and will be repeated.";
        write_family(out, "highwater_tier_failures_total", help, &self.tiering_failures);
        let help = "Runs of small remote segments that a broker of a cluster has merged into one.";
        write_family(out, "highwater_tier_merges_total", help, &self.merges);
        self.wal.write_to(out);
    }
}

impl WalMetrics {
    fn write_to(&self, out: &mut dyn MetricSink) {
        let help = "Time to store an object of a cluster's write-ahead log, including retries.";
        write_family(out, "highwater_wal_put_seconds", help, &self.puts);
        let help =
            "Time that stored objects waited for etcd to confirm that the write-ahead log is open.";
        write_family(out, "highwater_wal_confirmation_seconds", help, &self.confirmations);
        let help = "Bytes confirmed in a cluster's write-ahead log.";
        write_family(out, "highwater_wal_written_bytes_total", help, &self.written_bytes);
        let help =
            "Bytes of batches that the next leaders would have to download before they serve.";
        write_family(out, "highwater_wal_replay_bytes", help, &self.replay_bytes);
        let help = "Summaries of the write-ahead log that this broker has committed.";
        write_family(out, "highwater_wal_summaries_total", help, &self.summaries);
        let help = "Size of the summaries that this broker has committed.";
        write_family(out, "highwater_wal_summary_bytes_total", help, &self.summary_bytes);
        let help = "Time to take over partitions from the write-ahead log of another broker.";
        write_family(out, "highwater_wal_adoption_seconds", help, &self.adoptions);
        let help = "1 while this broker writes its log objects to highwater.wal.store.";
        write_family(out, "highwater_wal_store_attached", help, &self.store_attached);
        let help = "Times that this broker has gone from highwater.wal.store back to the bucket.";
        write_family(out, "highwater_wal_store_detachments_total", help, &self.store_detachments);
        let help = "0 if highwater.wal.store is PostgreSQL without synchronous_standby_names, or has not been reached.";
        write_family(out, "highwater_wal_store_synchronous", help, &self.store_synchronous);
        let help = "Size of the table in PostgreSQL with the log objects of all brokers.";
        write_family(out, "highwater_wal_store_bytes", help, &self.store_bytes);
    }
}
