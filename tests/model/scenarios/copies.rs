//! An operator uses an older copy of a tiered node's disk, while the node runs.

use super::{CONFIG, PRODUCE};
use crate::ledger::TopicConfig;
use crate::node::Shutdown::Clean;
use crate::operations::Operation::{
    self, Audit, AwaitTiering, CopyDisk, CreateTopic, MigrateCopy, Restart, StartCopy,
};
use crate::runner::Case;
use crate::settings::Profile;

const TIERED: TopicConfig =
    TopicConfig { segment_bytes: 600, local_retention_bytes: Some(1), ..CONFIG };

pub fn all() -> Vec<Case> {
    if cfg!(feature = "store") { vec![start(), migrate()] } else { Vec::new() }
}

pub fn start() -> Case {
    with_outdated_copy("an outdated copy deletes no segment of its original", StartCopy)
}

pub fn migrate() -> Case {
    with_outdated_copy("an outdated copy is not migrated", MigrateCopy)
}

/// The clock stands still, so only the uploads renew the claim on the store.
fn with_outdated_copy(name: &str, mistake: Operation) -> Case {
    let upload = [[PRODUCE; 12].as_slice(), &[AwaitTiering]].concat();
    let operations = [
        [CreateTopic("a", 1, TIERED)].as_slice(),
        &upload,
        &[CopyDisk],
        &upload,
        &[mistake],
        &upload,
        &[Restart(Clean, None), Audit],
    ];
    Case::scripted(name, Profile::DEFAULT, &operations.concat())
}
