//! A shard of share groups for tests, with a model of the share coordinator.

mod assignor;
mod golden;
mod membership;
mod operations;
mod simulation;

use std::collections::BTreeMap;

use highwater_types::Offset;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use super::*;
use crate::groups::test_groups::{TestGroups, TestLog};
use crate::groups::{Call, Client, GroupCommand, GroupEffect, GroupSettings, GroupShard};
use crate::machine::{KeyValue, Machine};

const GROUP: &str = "g-share";

struct Fixture {
    shard: TestGroups,
    /// The start offsets in the share coordinator.
    states: BTreeMap<TopicIdPartition, Option<Offset>>,
}

impl Fixture {
    fn new() -> Self {
        let shard = TestGroups::new(GroupSettings::default());
        Self { shard, states: BTreeMap::new() }
    }

    /// Creates a topic or adds partitions to it.
    fn topic(&mut self, name: &str, partitions: usize) -> TopicId {
        self.shard.topic(name, partitions)
    }

    fn delete_topic(&mut self, name: &str) {
        let Some(id) = self.shard.image.topic(name).map(|topic| topic.id) else { return };
        self.states.retain(|at, _| at.topic != id);
        self.shard.delete_topic(name);
    }

    /// Sends a heartbeat, and updates the member as a client would.
    fn heartbeat(&mut self, member: &mut Member) -> ShareGroupHeartbeatResponse {
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let topics = member.topics.iter().map(|name| text(name).into());
        let is_full = std::mem::take(&mut member.has_new_topics) || member.epoch == 0;
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(&member.id))
            .with_member_epoch(member.epoch)
            .with_subscribed_topic_names(is_full.then(|| topics.collect()));
        let client = Client { id: "golden-g-share".into(), host: "/127.0.0.1".into() };
        let command = ShareGroupCommand::Heartbeat(Call::new(1, client, request));
        let reply = self.shard.call(GroupCommand::Share(command));
        let GroupReply::Share(ShareGroupReply::Heartbeat(response)) = reply else { panic!() };
        member.epoch = response.member_epoch.max(0);
        if member.epoch == 0 || response.assignment.is_some() {
            let topics =
                response.assignment.iter().flat_map(|assignment| &assignment.topic_partitions);
            let partitions = topics.flat_map(|topic| {
                let id = TopicId::from_bytes(topic.topic_id.into_bytes());
                topic.partitions.iter().map(move |index| TopicIdPartition::new(id, *index))
            });
            member.assigned = partitions.collect();
        }
        response
    }

    fn leave(&mut self, member: &mut Member) {
        member.epoch = -1;
        self.heartbeat(member);
    }

    /// Sends heartbeats until the assignment is final.
    fn settle(&mut self, members: &mut [Member]) {
        for _ in 0..5 {
            members.iter_mut().for_each(|member| drop(self.heartbeat(member)));
            self.complete_effects();
            self.shard.advance_ms(2_000);
        }
    }

    fn administer(&mut self, request: Administration) -> Token {
        let group = GROUP.into();
        self.shard.send(match request {
            Administration::ResetOffsets(offsets) => {
                GroupCommand::Share(ShareGroupCommand::ResetOffsets { group, offsets })
            }
            Administration::DeleteOffsets(topics) => {
                GroupCommand::Share(ShareGroupCommand::DeleteOffsets { group, topics })
            }
            Administration::DeleteGroup => GroupCommand::DeleteGroup(group),
        })
    }

    /// Applies the first `count` changes of an effect to the share coordinator.
    fn change_states(&mut self, effect: &StateChanges, count: usize) {
        let exists = |at: &TopicIdPartition| self.shard.image.topic_by_id(at.topic).is_some();
        for (at, change) in effect.changes.iter().take(count).filter(|(at, _)| exists(at)) {
            match change {
                StateChange::Create(offset) => _ = self.states.entry(*at).or_insert(*offset),
                StateChange::Reset(offset) => _ = self.states.insert(*at, *offset),
                StateChange::Delete => _ = self.states.remove(at),
            }
        }
    }

    fn report(&mut self, effect: StateChanges, succeeded: bool) {
        let StateChanges { group, operation, .. } = effect;
        let result = succeeded.then_some(()).ok_or(ShareGroupError::StateUnavailable);
        self.shard.call(GroupCommand::Share(ShareGroupCommand::StateChanged {
            group,
            operation,
            result,
        }));
    }

    fn take_effect(&mut self) -> Option<StateChanges> {
        assert!(self.shard.effects_emitted.len() <= 1, "a group runs one operation at a time");
        match self.shard.effects_emitted.pop()? {
            GroupEffect::ChangeShareState(changes) => Some(changes),
            other => panic!("{other:?}"),
        }
    }

    fn complete_effects(&mut self) {
        while let Some(effect) = self.take_effect() {
            self.change_states(&effect, usize::MAX);
            self.report(effect, true);
        }
    }

    /// Simulates a crash, and checks that the log restores the hard state and its size.
    fn restart(&mut self) {
        let before = std::mem::take(&mut self.shard.hard.share);
        self.shard.replay_log(self.shard.fresh());
        let after = &self.shard.hard.share;
        assert_eq!((after.get(GROUP), after.bytes()), (before.get(GROUP), before.bytes()));
        self.shard.loaded();
    }

    fn initialized(&self) -> Vec<TopicIdPartition> {
        self.shard.hard.share.initialized_partitions(GROUP).collect()
    }
}

/// A share consumer.
#[derive(Clone, Debug)]
struct Member {
    id: String,
    epoch: i32,
    topics: Vec<&'static str>,
    has_new_topics: bool,
    assigned: Vec<TopicIdPartition>,
}

impl Member {
    fn new(id: &str, topics: &[&'static str]) -> Self {
        Self {
            id: id.to_owned(),
            epoch: 0,
            topics: topics.to_vec(),
            has_new_topics: false,
            assigned: Vec::new(),
        }
    }
}
