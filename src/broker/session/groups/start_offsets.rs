//! Two cases in which a consumer without a committed offset starts at offset 0.
//!
//! **A topic was created while a classic consumer waited for it.** The coordinator covers the
//! topics that a group subscribes to. However, a classic consumer resolves a regular expression
//! itself, and librdkafka does not join before one of its topics exists. Such a subscription
//! arrives after the topic, and only the consumer's connection to the coordinator is older.
//!
//! **A partition is empty when a member first commits in its topic.** librdkafka commits only in
//! partitions from which it has received a record. Without an offset, `latest` would skip the first
//! records that arrive while such a partition has no owner. In an empty partition, `earliest` and
//! `latest` agree, so 0 is committed there. This waits for a commit, because a group that never
//! commits relies on `auto.offset.reset`.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_coordinator::GroupId;
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_metadata::{Image, NewPartitions};
use highwater_types::{Timestamp, TopicId};
use parking_lot::Mutex;

use crate::Broker;
use crate::session::Session;

/// Twice the default interval at which clients refresh their metadata. A consumer that subscribes
/// to a topic later than this after its creation has not been waiting for it.
const NOTICE_MS_MAX: i64 = 600_000;

/// Beyond this many idle connections, the oldest are forgotten.
const CONNECTIONS_MAX: usize = 1_024;
/// A connection from the same host within this time may be of the same client.
const RECONNECT_MS_MAX: i64 = 10_000;

/// Beyond this, a session forgets them and checks each again.
const CHECKED_TOPICS_MAX: usize = 1_024;
/// A check can wait seconds for a broker that is down, so not every commit repeats one that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Since when a session may have been waiting for topics.
#[derive(Debug)]
pub(crate) struct Presence {
    broker: Arc<Broker>,
    host: IpAddr,
    opened: Timestamp,
    has_joined: AtomicBool,
}

impl Presence {
    pub(crate) fn new(broker: &Arc<Broker>, host: IpAddr) -> Self {
        let opened = broker.env.clock.wall();
        Self { broker: Arc::clone(broker), host, opened, has_joined: AtomicBool::new(false) }
    }

    fn since(&self) -> Timestamp {
        self.broker.idle_connections.connected_since(self.host, self.opened)
    }
}

/// A waiting consumer sends nothing, so its connection ends after `connections.max.idle.ms`.
impl Drop for Presence {
    fn drop(&mut self) {
        let closed = self.broker.env.clock.wall();
        let open_ms = closed.get().saturating_sub(self.opened.get());
        let may_be_idle = (0..=open_ms).contains(&self.broker.settings.connections_max_idle_ms);
        if may_be_idle && !*self.has_joined.get_mut() {
            let connection = IdleConnection { host: self.host, opened: self.opened, closed };
            self.broker.idle_connections.add(connection);
        }
    }
}

/// The connections that were recently closed after a long time without joining a group. A consumer
/// that waits for its topic connects again at once, and has not begun to wait only then.
#[derive(Debug, Default)]
pub(crate) struct IdleConnections(Mutex<VecDeque<IdleConnection>>);

#[derive(Clone, Copy, Debug)]
struct IdleConnection {
    host: IpAddr,
    opened: Timestamp,
    closed: Timestamp,
}

impl IdleConnections {
    fn add(&self, connection: IdleConnection) {
        let mut connections = self.0.lock();
        if connections.len() == CONNECTIONS_MAX {
            connections.pop_front();
        }
        connections.push_back(connection);
    }

    /// When a connection was `opened`, or the one that it may have replaced.
    fn connected_since(&self, host: IpAddr, opened: Timestamp) -> Timestamp {
        let connections = self.0.lock();
        let replaced = connections.iter().filter(|idle| {
            let gap_ms = opened.get().saturating_sub(idle.closed.get());
            idle.host == host && (0..=RECONNECT_MS_MAX).contains(&gap_ms)
        });
        replaced.map(|idle| idle.opened).fold(opened, Timestamp::min)
    }
}

/// Partitions that are newer than a member's connection, with the names of their topics.
#[derive(Debug)]
pub(super) struct AwaitedPartitions(Vec<(String, NewPartitions)>);

impl Session {
    /// Returns `None` unless `command` fetches the offsets of a member that has such partitions.
    pub(super) fn awaited_partitions(&self, command: &GroupCommand) -> Option<AwaitedPartitions> {
        let presence = &self.inner.presence;
        if let GroupCommand::Join(_) = command {
            presence.has_joined.store(true, Ordering::Relaxed);
        }
        if !matches!(command, GroupCommand::FetchOffsets { .. })
            || !presence.has_joined.load(Ordering::Relaxed)
            || !self.broker().coordinators.starts_new_partitions()
        {
            return None;
        }
        let noticed = Timestamp::new(self.clock().wall().get().saturating_sub(NOTICE_MS_MAX));
        AwaitedPartitions::after(&self.broker().metadata.image(), presence.since().max(noticed))
    }
}

impl AwaitedPartitions {
    fn after(image: &Image, time: Timestamp) -> Option<Self> {
        let mut awaited = Vec::new();
        for new in image.new_partitions.newest_first().take_while(|new| new.created > time) {
            if let Some(topic) = image.topic_by_id(new.topic)
                && !image.is_read_only(topic.name.as_str())
            {
                awaited.push((topic.name.to_string(), new.clone()));
            }
        }
        awaited.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        (!awaited.is_empty()).then_some(Self(awaited))
    }

    /// Puts offset 0 into `reply` where the group has none.
    pub(super) fn start_at_beginning(&self, mut reply: GroupReply) -> GroupReply {
        let GroupReply::FetchOffsets(group) = &mut reply else { return reply };
        for topic in &mut group.topics {
            for partition in &mut topic.partitions {
                if partition.committed_offset < 0
                    && partition.error_code == 0
                    && self.contains(topic.name.as_str(), partition.partition_index)
                {
                    partition.committed_offset = 0;
                }
            }
        }
        reply
    }

    fn contains(&self, topic: &str, index: i32) -> bool {
        let first = self.0.partition_point(|(name, _)| name.as_str() < topic);
        let mut of_topic = self.0[first..].iter().take_while(|(name, _)| name == topic);
        of_topic.any(|(_, new)| new.indexes.contains(&index))
    }
}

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
