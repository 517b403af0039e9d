//! Online migration between classic and consumer groups (KIP-848,
//! `group.consumer.migration.policy`), built on both `classic` and `consumer`.
//!
//! A classic group is upgraded when the first member of the consumer protocol joins. Its classic
//! members stay, keep using JoinGroup, SyncGroup and Heartbeat, and learn of rebalances from their
//! heartbeats. The group is downgraded when the last member of the consumer protocol leaves.
//!
//! Deviation from Kafka: a fenced member whose group has been downgraded in the meantime gets
//! `UNKNOWN_MEMBER_ID` and rejoins. Kafka returns `GROUP_ID_NOT_FOUND`, which is fatal to its
//! client.

mod classic_join;
mod classic_members;
mod conversion;

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::consumer::admission::HeartbeatError;
use super::consumer::member::{LEAVE_EPOCH, STATIC_LEAVE_EPOCH};
use super::consumer::{self, heartbeat};
use super::{Call, GroupReply, GroupShard, GroupTurn};
use crate::GroupId;
pub(super) use classic_join::join;
pub(super) use classic_members::{heartbeat, leave, sync};
pub(super) use conversion::{remove_members, upgrade_if_classic};

/// ConsumerGroupHeartbeat for a group of either protocol.
pub(crate) fn consumer_heartbeat(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<ConsumerGroupHeartbeatRequest>,
) -> GroupReply {
    let response = try_handle(shard, turn, call).unwrap_or_else(|error| error.response());
    shard.consumer_topics.checked_pattern = None;
    GroupReply::ConsumerHeartbeat(response)
}

fn try_handle(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<ConsumerGroupHeartbeatRequest>,
) -> Result<ConsumerGroupHeartbeatResponse, HeartbeatError> {
    let request = &call.request;
    let group = GroupId::new(&request.group_id);
    let caller = heartbeat::identify(shard, turn, &group, call)?;
    if matches!(request.member_epoch, LEAVE_EPOCH | STATIC_LEAVE_EPOCH) {
        let leaving = heartbeat::leave(turn, &caller)?;
        if leaving.is_some() {
            consumer::match_new_topics(shard, turn, &group);
        }
        remove_members(shard, turn, &group, leaving.as_slice());
        return Ok(ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(request.member_epoch));
    }
    // An invalid regular expression must fail the request before the upgrade writes any record.
    heartbeat::check_pattern(shard, turn, &caller)?;
    upgrade_if_classic(shard, turn, &caller)?;
    heartbeat::join_or_stay(shard, turn, call, &caller)
}
