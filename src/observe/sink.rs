//! The destination of a scrape. Each metric is written once, to a [`MetricSink`], which encodes it:
//! as Prometheus text in `text_encoder`, or as OTLP in `monitoring`.

use std::fmt::Display;

/// Receives metric families, each followed by its samples.
pub trait MetricSink {
    /// Starts a family. The samples that follow belong to it; there may be none.
    fn family(&mut self, name: &str, kind: MetricKind, help: &str);

    /// Adds a sample to a family of counters or gauges.
    fn number(&mut self, labels: &[SampleLabel<'_>], value: SampleValue);

    /// Adds a sample to a family of histograms.
    fn histogram(&mut self, labels: &[SampleLabel<'_>], histogram: HistogramSample<'_>);
}

impl dyn MetricSink + '_ {
    /// Like [`MetricSink::number`], for any type of number.
    pub fn sample(&mut self, labels: &[SampleLabel<'_>], value: impl Into<SampleValue>) {
        self.number(labels, value.into());
    }

    /// Writes a family with one gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Into<SampleValue>) {
        self.family(name, MetricKind::Gauge, help);
        self.sample(&[], value);
    }

    /// Writes a family with one counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Into<SampleValue>) {
        self.family(name, MetricKind::Counter, help);
        self.sample(&[], value);
    }
}

/// The name of a label and its value, which is not escaped.
pub type SampleLabel<'a> = (&'a str, &'a dyn Display);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SampleValue {
    Signed(i64),
    Unsigned(u64),
    Float(f64),
    /// A value that a client has pushed. It may be infinite or of any magnitude.
    Pushed(f64),
}

#[derive(Clone, Copy, Debug)]
pub struct HistogramSample<'a> {
    /// The inclusive upper bounds of the buckets, in ascending order.
    pub bounds: &'a [f64],
    /// The observations in each bucket, not cumulative. The last bucket is above all bounds.
    pub bucket_counts: &'a [u64],
    pub sum: f64,
}

impl From<i64> for SampleValue {
    fn from(value: i64) -> Self {
        Self::Signed(value)
    }
}

impl From<u64> for SampleValue {
    fn from(value: u64) -> Self {
        Self::Unsigned(value)
    }
}

impl From<usize> for SampleValue {
    fn from(value: usize) -> Self {
        Self::Unsigned(value as u64)
    }
}

impl From<bool> for SampleValue {
    fn from(value: bool) -> Self {
        Self::Unsigned(value.into())
    }
}

impl From<f64> for SampleValue {
    fn from(value: f64) -> Self {
        Self::Float(value)
    }
}
