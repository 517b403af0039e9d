//! Corruption found in the files of a segment. Each file is logged once and recorded in the
//! broker's health, where `/readyz` lists it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_observe::{Health, error, warn};
use highwater_types::Offset;
use parking_lot::Mutex;

use super::remote::RemoteFiles;
use super::{FileKind, SegmentFiles};

/// The findings of one segment. Any thread may add to them.
#[derive(Debug, Default)]
pub(crate) struct Findings(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Set once the log is open; earlier findings are recorded then.
    health: Option<Arc<Health>>,
    /// Not a `Vec`, which would make every segment larger.
    problems: Box<[(FileKind, String)]>,
}

impl SegmentFiles {
    /// Reports that an index is missing or does not match the log, and is being rebuilt.
    pub(crate) fn report_index(&self, kind: FileKind, problem: &str) {
        if self.add_finding(kind, format!("{problem}; it is rebuilt from the log")) {
            warn!(file = %self.path(kind).display(), problem, "rebuilding an index from the log");
        }
    }

    /// Reports a corrupt batch in the `.log`. A remote one is downloaded again. Blocks.
    pub(crate) fn report_corruption(&self, problem: &str) {
        if let Some(Ok(object)) = self.remote().map(RemoteFiles::object) {
            self.add_finding(FileKind::Log, format!("in the object {}: {problem}", object.name));
            object.discard_corrupt();
        } else if self.add_finding(FileKind::Log, problem.to_owned()) {
            error!(
                file = %self.path(FileKind::Log).display(), problem,
                "corrupt batch in a log: reads of its offsets fail; stop the broker and run `highwater repair`"
            );
        }
    }

    /// Reports that the records from `offset` up to the next segment are missing.
    pub(crate) fn report_gap(&self, offset: Offset) {
        let problem = format!(
            "records are missing from offset {offset} up to the next segment: a segment was lost, \
             unless the topic was compacted before"
        );
        error!(file = %self.path(FileKind::Log).display(), "{problem}");
        self.add_finding(FileKind::Log, problem);
    }

    /// Reports all past and future findings to the same [`Health`] as `other`.
    pub(crate) fn inherit_health(&self, other: &Self) {
        let health = other.findings.0.lock().health.clone();
        if let Some(health) = health {
            self.report_to(&health);
        }
    }

    pub(crate) fn report_to(&self, health: &Arc<Health>) {
        self.findings.0.lock().health = Some(Arc::clone(health));
        for (file, problem) in self.findings() {
            health.note(file, problem);
        }
    }

    /// Returns false if the file has already been reported.
    fn add_finding(&self, kind: FileKind, problem: String) -> bool {
        let file = self.relative_path(kind);
        let mut state = self.findings.0.lock();
        if state.problems.iter().any(|(known, _)| *known == kind) {
            return false;
        }
        if let Some(health) = &state.health {
            health.note(file, &problem);
        }
        state.problems = state.problems.iter().cloned().chain([(kind, problem)]).collect();
        true
    }

    /// The problem of the `.log`. Unlike an index, it cannot be rebuilt.
    pub(crate) fn corruption(&self) -> Option<String> {
        let state = self.findings.0.lock();
        let found = state.problems.iter().find(|(kind, _)| *kind == FileKind::Log);
        found.map(|(_, problem)| problem.clone())
    }

    /// Returns each damaged file with its problem.
    pub(crate) fn findings(&self) -> Vec<(String, String)> {
        let problems = self.findings.0.lock().problems.clone();
        problems.into_iter().map(|(kind, problem)| (self.relative_path(kind), problem)).collect()
    }

    /// `<partition>/<file>`.
    fn relative_path(&self, kind: FileKind) -> String {
        let path = self.path(kind);
        let log_directory = path.parent().and_then(Path::parent);
        let relative = log_directory.and_then(|parent| path.strip_prefix(parent).ok());
        relative.unwrap_or(&path).display().to_string()
    }
}

/// True if reading an index failed because the file is corrupt or missing.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), InvalidData | UnexpectedEof | NotFound)
}
