//! Tiered storage: the location of the object store, and Kafka's topic configs for it (KIP-405,
//! KIP-950).

use std::fmt;
use std::str::FromStr;

use super::broker::BrokerSettings;
use super::topic::TopicSettings;
use crate::findings::Conflict;
use crate::layers::{Layers, Lookup, Overrides, is_true};
use crate::setting::value::InvalidValue;

pub const STORE: &str = "highwater.store";
const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";
const COPY_DISABLE: &str = "remote.log.copy.disable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

/// The value of `local.retention.*` that stands for the value of `retention.*`.
const AS_RETENTION: i64 = -2;
/// The value of `remote.copy.lag.*` that stands for the value of `local.retention.*`.
const AS_LOCAL_RETENTION: i64 = -1;

/// The root of an object store (`highwater.store`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreUrl {
    /// A prefix, which may be empty, in a bucket or container.
    Bucket { provider: Provider, bucket: String, prefix: String },
    /// An absolute path.
    Directory(String),
    /// That of a test cluster, in its process.
    Memory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    S3,
    Google,
    Azure,
}

impl Provider {
    fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Google => "gs",
            Self::Azure => "az",
        }
    }
}

impl FromStr for StoreUrl {
    /// Does not quote the text, which may contain credentials.
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected s3://BUCKET[/PREFIX], gs://BUCKET[/PREFIX], \
                                az://CONTAINER[/PREFIX] or file:///DIRECTORY";
        let (scheme, rest) = text.trim().split_once("://").ok_or(EXPECTED)?;
        let rest = rest.trim_end_matches(|c: char| c == '/' || c.is_whitespace());
        if scheme == "memory" && rest.is_empty() {
            return Ok(Self::Memory);
        }
        if scheme == "file" {
            return rest.starts_with('/').then(|| Self::Directory(rest.to_owned())).ok_or(EXPECTED);
        }
        let mut providers = [Provider::S3, Provider::Google, Provider::Azure].into_iter();
        let provider = providers.find(|provider| provider.scheme() == scheme).ok_or(EXPECTED)?;
        let is_name = |name: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-=".contains(c);
            !matches!(name, "" | "." | "..") && name.chars().all(is_allowed)
        };
        if !rest.split('/').all(is_name) {
            return Err(
                "the bucket and each part of the prefix must consist of letters, digits and \
                        . _ - =; the endpoint and the credentials come from environment variables",
            );
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        Ok(Self::Bucket { provider, bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "file://{path}"),
            Self::Memory => f.write_str("memory://"),
            Self::Bucket { provider, bucket, prefix } => {
                let separator = if prefix.is_empty() { "" } else { "/" };
                write!(f, "{}://{bucket}{separator}{prefix}", provider.scheme())
            }
        }
    }
}

impl BrokerSettings {
    /// The object store; `None` if there is none.
    pub fn store_url(&self) -> Option<StoreUrl> {
        self.static_layers().text(STORE)?.parse().ok()
    }

    /// The most disk space for downloaded blocks of remote segments.
    pub fn store_cache_bytes(&self) -> u64 {
        self.static_layers().number("highwater.store.cache.bytes").unsigned_abs()
    }
}

pub(crate) fn check_store(layers: Layers<'_>) -> Result<(), Conflict> {
    let reason = match layers.text(STORE).map(|text| text.parse::<StoreUrl>()) {
        Some(Err(reason)) => reason,
        Some(Ok(StoreUrl::Memory)) => return Ok(()),
        Some(Ok(_)) if !cfg!(feature = "store") => NO_CLIENT,
        Some(Ok(_)) | None => return Ok(()),
    };
    Err(Conflict::new(STORE, reason))
}

pub const NO_CLIENT: &str = "this build has no object store client; build with --features store";

/// What happens to the segments of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tiering {
    /// Nothing is uploaded. Segments that are remote already stay readable until they expire.
    Off,
    /// As `Off`, with `remote.storage.enable=true` and `remote.log.copy.disable=true`.
    ReadOnly,
    /// Tiering was disabled, and the remote segments are to be deleted.
    DeleteRemote,
    On(TieringLimits),
}

/// The effective limits of a tiered topic; a negative one does not apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringLimits {
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
    pub copy_lag_ms: i64,
    pub copy_lag_bytes: i64,
}

impl Tiering {
    /// In a cluster every topic is tiered. An uploaded segment stays in the cache briefly, for
    /// consumers near the end of the log.
    pub const IN_CLUSTER: Self = Self::On(TieringLimits {
        local_retention_ms: 60_000,
        local_retention_bytes: 256 << 20,
        copy_lag_ms: 0,
        copy_lag_bytes: 0,
    });

    pub fn resolve(layers: Layers<'_>, overrides: &Overrides) -> Self {
        if !is_tiered(overrides) {
            return if is_true(overrides, DELETE_ON_DISABLE) {
                Self::DeleteRemote
            } else {
                Self::Off
            };
        }
        if is_true(overrides, COPY_DISABLE) {
            return Self::ReadOnly;
        }
        let lookup = Lookup::topic(layers, overrides);
        let [bytes, ms] = ["bytes", "ms"].map(|unit| Limits::of(lookup, unit));
        Self::On(TieringLimits {
            local_retention_ms: ms.effective_local(),
            local_retention_bytes: bytes.effective_local(),
            copy_lag_ms: ms.effective_lag(),
            copy_lag_bytes: bytes.effective_lag(),
        })
    }
}

/// True if a topic with these overrides has `remote.storage.enable=true`.
pub fn is_tiered(overrides: &Overrides) -> bool {
    is_true(overrides, REMOTE_STORAGE_ENABLE)
}

pub fn is_tiering_config(name: &str) -> bool {
    name.starts_with("remote.") || name.starts_with("local.retention.")
}

/// Validates the overrides of a tiered topic as Kafka's `LogConfig` does, but allows compaction.
pub(crate) fn validate_tiered(
    layers: Layers<'_>,
    overrides: &Overrides,
) -> Result<(), InvalidValue> {
    let lookup = Lookup::topic(layers, overrides);
    let all = ["bytes", "ms"].map(|unit| Limits::of(lookup, unit));
    all.iter().try_for_each(Limits::check_local_retention)?;
    all.iter().try_for_each(Limits::check_copy_lag)?;
    if !is_true(overrides, COPY_DISABLE) {
        return Ok(());
    }
    if let Some(Limits { unit, .. }) =
        all.iter().find(|limit| limit.effective_local() != limit.retention)
    {
        let reason = format!(
            "When `{COPY_DISABLE}` is set to true, the `local.retention.{unit}` and \
             `retention.{unit}` must be set to the identical value because there will be no more \
             logs copied to the remote storage."
        );
        return Err(InvalidValue::new(COPY_DISABLE, true, reason));
    }
    if TopicSettings::resolve(layers, overrides).cleanup_policy.compact {
        return Err(InvalidValue::new(
            COPY_DISABLE,
            true,
            "The compaction of a tiered topic needs uploads",
        ));
    }
    Ok(())
}

/// Validates a change of a topic's overrides that enables or disables tiering.
pub fn validate_tiering_change(
    before: &Overrides,
    after: &Overrides,
    is_internal: bool,
) -> Result<(), InvalidValue> {
    if is_tiered(after) && is_internal {
        return Err(InvalidValue::new(
            REMOTE_STORAGE_ENABLE,
            true,
            "Internal topics cannot be tiered",
        ));
    }
    if is_tiered(before) && !is_tiered(after) && !is_true(after, DELETE_ON_DISABLE) {
        let reason = "It is invalid to disable remote storage without deleting remote data. If you \
            want to keep the remote data and turn to read only, please set \
            `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable \
            remote storage and delete all remote data, please set \
            `remote.storage.enable=false,remote.log.delete.on.disable=true`. To make all records \
            local, stop the broker and run `highwater tier recall`.";
        return Err(InvalidValue::new(REMOTE_STORAGE_ENABLE, false, reason));
    }
    Ok(())
}

struct Limits {
    /// `bytes` or `ms`.
    unit: &'static str,
    retention: i64,
    local: i64,
    lag: i64,
}

impl Limits {
    fn of(lookup: Lookup<'_>, unit: &'static str) -> Self {
        let [retention, local, lag] = ["retention", "local.retention", "remote.copy.lag"]
            .map(|name| lookup.number(&format!("{name}.{unit}")));
        Self { unit, retention, local, lag }
    }

    fn effective_local(&self) -> i64 {
        if self.local == AS_RETENTION { self.retention } else { self.local }
    }

    fn effective_lag(&self) -> i64 {
        if self.lag == AS_LOCAL_RETENTION { self.effective_local() } else { self.lag }
    }

    fn check_local_retention(&self) -> Result<(), InvalidValue> {
        let Self { unit, retention, local, .. } = *self;
        let reason = match local {
            _ if retention < 0 => return Ok(()),
            -1 => format!("Value must not be -1 as retention.{unit} value is set as {retention}."),
            _ if local > retention => {
                format!("Value must not be more than retention.{unit} property value: {retention}")
            }
            _ => return Ok(()),
        };
        Err(InvalidValue::new(&format!("local.retention.{unit}"), local, reason))
    }

    fn check_copy_lag(&self) -> Result<(), InvalidValue> {
        let unit = self.unit;
        let local = self.effective_local();
        if local < 0 || self.lag <= local {
            return Ok(());
        }
        let reason =
            format!("Value must not exceed local.retention.{unit} (effective value: {local})");
        Err(InvalidValue::new(&format!("remote.copy.lag.{unit}"), self.lag, reason))
    }
}
