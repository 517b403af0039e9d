//! Tests of the consumer protocol on a manual clock. Expected values are those of Kafka 4.4.

mod assignor;
mod bad_input;
mod commit;
mod consumer_protocol;
mod describe;
mod golden;
mod heartbeat;
mod large_groups;
mod metadata;
mod metadata_hash;
mod migration;
mod pattern;
mod random;
mod reconcile;
mod regular_expression;
mod static_members;
mod timeouts;

use std::collections::BTreeSet;

use highwater_types::TopicId;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicName as WireTopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid as WireUuid;

use super::group::ConsumerGroup;
use crate::groups::test_groups::{TestGroups, error_of};
use crate::groups::{
    Call, Client, GroupCommand, GroupRecord, GroupReply, GroupSettings, GroupShard, HardGroup,
};
use crate::machine::Machine;

const GROUP: &str = "g";
const REBALANCE_MS: i32 = 60_000;
const SESSION_MS: u64 = 45_000;
/// Newest version of ConsumerGroupHeartbeat.
const HEARTBEAT: i16 = 1;

/// A shard with one group under test.
struct Fixture {
    shard: TestGroups,
}

/// The client-side state of a member. It revokes partitions immediately.
#[derive(Clone, Debug)]
struct Consumer {
    id: String,
    epoch: i32,
    owned: BTreeSet<(TopicId, i32)>,
    topics: Option<Vec<&'static str>>,
    pattern: Option<&'static str>,
    instance: Option<&'static str>,
    assignor: Option<&'static str>,
}

impl Consumer {
    fn new(id: &str, topics: &[&'static str]) -> Self {
        Self {
            id: id.to_owned(),
            epoch: 0,
            owned: BTreeSet::new(),
            topics: Some(topics.to_vec()),
            pattern: None,
            instance: None,
            assignor: None,
        }
    }

    fn matching(id: &str, pattern: &'static str) -> Self {
        Self { topics: None, pattern: Some(pattern), ..Self::new(id, &[]) }
    }

    fn with_instance(id: &str, instance: &'static str, topics: &[&'static str]) -> Self {
        Self { instance: Some(instance), ..Self::new(id, topics) }
    }

    /// A full heartbeat, as sent when joining.
    fn full(&self) -> ConsumerGroupHeartbeatRequest {
        let names =
            self.topics.as_ref().map(|topics| topics.iter().map(|name| topic(name)).collect());
        self.delta()
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_subscribed_topic_names(names)
            .with_subscribed_topic_regex(self.pattern.map(text))
            .with_server_assignor(self.assignor.map(text))
            .with_topic_partitions(Some(self.reported()))
    }

    /// A minimal heartbeat.
    fn delta(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(&self.id))
            .with_member_epoch(self.epoch)
            .with_instance_id(self.instance.map(text))
            .with_rebalance_timeout_ms(-1)
            .with_topic_partitions(None)
    }

    /// A heartbeat that reports the owned partitions.
    fn owning(&self) -> ConsumerGroupHeartbeatRequest {
        self.delta().with_topic_partitions(Some(self.reported()))
    }

    fn reported(&self) -> Vec<TopicPartitions> {
        let topics: BTreeSet<TopicId> = self.owned.iter().map(|(topic, _)| *topic).collect();
        let of_topic = |topic: TopicId| {
            let partitions = self.owned.iter().filter(|at| at.0 == topic).map(|at| at.1);
            TopicPartitions::default()
                .with_topic_id(WireUuid::from_bytes(topic.to_bytes()))
                .with_partitions(partitions.collect())
        };
        topics.into_iter().map(of_topic).collect()
    }

    /// Applies the epoch and assignment of a response.
    fn apply(&mut self, response: &ConsumerGroupHeartbeatResponse) {
        assert_eq!(response.error_code, 0, "{}: {:?}", self.id, response.error_message);
        self.epoch = response.member_epoch;
        if let Some(assigned) = assigned(response) {
            self.owned = assigned;
        }
    }

    /// The owned partition indexes, ordered by topic.
    fn partitions(&self) -> Vec<i32> {
        self.owned.iter().map(|at| at.1).collect()
    }
}

/// The assignment in a response, if it has one.
fn assigned(response: &ConsumerGroupHeartbeatResponse) -> Option<BTreeSet<(TopicId, i32)>> {
    let assignment = response.assignment.as_ref()?;
    let topics = assignment.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        let id = TopicId::from_bytes(topic.topic_id.into_bytes());
        topic.partitions.iter().map(move |partition| (id, *partition))
    });
    Some(partitions.collect())
}

impl Fixture {
    /// A shard without an assignment interval, so every change is assigned immediately.
    fn new() -> Self {
        Self::with(settings())
    }

    fn with(settings: GroupSettings) -> Self {
        Self { shard: TestGroups::new(settings) }
    }

    fn send(&mut self, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
        self.send_version(HEARTBEAT, request)
    }

    fn send_version(
        &mut self,
        version: i16,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let call = Call::new(version, client(), request);
        match self.shard.call(GroupCommand::ConsumerHeartbeat(call)) {
            GroupReply::ConsumerHeartbeat(response) => response,
            other => panic!("{other:?}"),
        }
    }

    fn error(&mut self, request: ConsumerGroupHeartbeatRequest) -> Option<ErrorCode> {
        error_of(self.send(request).error_code)
    }

    fn join(&mut self, consumer: &mut Consumer) {
        consumer.epoch = 0;
        consumer.owned.clear();
        let response = self.send(consumer.full());
        consumer.apply(&response);
    }

    /// Sends one heartbeat with the owned partitions and applies the response.
    fn heartbeat_owning(&mut self, consumer: &mut Consumer) {
        let response = self.send(consumer.owning());
        consumer.apply(&response);
    }

    /// Sends heartbeats for all consumers until no more records are written.
    fn converge(&mut self, consumers: &mut [&mut Consumer]) {
        for _ in 0..10 {
            let written = self.shard.log.len();
            for consumer in consumers.iter_mut() {
                self.heartbeat_owning(consumer);
            }
            if self.shard.log.len() == written {
                return;
            }
        }
        panic!("the group did not converge");
    }

    /// The records written since the log had `length` entries.
    fn written_since(&self, length: usize) -> Vec<GroupRecord> {
        let written = self.shard.log.records();
        let decoded = written[length..].iter().map(|entry| {
            GroupShard::decode(&entry.key, entry.value.as_deref()).expect("our bytes")
        });
        decoded.map(|record| record.expect("a known type")).collect()
    }

    /// Like `written_since`, as text: `member a`, or `-target a` for a tombstone.
    fn written(&self, length: usize) -> Vec<String> {
        self.written_since(length).iter().map(show).collect()
    }

    fn log_len(&self) -> usize {
        self.shard.log.len()
    }

    fn group(&self) -> &ConsumerGroup {
        match self.shard.hard.groups.get(GROUP) {
            Some(HardGroup::Consumer(group)) => group,
            other => panic!("{other:?}"),
        }
    }

    fn has_group(&self) -> bool {
        self.shard.hard.groups.contains_key(GROUP)
    }

    fn is_member(&self, id: &str) -> bool {
        self.has_group() && self.group().member(id).is_some()
    }
}

fn settings() -> GroupSettings {
    GroupSettings { consumer_assignment_interval_ms: 0, ..GroupSettings::default() }
}

fn client() -> Client {
    Client { id: "client".into(), host: "/127.0.0.1".into() }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn topic(name: &str) -> WireTopicName {
    WireTopicName(text(name))
}

fn show(record: &GroupRecord) -> String {
    use GroupRecord as R;
    let sign = |is_some: bool| if is_some { "" } else { "-" };
    match record {
        R::Share(_) | R::Streams(_) => panic!("{record:?}"),
        R::OffsetCommit { value, .. } => format!("{}offset", sign(value.is_some())),
        R::ClassicGroup { value, .. } => format!("{}classic", sign(value.is_some())),
        R::ConsumerGroup { value: Some(value), .. } => format!("group {}", value.epoch),
        R::ConsumerGroup { value: None, .. } => "-group".to_owned(),
        R::ConsumerGroupPartitions { is_tombstone, .. } => {
            format!("{}partitions", sign(!is_tombstone))
        }
        R::ConsumerMember { member, value, .. } => {
            format!("{}member {member}", sign(value.is_some()))
        }
        R::TargetAssignment { value: Some(value), .. } => {
            format!("targets {}", value.assignment_epoch)
        }
        R::TargetAssignment { value: None, .. } => "-targets".to_owned(),
        R::TargetMember { member, value, .. } => {
            format!("{}target {member}", sign(value.is_some()))
        }
        R::CurrentAssignment { member, value: Some(value), .. } => {
            format!("current {member} {}", value.member_epoch)
        }
        R::CurrentAssignment { member, value: None, .. } => format!("-current {member}"),
        R::RegularExpression { expression, value, .. } => {
            format!("{}regex {expression}", sign(value.is_some()))
        }
    }
}
