//! `highwater restore --at`: rewinds the restored log directories to a point in time that the
//! archive covers.
//!
//! 1. The metadata log is truncated by the timestamps of its batches.
//! 2. The coordinator logs are truncated next. They show which offsets were committed and which
//!    transactions were decided at the restore point.
//! 3. All other logs are truncated so that every record that those depend on is kept (`point`).
//!
//! An open transaction is aborted by its coordinator after startup. If the restored coordinator
//! does not know the transaction, it is aborted here.
//!
//! The procedure can be repeated after a crash, because a resumed restore first extracts all files
//! again.

mod coordinators;
mod point;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use self::coordinators::{Coordinators, Expectations};
use self::point::{ClockSetBack, End, EndFinder, Knowledge};
use super::manifest::Manifest;
use super::snapshot::{Role, role};
use super::stored_log::StoredLog;
use crate::cli::datetime::format_timestamp;
use crate::env::{FileSystem, write_atomically};
use crate::log::topic_id_in;
use crate::metadata::Image;
use crate::metadata::journal::rewind::{self as journal, RewindError as JournalError};
use crate::storage::checkpoint_file::{decode_offsets, encode_offsets};
use crate::storage::{Checkpoint, DirectoryName, METADATA_DIRECTORY};
use crate::types::{Offset, Timestamp, TopicPartition};

/// The point in time to restore to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    pub at: Timestamp,
    /// Whether to continue if the archive lacks data from that time.
    pub incomplete: bool,
}

/// Why rewinding failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RewindError {
    /// The archive does not cover the restore point, or lacks data from that time.
    #[error("{0}")]
    Refused(String),
    #[error("{}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// What the rewind discarded.
#[derive(Debug, Default)]
pub(super) struct Rewound {
    pub records: u64,
    /// The number of logs that were truncated.
    pub logs: u64,
    /// Topics with partitions that were created after the restore point.
    pub topics: BTreeSet<String>,
    /// Messages about logs whose producer timestamps are out of order around the restore point.
    pub doubts: Vec<String>,
    /// Messages about data from the restore point that the archive no longer has.
    pub missing: Vec<String>,
}

/// Rewinds the restored log directories to `point`.
pub(super) fn rewind(
    files: &dyn FileSystem,
    roots: &[PathBuf],
    manifest: &Manifest,
    point: Point,
) -> Result<Rewound, RewindError> {
    if point.at > manifest.taken {
        let taken = format_timestamp(manifest.taken);
        return Err(RewindError::Refused(format!(
            "the restore point is after the archive's snapshot time, {taken}"
        )));
    }
    let metadata = rewind_metadata(files, roots, manifest, point.at)?;
    let mut work = Work {
        files,
        at: point.at,
        cleaned: manifest.cleaned.as_ref(),
        rewound: Rewound { missing: deleted(&metadata), ..Rewound::default() },
    };
    let logs = work.sort_out(roots, &metadata.image)?;
    if manifest.cleaned.is_none() {
        work.rewound
            .missing
            .push("a version 1 archive does not record which logs were compacted".to_owned());
    }
    work.rewind_all(&logs)?;
    for root in roots {
        trim_log_starts(files, root, &logs).map_err(failed(root))?;
    }
    let Rewound { missing, .. } = &work.rewound;
    if !missing.is_empty() && !point.incomplete {
        return Err(RewindError::Refused(format!(
            "the archive lacks data needed to restore to {}:\n  {}\nUse an older archive, or \
             pass --incomplete to restore without that data",
            format_timestamp(point.at),
            missing.join("\n  ")
        )));
    }
    Ok(work.rewound)
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> RewindError + '_ {
    move |source| RewindError::Io { path: path.to_owned(), source }
}

fn rewind_metadata(
    files: &dyn FileSystem,
    roots: &[PathBuf],
    manifest: &Manifest,
    at: Timestamp,
) -> Result<journal::Rewound, RewindError> {
    let mut directory = roots[0].join(METADATA_DIRECTORY);
    for root in roots {
        let path = root.join(METADATA_DIRECTORY);
        if files.stat(&path).map_err(failed(&path))?.is_some() {
            directory = path;
        }
    }
    journal::rewind(files, &directory, &manifest.cluster_id, at).map_err(|error| match error {
        JournalError::Load(error) => RewindError::Refused(error.to_string()),
        JournalError::TooEarly { from } => RewindError::Refused(format!(
            "the archive covers {} to {}",
            format_timestamp(from),
            format_timestamp(manifest.taken)
        )),
        JournalError::ClockSetBack { before, after } => set_back(before, after),
        JournalError::Io { path, source } => RewindError::Io { path, source },
    })
}

fn set_back(before: Timestamp, after: Timestamp) -> RewindError {
    RewindError::Refused(format!(
        "the node's clock was set back from {} to {}: choose a restore point before or after \
         both times",
        format_timestamp(before),
        format_timestamp(after)
    ))
}

/// Messages about topics that existed at the restore point but were deleted before the backup.
fn deleted(metadata: &journal::Rewound) -> Vec<String> {
    let topics = metadata.image.topics.values();
    let gone = topics.filter(|topic| metadata.latest.topic_by_id(topic.id).is_none());
    let mut gone: Vec<String> = gone
        .map(|topic| match metadata.removed.get(&topic.id) {
            Some(time) => format!(
                "topic {} was deleted with its records at {}",
                topic.name,
                format_timestamp(*time)
            ),
            None => format!("topic {} was deleted with its records", topic.name),
        })
        .collect();
    gone.sort();
    gone
}

/// A partition that existed at the restore point.
struct Kept {
    name: TopicPartition,
    root: PathBuf,
    directory: PathBuf,
    role: Role,
}

struct Work<'a> {
    files: &'a dyn FileSystem,
    at: Timestamp,
    cleaned: Option<&'a BTreeMap<String, Offset>>,
    rewound: Rewound,
}

impl<'a> Work<'a> {
    /// Deletes the partitions created after the restore point and returns the others.
    fn sort_out(&mut self, roots: &[PathBuf], image: &Image) -> Result<Vec<Kept>, RewindError> {
        let mut kept = Vec::new();
        for root in roots {
            for entry in self.files.list(root).map_err(failed(root))? {
                let Some(name) = DirectoryName::parse(&entry.name).partition() else { continue };
                let directory = root.join(&entry.name);
                if was_there(self.files, &directory, &name, image).map_err(failed(&directory))? {
                    let role = role(&entry.name);
                    kept.push(Kept { name, root: root.clone(), directory, role });
                } else {
                    self.files.remove_dir_all(&directory).map_err(failed(&directory))?;
                    self.rewound.topics.insert(name.topic.to_string());
                }
            }
        }
        Ok(kept)
    }

    fn rewind_all(&mut self, logs: &[Kept]) -> Result<(), RewindError> {
        let mut coordinators = Coordinators::default();
        for kept in logs.iter().filter(|kept| kept.role != Role::Records) {
            let log = self.cut(kept, &Expectations::default())?;
            let read = match kept.role {
                Role::Transactions => coordinators.read_transactions(&log),
                Role::Groups | Role::Records => coordinators.read_groups(&log),
            };
            read.map_err(failed(&kept.directory))?;
        }
        let expected = coordinators.expectations();
        for kept in logs {
            let log = match kept.role {
                Role::Records => self.cut(kept, &expected)?,
                Role::Groups | Role::Transactions => self.find(kept)?,
            };
            self.settle(kept, &log, &expected).map_err(failed(&kept.directory))?;
        }
        Ok(())
    }

    fn find(&self, kept: &Kept) -> Result<StoredLog<'a>, RewindError> {
        StoredLog::find(self.files, &kept.directory).map_err(failed(&kept.directory))
    }

    /// Truncates a log to its end at the restore point.
    fn cut(&mut self, kept: &Kept, expected: &Expectations) -> Result<StoredLog<'a>, RewindError> {
        let log = self.find(kept)?;
        let mut finder = EndFinder::new(Knowledge {
            at: self.at,
            is_coordinators: kept.role != Role::Records,
            committed: expected.committed(&kept.name),
            decided: expected.decided(&kept.name),
        });
        log.walk(|place, batch| finder.see(place, batch).map_err(WalkError::Clock)).map_err(
            |error| match error {
                WalkError::Io(source) => failed(&kept.directory)(source),
                WalkError::Clock(step) => set_back(step.before, step.after),
            },
        )?;
        let end = finder.end();
        if end.left_out == 0 {
            return Ok(log);
        }
        self.note(kept, &log, end).map_err(failed(&kept.directory))?;
        log.cut(end.place).map_err(failed(&kept.directory))?;
        self.find(kept)
    }

    fn note(&mut self, kept: &Kept, log: &StoredLog<'_>, end: End) -> io::Result<()> {
        self.rewound.logs += 1;
        self.rewound.records += end.left_out;
        let name = &kept.name;
        if end.kept_later > 0 || end.left_out_earlier > 0 {
            self.rewound.doubts.push(format!(
                "{name}: {} records with later timestamps were kept, and {} with earlier \
                 timestamps were discarded",
                end.kept_later, end.left_out_earlier
            ));
        }
        let cleaned = self.cleaned.and_then(|cleaned| cleaned.get(&name.to_string()).copied());
        let lost = match cleaned {
            Some(cleaned) => log.superseded(end.place, cleaned)?,
            None => 0,
        };
        if lost > 0 {
            self.rewound.missing.push(format!(
                "{name}: {lost} keys were written after the restore point, and compaction may \
                 have removed their earlier values"
            ));
        }
        Ok(())
    }

    /// Aborts the transactions that no coordinator knows, and truncates the producer snapshots and
    /// the leader epoch cache to match the log.
    fn settle(&self, kept: &Kept, log: &StoredLog<'_>, expected: &Expectations) -> io::Result<()> {
        let mut ending = log.ending()?;
        let open = std::mem::take(&mut ending.open).into_values();
        let orphans = open.filter(|open| !expected.is_cared_for(&kept.name, open));
        let orphans: Vec<_> = orphans.map(|open| open.producer).collect();
        if !orphans.is_empty() && kept.role != Role::Transactions {
            log.abort(&mut ending, &orphans, self.at)?;
        }
        log.trim_beside(ending.next)?;
        // The log start offset is not rewound: deleted records stay deleted.
        let start = self.log_start(kept)?;
        if start > ending.next { log.begin_at(start) } else { Ok(()) }
    }

    fn log_start(&self, kept: &Kept) -> io::Result<Offset> {
        let path = kept.root.join(Checkpoint::LogStart.file_name());
        let bytes = self.files.read(&path)?.unwrap_or_default();
        let starts = decode_offsets(&bytes).unwrap_or_default();
        Ok(starts.get(&kept.name).copied().unwrap_or(Offset::ZERO))
    }
}

#[derive(Debug)]
enum WalkError {
    Io(io::Error),
    Clock(ClockSetBack),
}

impl From<io::Error> for WalkError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Whether `image` has this partition under the same topic id.
fn was_there(
    files: &dyn FileSystem,
    directory: &Path,
    name: &TopicPartition,
    image: &Image,
) -> io::Result<bool> {
    let Some(topic) = image.topic(name.topic.as_str()) else { return Ok(false) };
    let id = topic_id_in(files, directory)?;
    Ok(topic.partition(name.partition).is_some() && id.is_none_or(|id| id == topic.id))
}

/// Removes the log start offsets of the partitions that were deleted.
fn trim_log_starts(files: &dyn FileSystem, root: &Path, logs: &[Kept]) -> io::Result<()> {
    let path = root.join(Checkpoint::LogStart.file_name());
    let Some(bytes) = files.read(&path)? else { return Ok(()) };
    // The broker also ignores a corrupt checkpoint.
    let Ok(mut starts) = decode_offsets(&bytes) else { return Ok(()) };
    starts.retain(|name, _| logs.iter().any(|log| log.root == root && log.name == *name));
    write_atomically(files, &path, &encode_offsets(&starts))
}
