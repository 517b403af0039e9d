//! Handles the future logs (`-future` directories) left by moves that a previous run did not
//! finish. Depending on the state of its move, each is promoted, resumed or deleted (see
//! `background::moves`; Kafka's `LogManager.recoverAbandonedFutureLogs`).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Found, OpenBroker};
use crate::broker::background::moves::Move;
use crate::broker::log_dir::DataDirectory;
use crate::broker::scheduler::{Agenda, Job};
use crate::env::{FileSystem, is_resource_exhausted};
use crate::log::moving::FutureLog;
use crate::log::topic_id_in;
use crate::metadata::Image;
use crate::storage::{deleted_name, stray_name};
use crate::types::{DirectoryId, TopicPartition};

/// A `-future` directory found at startup.
#[derive(Debug)]
pub(super) struct FoundCopy {
    pub(super) name: TopicPartition,
    pub(super) path: PathBuf,
    pub(super) directory: Arc<DataDirectory>,
}

/// What to do with a future log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The move was committed, so the future log replaces the current log.
    TakesThePlace,
    /// The copy continues.
    GoesOn,
    /// The future log is obsolete.
    Goes,
    /// The current log may be in an offline directory, so nothing is changed.
    Waits,
}

/// The facts that determine the action for a future log.
#[derive(Clone, Copy, Debug)]
struct Circumstances {
    /// The log directory that holds the future log.
    here: DirectoryId,
    /// The log directory that holds the current log, if any.
    log_in: Option<DirectoryId>,
    /// The log directory that the metadata assigns.
    named: Option<DirectoryId>,
    /// Some log directory could not be read.
    some_failed: bool,
}

fn fate(known: Circumstances) -> Fate {
    if known.log_in == Some(known.here) {
        return Fate::Goes;
    }
    if known.named == Some(known.here) {
        return Fate::TakesThePlace;
    }
    match known.log_in {
        Some(_) if known.some_failed => Fate::Waits,
        Some(_) => Fate::GoesOn,
        // The metadata version has no directory assignments. The source was renamed, and renaming
        // the future log was the next step.
        None if known.named.is_none() && !known.some_failed => Fate::TakesThePlace,
        None => Fate::Waits,
    }
}

/// Handles all future logs, and returns the moves to resume.
pub(super) fn settle_copies(
    args: &OpenBroker,
    image: &Image,
    scheduler: &Agenda,
    found: &mut Found,
    copies: Vec<FoundCopy>,
    some_failed: bool,
) -> Vec<Arc<Move>> {
    let mut moves = Vec::new();
    let mut going_on = BTreeSet::new();
    for copy in copies {
        let files = args.env.files.as_ref();
        let topic = image.topic(copy.name.topic.as_str());
        // A future log records its topic id before anything else.
        let id = match topic_id_in(files, &copy.path) {
            Ok(id) => id,
            Err(error) => {
                tracing::error!(future_log = %copy.path.display(), %error, "cannot read the topic id of a future log; leaving it for the next startup");
                continue;
            }
        };
        let index = copy.name.partition;
        let Some(topic) = topic.filter(|it| id == Some(it.id) && it.partition(index).is_some())
        else {
            if topic.is_some() && is_empty(files, &copy) {
                remove(files, &copy.path);
            } else {
                set_aside(args, &copy);
            }
            continue;
        };
        let state = topic.partition(copy.name.partition);
        let known = Circumstances {
            here: copy.directory.id(),
            log_in: found.get(&copy.name).map(|directory| directory.id()),
            named: state.and_then(|state| state.directory_of(args.settings.node_id)),
            some_failed,
        };
        match fate(known) {
            Fate::TakesThePlace => take_the_place(args, scheduler, found, &copy),
            Fate::GoesOn if going_on.insert(copy.name.clone()) => {
                moves.push(Move::new(copy.name, topic.id, copy.directory, copy.path));
            }
            Fate::GoesOn | Fate::Goes => remove(files, &copy.path),
            Fate::Waits => {
                tracing::warn!(future_log = %copy.path.display(), "keeping a future log until an unavailable log directory is restored");
            }
        }
    }
    moves
}

/// Returns true if a future log has no segments, as after a crash before its topic id was written.
fn is_empty(files: &dyn FileSystem, copy: &FoundCopy) -> bool {
    let listed = files.list(&copy.path);
    listed.is_ok_and(|entries| entries.iter().all(|entry| !entry.name.contains(".log")))
}

/// Replaces the current log with the future log. The source is renamed first, because Kafka refuses
/// to start if it finds two directories for one partition.
fn take_the_place(args: &OpenBroker, scheduler: &Agenda, found: &mut Found, copy: &FoundCopy) {
    let files = args.env.files.as_ref();
    if let Some(source) = found.get(&copy.name) {
        let gone = source.path().join(deleted_name(&copy.name, args.env.random.uuid()));
        let renamed = files.rename(&source.path().join(copy.name.to_string()), &gone);
        if let Err(error) = renamed.and_then(|()| sync_or_defer(source)) {
            source.fail(&format!(
                "renaming the source directory of moved partition {} failed: {error}",
                copy.name
            ));
            found.insert(copy.name.clone(), Arc::clone(source));
            return;
        }
        scheduler.plan(0, Job::RemoveDirectory(gone));
    }
    let place = copy.directory.path().join(copy.name.to_string());
    let renamed = files.rename(&copy.path, &place).and_then(|()| sync_or_defer(&copy.directory));
    found.insert(copy.name.clone(), Arc::clone(&copy.directory));
    match renamed {
        Ok(()) => {
            tracing::info!(partition = %copy.name, to = %copy.directory.path().display(), "completed an interrupted partition move")
        }
        Err(error) => {
            copy.directory
                .fail(&format!("renaming the future log of {} failed: {error}", copy.name));
        }
    }
}

/// Syncs a log directory. If file descriptors or disk space are short, the next checkpoint syncs it
/// instead; if a crash undoes the rename before that, the next startup repeats it.
fn sync_or_defer(directory: &Arc<DataDirectory>) -> std::io::Result<()> {
    match directory.sync_names() {
        Err(error) if is_resource_exhausted(&error) => {
            directory.mark_changed();
            Ok(())
        }
        result => result,
    }
}

fn set_aside(args: &OpenBroker, copy: &FoundCopy) {
    let to = copy.directory.path().join(stray_name(&copy.name, args.env.random.uuid()));
    let renamed = args.env.files.rename(&copy.path, &to).and_then(|()| copy.directory.sync_names());
    match renamed {
        Ok(()) => {
            tracing::warn!(future_log = %copy.path.display(), renamed = %to.display(), "found a future log of an unknown partition; renamed it to -stray")
        }
        Err(error) => {
            tracing::error!(future_log = %copy.path.display(), %error, "found a future log of an unknown partition, but failed to rename it to -stray")
        }
    }
}

fn remove(files: &dyn FileSystem, path: &Path) {
    if let Err(error) = FutureLog::remove(files, path) {
        tracing::warn!(future_log = %path.display(), %error, "failed to delete an obsolete future log");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    const A: DirectoryId = Uuid::from_bytes([0xaa; 16]);
    const B: DirectoryId = Uuid::from_bytes([0xbb; 16]);

    fn fate_of(log_in: Option<DirectoryId>, named: Option<DirectoryId>, some_failed: bool) -> Fate {
        fate(Circumstances { here: B, log_in, named, some_failed })
    }

    /// Covers the rows of the table in `background::moves`.
    #[test]
    fn each_state_of_a_move_is_continued_from_where_it_is() {
        assert_eq!(fate_of(Some(A), Some(A), false), Fate::GoesOn, "copying");
        assert_eq!(fate_of(Some(A), Some(B), false), Fate::TakesThePlace, "committed");
        assert_eq!(fate_of(None, Some(B), false), Fate::TakesThePlace, "source gone");
        assert_eq!(fate_of(Some(B), Some(B), false), Fate::Goes, "done, and left over");
    }

    #[test]
    fn metadata_without_directories_leaves_the_names_to_tell() {
        assert_eq!(fate_of(Some(A), None, false), Fate::GoesOn);
        assert_eq!(fate_of(None, None, false), Fate::TakesThePlace);
    }

    #[test]
    fn a_copy_may_be_all_that_is_left_while_a_directory_is_missing() {
        assert_eq!(fate_of(None, Some(A), true), Fate::Waits);
        assert_eq!(
            fate_of(None, Some(A), false),
            Fate::Waits,
            "the assigned directory was replaced"
        );
        assert_eq!(fate_of(None, None, true), Fate::Waits);
        assert_eq!(fate_of(Some(A), Some(A), true), Fate::Waits);
        assert_eq!(fate_of(None, Some(B), true), Fate::TakesThePlace, "it was committed");
    }
}
