//! The feature levels that this node supports, and the rules for changing them (KIP-584, KIP-778).
//!
//! The checks, their order and their messages are those of Kafka's `FeatureControlManager`. In
//! addition, a level is only raised if Highwater implements everything that it promises.
//!
//! Some features are enabled without a level in the metadata log, because older Kafka releases do
//! not start with a level that they do not know. A recorded level overrides that, even level 0.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use highwater_types::BrokerId;

use super::cluster_version;
use super::image::Image;
use super::records::{
    FORMAT_LEVEL, FeatureLevel, METADATA_VERSION, OLDEST_LEVEL, directories_supported,
    newest_level_of, records_changed_between,
};

const KRAFT_VERSION: &str = "kraft.version";
pub(crate) const SHARE_VERSION: &str = "share.version";
const STREAMS_VERSION: &str = "streams.version";

/// The features that have this level unless the metadata log records another one.
const DEFAULT_LEVELS: [(&str, i16); 2] = [(SHARE_VERSION, 2), (STREAMS_VERSION, 1)];

/// The features that Highwater implements, sorted by name.
pub const IMPLEMENTED_FEATURES: [(&str, RangeInclusive<i16>); 6] = [
    ("group.version", 0..=1),
    (KRAFT_VERSION, 0..=1),
    (METADATA_VERSION, OLDEST_LEVEL..=FORMAT_LEVEL),
    (SHARE_VERSION, 0..=2),
    (STREAMS_VERSION, 0..=1),
    ("transaction.version", 0..=2),
];

/// The level of a feature that the metadata log does not mention.
pub(super) fn default_level(feature: &str) -> i16 {
    DEFAULT_LEVELS.iter().find(|(name, _)| *name == feature).map_or(0, |(_, level)| *level)
}

impl Image {
    /// The level of `share.version`: 1 enables share groups, and 2 their dead-letter queues.
    pub fn share_version(&self) -> i16 {
        self.effective_level(SHARE_VERSION)
    }

    /// The level of `streams.version`: 1 enables streams groups.
    pub fn streams_version(&self) -> i16 {
        self.effective_level(STREAMS_VERSION)
    }

    fn effective_level(&self, feature: &str) -> i16 {
        self.features.get(feature).copied().unwrap_or_else(|| default_level(feature))
    }

    /// The levels above 0 that are in effect, whether recorded or by default.
    pub fn effective_features(&self) -> BTreeMap<String, i16> {
        let mut levels = self.finalized_features();
        let defaults = DEFAULT_LEVELS.iter().filter(|(name, _)| !self.features.contains_key(*name));
        levels.extend(defaults.map(|(name, level)| ((*name).to_owned(), *level)));
        levels
    }
}

/// The levels that `feature` can be set to. A directory written by Kafka may have finalized a
/// higher level than Highwater would; that level can be kept or lowered.
pub fn supported_levels(feature: &str, finalized: i16) -> RangeInclusive<i16> {
    let implemented = IMPLEMENTED_FEATURES.iter().find(|(name, _)| *name == feature);
    let (min, max) = implemented.map_or((0, 0), |(_, levels)| (*levels.start(), *levels.end()));
    min..=max.max(finalized)
}

#[derive(Clone, Copy, Debug)]
pub struct FeatureUpdate {
    pub level: i16,
    /// `None` for a type that the protocol does not define.
    pub kind: Option<UpgradeType>,
}

/// The direction in which a level may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    /// A downgrade that may lose metadata.
    UnsafeDowngrade,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidUpdate {
    #[error("Invalid update version {level} for feature {feature}. {reason}")]
    Level { feature: String, level: i16, reason: String },
    #[error("Unsupported metadata.version downgrade from {from} to {to}. {reason}")]
    LossyDowngrade { from: i16, to: i16, reason: &'static str },
}

#[derive(Debug)]
pub struct FeatureRules<'a> {
    pub image: &'a Image,
    pub node: BrokerId,
    pub log_directory_count: usize,
}

impl FeatureRules<'_> {
    /// Returns the records for the levels that change or are not recorded yet. One invalid update
    /// fails them all.
    pub fn plan(
        &self,
        updates: &BTreeMap<&str, FeatureUpdate>,
    ) -> Result<Vec<FeatureLevel>, InvalidUpdate> {
        let mut finalized = self.image.effective_features();
        if self.has_cluster_version() {
            finalized.insert(cluster_version::FEATURE.to_owned(), cluster_version::of(self.image));
        }
        let mut records = Vec::new();
        for (&feature, &update) in updates {
            let current = finalized.get(feature).copied().unwrap_or(0);
            let level = update.level;
            self.check(feature, current, update).map_err(|reason| InvalidUpdate::Level {
                feature: feature.to_owned(),
                level,
                reason,
            })?;
            if feature == METADATA_VERSION {
                check_lossless(current, update)?;
            }
            let is_default = level > 0
                && level == default_level(feature)
                && !self.image.features.contains_key(feature);
            if level != current || is_default {
                records.push(FeatureLevel { name: feature.to_owned(), level });
            }
        }
        Ok(records)
    }

    fn check(&self, feature: &str, current: i16, update: FeatureUpdate) -> Result<(), String> {
        let FeatureUpdate { level, kind } = update;
        let kind = kind.ok_or("The controller does not support the given upgrade type.")?;
        match feature == cluster_version::FEATURE && self.has_cluster_version() {
            true => cluster_version::check_change(self.image, level)?,
            false => self.check_supported(feature, current, level)?,
        }
        let reason = match kind {
            UpgradeType::Upgrade if level < current => {
                "Can't downgrade the version of this feature without setting the upgrade type to \
                 either safe or unsafe downgrade."
            }
            UpgradeType::SafeDowngrade | UpgradeType::UnsafeDowngrade if level > current => {
                "Can't downgrade to a newer version."
            }
            _ if feature == KRAFT_VERSION && level < current => {
                "Can't downgrade the version of this feature."
            }
            _ if feature == KRAFT_VERSION && level > current => {
                "Highwater runs as a single node and cannot turn a static quorum into a dynamic one."
            }
            _ if feature == METADATA_VERSION && self.needs_directory_records(current, level) => {
                "This level records the log directory of every partition, which Highwater cannot \
                 add to existing partitions while log.dirs has several directories."
            }
            _ => return Ok(()),
        };
        Err(reason.to_owned())
    }

    fn has_cluster_version(&self) -> bool {
        let own = self.image.broker(self.node);
        own.is_some_and(|broker| cluster_version::supported_by(broker).is_some())
    }

    fn check_supported(&self, feature: &str, current: i16, level: i16) -> Result<(), String> {
        let node = self.node;
        let is_known = feature == KRAFT_VERSION || newest_level_of(feature).is_some();
        match supported_levels(feature, current).into_inner() {
            _ if level < 0 => Err("A feature version cannot be less than 0.".to_owned()),
            (_, 0) if level > 0 => {
                Err(format!("Local controller {node} does not support this feature."))
            }
            _ if !is_known => Err(format!("Feature {feature} not found.")),
            (min, max) if !(min..=max).contains(&level) => {
                Err(format!("Local controller {node} only supports versions {min}-{max}"))
            }
            _ => Ok(()),
        }
    }

    /// Moves between directories are not recorded below the level that has directories (KIP-858),
    /// so the image cannot be trusted to know where each partition is.
    fn needs_directory_records(&self, current: i16, level: i16) -> bool {
        self.log_directory_count > 1
            && !directories_supported(current)
            && directories_supported(level)
    }
}

/// Rejects a downgrade of `metadata.version` to a level that cannot hold the current records.
fn check_lossless(current: i16, update: FeatureUpdate) -> Result<(), InvalidUpdate> {
    if !records_changed_between(update.level, current) {
        return Ok(());
    }
    let reason = if update.kind == Some(UpgradeType::UnsafeDowngrade) {
        "Unsafe metadata downgrade is not supported in this version."
    } else {
        "Refusing to perform the requested downgrade because it might delete metadata information."
    };
    Err(InvalidUpdate::LossyDowngrade { from: current, to: update.level, reason })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::UpgradeType::{SafeDowngrade, Upgrade};
    use super::*;

    fn is_allowed(feature: &str, from: i16, to: i16, log_directory_count: usize) -> bool {
        let mut image = Image::default();
        Arc::make_mut(&mut image.features).insert(feature.to_owned(), from);
        let kind = Some(if to < from { SafeDowngrade } else { Upgrade });
        let rules = FeatureRules { image: &image, node: BrokerId::new(1), log_directory_count };
        rules.plan(&BTreeMap::from([(feature, FeatureUpdate { level: to, kind })])).is_ok()
    }

    #[test]
    fn a_level_that_is_not_implemented_can_be_kept_or_lowered_but_not_raised() {
        let elr = "eligible.leader.replicas.version";
        assert!(is_allowed(elr, 1, 1, 1) && is_allowed(elr, 1, 0, 1) && !is_allowed(elr, 0, 1, 1));
        assert!(
            is_allowed(METADATA_VERSION, 29, 25, 1) && !is_allowed(METADATA_VERSION, 25, 26, 1)
        );
        assert!(!is_allowed(KRAFT_VERSION, 0, 1, 1));
    }

    /// A cluster records the source WAL of a partition as its directory.
    #[test]
    fn directory_records_are_never_removed() {
        assert!((17..=25).all(|from| !is_allowed(METADATA_VERSION, from, 16, 1)));
    }

    #[test]
    fn directory_records_are_only_introduced_with_one_log_directory() {
        assert!(is_allowed(METADATA_VERSION, 14, 25, 1) && is_allowed(METADATA_VERSION, 17, 25, 2));
        assert!(!is_allowed(METADATA_VERSION, 16, 17, 2));
    }
}
