//! Encodes metrics as OTLP, with the names and labels that they have in `/metrics`.

use highwater_observe::{HistogramSample, MetricKind, MetricSink, SampleLabel, SampleValue};
use highwater_types::Timestamp;
use prost::Message;

use super::proto::{
    HistogramPoint, KeyValue, Metric, NumberPoint, Points, TEMPORALITY_CUMULATIVE, nanos,
};

/// Keeps a request far below the 4 MiB that collectors commonly accept.
const POINTS_PER_METRIC_MAX: usize = 256;
const BATCH_BYTES: usize = 512 << 10;

/// Encodes each family as one metric, or as several if it has many series.
#[derive(Debug)]
pub(super) struct OtlpEncoder {
    start_nanos: u64,
    time_nanos: u64,
    name: String,
    kind: MetricKind,
    help: String,
    /// The encoded points of the current family that are not in a metric yet.
    points: Vec<Vec<u8>>,
    metrics: Vec<Vec<u8>>,
}

/// The unit in UCUM, from the suffix that Prometheus's conventions give the name.
fn unit_of(name: &str) -> &'static str {
    match name.trim_end_matches("_total").rsplit('_').next() {
        Some("seconds") => "s",
        Some("bytes") => "By",
        _ => "",
    }
}

impl OtlpEncoder {
    pub(super) fn new(started_at: Timestamp, now: Timestamp) -> Self {
        Self {
            start_nanos: nanos(started_at),
            time_nanos: nanos(now),
            name: String::new(),
            kind: MetricKind::Gauge,
            help: String::new(),
            points: Vec::new(),
            metrics: Vec::new(),
        }
    }

    /// The encoded metrics, in batches for one request each.
    pub(super) fn into_batches(mut self) -> impl Iterator<Item = Vec<Vec<u8>>> {
        self.finish_metric();
        let mut metrics = self.metrics.into_iter();
        std::iter::from_fn(move || {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while bytes < BATCH_BYTES
                && let Some(metric) = metrics.next()
            {
                bytes += metric.len();
                batch.push(metric);
            }
            (!batch.is_empty()).then_some(batch)
        })
    }

    fn add_point(&mut self, point: &impl Message) {
        self.points.push(point.encode_to_vec());
        if self.points.len() == POINTS_PER_METRIC_MAX {
            self.finish_metric();
        }
    }

    /// A family without points has no metric.
    fn finish_metric(&mut self) {
        if self.points.is_empty() {
            return;
        }
        let mut metric = Metric {
            name: self.name.clone(),
            description: self.help.clone(),
            unit: unit_of(&self.name).to_owned(),
            ..Metric::default()
        };
        let (field, temporality) = match self.kind {
            MetricKind::Histogram => (&mut metric.histogram, TEMPORALITY_CUMULATIVE),
            MetricKind::Counter => (&mut metric.sum, TEMPORALITY_CUMULATIVE),
            MetricKind::Gauge => (&mut metric.gauge, 0),
        };
        let is_monotonic = self.kind == MetricKind::Counter;
        *field =
            Some(Points { points: std::mem::take(&mut self.points), temporality, is_monotonic });
        self.metrics.push(metric.encode_to_vec());
    }
}

impl MetricSink for OtlpEncoder {
    fn family(&mut self, name: &str, kind: MetricKind, help: &str) {
        self.finish_metric();
        name.clone_into(&mut self.name);
        self.kind = kind;
        help.clone_into(&mut self.help);
    }

    fn number(&mut self, labels: &[SampleLabel<'_>], value: SampleValue) {
        let value = match value {
            SampleValue::Signed(value) => value as f64,
            SampleValue::Unsigned(value) => value as f64,
            SampleValue::Float(value) | SampleValue::Pushed(value) => value,
        };
        self.add_point(&NumberPoint {
            start_nanos: self.start_nanos,
            time_nanos: self.time_nanos,
            value: Some(value),
            attributes: attributes(labels),
        });
    }

    fn histogram(&mut self, labels: &[SampleLabel<'_>], histogram: HistogramSample<'_>) {
        self.add_point(&HistogramPoint {
            start_nanos: self.start_nanos,
            time_nanos: self.time_nanos,
            count: histogram.bucket_counts.iter().sum(),
            sum: Some(histogram.sum),
            bucket_counts: histogram.bucket_counts.to_vec(),
            bounds: histogram.bounds.to_vec(),
            attributes: attributes(labels),
        });
    }
}

fn attributes(labels: &[SampleLabel<'_>]) -> Vec<KeyValue> {
    labels.iter().map(|(name, value)| KeyValue::text(*name, value.to_string())).collect()
}
