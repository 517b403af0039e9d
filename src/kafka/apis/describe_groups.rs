//! DescribeGroups (15), versions 0-6. KIP-345, KIP-430, KIP-482, KIP-1043.
//!
//! Groups are returned in request order; Kafka orders them by coordinator partition. A group that
//! is listed twice is returned once.

use highwater_broker::BoxFuture;
use highwater_broker::session::Session;
use highwater_coordinator::groups::requests;
use highwater_security::acl::Resource;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::{DescribeGroupsRequest, GroupId};

use super::shared::{duplicates, groups};
use crate::ErrorCode;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::describe_list::{self, Entries, EntrySize};
use crate::responses::oversized;

/// The first version with an error message for each group.
const MESSAGE_FROM: i16 = 6;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: DescribeGroupsRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    duplicates::remove(&mut body.groups, GroupId::clone);
    let wants_operations = body.include_authorized_operations;
    let entries = Groups { version, wants_operations };
    Ok(describe_list::respond(&session, version, entries, body.groups))
}

struct Groups {
    version: i16,
    wants_operations: bool,
}

impl Entries for Groups {
    const API: &'static str = "DescribeGroups";
    const FLEXIBLE_FROM: i16 = 5;
    type Key = GroupId;
    type Entry = DescribedGroup;

    fn size(&self, session: &Session, group: &GroupId) -> EntrySize {
        EntrySize { state_bytes: session.group_state_bytes(group), rows: 0 }
    }

    fn send(&self, session: &Session, group: &GroupId) -> BoxFuture<DescribedGroup> {
        let Self { version, wants_operations } = *self;
        let group = group.clone();
        let operations =
            wants_operations.then(|| session.authorized_operations(Resource::group(&group)));
        let command = requests::DescribeClassic { version, group: (&**group).into() };
        let described = groups::send(session, &group, command);
        Box::pin(async move {
            let described = described.await.unwrap_or_else(failed).with_group_id(group);
            for_version(described, operations, version)
        })
    }

    fn oversized_entry(&self, group: GroupId) -> DescribedGroup {
        let entry = failed(oversized::CODE).with_group_id(group);
        for_version(entry.with_error_message(Some(oversized::MESSAGE.into())), None, self.version)
    }
}

fn failed(code: ErrorCode) -> DescribedGroup {
    DescribedGroup::default().with_error_code(code.number())
}

fn for_version(mut group: DescribedGroup, operations: Option<i32>, version: i16) -> DescribedGroup {
    if version < MESSAGE_FROM {
        group.error_message = None;
    }
    if let Some(operations) = operations
        && group.error_code == 0
    {
        group.authorized_operations = operations;
    }
    group
}
