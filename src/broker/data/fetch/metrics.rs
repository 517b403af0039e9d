//! The metrics of fetches.

use std::time::Duration;

use super::{FetchError, Fetched};
use crate::broker::data::DataPlane;
use crate::broker::data::metrics::{Waiting, as_u64};
use crate::observe::Metrics;

/// Counts the results of a fetch.
pub(super) fn fetched(metrics: &Metrics, answers: &[Result<Fetched, FetchError>]) {
    let failed = answers.iter().filter(|answer| answer.is_err()).count();
    let bytes: usize = answers.iter().flatten().map(|fetched| fetched.records.len).sum();
    metrics.fetch_requests.add(as_u64(answers.len()));
    metrics.bytes_out.add(as_u64(bytes));
    if failed > 0 {
        metrics.fetch_failed.add(as_u64(failed));
    }
}

/// Counts a delayed fetch as waiting, and records its wait time on drop.
pub(super) struct FetchWaiting<'a> {
    data_plane: &'a DataPlane,
    since: Duration,
    _waiting: Waiting<'a>,
}

impl<'a> FetchWaiting<'a> {
    pub(super) fn begin(data_plane: &'a DataPlane) -> Self {
        let _waiting = Waiting::begin(&data_plane.metrics.fetches_waiting);
        Self { data_plane, since: data_plane.env.clock.monotonic(), _waiting }
    }
}

impl Drop for FetchWaiting<'_> {
    fn drop(&mut self) {
        let waited = self.data_plane.env.clock.monotonic().saturating_sub(self.since);
        self.data_plane.metrics.fetch_wait_seconds.observe(waited);
    }
}
