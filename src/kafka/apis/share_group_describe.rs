//! ShareGroupDescribe (77), version 1. KIP-932.
//!
//! Groups are returned in request order; Kafka orders them by coordinator partition. A group that
//! is listed twice is returned once.

use highwater_broker::BoxFuture;
use highwater_broker::session::Session;
use highwater_coordinator::share::requests;
use highwater_security::acl::{Operation, Resource};
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest};

use super::consumer_group_describe::HIDDEN_TOPICS;
use super::shared::{duplicates, groups};
use crate::ErrorCode;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::describe_list::{self, Entries, EntrySize};
use crate::responses::oversized;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: ShareGroupDescribeRequest = request.decode()?;
    duplicates::remove(&mut body.group_ids, GroupId::clone);
    let entries = Groups { wants_operations: body.include_authorized_operations };
    Ok(describe_list::respond(&request.session, request.version, entries, body.group_ids))
}

struct Groups {
    wants_operations: bool,
}

impl Entries for Groups {
    const API: &'static str = "ShareGroupDescribe";
    const FLEXIBLE_FROM: i16 = 0;
    type Key = GroupId;
    type Entry = DescribedGroup;

    fn size(&self, session: &Session, group: &GroupId) -> EntrySize {
        EntrySize { state_bytes: session.group_state_bytes(group), rows: 0 }
    }

    fn send(&self, session: &Session, group: &GroupId) -> BoxFuture<DescribedGroup> {
        let pending = session.share_group_request(requests::Describe((&***group).into()));
        let session = session.clone();
        let id = group.clone();
        let wants_operations = self.wants_operations;
        Box::pin(async move {
            let mut group = match async { pending?.await }.await {
                Ok(group) => unless_hidden(&session, group),
                Err(error) => failed(groups::share_code(&error)),
            };
            if wants_operations && group.error_code == 0 {
                group.authorized_operations = session.authorized_operations(Resource::group(&id));
            }
            group.with_group_id(id)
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
    let mut topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    if topics.all(|topic| session.allows(Operation::Describe, Resource::topic(&topic.topic_name))) {
        return group;
    }
    failed(ErrorCode::TopicAuthorizationFailed).with_error_message(Some(HIDDEN_TOPICS.into()))
}
