//! The metrics of the object store and of tiered storage.

use super::metric::{Counter, DurationHistogram, Gauge, Label, PerLabel};
use super::metrics::write_family;

/// A kind of request to the object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreOperation {
    Put,
    Get,
    List,
    Delete,
}

impl Label for StoreOperation {
    const NAME: &'static str = "operation";
    const ALL: &'static [Self] = &[Self::Put, Self::Get, Self::List, Self::Delete];

    fn index(self) -> usize {
        self as usize
    }

    fn text(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::List => "list",
            Self::Delete => "delete",
        }
    }
}

/// The totals of one broker.
#[derive(Debug, Default)]
pub(crate) struct StoreMetrics {
    pub(crate) requests: PerLabel<StoreOperation, DurationHistogram>,
    pub(crate) failures: PerLabel<StoreOperation, Counter>,
    pub(crate) uploaded_bytes: Counter,
    pub(crate) downloaded_bytes: Counter,
    pub(crate) cache_hits: Counter,
    pub(crate) cache_misses: Counter,
    pub(crate) cache_bytes: Gauge,
    pub(crate) tiering_failures: Counter,
}

impl StoreMetrics {
    /// Writes the metrics in the Prometheus text format.
    pub(crate) fn expose(&self, out: &mut String) {
        let help = "Duration of requests to the object store, including their retries.";
        write_family(out, "highwater_store_request_seconds", help, &self.requests);
        let help = "Requests to the object store that failed after their retries.";
        write_family(out, "highwater_store_request_failures_total", help, &self.failures);
        let help = "Bytes of segments uploaded to the object store.";
        write_family(out, "highwater_store_uploaded_bytes_total", help, &self.uploaded_bytes);
        let help = "Bytes of remote segments downloaded into the block cache.";
        write_family(out, "highwater_store_downloaded_bytes_total", help, &self.downloaded_bytes);
        let help = "Lookups that found a block of a remote segment in the cache.";
        write_family(out, "highwater_store_cache_hits_total", help, &self.cache_hits);
        let help = "Lookups that started the download of a block; read-ahead is not counted.";
        write_family(out, "highwater_store_cache_misses_total", help, &self.cache_misses);
        let help = "Disk space used by the block cache.";
        write_family(out, "highwater_store_cache_bytes", help, &self.cache_bytes);
        let help = "Attempts to upload, offload or delete the segments of a partition that failed and will be repeated.";
        write_family(out, "highwater_tier_failures_total", help, &self.tiering_failures);
    }
}
