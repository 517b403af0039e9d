//! The latency statistics and report lines of `kafka-producer-perf-test`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::MEBIBYTE;

#[derive(Debug, Default)]
pub(super) struct Latencies {
    /// The number of records by latency in whole milliseconds.
    histogram: BTreeMap<u128, u64>,
    records: u64,
    sum_ms: f64,
    max_ms: f64,
}

impl Latencies {
    pub fn add(&mut self, latency: Duration, records: u64) {
        let millis = latency.as_secs_f64() * 1000.0;
        *self.histogram.entry(latency.as_millis()).or_default() += records;
        self.records += records;
        self.sum_ms += millis * records as f64;
        self.max_ms = self.max_ms.max(millis);
    }

    /// The line for one reporting interval.
    pub fn interval_line(&self, elapsed: Duration, record_bytes: u32) -> String {
        let (rate, megabytes, average) = self.rates(elapsed, record_bytes);
        format!(
            "{} records sent, {rate:.1} records/sec ({megabytes:.2} MB/sec), {average:.1} ms avg \
             latency, {:.1} ms max latency.",
            self.records, self.max_ms
        )
    }

    /// The line for the whole run.
    pub fn summary_line(&self, elapsed: Duration, record_bytes: u32) -> String {
        let (rate, megabytes, average) = self.rates(elapsed, record_bytes);
        let [p50, p95, p99, p999] = [500, 950, 990, 999].map(|per_mille| self.quantile(per_mille));
        format!(
            "{} records sent, {rate:.6} records/sec ({megabytes:.2} MB/sec), {average:.2} ms avg \
             latency, {:.2} ms max latency, {p50} ms 50th, {p95} ms 95th, {p99} ms 99th, {p999} ms \
             99.9th.",
            self.records, self.max_ms
        )
    }

    /// Records per second, megabytes per second and the average latency.
    fn rates(&self, elapsed: Duration, record_bytes: u32) -> (f64, f64, f64) {
        let rate = self.records as f64 / elapsed.as_secs_f64();
        (rate, rate * f64::from(record_bytes) / MEBIBYTE, self.sum_ms / self.records as f64)
    }

    fn quantile(&self, per_mille: u128) -> u128 {
        let rank = u128::from(self.records) * per_mille / 1000;
        let mut seen = 0;
        let mut buckets = self.histogram.iter();
        let bucket = buckets.find(|(_, count)| {
            seen += u128::from(**count);
            seen > rank
        });
        bucket.map_or(0, |(millis, _)| *millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_weighted_by_records() {
        let mut latencies = Latencies::default();
        for (millis, records) in [(1, 900), (10, 80), (100, 19), (1000, 1)] {
            latencies.add(Duration::from_millis(millis), records);
        }
        assert_eq!(
            latencies.summary_line(Duration::from_secs(2), 1024),
            "1000 records sent, 500.000000 records/sec (0.49 MB/sec), 4.60 ms avg latency, 1000.00 \
             ms max latency, 1 ms 50th, 10 ms 95th, 100 ms 99th, 1000 ms 99.9th."
        );
    }
}
