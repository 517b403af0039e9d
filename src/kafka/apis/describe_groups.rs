//! DescribeGroups (15), versions 0-6. KIP-345, KIP-430, KIP-482, KIP-1043.
//!
//! Answers stand in the order of the request; Kafka sorts them by the partitions that keep them.
//! A group that is named twice is answered once.

use std::sync::Arc;

use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::{DescribeGroupsRequest, GroupId};

use super::shared::{duplicates as repeats, groups};
use crate::broker::cluster::GROUP_OPERATIONS;
use crate::broker::{BoxFuture, Broker};
use crate::coordinator::groups::GroupCommand;
use crate::kafka::responses::describe_list as long_list;
use crate::kafka::responses::describe_list::{Entries, EntrySize};
use crate::kafka::responses::oversized;
use crate::kafka::{ErrorCode, Outcome, Request, codec};

/// First version that says in words why a group cannot be described.
const MESSAGE_FROM: i16 = 6;

/// Answers a DescribeGroups request.
pub fn handle(request: Request) -> Outcome {
    let mut body: DescribeGroupsRequest = match codec::decode(&request) {
        Ok(body) => body,
        Err(disconnect) => return Outcome::Close(disconnect),
    };
    let Request { version, broker, .. } = request;
    repeats::remove(&mut body.groups, GroupId::clone);
    let entries = Groups { version, with_operations: body.include_authorized_operations };
    long_list::respond(&broker, version, entries, body.groups)
}

struct Groups {
    version: i16,
    with_operations: bool,
}

impl Entries for Groups {
    const API: &'static str = "DescribeGroups";
    const FLEXIBLE_FROM: i16 = 5;
    type Asked = GroupId;
    type Entry = DescribedGroup;

    fn size(&self, broker: &Broker, group: &GroupId) -> EntrySize {
        EntrySize { state_bytes: broker.group_state_bytes(group), rows: 0 }
    }

    fn ask(&self, broker: &Arc<Broker>, group: &GroupId) -> BoxFuture<DescribedGroup> {
        let Self { version, with_operations } = *self;
        let group = group.clone();
        let command = GroupCommand::DescribeClassic { version, group: (&**group).into() };
        let described = groups::ask(broker, &group, command);
        Box::pin(async move {
            let described = described.await.unwrap_or_else(failed).with_group_id(group);
            shaped(described, with_operations, version)
        })
    }

    fn refuse(&self, group: GroupId) -> DescribedGroup {
        let refused = failed(oversized::CODE).with_group_id(group);
        shaped(refused.with_error_message(Some(oversized::MESSAGE.into())), false, self.version)
    }
}

fn failed(code: ErrorCode) -> DescribedGroup {
    DescribedGroup::default().with_error_code(code.number())
}

fn shaped(mut group: DescribedGroup, with_operations: bool, version: i16) -> DescribedGroup {
    if version < MESSAGE_FROM {
        group.error_message = None;
    }
    if with_operations && group.error_code == 0 {
        group.authorized_operations = GROUP_OPERATIONS;
    }
    group
}
