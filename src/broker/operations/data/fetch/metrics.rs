//! The metrics of fetches.

use std::time::Duration;

use highwater_observe::Metrics;

use super::{FetchError, Fetched};
use crate::data::DataPlane;
use crate::data::metrics::{GaugeGuard, as_u64};

/// Counts the results of a fetch.
pub(super) fn record_fetch(metrics: &Metrics, results: &[Result<Fetched, FetchError>]) {
    let failed = results.iter().filter(|result| result.is_err()).count();
    let bytes: usize = results.iter().flatten().map(|record_fetch| record_fetch.records.len).sum();
    metrics.fetch_requests.add(as_u64(results.len()));
    metrics.bytes_out.add(as_u64(bytes));
    if failed > 0 {
        metrics.fetch_failed.add(as_u64(failed));
    }
}

/// Counts a delayed fetch as waiting, and records its wait time on drop.
pub(super) struct DelayedFetchTimer<'a> {
    data_plane: &'a DataPlane,
    since: Duration,
    _waiting: GaugeGuard<'a>,
}

impl<'a> DelayedFetchTimer<'a> {
    pub(super) fn begin(data_plane: &'a DataPlane) -> Self {
        let _waiting = GaugeGuard::begin(&data_plane.metrics.fetches_waiting);
        Self { data_plane, since: data_plane.env.clock.monotonic(), _waiting }
    }
}

impl Drop for DelayedFetchTimer<'_> {
    fn drop(&mut self) {
        let waited = self.data_plane.env.clock.monotonic().saturating_sub(self.since);
        self.data_plane.metrics.fetch_wait_seconds.observe(waited);
    }
}
