//! Replaces a restarted static member (KIP-345, KIP-814): it keeps its assignment under a new
//! member id.

use super::context::GroupStep;
use super::join::Joining;
use super::responses::{self, Generation};
use crate::coordinator::MemberId;
use crate::coordinator::group_state::classic::group::State;
use crate::coordinator::group_state::classic::member::Waiting;
use crate::coordinator::group_state::{ClassicTimer, GroupReply};
use crate::types::error_code::ErrorCode;

/// From this version on, a leader can be instructed to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

impl GroupStep<'_, '_> {
    /// Handles a known instance id that joins without a member id. The previous member id is
    /// fenced.
    pub(super) fn replace_static_member(
        &mut self,
        joining: Joining,
        old: &MemberId,
        new: &MemberId,
    ) {
        let old_leader = self.group.leader.clone();
        self.end_wait(old, ErrorCode::FencedInstanceId);
        self.cancel_timer(ClassicTimer::Session(old.clone()));
        self.group.rename(old, new);
        self.update_member(new, &joining);
        self.touch(new);
        match self.group.state {
            State::Stable if self.group.select_protocol() == self.group.protocol => {
                self.keep_generation(&joining, new, old_leader);
            }
            State::Stable => self.rebalance(&joining.reason),
            // The leader may have received the old id, and an assignment for that id would be lost.
            State::CompletingRebalance => self.prepare_rebalance(&joining.reason),
            State::PreparingRebalance | State::Empty => self.complete_join_if_all_have(),
        }
    }

    /// Admits the new member id to the current generation without a rebalance.
    fn keep_generation(&mut self, joining: &Joining, id: &MemberId, old_leader: Option<MemberId>) {
        self.write();
        self.group.set_waiting(id, Waiting::No);
        let mut answer = Generation::of(self.group).joined(id);
        if joining.version >= SKIP_ASSIGNMENT_SINCE {
            if self.group.is_leader(id.as_str()) {
                answer.skip_assignment = true;
                answer.members = responses::subscriptions(self.group);
            }
        } else {
            // A restarted leader must not compute an assignment, so report its old id as the
            // leader.
            answer.leader = old_leader.as_ref().map(responses::member).unwrap_or_default();
        }
        self.turn.answer(joining.token, GroupReply::Join(answer));
    }
}
