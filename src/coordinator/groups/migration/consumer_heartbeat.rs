//! ConsumerGroupHeartbeat for a group of either protocol: a join may upgrade a classic group, and a
//! leave may downgrade a consumer group (KIP-848).

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use crate::GroupId;
use crate::groups::consumer::error::HeartbeatError;
use crate::groups::consumer::member::{LEAVE_EPOCH, STATIC_LEAVE_EPOCH};
use crate::groups::consumer::{self, heartbeat};
use crate::groups::{Call, GroupReply, GroupShard, GroupTurn, migration};
use crate::machine::Token;

pub(crate) fn handle(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<ConsumerGroupHeartbeatRequest>,
    token: Token,
) {
    let response = try_handle(shard, turn, call).unwrap_or_else(|error| error.response());
    shard.consumer_topics.checked_pattern = None;
    turn.respond(token, GroupReply::ConsumerHeartbeat(response));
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
        migration::remove_members(shard, turn, &group, leaving.as_slice());
        return Ok(ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(request.member_epoch));
    }
    // An invalid regular expression must fail the request before the upgrade writes any record.
    heartbeat::check_pattern(shard, turn, &caller)?;
    migration::upgrade_if_classic(shard, turn, &caller)?;
    heartbeat::join_or_stay(shard, turn, call, &caller)
}
