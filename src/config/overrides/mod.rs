//! Validates the dynamic overrides of brokers, groups and topics, and applies the APPEND and
//! SUBTRACT of IncrementalAlterConfigs.

pub(crate) mod broker;
pub(crate) mod group;
pub(crate) mod topic;

use crate::setting::value::{InvalidValue, Value};
use crate::setting::{Kind, Setting, trim_value};

/// An invalid APPEND or SUBTRACT operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ListChangeError {
    /// INVALID_CONFIG: the setting is not a list.
    #[error("Can't {verb} to key {name} because its type is not LIST.")]
    NotAList {
        /// `APPEND` or `SUBTRACT`.
        verb: &'static str,
        name: String,
    },
    /// INVALID_CONFIG.
    #[error(transparent)]
    Value(#[from] InvalidValue),
}

/// Returns the value after APPEND, skipping entries that are already present. `current` is the
/// override, or else the effective value.
pub fn append(setting: &Setting, current: &str, entries: &str) -> Result<String, ListChangeError> {
    let mut list = list(setting, "APPEND", current)?;
    for entry in split(entries) {
        if !list.contains(&entry) {
            list.push(entry);
        }
    }
    Ok(list.join(","))
}

pub fn subtract(
    setting: &Setting,
    current: &str,
    entries: &str,
) -> Result<String, ListChangeError> {
    let mut list = list(setting, "SUBTRACT", current)?;
    let removed: Vec<String> = split(entries).collect();
    list.retain(|entry| !removed.contains(entry));
    Ok(list.join(","))
}

fn list(
    setting: &Setting,
    verb: &'static str,
    current: &str,
) -> Result<Vec<String>, ListChangeError> {
    if setting.kind != Kind::List {
        return Err(ListChangeError::NotAList { verb, name: setting.name.to_owned() });
    }
    match setting.parse(current)? {
        Value::List(list) => Ok(list),
        other => unreachable!("a list setting parses to a list, not to {other:?}"),
    }
}

/// As in Kafka, only commas at the end are ignored. Validation rejects any other empty entry.
fn split(entries: &str) -> impl Iterator<Item = String> {
    let kept = entries.trim_end_matches(',');
    let has_only_commas = kept.is_empty() && !entries.is_empty();
    let parts = (!has_only_commas).then(|| kept.split(','));
    parts.into_iter().flatten().map(|entry| trim_value(entry).to_owned())
}
