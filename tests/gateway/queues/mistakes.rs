//! Likely mistakes in values are converted, or rejected with their remedy.

use super::{cli, start};

#[test]
fn every_command_that_sets_a_config_converts_units() {
    let (broker, _api) = start(crate::builder(&[]));
    for (change, show, expected) in [
        ("topic create u --set retention.ms=3d", "topic configs u retention.ms", "259200000"),
        ("topic alter t --set segment.bytes=10MiB", "topic configs t segment.bytes", "10485760"),
        ("config set log.retention.ms=2h", "config get log.retention.ms", "7200000"),
        (
            "queue alter g --set share.record.lock.duration.ms=20s",
            "queue configs g share.record.lock.duration.ms",
            "20000",
        ),
    ] {
        cli(&broker, change).unwrap();
        let shown = cli(&broker, show).unwrap();
        assert!(shown.split_whitespace().any(|word| word == expected), "{change}: {shown}");
    }
}
