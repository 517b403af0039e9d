//! Handles the future logs (`-future` directories) left by moves that a previous run did not
//! finish. Depending on the state of its move, each is promoted, resumed or deleted (see
//! `background::moves`; Kafka's `LogManager.recoverAbandonedFutureLogs`).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_broker_partitions::background::moves::Move;
use highwater_broker_partitions::log_dir::LogDir;
use highwater_broker_partitions::scheduler::{Job, Scheduler};
use highwater_env::{FileSystem, is_resource_exhausted};
use highwater_log::moving::FutureLog;
use highwater_log::topic_id_in;
use highwater_metadata::Image;
use highwater_observe::{error, info, warn};
use highwater_storage::{deleted_name, stray_name};
use highwater_types::{DirectoryId, TopicPartition};

use super::{OpenBroker, PartitionLocations};

/// A `-future` directory found at startup.
#[derive(Debug)]
pub(super) struct DiscoveredFutureLog {
    pub(super) name: TopicPartition,
    pub(super) path: PathBuf,
    pub(super) directory: Arc<LogDir>,
}

/// What to do with a future log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecoveryAction {
    /// The move was committed, so the future log replaces the current log.
    Promote,
    /// The copy continues.
    Resume,
    /// The future log is obsolete.
    Delete,
    /// The current log may be in an offline directory, so nothing is changed.
    Keep,
}

/// The facts that determine the action for a future log.
#[derive(Clone, Copy, Debug)]
struct FutureLogState {
    future_dir: DirectoryId,
    /// The log directory that holds the current log, if any.
    current_dir: Option<DirectoryId>,
    assigned_dir: Option<DirectoryId>,
    /// Some log directory could not be read.
    some_failed: bool,
}

fn recovery_action(state: FutureLogState) -> RecoveryAction {
    if state.current_dir == Some(state.future_dir) {
        return RecoveryAction::Delete;
    }
    if state.assigned_dir == Some(state.future_dir) {
        return RecoveryAction::Promote;
    }
    match state.current_dir {
        Some(_) if state.some_failed => RecoveryAction::Keep,
        Some(_) => RecoveryAction::Resume,
        // The metadata version has no directory assignments. The source was renamed, and renaming
        // the future log was the next step.
        None if state.assigned_dir.is_none() && !state.some_failed => RecoveryAction::Promote,
        None => RecoveryAction::Keep,
    }
}

/// Handles all future logs, and returns the moves to resume.
pub(super) fn recover_future_logs(
    args: &OpenBroker,
    image: &Image,
    scheduler: &Scheduler,
    found: &mut PartitionLocations,
    future_logs: Vec<DiscoveredFutureLog>,
    some_failed: bool,
) -> Vec<Arc<Move>> {
    let mut moves = Vec::new();
    let mut resumed = BTreeSet::new();
    for future_log in future_logs {
        let files = args.env.files.as_ref();
        let topic = image.topic(future_log.name.topic.as_str());
        // A future log records its topic id before anything else.
        let id = match topic_id_in(files, &future_log.path) {
            Ok(id) => id,
            Err(error) => {
                error!(future_log = %future_log.path.display(), %error, "cannot read the topic id of a future log; leaving it for the next startup");
                continue;
            }
        };
        let index = future_log.name.partition;
        let Some(topic) =
            topic.filter(|topic| id == Some(topic.id) && topic.partition(index).is_some())
        else {
            if topic.is_some() && is_empty(files, &future_log) {
                remove(files, &future_log.path);
            } else {
                rename_to_stray(args, &future_log);
            }
            continue;
        };
        let state = topic.partition(index);
        let facts = FutureLogState {
            future_dir: future_log.directory.id(),
            current_dir: found.get(&future_log.name).map(|directory| directory.id()),
            assigned_dir: state.and_then(|state| state.directory_of(args.settings.node_id)),
            some_failed,
        };
        match recovery_action(facts) {
            RecoveryAction::Promote => promote(args, scheduler, found, &future_log),
            RecoveryAction::Resume if resumed.insert(future_log.name.clone()) => {
                let DiscoveredFutureLog { name, path, directory } = future_log;
                moves.push(Move::new(name, topic.id, directory, path));
            }
            RecoveryAction::Resume | RecoveryAction::Delete => remove(files, &future_log.path),
            RecoveryAction::Keep => {
                warn!(future_log = %future_log.path.display(), "keeping a future log until an unavailable log directory is restored");
            }
        }
    }
    moves
}

/// Returns true if a future log has no segments, as after a crash before its topic id was written.
fn is_empty(files: &dyn FileSystem, future_log: &DiscoveredFutureLog) -> bool {
    let listed = files.list(&future_log.path);
    listed.is_ok_and(|entries| entries.iter().all(|entry| !entry.name.contains(".log")))
}

/// Replaces the current log with the future log. The source is renamed first, because Kafka refuses
/// to start if it finds two directories for one partition.
fn promote(
    args: &OpenBroker,
    scheduler: &Scheduler,
    found: &mut PartitionLocations,
    future_log: &DiscoveredFutureLog,
) {
    let files = args.env.files.as_ref();
    if let Some(source) = found.get(&future_log.name) {
        let deleted_path =
            source.path().join(deleted_name(&future_log.name, args.env.random.uuid()));
        let renamed = files.rename(&source.path().join(future_log.name.to_string()), &deleted_path);
        if let Err(error) = renamed.and_then(|()| sync_or_defer(source)) {
            source.fail(&format!(
                "renaming the source directory of moved partition {} failed: {error}",
                future_log.name
            ));
            found.insert(future_log.name.clone(), Arc::clone(source));
            return;
        }
        scheduler.schedule(0, Job::RemoveDirectory(deleted_path));
    }
    let final_path = future_log.directory.path().join(future_log.name.to_string());
    let renamed = files
        .rename(&future_log.path, &final_path)
        .and_then(|()| sync_or_defer(&future_log.directory));
    found.insert(future_log.name.clone(), Arc::clone(&future_log.directory));
    match renamed {
        Ok(()) => {
            info!(partition = %future_log.name, to = %future_log.directory.path().display(), "completed an interrupted partition move")
        }
        Err(error) => {
            future_log
                .directory
                .fail(&format!("renaming the future log of {} failed: {error}", future_log.name));
        }
    }
}

/// Syncs a log directory. If file descriptors or disk space are short, the next checkpoint syncs it
/// instead; if a crash undoes the rename before that, the next startup repeats it.
fn sync_or_defer(directory: &Arc<LogDir>) -> std::io::Result<()> {
    match directory.sync_dir() {
        Err(error) if is_resource_exhausted(&error) => {
            directory.mark_changed();
            Ok(())
        }
        result => result,
    }
}

fn rename_to_stray(args: &OpenBroker, future_log: &DiscoveredFutureLog) {
    let to = future_log.directory.path().join(stray_name(&future_log.name, args.env.random.uuid()));
    let renamed =
        args.env.files.rename(&future_log.path, &to).and_then(|()| future_log.directory.sync_dir());
    match renamed {
        Ok(()) => {
            warn!(future_log = %future_log.path.display(), renamed = %to.display(), "found a future log of an unknown partition; renamed it to -stray")
        }
        Err(error) => {
            error!(future_log = %future_log.path.display(), %error, "found a future log of an unknown partition, but failed to rename it to -stray")
        }
    }
}

fn remove(files: &dyn FileSystem, path: &Path) {
    if let Err(error) = FutureLog::remove(files, path) {
        warn!(future_log = %path.display(), %error, "failed to delete an obsolete future log; retrying at the next startup");
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::Uuid;

    use super::*;

    const A: DirectoryId = Uuid::from_bytes([0xaa; 16]);
    const B: DirectoryId = Uuid::from_bytes([0xbb; 16]);

    fn action_for(
        current_dir: Option<DirectoryId>,
        assigned_dir: Option<DirectoryId>,
        some_failed: bool,
    ) -> RecoveryAction {
        recovery_action(FutureLogState { future_dir: B, current_dir, assigned_dir, some_failed })
    }

    /// Covers the rows of the table in `background::moves`.
    #[test]
    fn each_move_state_maps_to_its_recovery_action() {
        assert_eq!(action_for(Some(A), Some(A), false), RecoveryAction::Resume, "copying");
        assert_eq!(action_for(Some(A), Some(B), false), RecoveryAction::Promote, "committed");
        assert_eq!(action_for(None, Some(B), false), RecoveryAction::Promote, "source gone");
        assert_eq!(
            action_for(Some(B), Some(B), false),
            RecoveryAction::Delete,
            "done, and left over"
        );
    }

    #[test]
    fn without_directory_assignments_the_directories_on_disk_decide() {
        assert_eq!(action_for(Some(A), None, false), RecoveryAction::Resume);
        assert_eq!(action_for(None, None, false), RecoveryAction::Promote);
    }

    #[test]
    fn a_future_log_is_kept_while_a_log_directory_is_unavailable() {
        assert_eq!(action_for(None, Some(A), true), RecoveryAction::Keep);
        assert_eq!(
            action_for(None, Some(A), false),
            RecoveryAction::Keep,
            "the assigned directory was replaced"
        );
        assert_eq!(action_for(None, None, true), RecoveryAction::Keep);
        assert_eq!(action_for(Some(A), Some(A), true), RecoveryAction::Keep);
        assert_eq!(action_for(None, Some(B), true), RecoveryAction::Promote, "it was committed");
    }
}
