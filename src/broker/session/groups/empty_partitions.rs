//! Commits offset 0 in the empty partitions of a topic when a member first commits in that topic.
//!
//! librdkafka commits only in partitions from which it has received a record. Without an offset,
//! `latest` would skip the first records that arrive while such a partition has no owner. In an
//! empty partition, `earliest` and `latest` agree.
//!
//! This waits for a commit, because a group that never commits relies on `auto.offset.reset`.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use highwater_coordinator::GroupId;
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_types::TopicId;
use parking_lot::Mutex;

use crate::session::Session;

/// Beyond this, a session forgets them and checks each again.
const CHECKED_TOPICS_MAX: usize = 1_024;
/// A check can wait seconds for a broker that is down, so not every commit repeats one that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The pairs of a group and a topic whose empty partitions a session has checked.
#[derive(Debug, Default)]
pub(crate) struct CheckedTopics {
    hasher: RandomState,
    /// By the hash of the pair, the monotonic time at which it is checked again.
    due: Mutex<HashMap<u64, Duration>>,
}

impl CheckedTopics {
    fn is_due(&self, group: &str, topic: TopicId, now: Duration) -> bool {
        self.due.lock().get(&self.hasher.hash_one((group, topic))).is_none_or(|due| *due <= now)
    }

    fn postpone(&self, group: &str, topic: TopicId, until: Duration) {
        let mut due = self.due.lock();
        if due.len() == CHECKED_TOPICS_MAX {
            due.clear();
        }
        due.insert(self.hasher.hash_one((group, topic)), until);
    }
}

/// The first commit of a session's member in some topics.
#[derive(Debug)]
pub(super) struct FirstCommit {
    session: Session,
    group: GroupId,
    topics: Vec<TopicId>,
}

impl Session {
    /// Returns `None` unless `command` is such a commit.
    pub(super) fn first_commit(&self, group: &str, command: &GroupCommand) -> Option<FirstCommit> {
        let topics = match command {
            GroupCommand::CommitOffsets(call)
                if call.request.generation_id_or_member_epoch >= 0 =>
            {
                let consumed = call.request.topics.iter().filter(|topic| {
                    topic.partitions.iter().any(|partition| partition.committed_offset > 0)
                });
                self.unchecked_topics(group, consumed.map(|topic| topic.name.as_str()))
            }
            GroupCommand::CommitInTransaction(call)
                if call.request.generation_id_or_member_epoch >= 0 =>
            {
                let consumed = call.request.topics.iter().filter(|topic| {
                    topic.partitions.iter().any(|partition| partition.committed_offset > 0)
                });
                self.unchecked_topics(group, consumed.map(|topic| topic.name.as_str()))
            }
            _ => return None,
        };
        if topics.is_empty() {
            return None;
        }
        Some(FirstCommit { session: self.clone(), group: GroupId::new(group), topics })
    }

    fn unchecked_topics<'a>(
        &self,
        group: &str,
        names: impl Iterator<Item = &'a str>,
    ) -> Vec<TopicId> {
        let image = self.broker().metadata.image();
        // The only partition of a topic is that of the commit.
        let topics = names.filter_map(|name| image.topic(name));
        let topics = topics.filter(|topic| topic.partitions.len() > 1).map(|topic| topic.id);
        let now = self.clock().monotonic();
        topics.filter(|topic| self.inner.checked_topics.is_due(group, *topic, now)).collect()
    }
}

impl FirstCommit {
    /// Runs before `reply` is sent. After a failure, a later commit tries again.
    pub(super) async fn start_empty_partitions(self, reply: &GroupReply) {
        let Self { session, group, topics } = self;
        if !has_committed(reply) {
            return;
        }
        let coordinators = &session.broker().coordinators;
        let is_complete = coordinators.start_empty_partitions(&group, topics.clone()).await;
        let until =
            if is_complete { Duration::MAX } else { session.clock().monotonic() + RETRY_INTERVAL };
        for topic in topics {
            session.inner.checked_topics.postpone(group.as_str(), topic, until);
        }
    }
}

fn has_committed(reply: &GroupReply) -> bool {
    match reply {
        GroupReply::CommitOffsets(response) => {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| partition.error_code == 0)
        }
        GroupReply::CommitInTransaction(response) => {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| partition.error_code == 0)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_incomplete_check_is_repeated_and_not_at_once() {
        let checked = CheckedTopics::default();
        let topic = TopicId::from_bytes([1; 16]);
        checked.postpone("complete", topic, Duration::MAX);
        checked.postpone("incomplete", topic, RETRY_INTERVAL);
        for (now, expected) in
            [(Duration::ZERO, [true, false, false]), (RETRY_INTERVAL, [true, false, true])]
        {
            let groups = ["new", "complete", "incomplete"];
            assert_eq!(groups.map(|group| checked.is_due(group, topic, now)), expected);
        }
    }
}
