//! Sends requests of both protocols to groups in every state, and checks that a rejected request
//! changes nothing.
//!
//! The responses themselves are compared with Apache Kafka's by the differential suite.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    self, ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    OffsetCommitRequest, OffsetDeleteRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::test_groups::{TestGroups, error_of};
use super::*;
use crate::GroupId;
use crate::machine::Token;

const GROUP: &str = "g";
/// A subscribed topic, and one without subscribers.
const READ: &str = "t";
const UNREAD: &str = "u";

/// The identity that a request claims.
#[derive(Clone, Debug)]
struct Member {
    group: &'static str,
    id: String,
    instance: Option<&'static str>,
    generation: i32,
}

impl Member {
    fn new(id: &str) -> Self {
        Self { group: GROUP, id: id.to_owned(), instance: None, generation: 0 }
    }

    /// This identity, and variants with one or two fields changed.
    fn with_variants(&self) -> Vec<Self> {
        let next = self.generation.saturating_add(1);
        let generations = [self.generation - 1, next, 0, -1, -2, -3, i32::MIN, i32::MAX];
        let ids = ["", " ", "stranger", "\u{0}"];
        let instances = [None, Some(""), Some(" "), Some("i"), Some("j")];
        let mut all = vec![self.clone(), Self { group: "", ..self.clone() }];
        for generation in generations {
            all.push(Self { generation, ..self.clone() });
            for id in ids {
                all.push(Self { generation, id: id.to_owned(), ..self.clone() });
            }
        }
        for instance in instances {
            all.push(Self { instance, ..self.clone() });
            for id in ids {
                all.push(Self { instance, id: id.to_owned(), ..self.clone() });
            }
        }
        all
    }

    fn join(&self) -> JoinGroupRequest {
        JoinGroupRequest::default()
            .with_group_id(text(self.group).into())
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text))
            .with_session_timeout_ms(30_000)
            .with_rebalance_timeout_ms(60_000)
            .with_protocol_type(text("consumer"))
            .with_protocols(protocols("range", b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"))
    }

    fn sync(&self) -> SyncGroupRequest {
        let part = SyncGroupRequestAssignment::default()
            .with_member_id(text(&self.id))
            .with_assignment(Bytes::from_static(b"part"));
        SyncGroupRequest::default()
            .with_group_id(text(self.group).into())
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text))
            .with_generation_id(self.generation)
            .with_protocol_type(Some(text("consumer")))
            .with_protocol_name(Some(text("range")))
            .with_assignments(vec![part])
    }

    fn heartbeat(&self) -> HeartbeatRequest {
        HeartbeatRequest::default()
            .with_group_id(text(self.group).into())
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text))
            .with_generation_id(self.generation)
    }

    fn leave(&self) -> LeaveGroupRequest {
        let member = MemberIdentity::default()
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text));
        LeaveGroupRequest::default()
            .with_group_id(text(self.group).into())
            .with_members(vec![member])
    }

    fn consumer_heartbeat(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(self.group).into())
            .with_member_id(text(&self.id))
            .with_instance_id(self.instance.map(text))
            .with_member_epoch(self.generation)
            .with_rebalance_timeout_ms(-1)
            .with_topic_partitions(None)
    }

    fn consumer_join(&self) -> ConsumerGroupHeartbeatRequest {
        self.consumer_heartbeat()
            .with_member_epoch(0)
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![messages::TopicName(text(READ))]))
            .with_topic_partitions(Some(Vec::new()))
    }

    fn commit(&self, metadata: &str) -> OffsetCommitRequest {
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(42)
            .with_committed_metadata(Some(text(metadata)));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(messages::TopicName(text(READ)))
            .with_partitions(vec![partition]);
        OffsetCommitRequest::default()
            .with_group_id(text(self.group).into())
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text))
            .with_generation_id_or_member_epoch(self.generation)
            .with_topics(vec![topic])
    }

    /// Requests from this identity, most of them with another invalid field.
    fn requests(&self) -> Vec<GroupCommand> {
        use GroupCommand as Command;
        let joins = [
            self.join().with_session_timeout_ms(i32::MIN),
            self.join().with_session_timeout_ms(i32::MAX),
            self.join().with_protocol_type(text("connect")),
            self.join().with_protocol_type(text("")),
            self.join().with_protocols(Vec::new()),
            self.join().with_protocols(protocols("strange", b"\xff\xff\xff")),
            self.join().with_protocols(protocols("", b"")),
            self.join().with_protocols(protocols("range", b"\0\x03\x7f\xff\xff\xff")),
            self.join(),
        ];
        let mut all: Vec<_> = joins.into_iter().map(|join| Command::Join(call(9, join))).collect();
        all.push(Command::Sync(call(5, self.sync().with_protocol_name(Some(text("strange"))))));
        all.push(Command::Sync(call(5, self.sync().with_protocol_type(Some(text("connect"))))));
        all.push(Command::Sync(call(5, self.sync())));
        all.push(Command::Heartbeat(call(4, self.heartbeat())));
        all.push(Command::Leave(call(5, self.leave())));
        for metadata in ["", &"m".repeat(5_000)] {
            all.push(Command::CommitOffsets(call(9, self.commit(metadata))));
        }
        let heartbeats = [
            self.consumer_heartbeat().with_rack_id(Some(text(""))),
            self.consumer_heartbeat().with_server_assignor(Some(text("mine"))),
            self.consumer_heartbeat().with_subscribed_topic_regex(Some(text("("))),
            self.consumer_heartbeat(),
            self.consumer_join().with_rebalance_timeout_ms(-1),
            self.consumer_join().with_subscribed_topic_names(None),
            self.consumer_join().with_topic_partitions(None),
            self.consumer_join().with_topic_partitions(Some(vec![TopicPartitions::default()])),
            self.consumer_join(),
        ];
        all.extend(
            heartbeats.into_iter().map(|heartbeat| Command::ConsumerHeartbeat(call(1, heartbeat))),
        );
        all.push(self.fetch());
        all
    }

    fn fetch(&self) -> GroupCommand {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(messages::TopicName(text(READ)))
            .with_partition_indexes(vec![0, -1, i32::MAX]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(text(self.group).into())
            .with_member_id(Some(text(&self.id)))
            .with_member_epoch(self.generation)
            .with_topics(Some(vec![topic]));
        GroupCommand::FetchOffsets { version: 9, group, require_stable: true }
    }
}

/// Admin requests, which name no member.
fn admin_requests() -> Vec<GroupCommand> {
    use GroupCommand as Command;
    let mut all = Vec::new();
    for group in ["", " ", GROUP, "no such group"] {
        all.push(Command::DeleteGroup(GroupId::new(group)));
        all.push(Command::DescribeConsumer(GroupId::new(group)));
        all.push(Command::DescribeClassic { version: 6, group: GroupId::new(group) });
        for topic in [READ, UNREAD, ""] {
            let partition = OffsetDeleteRequestPartition::default().with_partition_index(-1);
            let topic = OffsetDeleteRequestTopic::default()
                .with_name(messages::TopicName(text(topic)))
                .with_partitions(vec![partition]);
            let request = OffsetDeleteRequest::default()
                .with_group_id(text(group).into())
                .with_topics(vec![topic]);
            all.push(Command::DeleteOffsets(request));
        }
    }
    all
}

/// Puts a new shard into some state and returns a member of the group.
type Setup = fn(&mut TestGroups) -> Member;

/// The group states under test.
const STATES: [(&str, Setup); 13] = [
    ("nobody", |_| Member::new("stranger")),
    ("simple", simple),
    ("pending", pending),
    ("empty", empty),
    ("preparing", preparing),
    ("completing", |stepper| joined(stepper, None)),
    ("stable", |stepper| stable(stepper, None)),
    ("static", |stepper| stable(stepper, Some("i"))),
    ("replaced", replaced),
    ("consumer", |stepper| consumer(stepper, None)),
    ("static consumer", |stepper| consumer(stepper, Some("i"))),
    ("consumer that is away", temporarily_left),
    ("mixed", mixed),
];

#[test]
fn rejected_request_changes_no_state() {
    let mut rejections = BTreeSet::new();
    for (state, make) in STATES {
        let fresh = || {
            let mut shard = TestGroups::new(GroupSettings::default());
            shard.topic(READ, 2);
            shard.topic(UNREAD, 1);
            let member = make(&mut shard);
            (shard, member)
        };
        let (mut shard, member) = fresh();
        let mut before = shard.state();
        for (index, command) in requests(&member).into_iter().enumerate() {
            let description = format!("{state}: {command:?}");
            let is_consumer_heartbeat = matches!(command, GroupCommand::ConsumerHeartbeat(_));
            let token = shard.send(command);
            match shard.take(token).as_ref().and_then(rejection) {
                // As in Kafka, an upgrade that fails still interrupts a rebalance.
                Some(ErrorCode::GroupIdNotFound)
                    if is_consumer_heartbeat && shard.state() != before =>
                {
                    let (mut interrupted, group) = (fresh().0, GroupId::new(GROUP));
                    interrupted.turn(|groups, turn| {
                        crate::groups::classic::interrupt_rebalance(groups, turn, &group);
                    });
                    let expected = interrupted.state();
                    interrupted.call(requests(&member).swap_remove(index));
                    assert_eq!(interrupted.state(), expected, "{description}");
                    shard = fresh().0;
                    before = shard.state();
                }
                Some(error) => {
                    assert_eq!(shard.state(), before, "{description} was rejected with {error:?}");
                    rejections.insert(error.number());
                }
                // An accepted or pending request may change the group, so start the next one from a
                // fresh shard.
                None => {
                    shard = fresh().0;
                    before = shard.state();
                }
            }
        }
    }
    // Kafka also returns -1 to a pending member that joins as a static one.
    let seen: Vec<i16> = rejections.into_iter().collect();
    assert_eq!(seen, [-1, 12, 22, 23, 24, 25, 26, 42, 68, 69, 82, 86, 110, 111, 112, 113, 128]);
}

fn requests(member: &Member) -> Vec<GroupCommand> {
    let members = member.with_variants();
    members.iter().flat_map(Member::requests).chain(admin_requests()).collect()
}

/// The error code, if the response consists only of a rejection. `REBALANCE_IN_PROGRESS` and
/// `MEMBER_ID_REQUIRED` are protocol steps, not rejections.
fn rejection(reply: &GroupReply) -> Option<ErrorCode> {
    let codes: Vec<i16> = match reply {
        GroupReply::Join(response) => vec![response.error_code],
        GroupReply::Sync(response) => vec![response.error_code],
        GroupReply::Heartbeat(response) => vec![response.error_code],
        GroupReply::Leave(response) => match response.error_code {
            0 => response.members.iter().map(|member| member.error_code).collect(),
            error => vec![error],
        },
        GroupReply::ConsumerHeartbeat(response) => vec![response.error_code],
        GroupReply::CommitOffsets(response) => {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).collect()
        }
        GroupReply::FetchOffsets(response) => vec![response.error_code],
        GroupReply::DeleteOffsets(response) => match response.error_code {
            0 => {
                let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.map(|partition| partition.error_code).collect()
            }
            error => vec![error],
        },
        GroupReply::DeleteGroup(response) => vec![response.error_code],
        GroupReply::DescribeClassic(response) => vec![response.error_code],
        GroupReply::DescribeConsumer(response) => vec![response.error_code],
        GroupReply::Overview(_) => Vec::new(),
        other => panic!("{other:?}"),
    };
    let first = error_of(*codes.first()?)?;
    let is_protocol_step =
        matches!(first, ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired);
    (!is_protocol_step && codes.iter().all(|code| *code == first.number())).then_some(first)
}

fn simple(shard: &mut TestGroups) -> Member {
    let non_member = Member { generation: -1, ..Member::new("") };
    shard.call(GroupCommand::CommitOffsets(call(9, non_member.commit(""))));
    Member::new("stranger")
}

fn pending(shard: &mut TestGroups) -> Member {
    Member::new(&new_member_id(shard))
}

fn new_member_id(shard: &mut TestGroups) -> String {
    let token = shard.send(GroupCommand::Join(call(9, Member::new("").join())));
    join_response(shard, token).member_id.to_string()
}

fn joined(shard: &mut TestGroups, instance: Option<&'static str>) -> Member {
    let mut member = Member { instance, ..Member::new("") };
    if instance.is_none() {
        member.id = new_member_id(shard);
    }
    let token = shard.send(GroupCommand::Join(call(9, member.join())));
    let response = join_response(shard, token);
    Member { id: response.member_id.to_string(), generation: response.generation_id, ..member }
}

fn join_response(shard: &mut TestGroups, token: Token) -> messages::JoinGroupResponse {
    match shard.take(token) {
        Some(GroupReply::Join(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn stable(shard: &mut TestGroups, instance: Option<&'static str>) -> Member {
    let member = joined(shard, instance);
    shard.call(GroupCommand::Sync(call(5, member.sync())));
    member
}

fn empty(shard: &mut TestGroups) -> Member {
    let member = stable(shard, None);
    shard.call(GroupCommand::Leave(call(5, member.leave())));
    member
}

/// A second member has joined and awaits its response.
fn preparing(shard: &mut TestGroups) -> Member {
    let member = stable(shard, None);
    let other = Member::new(&new_member_id(shard));
    let token = shard.send(GroupCommand::Join(call(9, other.join())));
    assert!(shard.take(token).is_none());
    member
}

/// Returns the fenced member.
fn replaced(shard: &mut TestGroups) -> Member {
    let old = stable(shard, Some("i"));
    let restarted = Member { id: String::new(), ..old.clone() };
    shard.call(GroupCommand::Join(call(9, restarted.join())));
    old
}

fn consumer(shard: &mut TestGroups, instance: Option<&'static str>) -> Member {
    let member = Member { instance, ..Member::new("m") };
    let request = member.consumer_join();
    match shard.call(GroupCommand::ConsumerHeartbeat(call(1, request))) {
        GroupReply::ConsumerHeartbeat(response) => {
            assert_eq!(response.error_code, 0, "{:?}", response.error_message);
            Member { generation: response.member_epoch, ..member }
        }
        other => panic!("{other:?}"),
    }
}

fn temporarily_left(shard: &mut TestGroups) -> Member {
    let member = consumer(shard, Some("i"));
    let leave = Member { generation: -2, ..member.clone() }.consumer_heartbeat();
    shard.call(GroupCommand::ConsumerHeartbeat(call(1, leave)));
    member
}

/// A classic member of a consumer group.
fn mixed(shard: &mut TestGroups) -> Member {
    consumer(shard, None);
    joined(shard, None)
}

fn protocols(name: &str, subscription: &'static [u8]) -> Vec<JoinGroupRequestProtocol> {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text(name))
        .with_metadata(Bytes::from_static(subscription));
    vec![protocol]
}

fn call<R>(version: i16, request: R) -> Call<R> {
    let client = Client { id: Arc::from("client"), host: Arc::from("/127.0.0.1") };
    Call::new(version, client, request)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
