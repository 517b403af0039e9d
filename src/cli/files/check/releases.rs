//! Infers which program last ran on a log directory, and the oldest Kafka release that can start
//! on it.

use std::collections::BTreeMap;

use highwater_metadata::{Image, METADATA_VERSION};
use highwater_types::BrokerId;

/// The oldest release with which directories can be exchanged at all.
const OLDEST_SUPPORTED: &str = "3.9";
/// The highest `metadata.version` of that release.
const OLDEST_SUPPORTED_LEVEL: i16 = 21;

/// The first release that accepts each feature level, highest level first.
const FEATURE_LEVELS: [(&str, i16, &str); 6] = [
    ("eligible.leader.replicas.version", 1, "4.0"),
    ("group.version", 1, "4.0"),
    ("share.version", 2, "4.4"),
    ("share.version", 1, "4.1"),
    ("streams.version", 1, "4.2"),
    ("transaction.version", 1, "4.0"),
];

/// Kafka 4.0 fails to load a partition of `__consumer_offsets` that has records of a share group.
const SHARE_RECORDS: (&str, &str) = ("4.1", "records of share groups in __consumer_offsets");

#[derive(Debug, PartialEq, Eq)]
pub(super) struct OldestKafka {
    pub(super) release: &'static str,
    /// What the release before it does not support.
    pub(super) reasons: Vec<String>,
}

impl OldestKafka {
    pub(super) fn of(features: &BTreeMap<String, i16>, has_share_records: bool) -> Self {
        let needs_release = |(name, &level): (&String, &i16)| {
            let release = if name == METADATA_VERSION {
                (level > OLDEST_SUPPORTED_LEVEL).then(|| release(level))?
            } else {
                FEATURE_LEVELS.iter().find(|row| row.0 == name && row.1 <= level)?.2
            };
            Some((release, format!("{name}={level}")))
        };
        let mut needs: Vec<_> = features.iter().filter_map(needs_release).collect();
        needs.extend(has_share_records.then(|| (SHARE_RECORDS.0, SHARE_RECORDS.1.to_owned())));
        // Each part of these releases has one digit, so they sort as text.
        let release = needs.iter().map(|(release, _)| *release).max().unwrap_or(OLDEST_SUPPORTED);
        let reasons = needs.into_iter().filter(|need| need.0 == release).map(|need| need.1);
        Self { release, reasons: reasons.collect() }
    }
}

/// The first `metadata.version` level of each Kafka release, newest first.
const RELEASES: [(i16, &str); 12] = [
    (34, "a version newer than 4.4"),
    (31, "4.4"),
    (30, "4.3"),
    (28, "4.2"),
    (26, "4.1"),
    (22, "4.0"),
    (21, "3.9"),
    (20, "3.8"),
    (15, "3.7"),
    (12, "3.6"),
    (10, "3.5"),
    (8, "3.4"),
];

/// The name and, for Kafka, the version of the program.
pub(super) fn written_by(image: &Image, node: BrokerId) -> String {
    let Some(broker) = image.broker(node) else {
        return "no broker yet (formatted but never started)".to_owned();
    };
    let range = |name: &str| broker.features.iter().find(|feature| feature.name == name);
    let Some(version) = range(METADATA_VERSION) else { return "Apache Kafka".to_owned() };
    if broker.is_by_highwater() {
        return "Highwater".to_owned();
    }
    format!("Apache Kafka {}", release(version.max))
}

/// The Kafka release that introduced a `metadata.version` level.
pub(super) fn release(level: i16) -> &'static str {
    RELEASES.iter().find(|(first, _)| level >= *first).map_or("3.3 or older", |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_requirement_decides() {
        let oldest = |share_version: i16, has_share_records| {
            let features = [(METADATA_VERSION, 25), ("share.version", share_version)];
            let features = features.map(|(name, level)| (name.to_owned(), level)).into();
            let oldest = OldestKafka::of(&features, has_share_records);
            (oldest.release, oldest.reasons.join(", "))
        };
        assert_eq!(oldest(0, false), ("4.0", "metadata.version=25".to_owned()));
        assert_eq!(oldest(0, true), ("4.1", SHARE_RECORDS.1.to_owned()));
        assert_eq!(oldest(1, false), ("4.1", "share.version=1".to_owned()));
        assert_eq!(oldest(2, true), ("4.4", "share.version=2".to_owned()));
    }
}
