//! Dispatches each command, timer and record to the kind of group that it belongs to.

use bytes::Bytes;

use super::consumer::member::LEAVE_EPOCH;
use super::idle::with_group;
use super::migration::{self, consumer_heartbeat};
use super::{
    Call, GroupCommand, GroupEffect, GroupRecord, GroupReply, GroupTimer, GroupTurn, Groups,
    GroupsHard, HardGroup, admin, admission, classic, consumer, offsets, records,
};
use crate::GroupId;
use crate::machine::{Entry, InvalidRecord, KeyValue, LogProducer, Machine, Now, Token};

fn is_consumer(turn: &GroupTurn<'_>, group: &str) -> bool {
    matches!(turn.hard().groups.get(group), Some(HardGroup::Consumer(_)))
}

impl Groups {
    /// Decides a command of `caller`, which is empty if there is none.
    pub(super) fn decide_for(
        &mut self,
        caller: Bytes,
        turn: &mut GroupTurn<'_>,
        command: GroupCommand,
        token: Token,
    ) {
        self.consumer_topics.caller = caller;
        if let Some(refusal) = admission::error_response(turn, &command) {
            return turn.respond(token, refusal);
        }
        match command.group_id() {
            Some(id) => {
                with_group(self, turn, &id, |shard, turn| shard.dispatch(turn, command, token))
            }
            None => self.dispatch(turn, command, token),
        }
        offsets::start_newly_matched(self, turn);
    }

    /// Applies a record that is not part of a transaction.
    pub(super) fn apply_record(hard: &mut GroupsHard, record: &GroupRecord) {
        match record {
            GroupRecord::OffsetCommit { group, topic, partition, value } => {
                hard.offsets.apply(group, topic, *partition, value.as_ref());
            }
            GroupRecord::ClassicGroup { group, value } => {
                hard.unpack(group);
                classic::apply(hard, group, value.as_ref());
            }
            record => consumer::apply(hard, record),
        }
    }

    /// Deletes the metadata of a classic group without members, so that a group of another type can
    /// take over its id and offsets. Returns false if the id belongs to any other group.
    pub(super) fn release_id(&mut self, turn: &mut GroupTurn<'_>, id: &GroupId) -> bool {
        with_group(self, turn, id.as_str(), |shard, turn| {
            let is_empty = shard.classic.get(id).is_some_and(|group| group.is_empty());
            is_empty && classic::remove_for_upgrade(shard, turn, id).is_some()
        })
    }

    /// Executes a command. The group that it addresses must be unpacked.
    fn dispatch(&mut self, turn: &mut GroupTurn<'_>, command: GroupCommand, token: Token) {
        use GroupCommand as Command;
        match command {
            Command::Join(call) if is_consumer(turn, &call.request.group_id) => {
                migration::join(self, turn, call, token);
            }
            Command::Join(call) => classic::join(self, turn, call, token),
            Command::Sync(call) if is_consumer(turn, &call.request.group_id) => {
                let reply = migration::sync(turn, &call);
                turn.respond(token, reply);
            }
            Command::Sync(call) => classic::sync(self, turn, call, token),
            Command::Heartbeat(call) if is_consumer(turn, &call.request.group_id) => {
                let reply = migration::heartbeat(turn, &call);
                turn.respond(token, reply);
            }
            Command::Heartbeat(call) => classic::heartbeat(self, turn, call, token),
            Command::Leave(call) if is_consumer(turn, &call.request.group_id) => {
                let reply = migration::leave(self, turn, &call);
                turn.respond(token, reply);
            }
            Command::Leave(call) => classic::leave(self, turn, call, token),
            Command::ConsumerHeartbeat(call) => {
                consumer_heartbeat::handle(self, turn, &call, token)
            }
            Command::CommitOffsets(call) => offsets::commit(self, turn, &call, token),
            Command::CommitInTransaction(call) => {
                offsets::commit_in_transaction(self, turn, call, token);
            }
            Command::TransactionVerified { errand, producer, verdict } => {
                offsets::complete_verification(self, turn, producer, errand, verdict);
                turn.respond(token, GroupReply::TransactionVerified);
            }
            Command::EndTransaction(marker) => {
                let taken = offsets::write_marker(self, turn, marker);
                turn.respond(token, GroupReply::EndTransaction(taken));
            }
            Command::FetchOffsets { version, group, require_stable } => {
                offsets::fetch(
                    self,
                    turn,
                    &offsets::Fetch { version, group, require_stable },
                    token,
                );
            }
            Command::StartAtBeginning { group, partitions } => {
                offsets::start_at_beginning(self, turn, &group, &partitions);
                turn.respond(token, GroupReply::StartAtBeginning);
            }
            Command::DeleteOffsets(request) => offsets::delete(self, turn, &request, token),
            Command::DeleteGroup(group) => offsets::delete_group(self, turn, &group, token),
            Command::DescribeClassic { version, group } => {
                admin::describe_classic(self, turn, version, &group, token);
            }
            Command::DescribeConsumer(group) => admin::describe_consumer(self, turn, &group, token),
            Command::List { states, types } => admin::list(self, turn, &states, &types, token),
            Command::Overview => admin::overview(self, turn, token),
        }
    }
}

impl Machine for Groups {
    type Command = GroupCommand;
    type Reply = GroupReply;
    type Record = GroupRecord;
    type Hard = GroupsHard;
    type Timer = GroupTimer;
    type Errand = GroupEffect;

    fn decide(&mut self, turn: &mut GroupTurn<'_>, command: GroupCommand, token: Token) {
        self.decide_for(Bytes::new(), turn, command, token);
    }

    fn expired(&mut self, turn: &mut GroupTurn<'_>, timer: GroupTimer) {
        match timer {
            GroupTimer::Classic(group, timer) => {
                with_group(self, turn, group.as_str(), |shard, turn| {
                    classic::expired(shard, turn, &group, timer);
                });
            }
            GroupTimer::Consumer(group, timer) => {
                with_group(self, turn, group.as_str(), |shard, turn| {
                    let member = consumer::timers::timed_out_member(turn, &group, timer);
                    migration::remove_members(shard, turn, &group, member.as_slice());
                });
            }
            GroupTimer::OffsetExpiry => offsets::expire(self, turn),
            GroupTimer::Deletions => offsets::resume_deletions(self, turn),
            GroupTimer::ProducerExpiry => offsets::expire_producers(self, turn),
        }
    }

    fn restore_producers(&mut self, producers: &[LogProducer]) {
        self.producers.restore(producers);
    }

    fn loaded(&mut self, turn: &mut GroupTurn<'_>) {
        classic::loaded(self, turn);
        consumer::loaded(self, turn);
        offsets::loaded(self, turn);
    }

    fn image_changed(&mut self, turn: &mut GroupTurn<'_>) {
        consumer::image_changed(self, turn);
        offsets::image_changed(self, turn);
    }

    fn apply(hard: &mut GroupsHard, entry: &Entry<GroupRecord>) {
        match entry {
            Entry::Record(record) => Self::apply_record(hard, record),
            Entry::Pending { producer, record } => hard.offsets.apply_pending(*producer, record),
            Entry::Ended { producer, outcome } => hard.offsets.apply_ended(*producer, *outcome),
        }
    }

    fn encode(record: &GroupRecord) -> KeyValue {
        records::encode(record)
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<GroupRecord>, InvalidRecord> {
        records::decode(key, value)
    }

    fn state_bytes(&self, hard: &GroupsHard) -> usize {
        let waiting = self.verifications.waiting_bytes();
        let soft = self.footprint.bytes() + self.producers.footprint_bytes() + waiting;
        soft + hard.groups_bytes + hard.idle.footprint_bytes() + hard.offsets.footprint_bytes()
    }

    fn grows(&self, hard: &GroupsHard, command: &GroupCommand) -> bool {
        admission::grows(self, hard, command)
    }

    fn adds_group(&self, hard: &GroupsHard, command: &GroupCommand) -> bool {
        admission::adds_group(self, hard, command)
    }

    fn may_start_batch(record: &GroupRecord) -> bool {
        matches!(record, GroupRecord::OffsetCommit { .. })
    }

    fn is_slow(&self, hard: &GroupsHard, command: &GroupCommand, now: Now) -> bool {
        match command {
            GroupCommand::ConsumerHeartbeat(Call { request, .. })
                if request.member_epoch == LEAVE_EPOCH =>
            {
                consumer::has_outdated_patterns(self, hard, &request.group_id)
            }
            GroupCommand::ConsumerHeartbeat(Call { request, .. }) => {
                let pattern = request.subscribed_topic_regex.as_deref();
                consumer::may_match_patterns(self, hard, &request.group_id, pattern, now.wall)
            }
            GroupCommand::Join(Call { request, .. }) => {
                consumer::may_match_patterns(self, hard, &request.group_id, None, now.wall)
            }
            _ => matches!(command, GroupCommand::List { .. } | GroupCommand::Overview),
        }
    }
}
