//! JoinGroup from a classic member of a consumer group.
//!
//! For a classic member, JoinGroup plays the role of ConsumerGroupHeartbeat: it reports the owned
//! partitions and advances reconciliation. The member then fetches its assignment with SyncGroup.
//! Its generation id is its member epoch.

use bytes::Bytes;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;

use super::conversion;
use crate::groups::classic::consumer_protocol::{self, PROTOCOL_TYPE, Subscription};
use crate::groups::classic::join::{MEMBER_ID_REQUIRED_SINCE, rebalance_timeout_ms};
use crate::groups::classic::{self, responses};
use crate::groups::commands::text;
use crate::groups::consumer::admission::{AdmittedMember, has_room};
use crate::groups::consumer::group::ConsumerGroup;
use crate::groups::consumer::member::empty_subscription;
use crate::groups::consumer::records::{self, ClassicMemberMetadata, ConsumerMemberValue};
use crate::groups::consumer::subscription::{self, MemberUpdate};
use crate::groups::consumer::{fencing, reconciliation, target_assignment};
use crate::groups::{Call, ConsumerTimer, GroupReply, GroupShard, GroupTurn, Migration};
use crate::machine::Token;
use crate::{GroupId, InstanceId, MemberId};

struct JoinError {
    /// The member id to return in the response.
    member: String,
    error: ErrorCode,
}

struct ValidatedJoin {
    admitted_member: AdmittedMember,
    subscription: Subscription,
}

pub(crate) fn join(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: Call<JoinGroupRequest>,
    token: Token,
) {
    let group = GroupId::new(&call.request.group_id);
    if turn.consumer_group(&group).is_none_or(ConsumerGroup::is_empty) {
        // An empty group gives way if the request may create a classic group in its place.
        if call.request.member_id.is_empty()
            && shard.settings.allows_session_timeout(call.request.session_timeout_ms)
        {
            records::delete_group(shard, turn, &group);
        }
        return classic::join(shard, turn, call, token);
    }
    let response = match check(shard, turn, &group, &call) {
        Ok(joining) => GroupReply::Join(admit(shard, turn, &group, &call, &joining)),
        Err(JoinError { member, error }) => responses::join_error(&member, error),
    };
    turn.respond(token, response);
}

/// Validates the join without changing any state.
fn check(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    id: &GroupId,
    call: &Call<JoinGroupRequest>,
) -> Result<ValidatedJoin, JoinError> {
    let settings = &shard.settings;
    let request = &call.request;
    if !settings.allows_session_timeout(request.session_timeout_ms) {
        let member = request.member_id.to_string();
        return Err(JoinError { member, error: ErrorCode::InvalidSessionTimeout });
    }
    // Kafka throws these errors as exceptions, so its response has no member id.
    let group = turn.consumer_group(id).ok_or_else(|| join_error(ErrorCode::UnknownMemberId))?;
    if settings.consumer_migration == Migration::Disabled
        || !supports_common_protocol(group, request)
    {
        return Err(join_error(ErrorCode::InconsistentGroupProtocol));
    }
    if !has_room(settings, group, &request.member_id, request.group_instance_id.as_deref()) {
        return Err(join_error(ErrorCode::GroupMaxSizeReached));
    }
    let is_unknown = request.member_id.is_empty();
    let member = match is_unknown {
        true => MemberId::new(&turn.new_id().to_string()),
        false => MemberId::new(&request.member_id),
    };
    if is_unknown && request.group_instance_id.is_none() && call.version >= MEMBER_ID_REQUIRED_SINCE
    {
        let error = ErrorCode::MemberIdRequired;
        return Err(JoinError { member: member.to_string(), error });
    }
    let admitted_member = admitted_member(group, request, member).map_err(join_error)?;
    let first = request.protocols.first().map(|protocol| &protocol.metadata);
    let subscription = consumer_protocol::read_subscription(first.map_or(&[][..], |bytes| bytes))
        .map_err(|_| join_error(ErrorCode::InconsistentGroupProtocol))?;
    Ok(ValidatedJoin { admitted_member, subscription })
}

fn join_error(error: ErrorCode) -> JoinError {
    JoinError { member: String::new(), error }
}

/// True if all classic members of the group support one of the request's protocols.
fn supports_common_protocol(group: &ConsumerGroup, request: &JoinGroupRequest) -> bool {
    let is_common = |name: &str| group.classic_protocol_supporters(name) == group.classic_members();
    &*request.protocol_type == PROTOCOL_TYPE
        && request.protocols.iter().any(|protocol| is_common(&protocol.name))
}

fn admitted_member(
    group: &ConsumerGroup,
    request: &JoinGroupRequest,
    member: MemberId,
) -> Result<AdmittedMember, ErrorCode> {
    let Some(instance) = request.group_instance_id.as_deref() else {
        return Ok(AdmittedMember::existing_or_new(group, member));
    };
    match group.static_member(instance) {
        Some((old, _)) if request.member_id.is_empty() => {
            Ok(AdmittedMember::Replaces { old: old.clone(), new: member })
        }
        None if request.member_id.is_empty() => Ok(AdmittedMember::New(member)),
        Some((id, _)) if *id == member => Ok(AdmittedMember::Existing(id.clone())),
        Some(_) => Err(ErrorCode::FencedInstanceId),
        None => Err(ErrorCode::UnknownMemberId),
    }
}

fn admit(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    call: &Call<JoinGroupRequest>,
    joining: &ValidatedJoin,
) -> JoinGroupResponse {
    let id = joining.admitted_member.id();
    let becomes_classic =
        conversion::join_triggers_downgrade(shard, turn, group, &joining.admitted_member);
    if let AdmittedMember::Replaces { old, new } = &joining.admitted_member {
        fencing::replace(turn, group, old, new);
    }
    let known = turn.consumer_member(group, id);
    let is_known = known.is_some();
    let before = known.map_or_else(empty_subscription, |member| member.subscription.clone());
    let after = updated_metadata(&before, call, &joining.subscription);
    let change = MemberUpdate { is_known, before, after };
    let subscribed = subscription::apply_update(shard, turn, group, id, change);
    let has_target = has_target(turn, group);
    if !becomes_classic {
        target_assignment::update(shard, turn, group);
    }
    if !becomes_classic || has_target {
        let image = turn.image;
        let reported =
            || Some(consumer_protocol::with_topic_ids(image, &joining.subscription.owned));
        reconciliation::reconcile(turn, group, id, reported, subscribed);
    }
    let response = join_response(turn, group, id);
    if becomes_classic {
        conversion::downgrade(shard, turn, group, &[], !has_target);
    } else {
        turn.cancel_timer(&ConsumerTimer::Join.of(group, id));
        turn.set_timer(
            ConsumerTimer::Session.of(group, id),
            call.request.session_timeout_ms.into(),
        );
        turn.set_timer(ConsumerTimer::Sync.of(group, id), rebalance_timeout_ms(call).into());
    }
    response
}

fn has_target(turn: &GroupTurn<'_>, group: &GroupId) -> bool {
    turn.consumer_group(group).is_some_and(|group| group.target.epoch >= group.epoch)
}

fn updated_metadata(
    before: &ConsumerMemberValue,
    call: &Call<JoinGroupRequest>,
    subscription: &Subscription,
) -> ConsumerMemberValue {
    let request = &call.request;
    let instance = request.group_instance_id.as_deref().map(InstanceId::new);
    let protocols = request.protocols.iter();
    ConsumerMemberValue {
        instance_id: instance.or_else(|| before.instance_id.clone()),
        rack_id: subscription.rack.clone().or_else(|| before.rack_id.clone()),
        client_id: call.client.id.to_string(),
        client_host: call.client.host.to_string(),
        subscribed_topic_names: subscription::topic_names(
            subscription.topics.iter().map(String::as_str),
        ),
        subscribed_topic_regex: Some(String::new()),
        rebalance_timeout_ms: match rebalance_timeout_ms(call) {
            -1 => before.rebalance_timeout_ms,
            requested => requested,
        },
        server_assignor: before.server_assignor.clone(),
        classic: Some(ClassicMemberMetadata {
            session_timeout_ms: request.session_timeout_ms,
            supported_protocols: protocols
                .map(|protocol| {
                    (protocol.name.to_string(), Bytes::copy_from_slice(&protocol.metadata))
                })
                .collect(),
        }),
    }
}

/// Builds a follower's response: the coordinator computes the assignment, so no member leads.
fn join_response(turn: &GroupTurn<'_>, group: &GroupId, id: &MemberId) -> JoinGroupResponse {
    let response = JoinGroupResponse::default()
        .with_member_id(text(id.as_str()))
        .with_protocol_type(Some(StrBytes::from_static_str(PROTOCOL_TYPE)));
    let Some(member) = turn.consumer_member(group, id) else { return response };
    let protocols =
        member.subscription.classic.iter().flat_map(|classic| &classic.supported_protocols);
    response
        .with_generation_id(member.current.epoch)
        .with_protocol_name(protocols.map(|(name, _)| text(name)).next())
}
