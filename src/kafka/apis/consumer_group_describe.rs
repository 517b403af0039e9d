//! ConsumerGroupDescribe (69), versions 0-1. KIP-848, KIP-1099.
//!
//! Groups are returned in request order; Kafka orders them by coordinator partition. A group that
//! is listed twice is returned once.

use highwater_broker::BoxFuture;
use highwater_broker::session::Session;
use highwater_coordinator::groups::requests;
use highwater_security::acl::{Operation, Resource};
use kafka_protocol::messages::consumer_group_describe_response::{Assignment, DescribedGroup};
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, GroupId};

use super::shared::{duplicates, groups};
use crate::ErrorCode;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::describe_list::{self, Entries, EntrySize};
use crate::responses::oversized;

pub(super) const HIDDEN_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: ConsumerGroupDescribeRequest = request.decode()?;
    duplicates::remove(&mut body.group_ids, GroupId::clone);
    let entries = Groups { wants_operations: body.include_authorized_operations };
    Ok(describe_list::respond(&request.session, request.version, entries, body.group_ids))
}

struct Groups {
    wants_operations: bool,
}

impl Entries for Groups {
    const API: &'static str = "ConsumerGroupDescribe";
    const FLEXIBLE_FROM: i16 = 0;
    type Key = GroupId;
    type Entry = DescribedGroup;

    fn size(&self, session: &Session, group: &GroupId) -> EntrySize {
        EntrySize { state_bytes: session.group_state_bytes(group), rows: 0 }
    }

    fn send(&self, session: &Session, group: &GroupId) -> BoxFuture<DescribedGroup> {
        let command = requests::DescribeConsumer((&***group).into());
        let described = groups::send(session, group, command);
        let group = group.clone();
        let operations =
            self.wants_operations.then(|| session.authorized_operations(Resource::group(&group)));
        let session = session.clone();
        Box::pin(async move {
            let mut described = unless_hidden(&session, described.await.unwrap_or_else(failed));
            if let Some(operations) = operations
                && described.error_code == 0
            {
                described.authorized_operations = operations;
            }
            described.with_group_id(group)
        })
    }

    fn oversized_entry(&self, group: GroupId) -> DescribedGroup {
        let entry = failed(oversized::CODE).with_group_id(group);
        entry.with_error_message(Some(oversized::MESSAGE.into()))
    }
}

fn failed(code: ErrorCode) -> DescribedGroup {
    DescribedGroup::default().with_error_code(code.number())
}

/// Fails a group that has a topic in an assignment which the caller may not describe.
fn unless_hidden(session: &Session, group: DescribedGroup) -> DescribedGroup {
    let is_visible = |assignment: &Assignment| {
        let mut topics = assignment.topic_partitions.iter();
        topics.all(|topic| session.allows(Operation::Describe, Resource::topic(&topic.topic_name)))
    };
    let mut members = group.members.iter();
    if members.all(|member| is_visible(&member.assignment) && is_visible(&member.target_assignment))
    {
        return group;
    }
    failed(ErrorCode::TopicAuthorizationFailed).with_error_message(Some(HIDDEN_TOPICS.into()))
}
