//! DeleteGroups. It is in this layer because a group is deleted only after its offsets, which may
//! take several turns, and because offset expiration deletes groups too.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::protocol::StrBytes;

use super::bulk_delete::{self, Progress};
use super::delete::delete_all;
use crate::GroupId;
use crate::groups::{GroupKind, GroupReply, GroupTurn, Groups, classic, consumer};
use crate::machine::Token;

/// Deletes an empty group and its offsets. Responds once all of them are deleted.
pub(crate) fn delete_group(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    token: Token,
) {
    let deleted = match GroupKind::of(shard, turn.hard(), group.as_str()) {
        Some(kind) => {
            let is_empty = kind.members(shard, turn.hard(), group) == 0;
            if is_empty && bulk_delete::delete_next_chunk(shard, turn, group) == Progress::More {
                return bulk_delete::defer_group_deletion(shard, turn, group, token);
            }
            delete_group_metadata(shard, turn, kind, group)
        }
        None => Err(ErrorCode::GroupIdNotFound),
    };
    if deleted.is_ok() {
        delete_all(shard, turn, group);
    }
    let result = DeletableGroupResult::default()
        .with_group_id(StrBytes::from_string(group.as_str().to_owned()).into())
        .with_error_code(deleted.err().map_or(0, |error| error.number()));
    turn.respond(token, GroupReply::DeleteGroup(result));
}

/// Deletes a group but not its offsets. Fails with `NON_EMPTY_GROUP` if it has members.
pub(super) fn delete_group_metadata(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    kind: GroupKind,
    group: &GroupId,
) -> Result<(), ErrorCode> {
    match kind {
        GroupKind::Classic => classic::delete(shard, turn, group),
        GroupKind::Consumer => consumer::delete(shard, turn, group),
        GroupKind::Streams if kind.members(shard, turn.hard(), group) > 0 => {
            Err(ErrorCode::NonEmptyGroup)
        }
        GroupKind::Streams => {
            shard.deletions.streams_groups.push(group.clone());
            Ok(())
        }
        GroupKind::Simple => Ok(()),
    }
}
