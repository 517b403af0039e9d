//! A shard of share groups for tests, with a model of the share coordinator.

mod assignor;
mod golden;
mod membership;
mod operations;
mod simulation;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_metadata::{Image, Topic};
use highwater_types::{Offset, TopicName};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use super::*;
use crate::groups::test_groups::partition;
use crate::groups::{Call, Client};
use crate::machine::{LogProducer, Write};
use crate::test_shard::{Log, TestShard};

const GROUP: &str = "g-share";

/// The defaults of Kafka 4.4.
const SETTINGS: MembershipSettings = MembershipSettings {
    new_topics_start_at_zero: true,
    session_timeout_ms: 45_000,
    heartbeat_interval_ms: 5_000,
    assignment_interval_ms: 1_000,
    members_max: 200,
};

impl ShareSettingsSource for MembershipSettings {
    fn resolve(&self, _: &Image, _: &str) -> Self {
        *self
    }
}

#[derive(Default)]
struct ShareLog(Vec<KeyValue>);

impl Log<ShareGroups> for ShareLog {
    fn append(&mut self, write: &Write<ShareGroupRecord>) {
        let Write::Record(record) = write else { panic!("{write:?} is transactional") };
        self.0.push(record.encode());
    }

    fn read(&self, mut each: impl FnMut(&Entry<ShareGroupRecord>)) {
        for KeyValue { key, value } in &self.0 {
            let record = ShareGroupRecord::decode(key, value.as_deref()).expect("well formed");
            each(&Entry::Record(record.expect("a record of a share group")));
        }
    }

    fn producers(&self) -> Vec<LogProducer> {
        Vec::new()
    }
}

impl ShareLog {
    /// Keeps the last record of each key, unless it is a tombstone.
    fn compact(&mut self) {
        let last: HashMap<_, _> = self.0.iter().map(|record| record.key.clone()).zip(0..).collect();
        let all = std::mem::take(&mut self.0).into_iter().zip(0..);
        let kept =
            all.filter(|(record, index)| last[&record.key] == *index && record.value.is_some());
        self.0 = kept.map(|(record, _)| record).collect();
    }
}

struct Fixture {
    shard: TestShard<ShareGroups, ShareLog, StateChanges>,
    /// The start offsets in the share coordinator.
    states: BTreeMap<TopicIdPartition, Option<Offset>>,
}

impl Fixture {
    fn new() -> Self {
        let shard = TestShard::with_machine(ShareGroups::new(Arc::new(SETTINGS)), Image::default());
        Self { shard, states: BTreeMap::new() }
    }

    /// Creates a topic or adds partitions to it.
    fn topic(&mut self, name: &str, partitions: usize) -> TopicId {
        let known = self.shard.image.topic(name).map(|topic| topic.id);
        let id = known.unwrap_or_else(|| self.shard.new_uuid());
        let name = TopicName::new(name).unwrap();
        let topic =
            Arc::new(Topic { id, name: name.clone(), partitions: vec![partition(); partitions] });
        Arc::make_mut(&mut self.shard.image.topics).insert(name, Arc::clone(&topic));
        Arc::make_mut(&mut self.shard.image.topics_by_id).insert(id, topic);
        self.shard.turn(ShareGroups::image_changed);
        id
    }

    fn delete_topic(&mut self, name: &str) {
        let image = &mut self.shard.image;
        let Some(topic) = Arc::make_mut(&mut image.topics).remove(name) else { return };
        Arc::make_mut(&mut image.topics_by_id).remove(&topic.id);
        Arc::make_mut(&mut image.removed_topics).push_back(topic.id);
        self.states.retain(|at, _| at.topic != topic.id);
        self.shard.turn(ShareGroups::image_changed);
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
        let command = ShareGroupCommand::Heartbeat(Call { version: 1, client, request });
        let ShareGroupReply::Heartbeat(response) = self.shard.call(command) else { panic!() };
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

    fn administer(&mut self, request: ShareAdministration) -> Token {
        self.shard.send(ShareGroupCommand::Administer(GROUP.into(), request))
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
        self.shard.call(ShareGroupCommand::StateChanged { group, operation, result });
    }

    fn take_effect(&mut self) -> Option<StateChanges> {
        assert!(self.shard.effects_emitted.len() <= 1, "a group runs one operation at a time");
        self.shard.effects_emitted.pop()
    }

    fn complete_effects(&mut self) {
        while let Some(effect) = self.take_effect() {
            self.change_states(&effect, usize::MAX);
            self.report(effect, true);
        }
    }

    /// Simulates a crash, and checks that the log restores the hard state and its size.
    fn restart(&mut self) {
        let before = std::mem::take(&mut self.shard.hard);
        self.shard.replay_log(ShareGroups::new(Arc::new(SETTINGS)));
        let after = &self.shard.hard;
        assert_eq!((after.get(GROUP), after.bytes()), (before.get(GROUP), before.bytes()));
        self.shard.loaded();
    }

    fn initialized(&self) -> Vec<TopicIdPartition> {
        self.shard.hard.initialized_partitions(GROUP).collect()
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
