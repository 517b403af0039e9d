//! Takes a consistent snapshot of all logs while the broker appends to them.
//!
//! The broker timestamps coordinator records and transaction markers with its own clock, after
//! everything they depend on has been appended. The contents of the logs at some time, plus the
//! batches with a broker timestamp up to that time, are therefore a consistent state.
//!
//! 1. `first_pass` records the length of every segment.
//! 2. The snapshot time is read from the clock.
//! 3. `pinned_log` opens every segment, so that retention and compaction cannot remove it.
//! 4. `tail` reads what was appended between steps 1 and 3. The snapshot of a log ends before its
//!    first batch with a broker timestamp after the snapshot time, or before the first batch of a
//!    transaction that the coordinator did not know at that time (`transactions`).
//!
//! An attempt is retried only if its result cannot be proved consistent; see [`AttemptError`].

mod first_pass;
mod pinned_log;
mod tail;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use highwater_env::{Env, PinBudget, yield_now};
use highwater_storage::DirectoryName;
use highwater_types::Timestamp;

use self::first_pass::FirstPass;
pub(super) use self::pinned_log::{PinnedLog, PinnedSegment, segment_base_offset};
use self::tail::Tail;
use self::transactions::CoordinatorState;
use super::BackupError;
use super::log_dirs::LogDirs;

/// How far the wall clock may deviate from the monotonic clock during an attempt.
const CLOCK_STEP_MS_MAX: u64 = 5;

/// The number of attempts that are made regardless of the timeout.
const ATTEMPTS_MIN: u64 = 3;

/// How other logs depend on a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// `__transaction_state`, which holds the outcomes of transactions.
    Transactions,
    /// `__consumer_offsets` and `__share_group_state`, which hold offsets into other logs.
    Groups,
    Records,
}

/// The role of a log, from the name of its directory.
pub(super) fn role(name: &str) -> Role {
    match DirectoryName::parse(name) {
        DirectoryName::Partition(partition) => match partition.topic.as_str() {
            "__transaction_state" => Role::Transactions,
            "__consumer_offsets" | "__share_group_state" => Role::Groups,
            _ => Role::Records,
        },
        _ => Role::Records,
    }
}

/// True for a directory of `__share_group_state`, whose old records are deleted once later records
/// have replaced them.
pub(super) fn is_share_state(name: &str) -> bool {
    let partition = DirectoryName::parse(name).partition();
    partition.is_some_and(|partition| partition.topic.as_str() == "__share_group_state")
}

/// A consistent snapshot of all topic and coordinator logs.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub time: Timestamp,
    /// Sorted by log directory and name.
    pub logs: Vec<PinnedLog>,
    /// Partition directories that were listed but could not be opened: deleted, moved to another
    /// log directory, or dangling symbolic links.
    pub vanished: Vec<String>,
}

#[derive(Debug)]
pub(super) enum AttemptError {
    /// The broker changed a log in a way that hides its state at the snapshot time.
    Retry { log: String, reason: &'static str },
    /// Another attempt would fail too.
    Fatal(BackupError),
}

impl AttemptError {
    pub fn retry(log: &str, reason: &'static str) -> Self {
        Self::Retry { log: log.to_owned(), reason }
    }

    /// Classifies an I/O error in a log. A missing file was deleted by the broker, so the attempt
    /// can be retried.
    pub fn at(log: &Path) -> impl FnOnce(io::Error) -> Self + '_ {
        move |error| match error.kind() {
            io::ErrorKind::NotFound => Self::retry(
                &log.display().to_string(),
                "a file was deleted while it was being read",
            ),
            _ => Self::Fatal(BackupError::at(log)(error)),
        }
    }
}

impl From<BackupError> for AttemptError {
    fn from(error: BackupError) -> Self {
        Self::Fatal(error)
    }
}

/// Repeats `attempt` until it succeeds or `timeout` has elapsed.
pub(super) fn with_retries<T>(
    env: &Env,
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, AttemptError>,
) -> Result<T, BackupError> {
    let deadline = env.clock.monotonic().saturating_add(timeout);
    let mut attempts = 0;
    loop {
        attempts += 1;
        match attempt() {
            Ok(found) => return Ok(found),
            Err(AttemptError::Fatal(error)) => return Err(error),
            Err(AttemptError::Retry { log, reason })
                if attempts >= ATTEMPTS_MIN && env.clock.monotonic() > deadline =>
            {
                return Err(BackupError::NoConsistentSnapshot { log, reason, attempts });
            }
            Err(AttemptError::Retry { .. }) => {}
        }
    }
}

/// The names of the logs that need special treatment.
#[derive(Debug, Default)]
pub(super) struct LogKinds {
    /// Logs that may be compacted. They are measured last and pinned first, which gives the cleaner
    /// the least time to change them.
    pub compacted: HashSet<String>,
    pub dead_letters: HashSet<String>,
}

/// Takes snapshots, and carries what it learns from one attempt to the next.
#[derive(Debug)]
pub(super) struct Snapshotter<'a> {
    env: &'a Env,
    log_dirs: &'a LogDirs,
    pub kinds: LogKinds,
    /// Logs that rolled during an earlier attempt. Among the compacted logs, they are pinned first.
    rolling: HashSet<String>,
}

impl<'a> Snapshotter<'a> {
    pub fn new(env: &'a Env, log_dirs: &'a LogDirs) -> Self {
        Self { env, log_dirs, kinds: LogKinds::default(), rolling: HashSet::new() }
    }

    /// Makes one attempt. Blocks.
    pub fn take(&mut self, pins: &mut PinBudget) -> Result<Snapshot, AttemptError> {
        let clock_offset = self.clock_offset_ms();
        let priority =
            |name: &str| (self.kinds.compacted.contains(name), self.rolling.contains(name));
        let first_pass = FirstPass::run(self.env, self.log_dirs, priority)?;
        let at = self.env.clock.wall();
        // Batches can still get the timestamp `at` until that millisecond ends.
        while self.env.clock.wall() == at {
            yield_now();
        }
        let logs = self.pin(&first_pass, pins)?;
        if self.clock_offset_ms().abs_diff(clock_offset) > CLOCK_STEP_MS_MAX {
            return Err(AttemptError::retry(
                "the system clock",
                "the time was stepped during the attempt",
            ));
        }
        self.truncate_to_snapshot(&first_pass, logs, at)
    }

    fn clock_offset_ms(&self) -> i64 {
        let monotonic = i64::try_from(self.env.clock.monotonic().as_millis()).unwrap_or(0);
        self.env.clock.wall().get() - monotonic
    }

    /// Pins all logs. Transaction state logs come last, so that they cover the producer of every
    /// batch in the other logs.
    fn pin(
        &mut self,
        first_pass: &FirstPass,
        pins: &mut PinBudget,
    ) -> Result<Vec<PinnedLog>, AttemptError> {
        let files = self.env.files.as_ref();
        let mut logs = Vec::with_capacity(first_pass.names.len());
        let urgent = first_pass
            .names
            .iter()
            .rev()
            .take_while(|(_, name)| self.kinds.compacted.contains(name));
        for (root, name) in urgent.filter(|(_, name)| role(name) != Role::Transactions) {
            let path = self.log_dirs.paths[*root].join(name);
            logs.extend(PinnedLog::open(files, *root, &path, pins, 0)?);
        }
        let pinned: HashSet<_> = logs.iter().map(|log| (log.root, log.name.clone())).collect();
        let mut names = first_pass::partitions(files, self.log_dirs)?;
        names.retain(|name| !pinned.contains(name));
        names.sort_by_cached_key(|(_, name)| role(name) == Role::Transactions);
        let needed = |name: &str| match self.kinds.compacted.contains(name) {
            true => first_pass.get(name).map_or(1, |log| log.segments.len() + 1),
            false => 1,
        };
        let mut reserved: usize = names.iter().map(|(_, name)| needed(name)).sum();
        for (root, name) in names {
            reserved -= needed(&name);
            let reserved = if self.kinds.compacted.contains(&name) { 0 } else { reserved };
            let path = self.log_dirs.paths[root].join(&name);
            logs.extend(PinnedLog::open(files, root, &path, pins, reserved)?);
        }
        logs.sort_by(|a, b| (a.root, &a.name).cmp(&(b.root, &b.name)));
        let has_rolled =
            |log: &&PinnedLog| first_pass.get(&log.name).is_some_and(|s| s.has_rolled(log));
        self.rolling.extend(logs.iter().filter(has_rolled).map(|log| log.name.clone()));
        self.check_duplicates(&logs)?;
        Ok(logs)
    }

    /// A log that is moving between log directories can be listed in both.
    fn check_duplicates(&self, logs: &[PinnedLog]) -> Result<(), AttemptError> {
        let mut seen_in: BTreeMap<&str, usize> = BTreeMap::new();
        for log in logs {
            let Some(other) = seen_in.insert(&log.name, log.root) else { continue };
            let paths = [other, log.root].map(|root| self.log_dirs.paths[root].join(&log.name));
            if paths.iter().any(|path| matches!(self.env.files.stat(path), Ok(None))) {
                return Err(AttemptError::retry(
                    &log.name,
                    "the partition was moved to another log directory",
                ));
            }
            return Err(AttemptError::Fatal(BackupError::Refused(format!(
                "{} exists in both {} and {}; start the broker once to resolve the duplicate",
                log.name,
                self.log_dirs.paths[other].display(),
                self.log_dirs.paths[log.root].display()
            ))));
        }
        Ok(())
    }

    fn truncate_to_snapshot(
        &self,
        first_pass: &FirstPass,
        mut logs: Vec<PinnedLog>,
        at: Timestamp,
    ) -> Result<Snapshot, AttemptError> {
        let window = at..=self.env.clock.wall();
        let read = |log: &PinnedLog| Tail::read(log, first_pass, &window, &self.kinds);
        let tails: Vec<Tail> = logs.iter().map(read).collect::<Result<_, _>>()?;
        let coordinators = CoordinatorState::read(&logs, &tails)?;
        for (log, tail) in logs.iter_mut().zip(tails) {
            let unknown = coordinators.first_unknown_batch(log, &tail)?;
            tail.truncate_log(log, unknown)?;
            log.drop_offloaded(self.kinds.compacted.contains(&log.name))?;
        }
        let pinned: HashSet<&String> = logs.iter().map(|log| &log.name).collect();
        let listed = first_pass.names.iter().map(|(_, name)| name);
        let vanished = listed.filter(|name| !pinned.contains(name)).cloned().collect();
        Ok(Snapshot { time: at, logs, vanished })
    }
}
