//! Infers which program last ran on a log directory from its broker registration.

use highwater_metadata::{Image, METADATA_VERSION};
use highwater_types::BrokerId;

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
