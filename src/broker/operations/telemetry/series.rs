//! Turns the points of a push into series with Prometheus names, and merges them with those of the
//! previous push.
//!
//! Names are translated here rather than when they are shown, because different names can have the
//! same translation and a series must be unique.

use std::collections::BTreeMap;

use super::Selection;
use super::otlp::{self, Attributes, Malformed, Point};

/// The limits of one instance. A Java producer of one topic has about 100 series.
pub(super) const INSTANCE_SERIES_MAX: usize = 4_096;
pub(super) const INSTANCE_BYTES_MAX: usize = 2 << 20;

/// A point with more labels, or with a longer name or label, is dropped.
const LABELS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 256;
pub(super) const VALUE_BYTES_MAX: usize = 256;

/// A series and a label without their text, including the overhead of the allocator.
const SERIES_BYTES: usize = 160;
const LABEL_BYTES: usize = 64;

/// Keeps the names of clients apart from those of the broker.
const NAME_PREFIX: &str = "kafka_client_";
const STANDARD_NAMESPACE: &str = "org.apache.kafka.";

/// The labels that the broker adds, and those that have a meaning to Prometheus.
const RESERVED_LABELS: [&str; 8] = [
    "address",
    "client_id",
    "client_instance_id",
    "le",
    "principal",
    "quantile",
    "software_name",
    "software_version",
];

/// Valid and unique label names in ascending order, with their values, none of which is empty.
pub type Labels = Box<[(Box<str>, Box<str>)]>;

/// The latest value of a gauge, or the total of a sum.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// A valid Prometheus name.
    pub name: Box<str>,
    pub labels: Labels,
    pub kind: SeriesKind,
    pub value: f64,
    /// The name that the client pushed, which subscriptions refer to.
    pub metric: Box<str>,
    is_delta: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeriesKind {
    Gauge,
    Counter,
}

/// The contents of one push, within the limits of an instance.
#[derive(Debug, Default)]
pub(super) struct PushedSeries {
    attributes: BTreeMap<Box<str>, Box<str>>,
    /// After decoding, unique and ordered by name and labels.
    series: Vec<Series>,
    bytes: usize,
    points: usize,
    dropped_points: u64,
}

/// What the broker has left for one instance.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    pub(super) series: usize,
    pub(super) bytes: usize,
    /// Charged for each series, because each line of `/metrics` repeats the client's identity. That
    /// way the pool bounds the size of a scrape too.
    pub(super) identity_bytes: usize,
}

#[derive(Debug)]
pub(super) struct Merged {
    pub(super) attributes: Labels,
    pub(super) series: Vec<Series>,
    pub(super) bytes: usize,
    pub(super) dropped_points: u64,
}

impl Series {
    fn key(&self) -> (&str, &Labels) {
        (&self.name, &self.labels)
    }

    fn memory_bytes(&self) -> usize {
        SERIES_BYTES + self.name.len() + self.metric.len() + labels_bytes(&self.labels)
    }
}

impl PushedSeries {
    /// Decodes the metrics that `selection` includes. Others are ignored, so a client cannot add
    /// series that no operator has subscribed to.
    pub(super) fn decode(payload: &[u8], selection: &Selection) -> Result<Self, Malformed> {
        let mut decoder = Decoder { pushed: Self::default(), selection };
        otlp::walk(payload, &mut decoder)?;
        let mut pushed = decoder.pushed;
        pushed.series.sort_by(|a, b| a.key().cmp(&b.key()));
        pushed.series.dedup_by(|later, first| {
            let is_same = later.key() == first.key();
            if is_same {
                first.value = later.value + if later.is_delta { first.value } else { 0.0 };
            }
            is_same
        });
        Ok(pushed)
    }

    /// Adds the deltas to the totals in `previous`. A total that the push omits is kept, because
    /// some clients omit deltas of zero; any other omitted series ends. At the limit, series that
    /// continue take precedence over new ones, and new ones over omitted ones.
    pub(super) fn merge(
        self,
        previous: &[Series],
        selection: &Selection,
        capacity: Capacity,
    ) -> Merged {
        let mut continued = Vec::new();
        let mut new = Vec::new();
        let mut omitted: Vec<_> = previous.iter().map(Some).collect();
        for mut series in self.series {
            let Ok(index) = previous.binary_search_by(|stored| stored.key().cmp(&series.key()))
            else {
                new.push(series);
                continue;
            };
            omitted[index] = None;
            if series.is_delta {
                series.value += previous[index].value;
            }
            continued.push(series);
        }
        let attributes: Labels = self.attributes.into_iter().collect();
        let bytes = SERIES_BYTES + labels_bytes(&attributes);
        let mut merged =
            Merged { attributes, series: Vec::new(), bytes, dropped_points: self.dropped_points };
        for series in continued.into_iter().chain(new) {
            merged.dropped_points += u64::from(!merged.try_add(series, capacity));
        }
        let totals = omitted.into_iter().flatten().filter(|series| series.is_delta);
        for total in totals.filter(|total| selection.includes(&total.metric)) {
            merged.try_add(total.clone(), capacity);
        }
        merged.series.sort_unstable_by(|a, b| a.key().cmp(&b.key()));
        merged.series.shrink_to_fit();
        merged
    }

    /// Returns false if the point exceeds a limit.
    fn try_add(&mut self, point: Point<'_>) -> Result<bool, Malformed> {
        self.points += 1;
        if self.points > INSTANCE_SERIES_MAX || point.metric.len() > NAME_BYTES_MAX {
            return Ok(false);
        }
        let Some(labels) = labels(point.attributes)? else { return Ok(false) };
        let Point { value, is_delta, .. } = point;
        let kind = if point.is_monotonic { SeriesKind::Counter } else { SeriesKind::Gauge };
        let name = series_name(point);
        let series = Series { name, labels, kind, value, metric: point.metric.into(), is_delta };
        // One such delta would spoil the total for good.
        let is_invalid = is_delta && (!value.is_finite() || point.is_monotonic && value < 0.0);
        if is_invalid || self.bytes + series.memory_bytes() > INSTANCE_BYTES_MAX {
            return Ok(false);
        }
        self.bytes += series.memory_bytes();
        self.series.push(series);
        Ok(true)
    }
}

impl Merged {
    fn try_add(&mut self, series: Series, capacity: Capacity) -> bool {
        let bytes = self.bytes + series.memory_bytes() + capacity.identity_bytes;
        let fits = self.series.len() < capacity.series.min(INSTANCE_SERIES_MAX)
            && bytes <= capacity.bytes.min(INSTANCE_BYTES_MAX);
        if fits {
            self.bytes = bytes;
            self.series.push(series);
        }
        fits
    }
}

/// Receives the contents of a payload.
pub(super) struct Decoder<'a> {
    pushed: PushedSeries,
    pub(super) selection: &'a Selection,
}

impl Decoder<'_> {
    /// Java repeats the resource for every metric, so the attributes of all are combined.
    pub(super) fn resource(&mut self, attributes: Attributes<'_>) -> Result<(), Malformed> {
        for (name, value) in labels(attributes)?.unwrap_or_default() {
            if self.pushed.attributes.len() < LABELS_MAX {
                self.pushed.attributes.insert(name, value);
            }
        }
        Ok(())
    }

    pub(super) fn point(&mut self, point: Point<'_>) -> Result<(), Malformed> {
        let is_added = self.pushed.try_add(point)?;
        self.pushed.dropped_points += u64::from(!is_added);
        Ok(())
    }
}

/// `None` if the attributes exceed a limit.
fn labels(attributes: Attributes<'_>) -> Result<Option<Labels>, Malformed> {
    let mut labels = BTreeMap::new();
    for (index, attribute) in attributes.iter().enumerate() {
        let (key, value) = attribute?;
        if index >= LABELS_MAX || key.len() > NAME_BYTES_MAX || value.len() > VALUE_BYTES_MAX {
            return Ok(None);
        }
        // To Prometheus, an empty label is the same as none.
        if !value.is_empty() {
            labels.insert(label_name(key), value.into());
        }
    }
    Ok(Some(labels.into_iter().collect()))
}

fn labels_bytes(labels: &Labels) -> usize {
    labels.iter().map(|(name, value)| LABEL_BYTES + name.len() + value.len()).sum()
}

fn series_name(point: Point<'_>) -> Box<str> {
    let name = sanitized(point.metric.strip_prefix(STANDARD_NAMESPACE).unwrap_or(point.metric));
    let lacks_total = point.is_monotonic && point.suffix.is_empty() && !name.ends_with("_total");
    format!("{NAME_PREFIX}{name}{}", if lacks_total { "_total" } else { point.suffix }).into()
}

fn label_name(key: &str) -> Box<str> {
    let name = sanitized(key);
    let is_usable = name.starts_with(|first: char| first.is_ascii_alphabetic())
        && !RESERVED_LABELS.contains(&name.as_str());
    if is_usable { name.into() } else { format!("exported_{name}").into() }
}

fn sanitized(name: &str) -> String {
    name.chars()
        .map(|character| if character.is_ascii_alphanumeric() { character } else { '_' })
        .collect()
}

/// The longest prefix of `text` that has at most `bytes_max` bytes.
pub(super) fn truncated(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
