//! Counts dead letters by group, and reports groups whose dead letters cannot be written.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use highwater_observe::{Health, warn};
use parking_lot::Mutex;

use super::DeadLetter;

/// Beyond this many groups, those without waiting dead letters are forgotten.
const GROUPS_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, Default)]
pub struct DeadLetterCounts {
    pub written: u64,
    /// Records whose dead letters are not durable yet.
    pub waiting: u64,
    /// Failed attempts.
    pub failures: u64,
    /// Writes whose last attempt failed.
    failing: u64,
}

#[derive(Debug)]
pub(super) struct Stats {
    groups: Mutex<BTreeMap<Arc<str>, DeadLetterCounts>>,
    health: Arc<Health>,
}

/// One write's part of the counts, which ends when it is dropped.
pub(super) struct Waiting {
    stats: Arc<Stats>,
    group: Arc<str>,
    records: u64,
    is_failing: bool,
}

impl Stats {
    pub(super) fn new(health: Arc<Health>) -> Arc<Self> {
        Arc::new(Self { groups: Mutex::default(), health })
    }

    pub(super) fn begin(self: &Arc<Self>, letter: &DeadLetter) -> Waiting {
        let group = &letter.key.group;
        let records = letter.remaining_records();
        let mut groups = self.groups.lock();
        if groups.len() >= GROUPS_MAX && !groups.contains_key(group) {
            groups.retain(|_, counts| counts.waiting > 0);
        }
        groups.entry(Arc::clone(group)).or_default().waiting += records;
        Waiting { stats: Arc::clone(self), group: Arc::clone(group), records, is_failing: false }
    }

    pub(super) fn counts(&self) -> Vec<(Arc<str>, DeadLetterCounts)> {
        self.groups.lock().iter().map(|(group, counts)| (Arc::clone(group), *counts)).collect()
    }
}

impl Waiting {
    /// Records that the write has ended with `letters` dead letters.
    pub(super) fn finish(&mut self, letters: u64) {
        let records = std::mem::take(&mut self.records);
        let mut groups = self.stats.groups.lock();
        let Some(counts) = groups.get_mut(&self.group) else { return };
        counts.waiting -= records;
        counts.written += letters;
        if std::mem::take(&mut self.is_failing) {
            counts.failing -= 1;
            if counts.failing == 0 {
                self.stats.health.forget(self.subject());
            }
        }
    }

    /// Records a failed attempt. Only the first failing write of a group is logged.
    pub(super) fn fail(&mut self, error: &dyn Display) {
        let mut groups = self.stats.groups.lock();
        let Some(counts) = groups.get_mut(&self.group) else { return };
        if counts.failing == 0 {
            warn!(group = ?self.group, %error, "cannot write dead letters; retrying, and their records stay in flight");
        }
        counts.failures += 1;
        counts.failing += u64::from(!std::mem::replace(&mut self.is_failing, true));
        self.stats.health.note(self.subject(), format!("not written: {error}"));
    }

    fn subject(&self) -> String {
        format!("dead letters of share group {:?}", self.group)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if self.records > 0 {
            self.finish(0);
        }
    }
}
