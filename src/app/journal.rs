//! Tells the replay of a write-ahead journal what the cluster metadata says about its directory.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use highwater_broker::displaced_logs::assignment;
use highwater_env::FileSystem;
use highwater_log::{DirectoryHistory, is_log_of};
use highwater_metadata::Image;
use highwater_storage::moved_logs::MovedLogs;
use highwater_types::{BrokerId, DirectoryId, TopicId, TopicPartition};

/// A log directory as the metadata describes it, before this run has registered.
pub struct RegisteredDirectory<'a> {
    pub image: &'a Image,
    pub node: BrokerId,
    pub id: Option<DirectoryId>,
    pub path: &'a Path,
    pub moved: &'a MovedLogs,
}

/// Finds the partitions that are not in the directories to which `image` assigns them. Blocks.
pub fn find_moved_logs(
    files: &dyn FileSystem,
    directories: &[(&Path, Option<DirectoryId>)],
    image: &Image,
    node: BrokerId,
) -> MovedLogs {
    let is_of_topic = |path: &Path, topic| is_log_of(files, path, topic);
    MovedLogs::find(files, directories, |name| assignment(image, node, name), is_of_topic)
}

impl DirectoryHistory for RegisteredDirectory<'_> {
    /// Highwater replays a journal before it registers, so a later registration that lists the
    /// directory is that of a broker which ignored the journal.
    fn was_used_since(&self, broker_epoch: i64) -> bool {
        let Some(broker) = self.image.broker(self.node) else { return false };
        let has_used = match broker.log_dirs.as_slice() {
            // Metadata from before Kafka 3.7 lists no directories.
            [] => !broker.is_by_highwater(),
            registered => self.id.is_some_and(|id| registered.contains(&id)),
        };
        has_used && broker.broker_epoch > broker_epoch
    }

    fn is_last_broker(&self, broker_epoch: i64) -> bool {
        self.image.broker(self.node).is_none_or(|broker| broker.broker_epoch <= broker_epoch)
    }

    fn was_last_used_by_kafka(&self) -> bool {
        self.image.broker(self.node).is_some_and(|broker| !broker.is_by_highwater())
    }

    fn is_assigned(&self, partition: &TopicPartition, topic: TopicId) -> bool {
        let state =
            self.image.topic_by_id(topic).and_then(|topic| topic.partition(partition.partition));
        state
            .is_some_and(|state| state.directory_of(self.node).is_none_or(|id| Some(id) == self.id))
    }

    fn moved_logs(&self) -> HashMap<TopicPartition, PathBuf> {
        self.moved.targets_of(self.path)
    }
}
