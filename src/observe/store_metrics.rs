//! The metrics of the object store, of tiered storage and of a cluster's write-ahead log.

use super::metric::{Counter, DurationHistogram, Gauge, Label, PerLabel, write_family};
use super::metrics::label;
use super::sink::MetricSink;

label! {
    /// A kind of request to the object store.
    StoreOperation as "operation" {
        Put = "put",
        Get = "get",
        List = "list",
        Delete = "delete",
    }
}

/// The totals of one broker.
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
