//! The feature level that says which formats the brokers of a cluster may write
//! (`docs/internals/decisions/27-cluster.md`). It is raised once every broker supports it, and is
//! never lowered.

use std::ops::RangeInclusive;

use super::image::Image;
use super::records::{FeatureLevel, MetadataRecord, RegisterBroker, SupportedFeature};

pub const FEATURE: &str = "highwater.cluster.version";

/// The version of a cluster, and of a broker, that records none. Its data is still read, but no
/// broker runs at it: every registration raises it to [`OLDEST`].
pub const UNRECORDED: i16 = 2;

pub const OLDEST: i16 = 3;

pub const NEWEST: i16 = 3;

pub fn of(image: &Image) -> i16 {
    image.features.get(FEATURE).copied().unwrap_or(UNRECORDED)
}

/// Returns `None` for a single node, and for a broker of a release that has only [`UNRECORDED`].
pub fn supported_by(broker: &RegisterBroker) -> Option<RangeInclusive<i16>> {
    let supported = broker.features.iter().find(|feature| feature.name == FEATURE)?;
    Some(supported.min..=supported.max)
}

pub(crate) fn declare(broker: &mut RegisterBroker) {
    broker.features.retain(|feature| feature.name != FEATURE);
    broker.features.push(SupportedFeature { name: FEATURE.to_owned(), min: OLDEST, max: NEWEST });
}

/// Level 0 removes the feature.
pub(crate) fn record(level: i16) -> MetadataRecord {
    MetadataRecord::FeatureLevel(FeatureLevel { name: FEATURE.to_owned(), level })
}

pub(crate) fn check_change(image: &Image, version: i16) -> Result<(), String> {
    if version < of(image) {
        return Err("Can't downgrade the version of this feature.".to_owned());
    }
    let live = image.brokers.values().filter(|broker| !broker.fenced);
    let lacking =
        live.filter(|broker| supported_by(broker).map_or(UNRECORDED, |all| *all.end()) < version);
    let ids = Vec::from_iter(lacking.map(|broker| broker.broker_id.to_string()));
    if ids.is_empty() {
        return Ok(());
    }
    Err(format!(
        "These brokers run a release without that version: {}. Upgrade or stop them first.",
        ids.join(", ")
    ))
}
