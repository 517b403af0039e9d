//! Creates, resets and deletes the share state of a group.
//!
//! An operation records its intent, emits the changes as an effect, and records the result when the
//! broker reports it. A group runs one operation at a time, so the creation of a partition's state
//! never overtakes its deletion. In order of precedence:
//!
//! 1. a deletion that a crash or a failure has left unfinished,
//! 2. the requests of administrators,
//! 3. the creation of state for subscribed partitions.

use std::collections::{BTreeSet, VecDeque};

use highwater_types::{TopicId, Uuid};

use super::commands::{
    Administration, ShareGroupError, ShareGroupReply, StateChange, StateChanges,
};
use super::records::{ShareEpochValue, ShareGroupEntry};
use super::state_partitions::{self, StatePartitions, partitions_of};
use super::{ShareGroups, write};
use crate::GroupId;
use crate::footprint::FootprintPart;
use crate::groups::consumer::partitions::TopicIdPartition;
use crate::groups::{GroupEffect, GroupReply, GroupTimer, GroupTurn};
use crate::machine::Token;
use crate::share_state::StoredStates;

/// The most requests that wait for a group. Further ones fail with a retriable error.
const QUEUED_MAX: usize = 64;

const RETRY_BACKOFF_MS: i64 = 2_000;

#[derive(Debug, Default)]
pub(super) struct OperationQueue {
    running: Option<Running>,
    queued: VecDeque<Request>,
    /// True once every initialized partition is known to have state. The two logs can disagree
    /// after a restore from a backup, or after a power failure without fsync.
    is_verified: bool,
}

#[derive(Debug)]
struct Running {
    operation: Uuid,
    purpose: Purpose,
}

#[derive(Debug)]
enum Purpose {
    Initialize,
    ResumeDeletion,
    /// With the partitions as they were before its intent was recorded.
    Request(Request, StatePartitions),
}

#[derive(Debug)]
struct Request {
    administration: Administration,
    token: Token,
    _memory: FootprintPart,
}

type Changes = Vec<(TopicIdPartition, StateChange)>;

impl OperationQueue {
    pub(super) fn is_idle(&self) -> bool {
        assert!(
            self.running.is_some() || self.queued.is_empty(),
            "requests wait only behind a running operation"
        );
        self.running.is_none()
    }
}

pub(super) fn enqueue(
    shard: &mut ShareGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    administration: Administration,
    token: Token,
) {
    let mut memory = shard.queued.part();
    let queued = &mut shard.activity(id).operations.queued;
    if queued.len() == QUEUED_MAX {
        return turn.respond(token, administration.failure(ShareGroupError::StateUnavailable));
    }
    memory.add(size_of::<Request>() + administration.bytes());
    queued.push_back(Request { administration, token, _memory: memory });
    turn.cancel_timer(&GroupTimer::ShareRetry(id.clone()));
    advance(shard, turn, id);
}

/// Records the subscribed partitions that lack state, and starts to create it. Returns false if
/// that must wait for another operation or for memory.
pub(super) fn initialize_subscribed(
    shard: &mut ShareGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
) -> bool {
    let Some(group) = turn.share_group(id) else { return true };
    let known = &group.partitions;
    let subscribed =
        group.subscribed_topics(turn.image).into_iter().flat_map(|topic| partitions_of(topic));
    let missing: Vec<_> = subscribed
        .filter(|at| !known.initialized.contains(at) && !known.initializing.contains(at))
        .collect();
    if !missing.is_empty() {
        let is_busy = !shard.activity(id).operations.is_idle() || !known.deleting.is_empty();
        if is_busy || !admit_state(turn, id, missing.len()) {
            return false;
        }
        state_partitions::update(turn, id, |partitions| partitions.initializing.extend(missing));
    }
    advance(shard, turn, id);
    true
}

/// Admits the state of all new partitions at once, so that a change is never left half made.
pub(super) fn admit_state(turn: &GroupTurn<'_>, id: &GroupId, partitions: usize) -> bool {
    turn.admit_lasting(partitions * StoredStates::entry_bytes(id.as_str()))
}

/// Starts the next operation, unless one is running or has just failed.
pub(super) fn advance(shard: &mut ShareGroups, turn: &mut GroupTurn<'_>, id: &GroupId) {
    let queue = &mut shard.activity(id).operations;
    if queue.running.is_some() || turn.has_timer(&GroupTimer::ShareRetry(id.clone())) {
        return;
    }
    if turn.share_group(id).is_some_and(|group| !group.partitions.deleting.is_empty()) {
        let changes = deletions(turn, id);
        return start(queue, turn, id, changes, Purpose::ResumeDeletion);
    }
    while let Some(mut request) = queue.queued.pop_front() {
        let before = turn.share_group(id).map(|group| group.partitions.clone());
        match begin(turn, id, &mut request.administration) {
            Ok(changes) if changes.is_empty() => {
                let reply = finish(turn, id, request.administration);
                turn.respond(request.token, reply);
            }
            Ok(changes) => {
                let purpose = Purpose::Request(request, before.unwrap_or_default());
                return start(queue, turn, id, changes, purpose);
            }
            Err(error) => turn.respond(request.token, request.administration.failure(error)),
        }
    }
    let Some(group) = turn.share_group(id) else { return };
    let mut missing = group.partitions.initializing.clone();
    if !queue.is_verified && !group.members.is_empty() {
        missing.extend(group.partitions.initialized.iter());
        queue.is_verified = true;
    }
    if !missing.is_empty() {
        let changes = missing.into_iter().map(|at| {
            (at, StateChange::Create(group.partitions.first_start_offset(turn.image, at.topic)))
        });
        let changes = changes.collect();
        start(queue, turn, id, changes, Purpose::Initialize);
    }
}

fn start(
    queue: &mut OperationQueue,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    changes: Changes,
    purpose: Purpose,
) {
    assert!(queue.running.is_none(), "a group runs one operation at a time");
    let operation = turn.new_id();
    let state_epoch = turn.share_group(id).map(|group| group.metadata).unwrap_or_default().epoch;
    let changes = StateChanges { group: id.clone(), operation, state_epoch, changes };
    turn.emit(GroupEffect::ChangeShareState(changes));
    queue.running = Some(Running { operation, purpose });
}

/// Validates a request and records its intent. Topics without offsets are removed from it.
fn begin(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    request: &mut Administration,
) -> Result<Changes, ShareGroupError> {
    let group = turn.share_group(id);
    if group.is_some_and(|group| !group.members.is_empty()) {
        return Err(ShareGroupError::NotEmpty);
    }
    let known = group.map(|group| group.partitions.topics());
    let known = known.ok_or_else(|| ShareGroupError::UnknownGroup(id.clone()));
    let deleted: BTreeSet<TopicId> = match request {
        Administration::ResetOffsets(offsets) => {
            offsets.retain(|(at, _)| turn.image.topic_by_id(at.topic).is_some());
            let has_state =
                |at| group.is_some_and(|group| group.partitions.initialized.contains(at));
            let added = offsets.iter().filter(|(at, _)| !has_state(at)).count();
            if added > 0 && !admit_state(turn, id, added) {
                return Err(ShareGroupError::StateUnavailable);
            }
            if known.is_err() && !offsets.is_empty() {
                write(turn, id, ShareGroupEntry::Epoch(Some(ShareEpochValue::default())));
            }
            let reset = offsets.iter().map(|(at, _)| *at);
            state_partitions::update(turn, id, |partitions| partitions.initializing.extend(reset));
            return Ok(offsets.iter().map(|(at, to)| (*at, StateChange::Reset(*to))).collect());
        }
        Administration::DeleteOffsets(topics) => {
            let known = known?;
            let deleted: BTreeSet<_> =
                topics.drain(..).filter(|topic| known.contains(topic)).collect();
            topics.extend(&deleted);
            deleted
        }
        Administration::DeleteGroup => known?,
    };
    state_partitions::update(turn, id, |partitions| {
        partitions.retain_topics(|topic| !deleted.contains(&topic));
        partitions.deleting = deleted;
    });
    Ok(deletions(turn, id))
}

/// The record names only the topics that are being deleted, so this covers all their partitions.
fn deletions(turn: &GroupTurn<'_>, id: &GroupId) -> Changes {
    let deleting = turn.share_group(id).into_iter().flat_map(|group| &group.partitions.deleting);
    let topics = deleting.filter_map(|topic| turn.image.topic_by_id(*topic));
    topics.flat_map(|topic| partitions_of(topic)).map(|at| (at, StateChange::Delete)).collect()
}

/// Handles the result of an operation. One that started before the shard was reloaded is ignored.
pub(super) fn complete(
    shard: &mut ShareGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    operation: Uuid,
    result: Result<(), ShareGroupError>,
) {
    let activity = shard.activity(id);
    let Some(Running { purpose, .. }) =
        activity.operations.running.take_if(|running| running.operation == operation)
    else {
        return;
    };
    activity.is_refreshed &= result == Err(ShareGroupError::StateUnavailable);
    match (purpose, result) {
        // No state has changed, so the intent is withdrawn.
        (
            Purpose::Request(request, mut before),
            Err(error @ ShareGroupError::DeadLettersWaiting),
        ) => {
            before.retain_topics(|topic| turn.image.topic_by_id(topic).is_some());
            state_partitions::update(turn, id, |partitions| *partitions = before);
            turn.respond(request.token, request.administration.failure(error));
        }
        (purpose, Err(_)) => return retry_later(&mut activity.operations, turn, id, purpose),
        (Purpose::Initialize, Ok(())) => state_partitions::update(turn, id, |partitions| {
            partitions.initialized.extend(std::mem::take(&mut partitions.initializing));
        }),
        (Purpose::ResumeDeletion, Ok(())) => {
            state_partitions::update(turn, id, |partitions| partitions.deleting.clear())
        }
        (Purpose::Request(Request { administration, token, .. }, _), Ok(())) => {
            let reply = finish(turn, id, administration);
            turn.respond(token, reply);
        }
    }
    advance(shard, turn, id);
}

/// Fails all requests, and repeats what has been recorded as intended after a backoff.
fn retry_later(
    queue: &mut OperationQueue,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    failed: Purpose,
) {
    if let Purpose::Request(request, _) = failed {
        queue.queued.push_front(request);
    }
    for Request { administration, token, .. } in queue.queued.drain(..) {
        turn.respond(token, administration.failure(ShareGroupError::StateUnavailable));
    }
    queue.is_verified = false;
    turn.set_timer(GroupTimer::ShareRetry(id.clone()), RETRY_BACKOFF_MS);
}

/// Records the result of a request whose changes are durable.
fn finish(turn: &mut GroupTurn<'_>, id: &GroupId, request: Administration) -> GroupReply {
    match request {
        Administration::ResetOffsets(offsets) => {
            state_partitions::update(turn, id, |partitions| {
                // A topic that was deleted meanwhile is no longer initializing.
                let reset = offsets.iter().filter_map(|(at, _)| partitions.initializing.take(at));
                partitions.initialized.extend(reset);
            });
            GroupReply::Share(ShareGroupReply::ResetOffsets(Ok(())))
        }
        Administration::DeleteOffsets(topics) => {
            state_partitions::update(turn, id, |partitions| partitions.deleting.clear());
            GroupReply::Share(ShareGroupReply::DeleteOffsets(Ok(topics)))
        }
        Administration::DeleteGroup => delete_group(turn, id),
    }
}

/// Deletes a group whose state is gone, unless a member has joined meanwhile.
fn delete_group(turn: &mut GroupTurn<'_>, id: &GroupId) -> GroupReply {
    if turn.share_group(id).is_some_and(|group| !group.members.is_empty()) {
        state_partitions::update(turn, id, |partitions| partitions.deleting.clear());
        return Administration::DeleteGroup.failure(ShareGroupError::NotEmpty);
    }
    write(turn, id, ShareGroupEntry::TargetEpoch(None));
    write(turn, id, ShareGroupEntry::StatePartitions(None));
    write(turn, id, ShareGroupEntry::Epoch(None));
    // The caller sets the group id.
    GroupReply::DeleteGroup(Default::default())
}
