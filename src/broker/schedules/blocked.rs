//! The targets that one scheduler cannot write to.
//!
//! The due records of such a target are skipped and stay pending; only the first of them is
//! remembered. After a pause the index is rewound to it, so they fire in their original order.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_log::schedule::firing_log::Target;
use highwater_log::schedule::{TimerKey, target_hash};
use highwater_observe::warn;
use highwater_types::{PartitionIndex, TopicPartition};

use super::Schedules;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Added to the pause for each skipped record, so that skipping them again takes a small part of
/// the scheduler's time.
const RETRY_INTERVAL_PER_RECORD: Duration = Duration::from_micros(10);
/// The same, while an [`Obstacle`] lasts. A retry can then only find records that have expired, for
/// which it must read them all.
const EXPIRY_INTERVAL_PER_RECORD: Duration = Duration::from_millis(10);

/// The records that a failure holds back.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope<'a> {
    /// Needed after an intent, since the records in doubt must not go to another partition.
    Topic(&'a str),
    Partition(&'a str, PartitionIndex),
    /// Those without a key. A compacted topic would drop them; elsewhere they must not overtake one
    /// that waits for another partition.
    Keyless(&'a str),
}

/// All maps are by [`Scope::hash`].
#[derive(Debug)]
pub(super) struct BlockedTargets {
    schedules: Arc<Schedules>,
    source: TopicPartition,
    blocked: HashMap<u32, Blocked>,
    /// The subjects in the health report. They stay there during a retry.
    reported: HashMap<u32, String>,
}

#[derive(Debug)]
struct Blocked {
    first_skipped: TimerKey,
    retry_at: Duration,
    obstacle: Option<Obstacle>,
    /// Replaces `retry_at` while the obstacle lasts.
    expire_at: Duration,
}

/// A cause in the metadata of a target topic. Whether it lasts is known without reading a record.
#[derive(Debug)]
enum Obstacle {
    UnusableTopic(String),
    MissingPartition(String, PartitionIndex),
    KeysRequired(String),
}

impl BlockedTargets {
    pub(super) fn new(schedules: Arc<Schedules>, source: TopicPartition) -> Self {
        Self { schedules, source, blocked: HashMap::new(), reported: HashMap::new() }
    }

    /// Blocks `scope`, whose records from `key` on have not been fired.
    pub(super) fn block(&mut self, scope: Scope<'_>, key: TimerKey, reason: &str) {
        self.insert(scope, key, reason, None);
    }

    /// As [`Self::block`], for records that the metadata of their target does not allow.
    pub(super) fn forbid(&mut self, scope: Scope<'_>, key: TimerKey, reason: &str) {
        let obstacle = match scope {
            Scope::Topic(topic) => Obstacle::UnusableTopic(topic.to_owned()),
            Scope::Partition(topic, index) => Obstacle::MissingPartition(topic.to_owned(), index),
            Scope::Keyless(topic) => Obstacle::KeysRequired(topic.to_owned()),
        };
        self.insert(scope, key, reason, Some(obstacle));
    }

    fn insert(
        &mut self,
        scope: Scope<'_>,
        key: TimerKey,
        reason: &str,
        obstacle: Option<Obstacle>,
    ) {
        let hash = scope.hash();
        let schedules = &self.schedules;
        let retry_at = schedules.env.clock.monotonic() + RETRY_INTERVAL;
        let new = Blocked { first_skipped: key, retry_at, obstacle, expire_at: retry_at };
        let blocked = self.blocked.entry(hash).or_insert(new);
        blocked.first_skipped = blocked.first_skipped.min(key);
        let subject = self.reported.entry(hash).or_insert_with(|| {
            warn!(partition = %self.source, %scope, reason, "cannot fire into a target; its records stay pending, and other targets are not affected");
            schedules.context.metrics.blocked_targets.increment();
            format!("{scope} of {}", self.source)
        });
        let first = match blocked.first_skipped {
            TimerKey::MAX => String::new(),
            key => format!(", the first at offset {}", key.offset()),
        };
        schedules.health.note(subject, format!("its due records stay pending{first}: {reason}"));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.blocked.is_empty()
    }

    pub(super) fn contains(&self, topic: &str) -> bool {
        self.blocked.contains_key(&target_hash(topic))
    }

    /// Returns true, and remembers the record, if its target is blocked.
    pub(super) fn skip(&mut self, target: u32, key: TimerKey) -> bool {
        let Some(blocked) = self.blocked.get_mut(&target) else { return false };
        blocked.first_skipped = blocked.first_skipped.min(key);
        blocked.retry_at += RETRY_INTERVAL_PER_RECORD;
        blocked.expire_at += EXPIRY_INTERVAL_PER_RECORD;
        true
    }

    pub(super) fn next_retry(&self) -> Option<Duration> {
        self.blocked.values().map(|blocked| blocked.retry_at).min()
    }

    /// Unblocks the targets whose pause is over, and returns the first record that they skipped.
    pub(super) fn take_due(&mut self, now: Duration) -> Option<TimerKey> {
        for blocked in self.blocked.values_mut().filter(|blocked| blocked.retry_at <= now) {
            if blocked.obstacle.as_ref().is_some_and(|obstacle| obstacle.lasts(&self.schedules)) {
                blocked.retry_at = blocked.expire_at.min(now + RETRY_INTERVAL);
            }
        }
        let due = self.blocked.extract_if(|_, blocked| blocked.retry_at <= now);
        due.map(|(_, blocked)| blocked.first_skipped).min()
    }

    /// Unblocks all targets, for an index that starts from its first record.
    pub(super) fn clear(&mut self) {
        self.blocked.clear();
    }

    /// Withdraws the report of a target that has been written to.
    pub(super) fn clear_report(&mut self, target: &Target) {
        if !self.reported.is_empty() {
            self.withdraw(Scope::Topic(target.topic.as_str()).hash());
            self.withdraw(Scope::Partition(target.topic.as_str(), target.partition).hash());
        }
    }

    /// Withdraws the reports of the targets that were retried without being blocked again. Nothing
    /// may be due.
    pub(super) fn clear_reports(&mut self) {
        let reported: Vec<_> = self.reported.keys().copied().collect();
        reported.into_iter().for_each(|hash| self.withdraw(hash));
    }

    fn withdraw(&mut self, hash: u32) {
        if !self.blocked.contains_key(&hash)
            && let Some(subject) = self.reported.remove(&hash)
        {
            self.schedules.context.metrics.blocked_targets.decrement();
            self.schedules.health.forget(subject);
        }
    }
}

impl Obstacle {
    fn lasts(&self, schedules: &Schedules) -> bool {
        let image = schedules.metadata.image();
        let policy = |name: &str| schedules.partitions.target_policy(image.topic(name)?).ok();
        match self {
            Self::UnusableTopic(name) => policy(name).is_none(),
            Self::MissingPartition(name, index) => {
                image.topic(name).is_some_and(|topic| topic.partition(*index).is_none())
            }
            Self::KeysRequired(name) => {
                policy(name).is_some_and(|policy| policy.rules.keys_required)
            }
        }
    }
}

impl Scope<'_> {
    /// For a topic, this is the hash in its timers.
    pub(super) fn hash(self) -> u32 {
        match self {
            Self::Topic(topic) => target_hash(topic),
            Self::Partition(..) | Self::Keyless(_) => target_hash(&self.to_string()),
        }
    }
}

impl fmt::Display for Scope<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => write!(f, "the target '{topic}'"),
            Self::Partition(topic, index) => write!(f, "partition {index} of the target '{topic}'"),
            Self::Keyless(topic) => write!(f, "the keyless part of the target '{topic}'"),
        }
    }
}

impl Drop for BlockedTargets {
    fn drop(&mut self) {
        self.clear();
        self.clear_reports();
    }
}
