//! A group coordinator shard for tests, with helpers that create and delete topics.

mod log;

use std::sync::Arc;

use highwater_config::streams::StreamsSettings;
use highwater_config::{Layers, Overrides, StaticValues};
use highwater_metadata::{Image, PartitionState, Topic};
use highwater_types::error_code::ErrorCode;
use highwater_types::{BrokerId, LeaderEpoch, TopicId, TopicName};

pub(super) use self::log::TestLog;
use super::share::{MembershipSettings, ShareGroups, ShareSettingsSource};
use super::streams::{StreamsGroups, StreamsSettingsSource};
use super::{GroupEffect, GroupSettings, GroupShard};
use crate::machine::{KeyValue, Machine};
use crate::test_shard::TestShard;

/// A group coordinator shard under test.
pub(super) type TestGroups = TestShard<GroupShard, TestLog, GroupEffect>;

/// The defaults of Kafka 4.4.
pub(super) const SHARE_DEFAULTS: MembershipSettings = MembershipSettings {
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

impl StreamsSettingsSource for StreamsSettings {
    fn resolve(&self, _: &Image, _: &str) -> Self {
        self.clone()
    }
}

pub(super) fn streams_defaults() -> StreamsSettings {
    StreamsSettings::resolve(Layers::from_statics(&StaticValues::default()), &Overrides::new())
}

impl TestGroups {
    pub(super) fn new(settings: GroupSettings) -> Self {
        Self::with_streams_settings(settings, streams_defaults())
    }

    pub(super) fn with_streams_settings(settings: GroupSettings, streams: StreamsSettings) -> Self {
        let share = ShareGroups::new(Arc::new(SHARE_DEFAULTS));
        let streams = StreamsGroups::new(Arc::new(streams), Arc::default());
        let groups = GroupShard::new(Arc::new(settings), Arc::default(), share, streams);
        Self::with_machine(groups, Image::default())
    }

    /// Creates a topic or adds partitions to it.
    pub(super) fn topic(&mut self, name: &str, partitions: usize) -> TopicId {
        let name = TopicName::new(name).expect("a legal name");
        let known = self.image.topic(name.as_str()).map(|topic| topic.id);
        let id = known.unwrap_or_else(|| self.new_uuid());
        let topic = Arc::new(Topic {
            id,
            name: name.clone(),
            partitions: (0..partitions).map(|_| partition()).collect(),
        });
        Arc::make_mut(&mut self.image.topics).insert(name, Arc::clone(&topic));
        Arc::make_mut(&mut self.image.topics_by_id).insert(id, topic);
        self.turn(|groups, turn| groups.image_changed(turn));
        id
    }

    pub(super) fn delete_topic(&mut self, name: &str) {
        let topic = Arc::make_mut(&mut self.image.topics).remove(name).expect("a known topic");
        Arc::make_mut(&mut self.image.topics_by_id).remove(&topic.id);
        Arc::make_mut(&mut self.image.removed_topics).push_back(topic.id);
        self.turn(|groups, turn| groups.image_changed(turn));
    }

    /// Simulates a crash and reload. Pending requests get no response.
    pub(super) fn restart(&mut self) {
        let mut before = std::mem::take(&mut self.hard);
        self.replay_log(self.fresh());
        // The incrementally maintained size must equal the replayed one. Only the choice of
        // unpacked group may differ.
        for hard in [&mut before, &mut self.hard] {
            hard.pack_last_used();
            hard.offsets.pack_last_written();
        }
        assert_eq!(self.machine.state_bytes(&self.hard), self.machine.state_bytes(&before));
        self.replay_log(self.fresh());
        self.loaded();
    }

    /// Like [`Self::restart`], but with a different log.
    pub(super) fn restart_with(&mut self, log: Vec<KeyValue>) {
        self.log = TestLog::of(log);
        self.replay_log(self.fresh());
        self.loaded();
    }

    /// A new state machine with the same settings.
    pub(super) fn fresh(&self) -> GroupShard {
        let GroupShard { settings, metrics, expiry, share, streams, .. } = &self.machine;
        let share = ShareGroups::new(Arc::clone(&share.settings));
        let streams = StreamsGroups::new(Arc::clone(&streams.settings), Arc::default());
        let mut groups = GroupShard::new(Arc::clone(settings), Arc::clone(metrics), share, streams);
        groups.expiry.commit_refresh_ms = expiry.commit_refresh_ms;
        groups
    }

    /// The shard's estimated memory use.
    pub(super) fn state_bytes(&self) -> usize {
        self.machine.state_bytes(&self.hard)
    }

    /// A dump of the shard's whole state, for comparison.
    pub(super) fn state(&self) -> String {
        let GroupShard { classic, consumer, consumer_topics, expiry, .. } = &self.machine;
        let soft = (classic, consumer, consumer_topics, expiry);
        format!("{soft:?} {:?} {:?} {}", self.hard, self.timers, self.log.len())
    }
}

pub(crate) fn partition() -> PartitionState {
    PartitionState {
        replicas: vec![BrokerId::new(1)],
        isr: vec![BrokerId::new(1)],
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader: BrokerId::new(1),
        leader_recovery_state: 0,
        leader_epoch: LeaderEpoch::new(0),
        partition_epoch: 0,
        directories: Vec::new(),
        eligible_leader_replicas: Vec::new(),
        last_known_elr: Vec::new(),
    }
}

/// The error that a response's error code stands for, or `None` for success.
pub(super) fn error_of(code: i16) -> Option<ErrorCode> {
    Some(ErrorCode::from_number(code).expect("a known error code")).filter(|code| code.is_error())
}
