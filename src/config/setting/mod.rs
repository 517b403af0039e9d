//! The definition of a setting, and the macros that declare the rows of the table.

pub(crate) mod units;
pub(crate) mod valid;
pub(crate) mod value;

pub use self::value::trim_value;

use self::valid::Valid;

#[derive(Debug, PartialEq)]
pub struct Setting {
    /// Kafka's key, or a Highwater key starting with `highwater.`.
    pub name: &'static str,
    pub kind: Kind,
    /// The unparsed default; `None` for null.
    pub default: Option<&'static str>,
    /// The default with `highwater.defaults=kafka`, which differs only where Kafka's is unsafe.
    pub kafka_default: Option<&'static str>,
    pub valid: Valid,
    pub scope: Scope,
    pub status: Status,
    /// One or two sentences, without markup.
    pub doc: &'static str,
}

/// The type of a value: Kafka's `ConfigDef.Type`, plus two types for Highwater's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Boolean,
    String,
    /// 32-bit integer.
    Int,
    /// 16-bit integer.
    Short,
    /// 64-bit integer.
    Long,
    /// 64-bit float.
    Double,
    /// Comma-separated strings.
    List,
    /// Name of a Java class.
    Class,
    /// A string that is never displayed.
    Password,
    /// Bytes, optionally with a suffix such as `MiB` (`highwater.` only); a `Long` for clients.
    Bytes,
    /// Milliseconds, optionally with a suffix such as `s` (`highwater.` only); a `Long` for
    /// clients.
    Millis,
}

/// Where a setting can be set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Broker(Update),
    /// On a topic. Without an override, the first synonym that has a value applies.
    Topic {
        /// Broker settings, in order of precedence.
        synonyms: &'static [&'static str],
    },
    /// On a group. Without an override, the synonym applies.
    Group {
        /// At most one broker setting.
        synonyms: &'static [&'static str],
    },
}

/// The dynamic update mode of a broker setting (Kafka's `DynamicBrokerConfig`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// Changing it requires a restart.
    ReadOnly,
    /// Can be set dynamically per broker.
    PerBroker,
    /// Can be set dynamically per broker or as a cluster-wide default.
    ClusterWide,
}

/// Whether Highwater supports a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Supported, as in Kafka.
    Acts,
    /// Not supported yet: it is validated and described, but has no effect.
    Later,
    /// Ignored: it is accepted, but does not apply to Highwater's design.
    NotHere,
}

impl Setting {
    /// True for a setting that Kafka does not have.
    pub fn is_highwater_specific(&self) -> bool {
        self.name.starts_with("highwater.")
    }

    /// True if the value is a secret that must never be displayed.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    pub fn is_read_only(&self) -> bool {
        self.scope == Scope::Broker(Update::ReadOnly)
    }

    /// Returns the broker settings that a topic or group setting falls back to; empty for a broker
    /// setting.
    pub fn synonyms(&self) -> &'static [&'static str] {
        match self.scope {
            Scope::Broker(_) => &[],
            Scope::Topic { synonyms } | Scope::Group { synonyms } => synonyms,
        }
    }
}

impl Kind {
    /// Kafka's name of the type, as its error messages print it.
    pub fn kafka_name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long | Self::Bytes | Self::Millis => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }

    /// `config_type` of DescribeConfigs v3.
    pub fn wire_code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long | Self::Bytes | Self::Millis => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }
}

/// Rows of broker settings:
/// `"name": Kind = default, accepted values, update, status => "doc";`
///
/// Where Kafka's default is unsafe, the default is a pair: `(ours, Kafka's)`.
macro_rules! settings {
    ($($name:literal: $kind:ident = $default:tt, $valid:expr, $update:ident, $status:ident => $doc:expr;)*) => {
        &[$(Setting {
            name: $name,
            kind: crate::setting::Kind::$kind,
            default: crate::setting::default!($default),
            kafka_default: crate::setting::kafka_default!($default),
            valid: $valid,
            scope: crate::setting::Scope::Broker(crate::setting::update!($update)),
            status: crate::setting::status!($status),
            doc: $doc,
        }),*]
    };
}

/// Rows of topic settings:
/// `"name": Kind = default, accepted values, [broker synonyms], status => "doc";`
macro_rules! topic_settings {
    ($($name:literal: $kind:ident = $default:tt, $valid:expr, [$($synonym:literal),*], $status:ident => $doc:expr;)*) => {
        &[$(Setting {
            name: $name,
            kind: crate::setting::Kind::$kind,
            default: crate::setting::default!($default),
            kafka_default: crate::setting::kafka_default!($default),
            valid: $valid,
            scope: crate::setting::Scope::Topic { synonyms: &[$($synonym),*] },
            status: crate::setting::status!($status),
            doc: $doc,
        }),*]
    };
}

/// Rows of group settings, in the same format as those of topics.
macro_rules! group_settings {
    ($($name:literal: $kind:ident = $default:tt, $valid:expr, [$($synonym:literal)?], $status:ident => $doc:expr;)*) => {
        &[$(Setting {
            name: $name,
            kind: crate::setting::Kind::$kind,
            default: crate::setting::default!($default),
            kafka_default: crate::setting::kafka_default!($default),
            valid: $valid,
            scope: crate::setting::Scope::Group { synonyms: &[$($synonym)?] },
            status: crate::setting::status!($status),
            doc: $doc,
        }),*]
    };
}

macro_rules! kafka_default {
    (($ours:tt, $kafka:tt)) => {
        crate::setting::default!($kafka)
    };
    ($both:tt) => {
        crate::setting::default!($both)
    };
}

macro_rules! default {
    (($ours:tt, $kafka:tt)) => {
        crate::setting::default!($ours)
    };
    (null) => {
        None
    };
    ($text:literal) => {
        Some($text)
    };
}

#[rustfmt::skip]
macro_rules! update {
    (read_only) => { crate::setting::Update::ReadOnly };
    (per_broker) => { crate::setting::Update::PerBroker };
    (cluster_wide) => { crate::setting::Update::ClusterWide };
}

#[rustfmt::skip]
macro_rules! status {
    (supported) => { crate::setting::Status::Acts };
    (not_yet) => { crate::setting::Status::Later };
    (ignored) => { crate::setting::Status::NotHere };
}

pub(super) use {default, group_settings, kafka_default, settings, status, topic_settings, update};
