//! Starts a classic consumer at the beginning of a topic that was created while it waited for it.
//!
//! The coordinator does that for the topics that a group subscribes to. However, a classic
//! consumer resolves a regular expression itself, and librdkafka does not join before one of its
//! topics exists. Such a subscription arrives after the topic, and only the consumer's connection
//! to the coordinator is older.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_broker_operations::coordinators::idle_connections::IdleConnection;
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_metadata::{Image, NewPartitions};
use highwater_types::Timestamp;

use crate::Broker;
use crate::session::Session;

/// Twice the default interval at which clients refresh their metadata. A consumer that subscribes
/// to a topic later than this after its creation has not been waiting for it.
const NOTICE_MS_MAX: i64 = 600_000;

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
        self.broker.coordinators.idle_connections.connected_since(self.host, self.opened)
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
            self.broker.coordinators.idle_connections.add(connection);
        }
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
