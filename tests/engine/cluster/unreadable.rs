//! An object that cannot be read is not lost, and holds up only its own partitions.

use std::fs;
use std::path::Path;

use super::repair::{copies_of_segment, leaderless, offsets, produce_to, tiered_cluster};
use super::{Cluster, empty_node};
use crate::tiering::commands::word;

/// Makes every access to `object` fail, until the result is called.
fn break_object(cluster: &Cluster, object: &Path) -> impl FnOnce() + use<> {
    let object = object.to_owned();
    let aside = cluster.root.path().join("aside");
    fs::rename(&object, &aside).unwrap();
    std::os::unix::fs::symlink(&object, &object).unwrap();
    move || fs::rename(aside, object).unwrap()
}

#[test]
fn no_command_gives_up_a_segment_that_it_cannot_inspect() {
    let cluster = tiered_cluster();
    let restore = break_object(&cluster, &copies_of_segment(&cluster, 4)[0]);
    let export = empty_node();
    let data = export.data();
    let commands: [&[&str]; 3] =
        [&["check"], &["repair", "--execute"], &["export", word(&data), "--skip-damaged"]];
    for command in commands {
        let error = cluster.run(command).unwrap_err();
        assert!(error.contains("symbolic links"), "{command:?}: {error}");
    }
    restore();
    assert_eq!(offsets(&cluster.start()), Vec::from_iter(0..18));
}

#[test]
fn a_broker_serves_other_partitions_until_it_can_read_a_log() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(3);
    leader.stop_without_summary();
    let restore = break_object(&cluster, &cluster.log_objects()[1]);
    let successor = cluster.replace(&leader);
    produce_to(&successor, "other");
    assert_eq!(leaderless(&successor), ["t"]);
    restore();
    successor.wait_until("the log is adopted", || successor.partition().is_some());
    successor.assert_whole_from(0);
}
