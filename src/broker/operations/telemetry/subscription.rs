//! Client metrics subscriptions, and their evaluation for one client (Kafka's
//! `ClientMetricsConfigs` and `ClientMetricsInstanceMetadata`).
//!
//! Patterns are compiled when a client is evaluated and are not kept. That happens once for each
//! client and change of the subscriptions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::{InvalidValue, Overrides, Value, table};
use highwater_coordinator::pattern::Pattern;
use highwater_metadata::{ConfigResource, Image};
use highwater_observe::warn;
use highwater_types::{Offset, Uuid};
use parking_lot::Mutex;
use twox_hash::XxHash32;

use super::ClientIdentity;

const ALL_METRICS: &str = "*";
const INTERVAL_MS: RangeInclusive<i64> = 100..=3_600_000;
/// The interval of a client without a subscription. As in Kafka, no client gets a longer one.
const INTERVAL_DEFAULT: Duration = Duration::from_secs(300);

/// The attributes that `match` can select by, in the order of [`attributes`].
const ATTRIBUTES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

#[derive(Debug)]
pub(crate) struct Subscription {
    prefixes: Vec<String>,
    interval: Duration,
    /// By index into [`ATTRIBUTES`]. As in Kafka, the last selector of an attribute applies.
    selectors: BTreeMap<usize, Pattern>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidSubscription {
    #[error("unknown config {0:?}")]
    UnknownKey(String),
    #[error(transparent)]
    Value(#[from] InvalidValue),
    #[error(transparent)]
    IntervalOutOfRange(InvalidValue),
}

/// All subscriptions at one point in time.
#[derive(Debug, Default)]
pub struct Subscriptions {
    /// Increases with every change.
    pub(super) version: u64,
    by_name: BTreeMap<String, Arc<Overrides>>,
}

/// The union of the subscriptions that match one client.
#[derive(Debug)]
pub struct Selection {
    pub(super) version: u64,
    /// Sorted prefixes of metric names, or only `*`.
    pub prefixes: Vec<String>,
    pub interval: Duration,
}

/// Avoids searching the configs of an image for subscriptions more than once.
#[derive(Debug, Default)]
pub(super) struct SubscriptionCache(Mutex<(Offset, Arc<Subscriptions>)>);

impl Subscription {
    /// Validates the configs in Kafka's order.
    pub fn parse(configs: &Overrides) -> Result<Self, InvalidSubscription> {
        if let Some(key) = configs.keys().find(|key| table::client_metrics(key).is_none()) {
            return Err(InvalidSubscription::UnknownKey(key.clone()));
        }
        let values = (value(configs, "metrics")?, value(configs, "interval.ms")?);
        let ((Value::List(prefixes), Value::Number(interval_ms)), Value::List(selectors)) =
            (values, value(configs, "match")?)
        else {
            unreachable!("the table defines these types");
        };
        if !INTERVAL_MS.contains(&interval_ms) {
            let reason = "interval must be between 100 and 3600000 (1 hour)";
            let error = invalid("interval.ms", &interval_ms.to_string(), reason);
            return Err(InvalidSubscription::IntervalOutOfRange(error));
        }
        let selectors =
            selectors.iter().map(|selector| parse_selector(selector)).collect::<Result<_, _>>()?;
        let interval = Duration::from_millis(interval_ms.unsigned_abs());
        Ok(Self { prefixes, interval, selectors })
    }

    /// A pattern that exceeds its work budget does not match.
    fn matches(&self, attributes: &[String; ATTRIBUTES.len()]) -> bool {
        let mut selectors = self.selectors.iter();
        selectors
            .all(|(index, pattern)| pattern.matcher().is_match(&attributes[*index]) == Ok(true))
    }
}

fn value(configs: &Overrides, key: &str) -> Result<Value, InvalidValue> {
    let setting = table::client_metrics(key).expect("a key of the table");
    setting.parse(configs.get(key).map(String::as_str).or(setting.default).unwrap_or_default())
}

/// Parses `attribute=regex`. Like Java's `String.split`, this ignores trailing equals signs.
fn parse_selector(text: &str) -> Result<(usize, Pattern), InvalidValue> {
    let illegal =
        |cause: &str| invalid("match", text, &format!("Illegal client matching pattern: {cause}"));
    let parts =
        text.trim_end_matches('=').split_once('=').filter(|(_, pattern)| !pattern.contains('='));
    let (attribute, pattern) = parts.ok_or_else(|| illegal("expected attribute=regex"))?;
    let index = ATTRIBUTES.iter().position(|known| *known == attribute.trim());
    let index =
        index.ok_or_else(|| illegal(&format!("expected one of {}", ATTRIBUTES.join(", "))))?;
    Ok((index, Pattern::compile(pattern.trim()).map_err(|cause| illegal(&cause))?))
}

fn invalid(name: &str, value: &str, reason: &str) -> InvalidValue {
    InvalidValue::Value { name: name.into(), value: value.into(), reason: reason.into() }
}

fn attributes(id: Uuid, client: &ClientIdentity) -> [String; ATTRIBUTES.len()] {
    let address = match client.address.ip().to_canonical() {
        // Java does not abbreviate runs of zeros.
        std::net::IpAddr::V6(address) => {
            address.segments().map(|segment| format!("{segment:x}")).join(":")
        }
        address @ std::net::IpAddr::V4(_) => address.to_string(),
    };
    [
        id.to_string(),
        client.client_id.clone(),
        client.software_name.clone(),
        client.software_version.clone(),
        address,
        client.address.port().to_string(),
    ]
}

impl Subscriptions {
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// The name and configs of each subscription, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Overrides)> {
        self.by_name.iter().map(|(name, configs)| (name.as_str(), &**configs))
    }

    /// Evaluates the subscriptions for a client. One that Kafka has stored and that is invalid here
    /// matches no client.
    pub(super) fn select(&self, id: Uuid, client: &ClientIdentity) -> Selection {
        let attributes = attributes(id, client);
        let mut prefixes = BTreeSet::new();
        let mut interval = INTERVAL_DEFAULT;
        let valid = self.by_name.values().filter_map(|configs| Subscription::parse(configs).ok());
        for subscription in valid.filter(|subscription| subscription.matches(&attributes)) {
            prefixes.extend(subscription.prefixes);
            interval = interval.min(subscription.interval);
        }
        if prefixes.contains(ALL_METRICS) {
            prefixes.retain(|prefix| prefix == ALL_METRICS);
        }
        Selection { version: self.version, prefixes: prefixes.into_iter().collect(), interval }
    }

    /// Logs the subscriptions that can match no client. Compiles their patterns.
    pub fn warn_about_invalid(&self) {
        for (name, configs) in self.iter() {
            if let Err(error) = Subscription::parse(configs) {
                let error = error.to_string();
                warn!(?name, ?error, "ignoring invalid client metrics subscription");
            }
        }
    }
}

impl Selection {
    /// Depends on nothing but the selection and the client, so every broker computes the same id,
    /// also after a restart.
    pub(super) fn subscription_id(&self, instance_id: Uuid) -> i32 {
        let text =
            format!("{instance_id},{},{}", self.interval.as_millis(), self.prefixes.join(","));
        XxHash32::oneshot(0, text.as_bytes()).cast_signed()
    }

    pub(super) fn includes(&self, metric: &str) -> bool {
        self.prefixes.iter().any(|prefix| prefix == ALL_METRICS || metric.starts_with(prefix))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.prefixes.iter().map(|prefix| size_of::<String>() + prefix.len()).sum()
    }
}

impl SubscriptionCache {
    /// The subscriptions of `image`, or of a later one.
    pub(super) fn at(&self, image: &Image) -> Arc<Subscriptions> {
        let (end_offset, current) = &mut *self.0.lock();
        if *end_offset < image.end_offset {
            let found = image.configs.iter().filter_map(|(resource, configs)| match resource {
                ConfigResource::ClientMetrics(name) => Some((name.clone(), Arc::clone(configs))),
                _ => None,
            });
            let by_name = found.collect();
            if by_name != current.by_name {
                *current = Arc::new(Subscriptions { version: current.version + 1, by_name });
            }
            *end_offset = image.end_offset;
        }
        Arc::clone(current)
    }
}
