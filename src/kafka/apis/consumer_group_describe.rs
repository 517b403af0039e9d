//! ConsumerGroupDescribe (69), versions 0-1. KIP-848, KIP-1099.
//!
//! Groups are returned in request order; Kafka orders them by coordinator partition. A group that
//! is listed twice is returned once.

use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, GroupId};

use super::shared::{duplicates, groups};
use crate::broker::BoxFuture;
use crate::broker::session::{ResourceKind, Session};
use crate::coordinator::groups::GroupCommand;
use crate::kafka::ErrorCode;
use crate::kafka::request::{HandlerResult, RequestContext};
use crate::kafka::responses::describe_list::{self, Entries, EntrySize};
use crate::kafka::responses::oversized;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: ConsumerGroupDescribeRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    duplicates::remove(&mut body.group_ids, GroupId::clone);
    let operations = body
        .include_authorized_operations
        .then(|| session.authorized_operations(ResourceKind::Group));
    let entries = Groups { operations };
    Ok(describe_list::respond(&session, version, entries, body.group_ids))
}

struct Groups {
    /// The authorized operations to report, if the request wants them.
    operations: Option<i32>,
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
        let command = GroupCommand::DescribeConsumer((&***group).into());
        let (described, group) = (groups::send(session, group, command), group.clone());
        let operations = self.operations;
        Box::pin(async move {
            with_operations(described.await.unwrap_or_else(failed).with_group_id(group), operations)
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

fn with_operations(group: DescribedGroup, operations: Option<i32>) -> DescribedGroup {
    if let Some(operations) = operations
        && group.error_code == 0
    {
        return group.with_authorized_operations(operations);
    }
    group
}
