//! The state machine of one `__consumer_offsets` partition, with groups of every type.
//!
//! It consists of independent parts that share the log and one name space: `groups` has the classic
//! and consumer groups and all offsets, `share` the share groups and `streams` the streams groups.
//! A command for an id that belongs to another part is refused here, except that an empty classic
//! group and an empty streams group can replace each other. A new group type is a new part: a
//! variant in each enum below, an implementation of `ShardPart`, and a case in `owner`.

mod part;

use std::sync::Arc;

use bytes::Bytes;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;

use self::part::{Part, ShardPart};
use super::admission::reply_for_other_type;
pub use super::offsets::RecoveredEnds;
pub use super::offsets::mirror::{CopiedOffset, MirrorCommand};
use super::share::records::ShareGroupRecord;
use super::share::{
    ShareAdministration, ShareGroupCommand, ShareGroupReply, ShareGroups, ShareGroupsHard,
    StateChanges,
};
use super::streams::group::StreamsGroupsHard;
use super::streams::records::StreamsGroupRecord;
use super::streams::{StreamsCommand, StreamsGroups, StreamsReply};
use super::{
    GroupCommand, GroupEffect, GroupFilter, GroupRecord, GroupReply, GroupSummary, Groups,
    GroupsHard, classic, offsets,
};
use crate::GroupId;
use crate::machine::{Entry, InvalidRecord, KeyValue, LogProducer, Machine, Now, Token, Turn};

/// The soft state of a shard.
#[derive(Debug)]
pub struct GroupShard {
    groups: Part<Groups>,
    share: Part<ShareGroups>,
    streams: Part<StreamsGroups>,
}

/// The hard state of a shard.
#[derive(Debug, Default)]
pub struct ShardHard {
    pub groups: GroupsHard,
    pub share: ShareGroupsHard,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PartKind {
    Groups,
    Share,
    Streams,
}

#[derive(Debug)]
pub enum ShardCommand {
    Groups {
        command: GroupCommand,
        /// For `TopicVisibility`; empty unless ACLs apply and the command needs it.
        caller: Bytes,
    },
    Share(ShareGroupCommand),
    Streams(StreamsCommand),
    /// Lowers the committed offsets that are beyond these ends.
    RewindOffsets(Arc<RecoveredEnds>),
    Mirror(MirrorCommand),
}

impl From<GroupCommand> for ShardCommand {
    /// A command without a caller.
    fn from(command: GroupCommand) -> Self {
        Self::Groups { command, caller: Bytes::new() }
    }
}

/// The response to the [`ShardCommand`] of the same name.
#[derive(Debug)]
pub enum ShardReply {
    Groups(GroupReply),
    Share(ShareGroupReply),
    Streams(Box<StreamsReply>),
    RewindOffsets,
    Mirror(Result<(), ErrorCode>),
}

#[derive(Debug)]
pub enum ShardRecord {
    Groups(GroupRecord),
    Share(ShareGroupRecord),
    Streams(StreamsGroupRecord),
}

#[derive(Debug)]
pub enum ShardEffect {
    Groups(GroupEffect),
    Share(StateChanges),
}

impl GroupShard {
    pub fn new(groups: Groups, share: ShareGroups, streams: StreamsGroups) -> Self {
        Self { groups: Part::new(groups), share: Part::new(share), streams: Part::new(streams) }
    }

    /// Iterates over every group of the shard exactly once.
    pub fn summaries<'a>(&'a self, hard: &'a ShardHard) -> impl Iterator<Item = GroupSummary<'a>> {
        let groups = self.groups.machine.summaries(&hard.groups);
        let groups = groups.filter(|group| !self.is_share_group(hard, group.id));
        groups.chain(hard.share.summaries().filter(|group| self.is_share_group(hard, group.id)))
    }

    /// The part that has a group with this id.
    ///
    /// Two parts can have it: if a release without the newer type has reused the id, which then
    /// stays with its new group, or if a transactional commit was being verified when the share
    /// group was created, whose offsets then stay unused.
    fn owner(&self, hard: &ShardHard, id: &str) -> Option<PartKind> {
        if self.groups.machine.has_record(&hard.groups, id) {
            Some(PartKind::Groups)
        } else if hard.groups.streams.contains(id) {
            Some(PartKind::Streams)
        } else if hard.share.contains(id) {
            Some(PartKind::Share)
        } else {
            hard.groups.offsets.has_group(id).then_some(PartKind::Groups)
        }
    }

    /// Costs nothing in a shard without share groups.
    fn is_share_group(&self, hard: &ShardHard, id: &str) -> bool {
        hard.share.contains(id) && self.owner(hard, id) == Some(PartKind::Share)
    }

    fn decide_groups(
        &mut self,
        turn: &mut Turn<'_, Self>,
        command: GroupCommand,
        caller: Bytes,
        token: Token,
    ) {
        if let GroupCommand::List { states, types } = &command {
            let filter = GroupFilter::new(states, types);
            let wanted = self.summaries(turn.hard()).filter(|group| filter.matches(group));
            let listed = wanted.map(GroupSummary::to_listed_group).collect();
            return turn.respond(token, ShardReply::Groups(GroupReply::List(listed)));
        }
        let hard = turn.hard();
        if !hard.share.is_empty()
            && command.group_id().is_some_and(|id| self.is_share_group(hard, &id))
        {
            if let GroupCommand::DeleteGroup(id) = command {
                let delete = ShareGroupCommand::Administer(id, ShareAdministration::DeleteGroup);
                return self.share.run(turn, |share, turn| share.decide(turn, delete, token));
            }
            if let Some(reply) = reply_for_other_type(&command) {
                return turn.respond(token, ShardReply::Groups(reply));
            }
        }
        if let Some(reply) = self.guard_streams_group(turn, &command) {
            return turn.respond(token, ShardReply::Groups(reply));
        }
        self.groups.run(turn, |groups, turn| groups.decide_for(caller, turn, command, token));
        self.finish_deletions(turn);
    }

    /// Returns the response if `command` would make a member of another type join a streams group.
    /// An empty streams group is instead deleted for the first classic member.
    fn guard_streams_group(
        &mut self,
        turn: &mut Turn<'_, Self>,
        command: &GroupCommand,
    ) -> Option<GroupReply> {
        let streams = &turn.hard().groups.streams;
        if streams.is_empty()
            || !matches!(command, GroupCommand::Join(_) | GroupCommand::ConsumerHeartbeat(_))
        {
            return None;
        }
        let id = command.group_id()?;
        let group = streams.get(&id)?;
        match command {
            _ if self.owner(turn.hard(), &id) != Some(PartKind::Streams) => None,
            GroupCommand::Join(call) if group.members.is_empty() => {
                if classic::would_create_group(&self.groups.machine, &call.request) {
                    self.streams.run(turn, |_, turn| StreamsGroups::delete(turn, &(&*id).into()));
                }
                None
            }
            _ => reply_for_other_type(command),
        }
    }

    /// Deletes the streams groups whose offsets `groups` has just deleted or expired.
    fn finish_deletions(&mut self, turn: &mut Turn<'_, Self>) {
        for id in std::mem::take(&mut self.groups.machine.deletions.streams_groups) {
            self.streams.run(turn, |_, turn| StreamsGroups::delete(turn, &id));
        }
    }

    fn decide_streams(&mut self, turn: &mut Turn<'_, Self>, command: StreamsCommand, token: Token) {
        let is_available = match self.owner(turn.hard(), command.group_id()) {
            None | Some(PartKind::Streams) => true,
            Some(PartKind::Share) => false,
            Some(PartKind::Groups) => command.is_join() && self.take_over(turn, &command),
        };
        if is_available {
            self.streams.run(turn, |streams, turn| streams.decide(turn, command, token));
        } else {
            turn.respond(token, StreamsGroups::reply(command.reply_for_other_type()));
        }
    }

    /// Prepares for a join that would turn a group of `groups` into a streams group. Returns false
    /// if that group cannot be replaced. A join that will fail anyway changes nothing.
    fn take_over(&mut self, turn: &mut Turn<'_, Self>, join: &StreamsCommand) -> bool {
        let id = GroupId::new(join.group_id());
        !self.groups.machine.has_record(&turn.hard().groups, id.as_str())
            || !self.streams.run(turn, |streams, turn| streams.would_accept(turn, join))
            || self.groups.run(turn, |groups, turn| groups.release_id(turn, &id))
    }

    fn decide_share(
        &mut self,
        turn: &mut Turn<'_, Self>,
        command: ShareGroupCommand,
        token: Token,
    ) {
        let is_taken = self
            .owner(turn.hard(), command.group_id())
            .is_some_and(|owner| owner != PartKind::Share);
        match is_taken.then(|| command.reply_for_other_type()).flatten() {
            Some(reply) => turn.respond(token, ShardReply::Share(reply)),
            None => self.share.run(turn, |share, turn| share.decide(turn, command, token)),
        }
    }
}

impl Machine for GroupShard {
    type Command = ShardCommand;
    type Reply = ShardReply;
    type Record = ShardRecord;
    type Hard = ShardHard;
    type Timer = PartKind;
    type Errand = ShardEffect;

    fn decide(&mut self, turn: &mut Turn<'_, Self>, command: ShardCommand, token: Token) {
        match command {
            ShardCommand::Groups { command, caller } => {
                self.decide_groups(turn, command, caller, token)
            }
            ShardCommand::Share(command) => self.decide_share(turn, command, token),
            ShardCommand::Streams(command) => self.decide_streams(turn, command, token),
            ShardCommand::RewindOffsets(ends) => {
                self.groups.run(turn, |shard, turn| offsets::rewind(shard, turn, &ends));
                turn.respond(token, ShardReply::RewindOffsets);
            }
            ShardCommand::Mirror(MirrorCommand::Copy { group, .. })
                if self.is_share_group(turn.hard(), group.as_str()) =>
            {
                turn.respond(token, ShardReply::Mirror(Ok(())));
            }
            ShardCommand::Mirror(command) => {
                let run = |shard: &mut _, turn: &mut Turn<'_, _>| {
                    offsets::mirror::run(shard, turn, &command)
                };
                let result = self.groups.run(turn, run);
                turn.respond(token, ShardReply::Mirror(result));
            }
        }
    }

    fn expired(&mut self, turn: &mut Turn<'_, Self>, timer: PartKind) {
        match timer {
            PartKind::Groups => self.groups.expire(turn),
            PartKind::Share => self.share.expire(turn),
            PartKind::Streams => self.streams.expire(turn),
        }
        self.finish_deletions(turn);
    }

    fn restore_producers(&mut self, producers: &[LogProducer]) {
        self.groups.machine.restore_producers(producers);
    }

    fn loaded(&mut self, turn: &mut Turn<'_, Self>) {
        self.groups.run(turn, Groups::loaded);
        self.share.run(turn, ShareGroups::loaded);
        self.streams.run(turn, StreamsGroups::loaded);
    }

    fn image_changed(&mut self, turn: &mut Turn<'_, Self>) {
        self.groups.run(turn, Groups::image_changed);
        self.share.run(turn, ShareGroups::image_changed);
        self.streams.run(turn, StreamsGroups::image_changed);
    }

    fn apply(hard: &mut ShardHard, entry: &Entry<ShardRecord>) {
        let groups = &mut hard.groups;
        match entry {
            Entry::Record(ShardRecord::Groups(record)) => Groups::apply_record(groups, record),
            Entry::Record(ShardRecord::Share(record)) => hard.share.apply(record),
            Entry::Record(ShardRecord::Streams(record)) => groups.streams.apply(record),
            Entry::Pending { producer, record: ShardRecord::Groups(record) } => {
                groups.offsets.apply_pending(*producer, record);
            }
            // Only offsets are written in transactions.
            Entry::Pending { record: ShardRecord::Share(_) | ShardRecord::Streams(_), .. } => {}
            Entry::Ended { producer, outcome } => groups.offsets.apply_ended(*producer, *outcome),
        }
    }

    fn encode(record: &ShardRecord) -> KeyValue {
        match record {
            ShardRecord::Groups(record) => Groups::encode(record),
            ShardRecord::Share(record) => ShareGroups::encode(record),
            ShardRecord::Streams(record) => StreamsGroups::encode(record),
        }
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<ShardRecord>, InvalidRecord> {
        if let Some(record) = Groups::decode(key, value)? {
            return Ok(Some(ShardRecord::Groups(record)));
        }
        match ShareGroups::decode(key, value)? {
            Some(record) => Ok(Some(ShardRecord::Share(record))),
            None => Ok(StreamsGroups::decode(key, value)?.map(ShardRecord::Streams)),
        }
    }

    fn state_bytes(&self, hard: &ShardHard) -> usize {
        self.groups.machine.state_bytes(&hard.groups)
            + self.share.machine.state_bytes(&hard.share)
            + self.streams.machine.state_bytes(&hard.groups.streams)
    }

    fn grows(&self, hard: &ShardHard, command: &ShardCommand) -> bool {
        match command {
            ShardCommand::Groups { command, .. } => {
                self.groups.machine.grows(&hard.groups, command)
            }
            ShardCommand::Share(command) => self.share.machine.grows(&hard.share, command),
            ShardCommand::Streams(command) => {
                self.streams.machine.grows(&hard.groups.streams, command)
            }
            ShardCommand::RewindOffsets(_) | ShardCommand::Mirror(_) => false,
        }
    }

    fn adds_group(&self, hard: &ShardHard, command: &ShardCommand) -> bool {
        let ShardCommand::Groups { command, .. } = command else { return false };
        self.groups.machine.adds_group(&hard.groups, command)
    }

    fn is_slow(&self, hard: &ShardHard, command: &ShardCommand, now: Now) -> bool {
        match command {
            ShardCommand::Groups { command, .. } => {
                self.groups.machine.is_slow(&hard.groups, command, now)
            }
            ShardCommand::Share(command) => self.share.machine.is_slow(&hard.share, command, now),
            ShardCommand::Streams(command) => {
                self.streams.machine.is_slow(&hard.groups.streams, command, now)
            }
            ShardCommand::RewindOffsets(_) | ShardCommand::Mirror(_) => true,
        }
    }

    fn may_start_batch(record: &ShardRecord) -> bool {
        matches!(record, ShardRecord::Groups(record) if Groups::may_start_batch(record))
    }
}

impl ShardPart for Groups {
    const KIND: PartKind = PartKind::Groups;

    fn hard(shard: &mut ShardHard) -> &mut GroupsHard {
        &mut shard.groups
    }

    fn record(record: GroupRecord) -> ShardRecord {
        ShardRecord::Groups(record)
    }

    fn reply(reply: GroupReply) -> ShardReply {
        ShardReply::Groups(reply)
    }

    fn effect(effect: GroupEffect) -> ShardEffect {
        ShardEffect::Groups(effect)
    }
}

impl ShardPart for ShareGroups {
    const KIND: PartKind = PartKind::Share;

    fn hard(shard: &mut ShardHard) -> &mut ShareGroupsHard {
        &mut shard.share
    }

    fn record(record: ShareGroupRecord) -> ShardRecord {
        ShardRecord::Share(record)
    }

    fn reply(reply: ShareGroupReply) -> ShardReply {
        match reply {
            // DeleteGroups is one command for every type of group. The caller sets the group id.
            ShareGroupReply::GroupDeleted(result) => {
                let code = result.err().map_or(0, |error| error.code().number());
                let result = DeletableGroupResult::default().with_error_code(code);
                ShardReply::Groups(GroupReply::DeleteGroup(result))
            }
            reply => ShardReply::Share(reply),
        }
    }

    fn effect(effect: StateChanges) -> ShardEffect {
        ShardEffect::Share(effect)
    }
}

impl ShardPart for StreamsGroups {
    const KIND: PartKind = PartKind::Streams;

    fn hard(shard: &mut ShardHard) -> &mut StreamsGroupsHard {
        &mut shard.groups.streams
    }

    fn record(record: StreamsGroupRecord) -> ShardRecord {
        ShardRecord::Streams(record)
    }

    fn reply(reply: StreamsReply) -> ShardReply {
        ShardReply::Streams(Box::new(reply))
    }

    fn effect(effect: Self::Errand) -> ShardEffect {
        match effect {}
    }
}
