//! Replaces a restarted static member (KIP-345, KIP-814): it keeps its assignment under a new
//! member id.

use highwater_types::error_code::ErrorCode;

use super::context::GroupContext;
use super::group::State;
use super::join::JoinRequest;
use super::member::Awaiting;
use super::responses::{self, GenerationResponses};
use crate::MemberId;
use crate::groups::{ClassicTimer, GroupReply};

/// From this version on, a leader can be instructed to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

impl GroupContext<'_, '_> {
    /// Handles a known instance id that joins without a member id. The previous member id is
    /// fenced.
    pub(super) fn replace_static_member(
        &mut self,
        request: JoinRequest,
        old: &MemberId,
        new: &MemberId,
    ) {
        let old_leader = self.group.leader.clone();
        self.fail_awaited(old, ErrorCode::FencedInstanceId);
        self.cancel_timer(ClassicTimer::Session(old.clone()));
        self.group.replace_member_id(old, new);
        self.update_member(new, &request);
        self.renew_session(new);
        match self.group.state {
            State::Stable if self.group.select_protocol() == self.group.protocol => {
                self.keep_generation(&request, new, old_leader);
            }
            State::Stable => self.rebalance(&request.reason),
            // The leader may have received the old id, and an assignment for that id would be lost.
            State::CompletingRebalance => self.prepare_rebalance(&request.reason),
            State::PreparingRebalance | State::Empty => self.try_complete_join(),
        }
    }

    /// Admits the new member id to the current generation without a rebalance.
    fn keep_generation(
        &mut self,
        request: &JoinRequest,
        id: &MemberId,
        old_leader: Option<MemberId>,
    ) {
        self.write_record();
        self.group.set_awaiting(id, Awaiting::No);
        let mut response = GenerationResponses::of(self.group).join_response(id);
        if request.version >= SKIP_ASSIGNMENT_SINCE {
            if self.group.is_leader(id.as_str()) {
                response.skip_assignment = true;
                response.members = responses::subscriptions(self.group);
            }
        } else {
            // A restarted leader must not compute an assignment, so report its old id as the
            // leader.
            response.leader = old_leader.as_ref().map(responses::member).unwrap_or_default();
        }
        self.turn.respond(request.token, GroupReply::Join(response));
    }
}
