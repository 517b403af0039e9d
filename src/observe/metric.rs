//! The metric types: plain atomics, updated without a lock or a lookup.
//!
//! All orderings are relaxed. Metrics synchronize nothing, and a scrape may see one counter
//! slightly ahead of another.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::api_names::{API_SLOTS, api_name};
use super::sink::{HistogramSample, MetricKind, MetricSink, SampleLabel};

/// A monotonically increasing count.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn increment(&self) {
        self.add(1);
    }

    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A value that can increase and decrease.
#[derive(Debug, Default)]
pub struct Gauge(AtomicI64);

impl Gauge {
    pub fn increment(&self) {
        self.add(1);
    }

    pub fn decrement(&self) {
        self.add(-1);
    }

    pub fn add(&self, change: i64) {
        self.0.fetch_add(change, Relaxed);
    }

    pub fn set(&self, value: i64) {
        self.0.store(value, Relaxed);
    }

    pub fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }
}

/// The inclusive upper bounds of the histogram buckets, in microseconds. A last bucket takes the
/// rest.
const BOUNDS_MICROS: [u64; 17] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// A histogram of durations from 50 microseconds to 10 seconds.
#[derive(Debug, Default)]
pub struct DurationHistogram {
    buckets: [AtomicU64; BOUNDS_MICROS.len() + 1],
    sum_micros: AtomicU64,
}

impl DurationHistogram {
    pub const BOUNDS_MICROS: &[u64] = &BOUNDS_MICROS;

    pub fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_MICROS.partition_point(|&bound| bound < micros);
        self.buckets[bucket].fetch_add(1, Relaxed);
        self.sum_micros.fetch_add(micros, Relaxed);
    }

    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|bucket| bucket.load(Relaxed)).sum()
    }

    /// The number of durations in each bucket; the last one is above all bounds.
    pub fn bucket_counts(&self) -> Vec<u64> {
        self.buckets.iter().map(|bucket| bucket.load(Relaxed)).collect()
    }

    pub fn sum_micros(&self) -> u64 {
        self.sum_micros.load(Relaxed)
    }
}

/// One metric per Kafka API, indexed by API key.
#[derive(Debug)]
pub struct PerApi<T>([T; API_SLOTS]);

impl<T: Default> Default for PerApi<T> {
    fn default() -> Self {
        Self(std::array::from_fn(|_| T::default()))
    }
}

impl<T> PerApi<T> {
    /// Returns the metric of an API. Unknown keys share one.
    pub fn of(&self, api_key: i16) -> &T {
        let slot = usize::try_from(api_key).unwrap_or(usize::MAX).min(API_SLOTS - 1);
        &self.0[slot]
    }
}

/// The counters per API; the last one takes all higher versions. The highest version in Kafka 4.4
/// is 18.
const VERSION_SLOTS: usize = 32;

/// One counter per API version, which shows whether clients still use old versions.
#[derive(Debug, Default)]
pub struct PerVersion(PerApi<[Counter; VERSION_SLOTS]>);

impl PerVersion {
    /// Returns the counter of an API version. Out-of-range versions share one.
    pub fn of(&self, api_key: i16, version: i16) -> &Counter {
        let slot = usize::try_from(version).unwrap_or(usize::MAX).min(VERSION_SLOTS - 1);
        &self.0.of(api_key)[slot]
    }
}

/// One metric per value of a low-cardinality label.
#[derive(Debug)]
pub struct PerLabel<L, T> {
    values: Vec<T>,
    label: std::marker::PhantomData<fn(L)>,
}

pub trait Label: Copy + 'static {
    const NAME: &'static str;
    /// All values, ordered by [`Label::index`].
    const ALL: &'static [Self];
    /// Returns the position in [`Label::ALL`].
    fn index(self) -> usize;
    fn text(self) -> &'static str;
}

impl<L: Label, T: Default> Default for PerLabel<L, T> {
    fn default() -> Self {
        let values = L::ALL.iter().map(|_| T::default()).collect();
        Self { values, label: std::marker::PhantomData }
    }
}

impl<L: Label> PerLabel<L, Gauge> {
    pub fn sum(&self) -> i64 {
        self.values.iter().map(Gauge::get).sum()
    }
}

impl<L: Label, T> PerLabel<L, T> {
    pub fn of(&self, label: L) -> &T {
        &self.values[label.index()]
    }
}

/// Writes a metric as a family of its own.
pub(super) fn write_family<T: Expose>(
    out: &mut dyn MetricSink,
    name: &str,
    help: &str,
    metric: &T,
) {
    out.family(name, T::KIND, help);
    metric.expose(&[], out);
}

/// A metric that can be written to a sink.
pub(super) trait Expose {
    const KIND: MetricKind;
    /// Adds its samples to the current family.
    fn expose(&self, labels: &[SampleLabel<'_>], out: &mut dyn MetricSink);
}

impl Expose for Counter {
    const KIND: MetricKind = MetricKind::Counter;

    fn expose(&self, labels: &[SampleLabel<'_>], out: &mut dyn MetricSink) {
        out.sample(labels, self.get());
    }
}

impl Expose for Gauge {
    const KIND: MetricKind = MetricKind::Gauge;

    fn expose(&self, labels: &[SampleLabel<'_>], out: &mut dyn MetricSink) {
        out.sample(labels, self.get());
    }
}

impl Expose for DurationHistogram {
    const KIND: MetricKind = MetricKind::Histogram;

    fn expose(&self, labels: &[SampleLabel<'_>], out: &mut dyn MetricSink) {
        let histogram = HistogramSample {
            bounds: &BOUNDS_MICROS.map(seconds),
            bucket_counts: &self.bucket_counts(),
            sum: seconds(self.sum_micros()),
        };
        out.histogram(labels, histogram);
    }
}

impl<T: Expose + Unused> Expose for PerApi<T> {
    const KIND: MetricKind = T::KIND;

    /// Omits unused APIs, since most clients use about a dozen of the ninety.
    fn expose(&self, _labels: &[SampleLabel<'_>], out: &mut dyn MetricSink) {
        for (slot, metric) in self.0.iter().enumerate().filter(|(_, metric)| !metric.is_unused()) {
            metric.expose(&[("api", &api_name(slot))], out);
        }
    }
}

impl Expose for PerVersion {
    const KIND: MetricKind = Counter::KIND;

    /// Omits unused versions.
    fn expose(&self, _labels: &[SampleLabel<'_>], out: &mut dyn MetricSink) {
        for (api, versions) in self.0.0.iter().enumerate() {
            for (version, counter) in versions.iter().enumerate().filter(|(_, c)| !c.is_unused()) {
                let version =
                    if version == VERSION_SLOTS - 1 { "other".into() } else { version.to_string() };
                counter.expose(&[("api", &api_name(api)), ("version", &version)], out);
            }
        }
    }
}

impl<L: Label, T: Expose> Expose for PerLabel<L, T> {
    const KIND: MetricKind = T::KIND;

    fn expose(&self, labels: &[SampleLabel<'_>], out: &mut dyn MetricSink) {
        for label in L::ALL {
            self.of(*label).expose(&[labels, &[(L::NAME, &label.text())]].concat(), out);
        }
    }
}

/// A metric that can report whether it has ever been updated.
pub(super) trait Unused {
    fn is_unused(&self) -> bool;
}

impl Unused for Counter {
    fn is_unused(&self) -> bool {
        self.get() == 0
    }
}

impl Unused for DurationHistogram {
    fn is_unused(&self) -> bool {
        self.count() == 0
    }
}

#[expect(clippy::cast_precision_loss, reason = "exact up to 285 years")]
fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}
