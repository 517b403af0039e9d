//! ConsumerGroupDescribe (69), versions 0-1. KIP-848, KIP-1099.
//!
//! Answers stand in the order of the request; Kafka sorts them by the partitions that keep them.
//! A group that is named twice is answered once.

use std::sync::Arc;

use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, GroupId};

use super::shared::{duplicates as repeats, groups};
use crate::broker::cluster::GROUP_OPERATIONS;
use crate::broker::{BoxFuture, Broker};
use crate::coordinator::groups::GroupCommand;
use crate::kafka::responses::coordinators::Asked;
use crate::kafka::responses::describe_list as long_list;
use crate::kafka::responses::describe_list::{Entries, EntrySize};
use crate::kafka::responses::oversized;
use crate::kafka::{ErrorCode, Outcome, Request, codec};

/// Answers a ConsumerGroupDescribe request.
pub fn handle(request: Request) -> Outcome {
    let mut body: ConsumerGroupDescribeRequest = match codec::decode(&request) {
        Ok(body) => body,
        Err(disconnect) => return Outcome::Close(disconnect),
    };
    let Request { version, broker, .. } = request;
    repeats::remove(&mut body.group_ids, GroupId::clone);
    let entries = Groups { with_operations: body.include_authorized_operations };
    long_list::respond(&broker, version, entries, body.group_ids)
}

struct Groups {
    with_operations: bool,
}

impl Entries for Groups {
    const API: &'static str = "ConsumerGroupDescribe";
    const FLEXIBLE_FROM: i16 = 0;
    type Asked = GroupId;
    type Entry = DescribedGroup;

    fn size(&self, broker: &Broker, group: &GroupId) -> EntrySize {
        EntrySize { state_bytes: broker.group_state_bytes(group), rows: 0 }
    }

    fn ask(&self, broker: &Arc<Broker>, group: &GroupId) -> BoxFuture<DescribedGroup> {
        let (described, group) = (ask(broker, group), group.clone());
        let with_operations = self.with_operations;
        Box::pin(async move {
            shaped(described.await.unwrap_or_else(failed).with_group_id(group), with_operations)
        })
    }

    fn refuse(&self, group: GroupId) -> DescribedGroup {
        let refused = failed(oversized::CODE).with_group_id(group);
        refused.with_error_message(Some(oversized::MESSAGE.into()))
    }
}

fn ask(broker: &Arc<Broker>, group: &str) -> Asked<DescribedGroup> {
    if !broker.serves_consumer_protocol() {
        return Box::pin(async { Err(ErrorCode::UnsupportedVersion) });
    }
    if group.is_empty() {
        return Box::pin(async { Err(ErrorCode::InvalidGroupId) });
    }
    groups::ask(broker, group, GroupCommand::DescribeConsumer(group.into()))
}

fn failed(code: ErrorCode) -> DescribedGroup {
    DescribedGroup::default().with_error_code(code.number())
}

fn shaped(group: DescribedGroup, with_operations: bool) -> DescribedGroup {
    if with_operations && group.error_code == 0 {
        return group.with_authorized_operations(GROUP_OPERATIONS);
    }
    group
}
