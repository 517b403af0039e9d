//! The layers of broker settings: dynamic overrides, the static configuration and the defaults.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::listener_keys::ListenerKey;
use super::setting::value::Value;
use super::setting::{Kind, Setting};
use super::table;

/// Where a static value was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Flag,
    Variable(String),
    /// A line of the properties file.
    File {
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// A default for a node on one machine, which replaces Kafka's default.
    OwnStart,
    /// A default of a test broker.
    Preset,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag => f.write_str("command line"),
            Self::Variable(name) => write!(f, "environment variable {name}"),
            Self::File { path, line } => write!(f, "{} line {line}", path.display()),
            Self::OwnStart | Self::Preset => f.write_str("default of Highwater"),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct StaticValue {
    pub value: Value,
    pub origin: Origin,
}

/// The static configuration: the known settings that were set at startup.
#[derive(Clone, Default, PartialEq)]
pub struct StaticValues {
    /// By key, which for a security setting may have a listener prefix.
    values: BTreeMap<Cow<'static, str>, StaticValue>,
    pub(super) warnings: Vec<String>,
}

impl StaticValues {
    /// Returns the configured value of a setting, or `None` if it was not set.
    pub fn get(&self, name: &str) -> Option<&StaticValue> {
        self.values.get(name)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &StaticValue)> {
        self.values.iter().map(|(key, given)| (&**key, given))
    }

    pub(super) fn insert(
        &mut self,
        key: impl Into<Cow<'static, str>>,
        value: Value,
        origin: Origin,
    ) {
        self.values.insert(key.into(), StaticValue { value, origin });
    }
}

/// Hides passwords.
impl fmt::Debug for StaticValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for (key, given) in self.iter() {
            let row = table::broker(key).or_else(|| Some(ListenerKey::parse(key)?.row));
            let is_hidden = row.is_none_or(Setting::is_sensitive);
            map.entry(&key, if is_hidden { &"[hidden]" } else { given });
        }
        map.finish()
    }
}

/// Dynamic config overrides by key, as stored in `ConfigRecord`s.
pub type Overrides = BTreeMap<String, String>;

pub(crate) fn is_true(overrides: &Overrides, name: &str) -> bool {
    overrides.get(name).is_some_and(|text| crate::trim_value(text).eq_ignore_ascii_case("true"))
}

/// The layers of broker settings. From highest to lowest precedence: per-broker overrides,
/// cluster-wide overrides, the static configuration and the defaults.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    pub broker: &'a Overrides,
    pub cluster: &'a Overrides,
    pub statics: &'a StaticValues,
}

static NO_OVERRIDES: Overrides = Overrides::new();

/// `config_source` of DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Topic,
    DynamicBroker,
    DynamicDefault,
    StaticBroker,
    Default,
    Group,
}

impl Source {
    pub fn wire_code(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::DynamicBroker => 2,
            Self::DynamicDefault => 3,
            Self::StaticBroker => 4,
            Self::Default => 5,
            Self::Group => 8,
        }
    }
}

impl<'a> Layers<'a> {
    /// Returns layers without dynamic overrides.
    pub fn from_statics(statics: &'a StaticValues) -> Self {
        Self { broker: &NO_OVERRIDES, cluster: &NO_OVERRIDES, statics }
    }

    /// Returns the effective value of a broker setting, or `None` if it is null.
    pub fn value(self, setting: &Setting) -> Option<Value> {
        self.all(setting).into_iter().next().map(|(value, _)| value)
    }

    /// Returns the value of a broker setting in each layer, the effective one first. An override
    /// that does not parse, such as one written by a newer version, is ignored.
    pub fn all(self, setting: &Setting) -> Vec<(Value, Source)> {
        let (given, default) = match self.statics.get(setting.name) {
            Some(StaticValue { value, origin: Origin::Preset }) => (None, Some(value.clone())),
            given => (given.map(|given| given.value.clone()), self.default_value(setting)),
        };
        let candidates = [
            (setting.value_in(self.broker), Source::DynamicBroker),
            (setting.value_in(self.cluster), Source::DynamicDefault),
            (given, Source::StaticBroker),
            (default, Source::Default),
        ];
        candidates.into_iter().filter_map(|(value, source)| Some((value?, source))).collect()
    }

    /// Returns the default that `highwater.defaults` selects, or `None` if it is null.
    pub fn default_value(self, setting: &Setting) -> Option<Value> {
        let differs = setting.kafka_default != setting.default;
        if !(differs && self.has_kafka_defaults()) {
            return setting.default_value();
        }
        setting.kafka_default.map(|text| setting.parse(text).expect("a test parses every default"))
    }

    /// A broker that advertises a release of Kafka has Kafka's defaults unless they are chosen.
    fn has_kafka_defaults(self) -> bool {
        match self.statics.get("highwater.defaults") {
            Some(given) => matches!(&given.value, Value::Text(text) if text == "kafka"),
            None => self.statics.get("highwater.advertised.release").is_some(),
        }
    }

    /// Returns the value for a topic without an override: that of the first broker synonym that has
    /// one, or else the default.
    pub fn topic_fallback(self, setting: &Setting) -> Option<Value> {
        let of_broker = setting.synonyms().iter().find_map(|name| {
            let synonym = table::broker(name)?;
            Some(in_topic_unit(synonym, self.value(synonym)?))
        });
        of_broker.or_else(|| self.default_value(setting))
    }

    /// True if any layer above the defaults has a value for the setting.
    pub fn is_set(self, name: &str) -> bool {
        self.broker.contains_key(name)
            || self.cluster.contains_key(name)
            || self.statics.get(name).is_some()
    }

    /// Returns an integer setting, which must have a default.
    pub fn number(self, name: &str) -> i64 {
        match self.value_by_name(name) {
            Some(Value::Number(number)) => number,
            other => unreachable!("{name} is not a number with a default: {other:?}"),
        }
    }

    /// Returns an `int` or `short` setting, which must have a default.
    pub fn int(self, name: &str) -> i32 {
        i32::try_from(self.number(name)).expect("the setting has a 32-bit type")
    }

    /// Returns a count or size, which must have a default. A negative value counts as zero.
    pub fn size(self, name: &str) -> usize {
        usize::try_from(self.number(name).max(0)).unwrap_or(usize::MAX)
    }

    /// Returns a duration, which must have a default. A negative value counts as zero.
    pub(super) fn millis(self, name: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.number(name)).unwrap_or(0))
    }

    /// Returns a `double` setting, which must have a default.
    pub(super) fn double(self, name: &str) -> f64 {
        match self.value_by_name(name) {
            Some(Value::Double(number)) => number,
            other => unreachable!("{name} is not a float with a default: {other:?}"),
        }
    }

    /// Returns a boolean setting, which must have a default.
    pub fn flag(self, name: &str) -> bool {
        match self.value_by_name(name) {
            Some(Value::Boolean(flag)) => flag,
            other => unreachable!("{name} is not a boolean with a default: {other:?}"),
        }
    }

    /// Returns a string setting. An empty string counts as null.
    pub fn text(self, name: &str) -> Option<String> {
        match self.value_by_name(name) {
            Some(Value::Text(text)) if !text.is_empty() => Some(text),
            None | Some(Value::Text(_)) => None,
            other => unreachable!("{name} is not a string: {other:?}"),
        }
    }

    /// Returns a list setting. Null counts as an empty list.
    pub fn list(self, name: &str) -> Vec<String> {
        match self.value_by_name(name) {
            Some(Value::List(list)) => list,
            None => Vec::new(),
            other => unreachable!("{name} is not a list: {other:?}"),
        }
    }

    fn value_by_name(self, name: &str) -> Option<Value> {
        self.value(table::broker(name).expect("settings read by the broker are rows of the table"))
    }
}

/// Looks up the settings of a topic or a group: in its overrides, then in the broker's layers.
#[derive(Clone, Copy)]
pub(crate) struct Lookup<'a> {
    pub(crate) layers: Layers<'a>,
    pub(crate) overrides: &'a Overrides,
    row_of: fn(&str) -> Option<&'static Setting>,
}

impl<'a> Lookup<'a> {
    pub(crate) fn topic(layers: Layers<'a>, overrides: &'a Overrides) -> Self {
        Self { layers, overrides, row_of: table::topic }
    }

    pub(crate) fn group(layers: Layers<'a>, overrides: &'a Overrides) -> Self {
        Self { layers, overrides, row_of: table::group }
    }

    pub(crate) fn row(self, name: &str) -> &'static Setting {
        (self.row_of)(name).expect("settings read for topics and groups are rows of the table")
    }

    pub(crate) fn value(self, name: &str) -> Option<Value> {
        let row = self.row(name);
        row.value_in(self.overrides).or_else(|| self.layers.topic_fallback(row))
    }

    pub(crate) fn number(self, name: &str) -> i64 {
        match self.value(name) {
            Some(Value::Number(number)) => number,
            other => unreachable!("{name} is not a number with a default: {other:?}"),
        }
    }

    pub(crate) fn int(self, name: &str) -> i32 {
        i32::try_from(self.number(name)).expect("the setting has a 32-bit type")
    }

    /// Returns a group setting within the broker's bounds, which may have changed since it was set.
    pub(crate) fn bounded(self, name: &str) -> i32 {
        let [min, max] = bound_keys(name).map(|key| self.layers.int(&key));
        self.int(name).min(max).max(min)
    }

    pub(crate) fn double(self, name: &str) -> f64 {
        match self.value(name) {
            Some(Value::Double(number)) => number,
            other => unreachable!("{name} is not a float with a default: {other:?}"),
        }
    }

    pub(crate) fn flag(self, name: &str) -> bool {
        self.value(name) == Some(Value::Boolean(true))
    }

    /// Returns a setting of any type as text. It must have a default.
    pub(crate) fn text(self, name: &str) -> String {
        self.value(name).expect("the setting has a default").to_string()
    }
}

/// The broker's keys for the minimum and the maximum of a group setting. Those of
/// `share.session.timeout.ms` are `group.share.min.session.timeout.ms` and its twin with `max`.
pub(crate) fn bound_keys(name: &str) -> [String; 2] {
    let (kind, rest) = name.split_once('.').expect("a bounded setting begins with the group type");
    ["min", "max"].map(|bound| format!("group.{kind}.{bound}.{rest}"))
}

/// Converts hours and minutes to milliseconds. A negative retention time means "unlimited".
fn in_topic_unit(synonym: &Setting, value: Value) -> Value {
    let Value::Number(number) = value else { return value };
    let factor = match synonym.name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => 1,
    };
    debug_assert!(
        factor == 1 || synonym.kind == Kind::Int,
        "hours and minutes are 32-bit, so their milliseconds fit"
    );
    let scaled = number.saturating_mul(factor);
    let unlimited =
        synonym.name.starts_with("log.retention.") && synonym.name != "log.retention.bytes";
    Value::Number(if unlimited && scaled < 0 { -1 } else { scaled })
}
