//! Dispatches each command, timer and record to the kind of group that it belongs to.

use std::mem;

use super::consumer::member::LEAVE_EPOCH;
use super::idle::with_group;
use super::{
    Call, GroupCommand, GroupEffect, GroupRecord, GroupReply, GroupShard, GroupTimer, GroupTurn,
    GroupsHard, admin, admission, classic, consumer, expire_member, migration, offsets, ownership,
    records,
};
use crate::machine::{Entry, InvalidRecord, KeyValue, LogProducer, Machine, Now, Token};

impl Machine for GroupShard {
    type Command = GroupCommand;
    type Reply = GroupReply;
    type Record = GroupRecord;
    type Hard = GroupsHard;
    type Timer = GroupTimer;
    type Effect = GroupEffect;

    fn decide(&mut self, turn: &mut GroupTurn<'_>, mut command: GroupCommand, token: Token) {
        if let GroupCommand::DeleteGroup(id) = &command
            && self.is_share_group(turn.hard(), id.as_str())
        {
            return self.share.delete_group(turn, id, token);
        }
        let refusal = ownership::claim_id(self, turn, &command);
        if let Some(refusal) = refusal.or_else(|| admission::error_response(turn, &command)) {
            return turn.respond(token, refusal);
        }
        self.consumer_topics.caller = command.caller_mut().map(mem::take).unwrap_or_default();
        match command.group_id() {
            Some(id) => {
                with_group(self, turn, &id, |shard, turn| shard.dispatch(turn, command, token))
            }
            None => self.dispatch(turn, command, token),
        }
        offsets::start_newly_matched(self, turn);
    }

    fn expired(&mut self, turn: &mut GroupTurn<'_>, timer: GroupTimer) {
        match timer {
            GroupTimer::Classic(group, timer) => {
                with_group(self, turn, group.as_str(), |shard, turn| {
                    classic::expired(shard, turn, &group, timer);
                });
            }
            GroupTimer::Consumer(group, member, timer) => {
                with_group(self, turn, group.as_str(), |shard, turn| {
                    if consumer::timers::is_late(turn, &group, &member, timer) {
                        migration::remove_members(shard, turn, &group, &[member]);
                    }
                });
            }
            GroupTimer::ShareSession(group, member) => self.share.expire(turn, &group, &member),
            GroupTimer::ShareRetry(group) => self.share.retry(turn, &group),
            GroupTimer::StreamsSession(group, member) => {
                self.streams.expire(turn, &group, &member, "session");
            }
            GroupTimer::StreamsRebalance(group, member) => {
                self.streams.expire(turn, &group, &member, "rebalance");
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
        self.share.loaded(turn);
        self.streams.loaded(turn);
    }

    fn image_changed(&mut self, turn: &mut GroupTurn<'_>) {
        consumer::image_changed(self, turn);
        offsets::image_changed(self, turn);
        self.share.image_changed(turn);
        self.streams.image_changed();
    }

    fn apply(hard: &mut GroupsHard, entry: &Entry<GroupRecord>) {
        match entry {
            Entry::Record(record) => apply_record(hard, record),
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
        let stored =
            hard.groups_bytes + hard.idle.footprint_bytes() + hard.offsets.footprint_bytes();
        soft + stored
            + self.share.state_bytes(&hard.share)
            + self.streams.state_bytes(&hard.streams)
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
            GroupCommand::Share(command) => self.share.is_slow(&hard.share, command),
            GroupCommand::Streams(command) => self.streams.is_slow(&hard.streams, command),
            GroupCommand::Overview | GroupCommand::RewindOffsets(_) | GroupCommand::Mirror(_) => {
                true
            }
            _ => false,
        }
    }
}

impl GroupShard {
    /// Executes a command. The group that it addresses must be unpacked.
    fn dispatch(&mut self, turn: &mut GroupTurn<'_>, command: GroupCommand, token: Token) {
        use {GroupCommand as Command, GroupReply as Reply};
        let reply = match command {
            // These send their response themselves, possibly in a later turn.
            Command::Join(call) if is_consumer(turn, &call.request.group_id) => {
                return migration::join(self, turn, call, token);
            }
            Command::Join(call) => return classic::join(self, turn, call, token),
            Command::Sync(call) if !is_consumer(turn, &call.request.group_id) => {
                return classic::sync(self, turn, call, token);
            }
            Command::CommitInTransaction(call) => {
                return offsets::commit_in_transaction(self, turn, call, token);
            }
            Command::DeleteGroup(group) => return offsets::delete_group(self, turn, &group, token),
            Command::Share(command) => return self.share.decide(turn, command, token),

            Command::Sync(call) => migration::sync(turn, &call),
            Command::Heartbeat(call) if is_consumer(turn, &call.request.group_id) => {
                migration::heartbeat(turn, &call)
            }
            Command::Heartbeat(call) => classic::heartbeat(self, turn, &call.request),
            Command::Leave(call) if is_consumer(turn, &call.request.group_id) => {
                migration::leave(self, turn, &call)
            }
            Command::Leave(call) => classic::leave(self, turn, &call),
            Command::ConsumerHeartbeat(call) => migration::consumer_heartbeat(self, turn, &call),
            Command::CommitOffsets(call) => offsets::commit(self, turn, &call),
            Command::TransactionVerified { effect_id, producer, verdict } => {
                offsets::complete_verification(self, turn, producer, effect_id, verdict);
                Reply::TransactionVerified
            }
            Command::EndTransaction(marker) => {
                Reply::EndTransaction(offsets::write_marker(self, turn, marker))
            }
            Command::FetchOffsets { version, group, require_stable } => {
                offsets::fetch(self, turn, version, &group, require_stable)
            }
            Command::StartAtBeginning { group, partitions } => {
                offsets::start_at_beginning(self, turn, &group, &partitions);
                Reply::StartAtBeginning
            }
            Command::DeleteOffsets(request) => offsets::delete(self, turn, &request),
            Command::DescribeClassic { version, group } => {
                Reply::DescribeClassic(admin::describe_classic(self, turn.hard(), version, &group))
            }
            Command::DescribeConsumer(group) => {
                Reply::DescribeConsumer(admin::describe_consumer(self, turn, &group))
            }
            Command::Overview => admin::overview(self, turn.hard()),
            Command::RewindOffsets(ends) => {
                offsets::rewind(self, turn, &ends);
                Reply::RewindOffsets
            }
            Command::ExpireMember { group, member } => {
                Reply::ExpireMember(expire_member::expire(self, turn, &group, &member))
            }
            Command::Mirror(command) => Reply::Mirror(offsets::mirror::run(self, turn, &command)),
            Command::Streams(command) => {
                Reply::Streams(Box::new(self.streams.decide(turn, command)))
            }
        };
        turn.respond(token, reply);
    }
}

fn apply_record(hard: &mut GroupsHard, record: &GroupRecord) {
    match record {
        GroupRecord::OffsetCommit { group, topic, partition, value } => {
            hard.offsets.apply(group, topic, *partition, value.as_ref());
        }
        GroupRecord::ClassicGroup { group, value } => {
            hard.unpack(group);
            classic::apply(hard, group, value.as_ref());
        }
        GroupRecord::Share(record) => hard.share.apply(record),
        GroupRecord::Streams(record) => hard.streams.apply(record),
        record => consumer::apply(hard, record),
    }
}

fn is_consumer(turn: &GroupTurn<'_>, group: &str) -> bool {
    turn.hard().consumer_group(group).is_some()
}
