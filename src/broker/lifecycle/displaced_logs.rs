//! Judges the logs that are not in the directory to which the metadata assigns them.
//!
//! Such a log is served only if it is the partition's one log, and its assigned directory is either
//! usable or given up by `highwater.lost.directory.ids`. Otherwise appends could take the offsets
//! of the records in that directory's journal, or in a newer copy of the log.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_broker_partitions::log_dir::LogDir;
use highwater_broker_partitions::registry::lost_directories::is_lost;
use highwater_config::BrokerSettings;
use highwater_env::FileSystem;
use highwater_log::is_log_of;
use highwater_metadata::Image;
use highwater_observe::warn;
use highwater_storage::OpenDirectoryError;
use highwater_types::{BrokerId, DirectoryId, TopicId, TopicPartition};

/// A log directory that has not failed, with the partitions that have a directory in it.
#[derive(Debug)]
pub struct UsableDirectory<'a> {
    pub path: &'a Path,
    pub id: Option<DirectoryId>,
    pub partitions: Vec<&'a TopicPartition>,
}

/// Returns the topic id and the log directory of a partition.
pub fn assignment(
    image: &Image,
    node: BrokerId,
    name: &TopicPartition,
) -> Option<(TopicId, DirectoryId)> {
    let topic = image.topic(name.topic.as_str())?;
    Some((topic.id, topic.partition(name.partition)?.directory_of(node)?))
}

/// Must be repeated whenever a directory fails during startup. Blocks.
pub fn reject_displaced_logs(
    files: &dyn FileSystem,
    directories: &[UsableDirectory<'_>],
    image: &Image,
    node: BrokerId,
    given_up: &[String],
) -> Result<(), OpenDirectoryError> {
    // Kafka has no journal, and corrects its assignments only some time after a start.
    if !image.broker(node).is_some_and(|broker| broker.is_by_highwater()) {
        return Ok(());
    }
    let displaced = find_displaced(files, directories, image, node);
    let mut unavailable = Vec::from_iter(&displaced);
    unavailable.retain(|log| directories.iter().all(|usable| usable.id != Some(log.assigned)));
    if let Some(first) =
        unavailable.iter().find(|log| !given_up.contains(&log.assigned.to_string()))
    {
        let ids = BTreeSet::from_iter(unavailable.iter().map(|log| log.assigned.to_string()));
        let reason = format!(
            "it belongs to the log directory with the id {}, which is unavailable and may hold \
             newer acknowledged records. Mount or repair that directory. If it is lost for good, \
             set highwater.lost.directory.ids={}",
            first.assigned,
            Vec::from_iter(ids).join(",")
        );
        return Err(OpenDirectoryError::CannotServe { path: first.path.clone(), reason });
    }
    reject_rival_copies(&displaced)
}

/// Says what each id in `highwater.lost.directory.ids` does.
pub(super) fn report_given_up(settings: &BrokerSettings, image: &Image, usable: &[Arc<LogDir>]) {
    for id in settings.lost_directory_ids() {
        let states = image.topics.values().flat_map(|topic| &topic.partitions);
        let assigned = states.filter_map(|state| state.directory_of(settings.node_id));
        let named = assigned.filter(|found| found.to_string() == id);
        match named.filter(|found| is_lost(settings, usable, *found)).count() {
            0 => warn!(
                id,
                "an id in highwater.lost.directory.ids names no unavailable log directory with partitions; remove it"
            ),
            partitions => warn!(
                id,
                partitions,
                "giving up a lost log directory: its partitions are served from any copies, and `highwater repair --recreate` creates the others"
            ),
        }
    }
}

struct DisplacedLog<'a> {
    name: &'a TopicPartition,
    path: PathBuf,
    assigned: DirectoryId,
}

/// Leaves out the duplicates of a log that is in its assigned directory, which become strays.
fn find_displaced<'a>(
    files: &dyn FileSystem,
    directories: &[UsableDirectory<'a>],
    image: &Image,
    node: BrokerId,
) -> Vec<DisplacedLog<'a>> {
    let mut displaced = Vec::new();
    for directory in directories {
        for &name in &directory.partitions {
            let elsewhere =
                assignment(image, node, name).filter(|(_, id)| directory.id != Some(*id));
            let Some((topic, assigned)) = elsewhere else { continue };
            let path = directory.path.join(name.to_string());
            if is_log_of(files, &path, topic) {
                displaced.push((topic, DisplacedLog { name, path, assigned }));
            }
        }
    }
    if displaced.is_empty() {
        return Vec::new();
    }
    let names: HashSet<_> = displaced.iter().map(|(_, log)| log.name).collect();
    let mut roots = HashMap::new();
    for directory in directories {
        let held = directory.partitions.iter().filter(|name| names.contains(**name));
        roots.extend(held.map(|name| ((*name, directory.id), directory.path)));
    }
    displaced.retain(|(topic, log)| {
        let Some(root) = roots.get(&(log.name, Some(log.assigned))) else { return true };
        !is_log_of(files, &root.join(log.name.to_string()), *topic)
    });
    displaced.into_iter().map(|(_, log)| log).collect()
}

fn reject_rival_copies(displaced: &[DisplacedLog<'_>]) -> Result<(), OpenDirectoryError> {
    let mut paths = HashMap::new();
    for log in displaced {
        if let Some(other) = paths.insert(log.name, &log.path) {
            let reason = format!(
                "{} is a copy of the same partition, and neither is in its assigned log directory. \
                 Move the outdated one out of the log directories",
                other.display()
            );
            return Err(OpenDirectoryError::CannotServe { path: log.path.clone(), reason });
        }
    }
    Ok(())
}
