//! A shard of streams groups for tests. `tests/wire/streams_groups` compares whole scenarios with
//! Kafka.

mod assignor;
mod bad_input;
mod golden;
mod membership;
mod simulation;

use highwater_metadata::Topic;
use highwater_types::TopicName;
use highwater_types::error_code::ErrorCode;

use super::messages::{Endpoint, Topology};
use super::records::Subtopology;
use super::tasks::{Role, Task, Tasks};
use super::*;
use crate::groups::test_groups::{TestGroups, TestLog, partition, streams_defaults};
use crate::groups::{Client, GroupCommand, GroupSettings, GroupShard};
use crate::machine::{KeyValue, Machine};

const GROUP: &str = "app";

fn without_delays() -> StreamsSettings {
    StreamsSettings {
        initial_rebalance_delay_ms: 0,
        assignment_interval_ms: 0,
        ..streams_defaults()
    }
}

/// A stateless subtopology that repartitions `in`, and a stateful one that reads the result.
fn counting() -> Topology {
    let internal = |name: &str| vec![InternalTopic { name: name.into(), ..Default::default() }];
    let stateless = Subtopology {
        id: "0".into(),
        source_topics: vec!["in".into()],
        repartition_sink_topics: vec!["repartition".into()],
        ..Default::default()
    };
    let stateful = Subtopology {
        id: "1".into(),
        repartition_source_topics: internal("repartition"),
        changelog_topics: internal("changelog"),
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![stateless, stateful] }
}

struct Fixture {
    shard: TestGroups,
}

impl Fixture {
    /// All topics of [`counting`] exist.
    fn new(settings: StreamsSettings, partitions: usize) -> Self {
        let shard = TestGroups::with_streams_settings(GroupSettings::default(), settings);
        let mut fixture = Self { shard };
        for name in ["in", "repartition", "changelog"] {
            fixture.set_topic(name, partitions);
        }
        fixture
    }

    /// Creates or replaces a topic, or deletes it if it gets no partitions.
    fn set_topic(&mut self, name: &str, partitions: usize) {
        let id = self.shard.new_uuid();
        let name = TopicName::new(name).unwrap();
        let topic = Topic { id, name: name.clone(), partitions: vec![partition(); partitions] };
        let topics = Arc::make_mut(&mut self.shard.image.topics);
        topics.remove(name.as_str());
        if partitions > 0 {
            topics.insert(name, Arc::new(topic));
        }
        self.shard.turn(GroupShard::image_changed);
    }

    fn send(&mut self, request: HeartbeatRequest) -> HeartbeatReply {
        let client = Client { id: "test".into(), host: "/127.0.0.1".into() };
        let command = StreamsCommand::Heartbeat(Box::new(Call::new(1, client, request)));
        let GroupReply::Streams(reply) = self.shard.call(GroupCommand::Streams(command)) else {
            panic!()
        };
        let StreamsReply::Heartbeat(reply) = *reply else { panic!() };
        reply
    }

    /// Sends a heartbeat of a member that adopts its assignment at once.
    fn heartbeat(&mut self, member: &mut Member) -> HeartbeatResponse {
        let response = self.send(member.request()).response;
        member.receive(&response);
        member.finish_revocation();
        response
    }

    fn restart(&mut self) {
        self.shard.replay_log(self.shard.fresh());
        self.shard.loaded();
    }

    fn group(&self) -> &StreamsGroup {
        self.shard.hard.streams.get(GROUP).expect("the group exists")
    }

    fn state_bytes(&self) -> usize {
        self.shard.machine.streams.state_bytes(&self.shard.hard.streams)
    }
}

/// A stream thread.
#[derive(Clone, Default)]
struct Member {
    id: String,
    process: String,
    instance: Option<String>,
    endpoint: Option<Endpoint>,
    epoch: i32,
    endpoint_epoch: i32,
    assigned: Tasks,
    /// Also has the tasks that are still being revoked.
    running: Tasks,
    must_report: bool,
}

impl Member {
    fn new(id: &str, process: &str) -> Self {
        Self { id: id.into(), process: process.into(), ..Self::default() }
    }

    fn request(&self) -> HeartbeatRequest {
        let is_join = self.epoch == JOIN_EPOCH;
        let tasks = (is_join || self.must_report).then(|| self.running.to_lists());
        HeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            endpoint_information_epoch: self.endpoint_epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: if is_join { 300_000 } else { -1 },
            topology: is_join.then(counting),
            active_tasks: tasks.clone().map(|tasks| tasks.active),
            standby_tasks: tasks.clone().map(|tasks| tasks.standby),
            warmup_tasks: tasks.map(|tasks| tasks.warmup),
            process_id: is_join.then(|| self.process.clone()),
            user_endpoint: self.endpoint.clone().filter(|_| is_join),
            ..HeartbeatRequest::default()
        }
    }

    fn receive(&mut self, response: &HeartbeatResponse) {
        if response.error_code != 0 {
            return self.drop_tasks();
        }
        self.epoch = response.member_epoch;
        self.must_report = false;
        self.endpoint_epoch = response.endpoint_information_epoch;
        if let [Some(active), Some(standby), Some(warmup)] =
            [&response.active_tasks, &response.standby_tasks, &response.warmup_tasks]
        {
            self.assigned = Tasks::from_lists([active, standby, warmup]);
            for (role, task, _) in self.assigned.iter() {
                // A promotion happens in place.
                self.running.remove(Role::Standby, task);
                self.running.insert(role, task.clone(), 0);
            }
        }
    }

    fn finish_revocation(&mut self) {
        self.must_report |= self.running != self.assigned;
        self.running = self.assigned.clone();
    }

    /// Gives up everything, in order to join again.
    fn drop_tasks(&mut self) {
        self.epoch = 0;
        self.assigned = Default::default();
        self.running = Default::default();
    }

    fn count(&self, role: Role) -> usize {
        count(&self.running, role)
    }
}

fn count(tasks: &Tasks, role: Role) -> usize {
    tasks.iter().filter(|(held_as, ..)| *held_as == role).count()
}

fn task(subtopology: &str, partition: i32) -> Task {
    Task { subtopology: subtopology.into(), partition }
}
