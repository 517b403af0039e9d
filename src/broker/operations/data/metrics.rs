//! Produce metrics, and a gauge guard shared with fetch.

use highwater_log::Appended;
use highwater_observe::{Gauge, Metrics};

/// The totals of one request's appends. They are summed first, so that each shared counter is
/// updated only once.
#[derive(Debug, Default)]
pub(super) struct AppendTotals {
    records: u64,
    bytes: u64,
    batches: u64,
    duplicates: u64,
    failed: u64,
    rejected_bytes: u64,
}

impl AppendTotals {
    /// Adds a batch of `bytes`; `appended` is `None` if it was rejected.
    pub(super) fn add(&mut self, bytes: usize, appended: Option<&Appended>) {
        match appended {
            None => {
                self.failed += 1;
                self.rejected_bytes += as_u64(bytes);
            }
            Some(appended) if appended.duplicate => self.duplicates += 1,
            Some(appended) => {
                let records = appended.end_offset.get() - appended.base_offset.get();
                self.records += u64::try_from(records).unwrap_or(0);
                self.bytes += as_u64(bytes);
                self.batches += 1;
            }
        }
    }

    pub(super) fn record(self, metrics: &Metrics) {
        metrics.produce_requests.add(self.batches + self.duplicates + self.failed);
        metrics.messages_in.add(self.records);
        metrics.bytes_in.add(self.bytes);
        metrics.append_batches.add(self.batches);
        if self.duplicates > 0 {
            metrics.append_duplicates.add(self.duplicates);
        }
        if self.failed > 0 {
            metrics.produce_failed.add(self.failed);
            metrics.bytes_rejected.add(self.rejected_bytes);
        }
    }
}

/// Counts a waiting request in a gauge until it is dropped.
pub(super) struct GaugeGuard<'a>(&'a Gauge);

impl<'a> GaugeGuard<'a> {
    pub(super) fn begin(gauge: &'a Gauge) -> Self {
        gauge.increment();
        Self(gauge)
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.decrement();
    }
}

pub(super) fn as_u64(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}
