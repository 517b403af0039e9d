//! Lists the logs found on disk at startup, for commands that read them without running a broker.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_env::FileSystem;
use highwater_log::{DamageRules, is_log_of};
use highwater_storage::Checkpoint;
use highwater_storage::manifest::Manifest;
use highwater_types::{Offset, TopicId, TopicPartition};

use super::PartitionRegistry;

/// The directory of one partition, and the rules by which its recovery detects corruption.
#[derive(Debug)]
pub struct StoredLog {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub path: PathBuf,
    pub rules: DamageRules,
}

impl PartitionRegistry {
    /// Returns all partitions that have a log, ordered by name. Their segments are those that
    /// the manifests on `disk` list, because this broker may roll more on an overlay. Blocks.
    pub fn stored_logs(&self, disk: &Arc<dyn FileSystem>) -> Vec<StoredLog> {
        let image = self.metadata.image();
        let mut manifests = HashMap::new();
        for directory in self.placement.directories() {
            // Startup has reported a manifest that cannot be read.
            if let Ok(manifest) = Manifest::load(disk, directory.path()) {
                manifests.insert(directory.path(), manifest);
            }
        }
        let mut all = Vec::new();
        for (name, directory) in self.placement.stored_partitions() {
            let Some(topic) = image.topic(name.topic.as_str()) else { continue };
            let path = directory.path_of(&name);
            let is_missing = matches!(self.find_missing(&directory, &name, topic.id), Ok(Some(_)));
            if is_missing || !is_log_of(directory.env().files.as_ref(), &path, topic.id) {
                continue;
            }
            let entry = |kind| directory.checkpoint_entry(kind, &name).unwrap_or(Offset::ZERO);
            let mut evidence = directory.evidence(topic.id, &name);
            if let Some(manifest) = manifests.get(directory.path())
                && let Some(epoch) = self.metadata.previous_broker_epoch()
            {
                evidence.segments = manifest.segments_of(topic.id, &name, epoch);
            }
            let rules = DamageRules::new(
                &self.policy_of(&image, topic).settings,
                directory.start_mode(&name),
                &evidence,
                entry(Checkpoint::LogStart),
                directory.log_start_checkpoint(),
                entry(Checkpoint::Cleaner),
            );
            let Some(state) = topic.partition(name.partition) else { continue };
            let rules = rules.in_leader_epoch(state.leader_epoch);
            all.push(StoredLog { name, topic_id: topic.id, path, rules });
        }
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }
}
