//! Damage that was found in the files of a segment: logged once for each file, and noted in the
//! broker's health, where `/readyz` lists it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{FileKind, SegmentFiles};
use crate::log::format::{offset_index, time_index};
use crate::log::read::aborted_txns as aborted;
use crate::log::read::view::LogView;
use crate::log::recovery::discover::FoundSegment;
use crate::log::write::log::Log;
use crate::observe::Health;
use crate::types::Offset;

/// The findings of one segment. Any thread may add to them.
#[derive(Debug, Default)]
pub(in crate::log) struct Findings(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Set once the log is open; earlier findings are noted then.
    health: Option<Arc<Health>>,
    problems: Vec<(FileKind, String)>,
}

impl SegmentFiles {
    /// Reports that an index is missing or does not match the log, and is being rebuilt.
    pub(in crate::log) fn report_index(&self, kind: FileKind, problem: &str) {
        if self.add_finding(kind, format!("{problem}; it is rebuilt from the log")) {
            tracing::warn!(file = %self.path(kind).display(), problem, "rebuilding an index from the log");
        }
    }

    /// Reports a corrupt batch in the `.log`.
    pub(in crate::log) fn report_corruption(&self, problem: &str) {
        if self.add_finding(FileKind::Log, problem.to_owned()) {
            tracing::error!(
                file = %self.path(FileKind::Log).display(), problem,
                "corrupt batch in a log: reads of its offsets fail; stop the broker and run `highwater repair`"
            );
        }
    }

    /// Reports that the records from `offset` up to the next segment are missing.
    pub(in crate::log) fn report_gap(&self, offset: Offset) {
        let problem = format!(
            "records are missing from offset {offset} up to the next segment: a segment was lost, \
             unless the topic was compacted before"
        );
        tracing::error!(file = %self.path(FileKind::Log).display(), "{problem}");
        self.add_finding(FileKind::Log, problem);
    }

    /// Notes all findings, past and future, where those of `other` are noted.
    pub(in crate::log) fn report_like(&self, other: &Self) {
        let health = other.findings.0.lock().health.clone();
        if let Some(health) = health {
            self.report_to(&health);
        }
    }

    fn report_to(&self, health: &Arc<Health>) {
        self.findings.0.lock().health = Some(Arc::clone(health));
        for (file, problem) in self.findings() {
            health.note(file, problem);
        }
    }

    /// False if the file was reported before.
    fn add_finding(&self, kind: FileKind, problem: String) -> bool {
        let file = self.subject(kind);
        let mut state = self.findings.0.lock();
        if state.problems.iter().any(|(known, _)| *known == kind) {
            return false;
        }
        if let Some(health) = &state.health {
            health.note(file, &problem);
        }
        state.problems.push((kind, problem));
        true
    }

    /// Each damaged file with its problem.
    pub(in crate::log) fn findings(&self) -> Vec<(String, String)> {
        let problems = self.findings.0.lock().problems.clone();
        problems.into_iter().map(|(kind, problem)| (self.subject(kind), problem)).collect()
    }

    /// `<partition>/<file>`.
    fn subject(&self, kind: FileKind) -> String {
        let path = self.path(kind);
        let log_directory = path.parent().and_then(Path::parent);
        let relative = log_directory.and_then(|parent| path.strip_prefix(parent).ok());
        relative.unwrap_or(&path).display().to_string()
    }
}

impl FoundSegment {
    /// Reports each index that is missing or malformed, of a segment that was complete on disk.
    pub(in crate::log) fn report_unusable_indexes(&self) -> io::Result<()> {
        let files = &self.segment.files;
        let kinds = [
            (FileKind::OffsetIndex, offset_index::ENTRY_LEN),
            (FileKind::TimeIndex, time_index::ENTRY_LEN),
        ];
        for (kind, entry_len) in kinds {
            match files.open_once(kind).and_then(|file| file.len()) {
                Ok(len) if len.is_multiple_of(entry_len as u64) => {}
                Ok(_) => files.report_index(kind, "the index ends within an entry"),
                Err(error) if is_damage(&error) => files.report_index(kind, "the index is missing"),
                Err(error) => return Err(error),
            }
        }
        if self.has_transaction_index
            && let Err(error) = aborted::read(&self.segment)
        {
            files.report_index(FileKind::TransactionIndex, &error.to_string());
        }
        Ok(())
    }
}

impl Log {
    /// Notes in `health` the damage that opening has found, and whatever readers find later.
    pub(crate) fn report_to(&self, health: &Arc<Health>) {
        for (_, segment) in self.segments.holding(Offset::NONE) {
            segment.files.report_to(health);
        }
    }
}

impl LogView {
    /// Compares all indexes with the batches, and describes each file that is damaged or was
    /// rebuilt when the log was opened. Reads every batch header; blocks.
    pub(crate) fn verify_side_files(&self) -> io::Result<Vec<String>> {
        let mut findings = Vec::new();
        for (number, segment) in self.segments.holding(Offset::NONE) {
            if self.len_of(number) > 0 {
                segment.verify_indexes(self.len_of(number))?;
                self.verify_transaction_index(number)?;
                segment.files.close();
            }
            let found = segment.files.findings().into_iter();
            findings.extend(found.map(|(file, problem)| format!("{file}: {problem}")));
        }
        Ok(findings)
    }
}

/// True if reading an index failed because of what the file holds, or because it is gone.
pub(in crate::log) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), InvalidData | UnexpectedEof | NotFound)
}
