//! The table of settings: every non-internal key of Apache Kafka 4.4, and Highwater's own.
//!
//! Names, types, defaults, bounds and update modes match Kafka's `ConfigDef`s. The descriptions
//! state what a setting does in Highwater. The rows drive parsing, DescribeConfigs, the validation
//! of AlterConfigs, `docs/reference/configs.md` and `highwater config`.

mod client_metrics;
mod cluster;
mod gateway;
mod group;
mod groups;
mod highwater;
mod network;
mod security;
mod storage;
mod tiered;
mod topic;
mod topics;
mod transactions;

use std::collections::HashMap;
use std::sync::LazyLock;

use super::setting::Setting;

/// Broker settings, grouped into the sections of the docs.
pub const BROKER_GROUPS: &[(&str, &[Setting])] = &[
    ("Highwater-specific settings", highwater::ROWS),
    ("Gateway", gateway::ROWS),
    ("Identity, metadata, replication, quotas", cluster::ROWS),
    ("Network", network::ROWS),
    ("Storage", storage::ROWS),
    ("Topic creation and deletion", topics::ROWS),
    ("Groups and offsets", groups::ROWS),
    ("Transactions, producers, share state", transactions::ROWS),
    ("Security", security::ROWS),
    ("Tiered storage and metric reporters", tiered::ROWS),
];

/// Topic settings, sorted by name.
pub const TOPIC: &[Setting] = topic::ROWS;

/// Group settings, sorted by name.
pub const GROUP: &[Setting] = group::ROWS;

/// The settings of a client metrics subscription, sorted by name.
pub(super) const CLIENT_METRICS: &[Setting] = client_metrics::ROWS;

/// Settings of Kafka's `StandardAuthorizer`; DescribeConfigs lists them only where they are set.
pub(super) const AUTHORIZER_SETTINGS: [&str; 2] = ["allow.everyone.if.no.acl.found", "super.users"];

/// An internal setting of Kafka; DescribeConfigs lists it only where it is set.
pub(super) const UNSTABLE_VERSIONS: &str = "unstable.api.versions.enable";
pub const REPLICATION_FACTOR_CAP: &str = "highwater.replication.factor.cap";
pub(super) const TWO_PHASE_COMMIT: &str = "transaction.two.phase.commit.enable";

static BROKER_BY_NAME: LazyLock<HashMap<&'static str, &'static Setting>> =
    LazyLock::new(|| broker_settings().map(|row| (row.name, row)).collect());

static TOPIC_BY_NAME: LazyLock<HashMap<&'static str, &'static Setting>> =
    LazyLock::new(|| TOPIC.iter().map(|row| (row.name, row)).collect());

static GROUP_BY_NAME: LazyLock<HashMap<&'static str, &'static Setting>> =
    LazyLock::new(|| GROUP.iter().map(|row| (row.name, row)).collect());

pub fn broker_settings() -> impl Iterator<Item = &'static Setting> {
    BROKER_GROUPS.iter().flat_map(|(_, rows)| rows.iter())
}

pub fn broker(name: &str) -> Option<&'static Setting> {
    BROKER_BY_NAME.get(name).copied()
}

pub fn topic(name: &str) -> Option<&'static Setting> {
    TOPIC_BY_NAME.get(name).copied()
}

pub fn group(name: &str) -> Option<&'static Setting> {
    GROUP_BY_NAME.get(name).copied()
}

pub fn client_metrics(name: &str) -> Option<&'static Setting> {
    CLIENT_METRICS.iter().find(|row| row.name == name)
}

/// True for a group setting that is shown only where it is set.
pub fn is_internal_group_setting(name: &str) -> bool {
    group::INTERNAL.contains(&name)
}
