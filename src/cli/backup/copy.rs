//! Copies the files of a plan into the archive, verifies their batches and records progress.

use std::path::Path;

use super::BackupError;
use super::archive::ArchiveWriter;
use super::log_dirs::Roots;
use super::manifest::{Manifest, Member, archived_path};
use super::plan::{From, Plan, Source};
use super::resume::{self, Resume};
use super::verify::SegmentCheck;
use crate::cli::output::progress::Progress;
use crate::env::FileSystem;

/// The output of a backup.
pub(super) struct Destination<'a> {
    pub archive: ArchiveWriter<'a>,
    /// The name used in error messages.
    pub name: &'a Path,
    /// `None` for a stream, which cannot be resumed.
    pub resume: Option<Resume>,
}

/// Writes the files that are not in the archive yet. Each file is unpinned as soon as it is copied.
pub(super) fn copy(
    files: &dyn FileSystem,
    roots: &Roots,
    plan: Plan,
    mut to: Destination<'_>,
) -> Result<Manifest, BackupError> {
    let mut progress = Progress::for_copy("backed up", plan.bytes());
    let Plan { sources, mut manifest } = plan;
    if let Some(resume) = &mut to.resume {
        manifest.members = std::mem::take(&mut resume.done);
    }
    progress.add_bytes(manifest.members.iter().filter(|m| !m.is_absent()).map(|m| m.bytes).sum());
    let mut expired = None;
    for (index, source) in sources.into_iter().enumerate() {
        let log = source.segment().map(|(directory, _)| directory.to_owned());
        if index == manifest.members.len() {
            let path = archived_path(roots.paths.len(), source.root, &source.path);
            // Once a segment has expired, all older segments of that log are skipped too, even if
            // they are pinned, so that the log has no gap.
            let opened =
                if log.is_some() && log == expired { None } else { source.open(files, roots)? };
            let mut member = Member::absent(&path);
            if let Some(opened) = opened {
                let mut check = check_of(&source, opened.bytes());
                let added = to.archive.member(&path, &opened, manifest.taken, |bytes| {
                    progress.add_bytes(bytes.len() as u64);
                    check.iter_mut().for_each(|check| check.feed(bytes));
                });
                member = added.map_err(BackupError::at(to.name))?;
                manifest.problems.extend(problem_of(&source, check));
            }
            manifest.members.push(member);
            to.record_progress(&manifest)?;
        }
        expired = log.filter(|_| manifest.members[index].is_absent());
    }
    manifest.members.retain(|member| !member.is_absent());
    manifest.cleaned = Some(roots.cleaned(files)?);
    to.archive.finish(&manifest).map_err(BackupError::at(to.name))?;
    Ok(manifest)
}

fn check_of(source: &Source, bytes: u64) -> Option<SegmentCheck> {
    source.segment().map(|(_, base)| SegmentCheck::new(base, bytes))
}

fn problem_of(source: &Source, check: Option<SegmentCheck>) -> Option<String> {
    let From::Prefix(prefix) = &source.from else { return None };
    Some(format!("{}: {}", source.path, check?.finish(prefix.synced)?))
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
