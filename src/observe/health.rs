//! The broker's liveness and readiness.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

/// The maximum number of notes kept. Further ones appear only in the log.
const NOTES_MAX: usize = 1_000;

/// The maximum number of lines of each kind in a probe response. The rest are counted.
const PROBE_LINES_MAX: usize = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Starting,
    Ready,
    Stopping,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfflineDirectory {
    pub path: PathBuf,
    pub reason: String,
}

/// The health of one broker. It is rarely read or changed, so one lock suffices.
#[derive(Debug, Default)]
pub struct Health(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    offline: Vec<OfflineDirectory>,
    /// The reason for each offline partition.
    problems: BTreeMap<String, String>,
    /// Limits that stop work, or soon will.
    warnings: BTreeMap<String, String>,
    notes: BTreeMap<String, String>,
}

impl Health {
    pub fn phase(&self) -> Phase {
        self.0.lock().phase
    }

    /// Enters a phase. A stopping broker never becomes ready again.
    pub fn enter(&self, phase: Phase) {
        let mut state = self.0.lock();
        if state.phase != Phase::Stopping {
            state.phase = phase;
        }
    }

    /// Records a failed log directory. Repeated calls for it are ignored.
    pub fn directory_failed(&self, path: PathBuf, reason: String) {
        let mut state = self.0.lock();
        if !state.offline.iter().any(|known| known.path == path) {
            state.offline.push(OfflineDirectory { path, reason });
        }
    }

    pub fn offline(&self) -> Vec<OfflineDirectory> {
        self.0.lock().offline.clone()
    }

    /// Returns why the process should be restarted, or `None` if it is healthy.
    pub fn why_unhealthy(&self) -> Option<String> {
        let state = self.0.lock();
        let failed = state.offline.first()?;
        Some(format!("log directory {} is offline: {}", failed.path.display(), failed.reason))
    }

    /// Returns why the broker should receive no traffic, or `None` if it is ready.
    pub fn why_not_ready(&self) -> Option<String> {
        match self.phase() {
            Phase::Starting => Some("starting".to_owned()),
            Phase::Stopping => Some("stopping".to_owned()),
            Phase::Ready => self.why_unhealthy().or_else(|| {
                let problems = &self.0.lock().problems;
                (!problems.is_empty()).then(|| summarize(problems, " is offline: "))
            }),
        }
    }

    /// Records that `subject`, such as the partition `orders-0`, is offline. The broker is then not
    /// ready, but stays healthy because a restart would not help.
    pub fn set_offline(&self, subject: impl ToString, reason: impl ToString) {
        self.0.lock().problems.insert(subject.to_string(), reason.to_string());
    }

    /// Records that `subject` is online again or was deleted.
    pub fn clear_offline(&self, subject: impl ToString) {
        self.0.lock().problems.remove(&subject.to_string());
    }

    pub fn is_offline(&self, subject: impl ToString) -> bool {
        let problems = &self.0.lock().problems;
        !problems.is_empty() && problems.contains_key(&subject.to_string())
    }

    /// Drops everything recorded about `subject`, which was deleted.
    pub fn forget(&self, subject: impl ToString) {
        let mut state = self.0.lock();
        let subject = subject.to_string();
        state.problems.remove(&subject);
        state.notes.remove(&subject);
    }

    /// Records something about `subject` that needs no action, such as a rebuilt index.
    pub fn note(&self, subject: impl ToString, text: impl ToString) {
        let notes = &mut self.0.lock().notes;
        if notes.len() < NOTES_MAX {
            notes.insert(subject.to_string(), text.to_string());
        }
    }

    /// Records that a limit of `subject` stops work, or soon will. The broker stays ready, because
    /// it still serves the clients that can end the shortage.
    pub fn warn(&self, subject: String, text: String) {
        let warnings = &mut self.0.lock().warnings;
        if warnings.len() < NOTES_MAX || warnings.contains_key(&subject) {
            warnings.insert(subject, text);
        }
    }

    pub fn clear_warning(&self, subject: &str) {
        self.0.lock().warnings.remove(subject);
    }

    pub fn warnings(&self) -> Vec<(String, String)> {
        self.0.lock().warnings.clone().into_iter().collect()
    }

    /// Everything that is offline, with the reason.
    pub fn problems(&self) -> Vec<(String, String)> {
        self.0.lock().problems.clone().into_iter().collect()
    }

    /// The latest note on each subject.
    pub fn notes(&self) -> Vec<(String, String)> {
        self.0.lock().notes.clone().into_iter().collect()
    }

    /// The warnings and then the notes, as lines for a probe's response; `None` if there are none.
    pub fn notes_summary(&self) -> Option<String> {
        let state = self.0.lock();
        let kinds = [&state.warnings, &state.notes].into_iter().filter(|kind| !kind.is_empty());
        let lines = Vec::from_iter(kinds.map(|kind| summarize(kind, ": ")));
        (!lines.is_empty()).then(|| lines.join("\n"))
    }
}

/// A warning that is in effect until it is dropped.
#[derive(Debug)]
pub struct Warning {
    health: Arc<Health>,
    subject: String,
}

impl Warning {
    /// See [`Health::warn`].
    pub fn new(health: &Arc<Health>, subject: String, text: String) -> Self {
        health.warn(subject.clone(), text);
        Self { health: Arc::clone(health), subject }
    }
}

impl Drop for Warning {
    fn drop(&mut self) {
        self.health.clear_warning(&self.subject);
    }
}

/// One line for each entry, up to [`PROBE_LINES_MAX`].
fn summarize(entries: &BTreeMap<String, String>, separator: &str) -> String {
    let line =
        |(subject, text)| format!("{subject}{separator}{text}").replace(char::is_control, " ");
    let mut lines: Vec<String> = entries.iter().take(PROBE_LINES_MAX).map(line).collect();
    if entries.len() > PROBE_LINES_MAX {
        lines.push(format!("and {} more", entries.len() - PROBE_LINES_MAX));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offline_partition_fails_readiness_but_not_liveness() {
        let health = Health::default();
        health.enter(Phase::Ready);
        health.note("a-0", "rebuilt the time index");
        assert_eq!(health.why_not_ready(), None);
        health.set_offline("b-0", "its directory\nis missing");
        assert_eq!(
            health.why_not_ready().as_deref(),
            Some("b-0 is offline: its directory is missing")
        );
        assert_eq!(health.why_unhealthy(), None);
        health.clear_offline("b-0");
        assert_eq!(health.why_not_ready(), None);
    }

    #[test]
    fn a_probe_response_is_bounded() {
        let health = Health::default();
        (0..5_000).for_each(|index| health.note(format!("t-{index}"), "rebuilt"));
        let summary = health.notes_summary().expect("notes");
        assert_eq!(summary.lines().count(), PROBE_LINES_MAX + 1);
        assert_eq!(health.notes().len(), NOTES_MAX);
    }
}
