//! The recent rate of each kind of request, which is what a store bills.

use std::time::Duration;

use highwater_observe::{Label, StoreOperation};
use parking_lot::Mutex;

use super::Store;

/// A rate covers between one and two of these, or the time since the start.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(300);
const HOUR: Duration = Duration::from_secs(3_600);

/// The last two samples of a store's totals, oldest first.
#[derive(Debug)]
pub struct RequestRates(Mutex<[Sample; 2]>);

#[derive(Clone, Copy, Debug)]
struct Sample {
    time: Duration,
    /// In the order of [`StoreOperation::ALL`].
    requests: [u64; 4],
}

impl RequestRates {
    pub(super) fn new(store: &Store) -> Self {
        Self(Mutex::new([Sample::of(store); 2]))
    }

    /// Must be called regularly.
    pub fn sample(&self, store: &Store) {
        self.add(Sample::of(store));
    }

    /// The requests per hour, in the order of [`StoreOperation::ALL`].
    pub fn per_hour(&self, store: &Store) -> [u64; 4] {
        self.until(Sample::of(store))
    }

    fn add(&self, now: Sample) {
        let mut samples = self.0.lock();
        if now.time >= samples[1].time + SAMPLE_INTERVAL {
            *samples = [samples[1], now];
        }
    }

    fn until(&self, now: Sample) -> [u64; 4] {
        let [first, _] = *self.0.lock();
        let elapsed_ms = now.time.saturating_sub(first.time).as_millis().max(1);
        std::array::from_fn(|kind| {
            let requests = now.requests[kind].saturating_sub(first.requests[kind]);
            u64::try_from(u128::from(requests) * HOUR.as_millis() / elapsed_ms).unwrap_or(u64::MAX)
        })
    }
}

impl Sample {
    fn of(store: &Store) -> Self {
        let count = |kind: usize| store.metrics.requests.of(StoreOperation::ALL[kind]).count();
        Self { time: store.clock.monotonic(), requests: std::array::from_fn(count) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64, puts: u64) -> Sample {
        Sample { time: Duration::from_secs(seconds), requests: [puts, 7, 7, 7] }
    }

    #[test]
    fn a_rate_forgets_what_is_older_than_ten_minutes() {
        let rates = RequestRates(Mutex::new([at(0, 5); 2]));
        assert_eq!(rates.until(at(0, 5)), [0; 4]);
        assert_eq!(rates.until(at(60, 105)), [6_000, 0, 0, 0]);
        (60..=600).for_each(|seconds| rates.add(at(seconds, 105)));
        assert_eq!(rates.until(at(660, 106)), [10, 0, 0, 0]);
    }
}
