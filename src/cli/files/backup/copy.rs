//! Copies the files of a plan into the archive, verifies their batches and records progress.

use std::path::Path;

use highwater_cli_base::output::progress::Progress;
use highwater_env::FileSystem;
use highwater_types::Offset;

use super::BackupError;
use super::archive::ArchiveWriter;
use super::log_dirs::LogDirs;
use super::manifest::{Manifest, Member, archived_path};
use super::plan::{Origin, Plan, Source};
use super::remote::RemoteSegments;
use super::resume::{self, ProgressFile};
use super::verify::{ExpectedEnd, SegmentCheck};

/// The output of a backup.
pub(super) struct Destination<'a> {
    pub archive: ArchiveWriter<'a>,
    /// The name used in error messages.
    pub name: &'a Path,
    /// `None` for a stream, which cannot be resumed.
    pub resume: Option<ProgressFile>,
}

/// Writes the files that are not in the archive yet. Each file is unpinned as soon as it is copied.
pub(super) fn copy(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
    remote: &RemoteSegments,
    plan: Plan,
    mut destination: Destination<'_>,
) -> Result<Manifest, BackupError> {
    let mut progress = Progress::for_copy("backed up", plan.bytes());
    let Plan { sources, mut manifest } = plan;
    if let Some(resume) = &mut destination.resume {
        manifest.members = std::mem::take(&mut resume.done);
    }
    progress.add_bytes(manifest.members.iter().filter(|m| !m.is_absent()).map(|m| m.bytes).sum());
    let mut expired = None;
    for (index, source) in sources.into_iter().enumerate() {
        let log = source.segment().map(|(directory, _)| directory.to_owned());
        if index == manifest.members.len() {
            let path = archived_path(log_dirs.paths.len(), source.root, &source.path);
            // Once a segment has expired, all older segments of that log are skipped too, even if
            // they are pinned, so that the log has no gap.
            let opened = if log.is_some() && log == expired {
                None
            } else {
                source.open(files, log_dirs, remote)?
            };
            let mut member = Member::absent(&path);
            if let Some(opened) = opened {
                let mut check =
                    source.segment().map(|(_, base)| SegmentCheck::new(base, opened.bytes()));
                let time = manifest.snapshot_time;
                let added = destination.archive.append_member(&path, &opened, time, |bytes| {
                    progress.add_bytes(bytes.len() as u64);
                    check.iter_mut().for_each(|check| check.feed(bytes));
                });
                member = added.map_err(BackupError::at(destination.name))?;
                manifest.problems.extend(finish_check(&source, check));
            }
            manifest.members.push(member);
            destination.record_progress(&manifest)?;
        }
        keep_recovery_point(&source, &mut manifest);
        expired = if manifest.members[index].is_absent() { log } else { None };
    }
    manifest.members.retain(|member| !member.is_absent());
    manifest.cleaner_offsets = Some(log_dirs.cleaner_offsets(files)?);
    destination.archive.finish(&manifest).map_err(BackupError::at(destination.name))?;
    Ok(manifest)
}

fn finish_check(source: &Source, check: Option<SegmentCheck>) -> Option<String> {
    let Origin::Prefix(prefix) = &source.origin else { return None };
    Some(format!("{}: {}", source.path, check?.finish(prefix.end)?))
}

/// Records how far a log was synced if `source` is its last segment and has a problem, which an
/// earlier run may have found. The restored log would otherwise assign the lost offsets again.
fn keep_recovery_point(source: &Source, manifest: &mut Manifest) {
    if let (Origin::Prefix(prefix), Some((log, _))) = (&source.origin, source.segment())
        && let ExpectedEnd { offset: recovery_point, has_next: false, .. } = prefix.end
        && recovery_point > Offset::ZERO
        && manifest.problems.iter().any(|problem| problem.starts_with(&source.path))
    {
        let synced = manifest.synced_offsets.entry(log.to_owned()).or_insert(Offset::ZERO);
        *synced = recovery_point.max(*synced);
    }
}

impl Destination<'_> {
    fn record_progress(&mut self, manifest: &Manifest) -> Result<(), BackupError> {
        let Some(resume) = &mut self.resume else { return Ok(()) };
        if self.archive.unsynced() < resume::SYNC_BYTES {
            return Ok(());
        }
        let bytes = self.archive.sync().map_err(BackupError::at(self.name))?;
        resume.record(manifest, bytes).map_err(BackupError::at(self.name))
    }
}
