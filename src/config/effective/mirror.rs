//! The settings of the mirror, and the `highwater.mirror.*` topic configs in which it keeps the
//! state of each topic.

use std::path::PathBuf;
use std::time::Duration;

use highwater_types::{LeaderEpoch, Timestamp, TopicId};

use super::broker::BrokerSettings;
use super::tiering::is_tiering_config;
use crate::layers::{Layers, Overrides};
use crate::setting::value::InvalidValue;

pub const MIRROR_CONFIG: &str = "highwater.mirror.config";
pub const MIRROR_STOPPED: &str = "highwater.mirror.stopped";
pub const EPOCH_MIN: &str = "highwater.mirror.epoch.min";
const REFRESH_INTERVAL: &str = "mirror.metadata.refresh.interval.ms";

/// Only the broker sets the topic configs with this prefix.
pub const STATE_PREFIX: &str = "highwater.mirror.";
const STATE: &str = "highwater.mirror.state";
const SOURCE: &str = "highwater.mirror.source.cluster.id";
const SOURCE_TOPIC_ID: &str = "highwater.mirror.source.topic.id";
const CHANGED_AT: &str = "highwater.mirror.changed.at";
const CAUGHT_UP_AT: &str = "highwater.mirror.caught.up.at";
const ERROR: &str = "highwater.mirror.error";

/// The error of a topic while `mirror start` works on it, and after a crash meanwhile. It is
/// stored, and later runs recognize it by its text.
pub const UNFINISHED_START: &str = "`highwater mirror start` has not finished; run it again";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorState {
    Mirroring,
    /// The mirror cannot go on without a decision.
    Failed,
    /// The promotion has begun. It is resumed after a crash.
    Stopping,
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredTopic {
    pub state: MirrorState,
    pub source_cluster_id: String,
    /// Set if the topic has an id of its own, because the source had none. It is zero until the
    /// source has one.
    pub source_topic_id: Option<TopicId>,
    /// When the mirroring began or, in the state `Stopped`, ended. The offsets that the mirror has
    /// copied carry it as their commit timestamp.
    pub changed_at: Timestamp,
    /// The topic has all records that its source had at this time.
    pub caught_up_at: Timestamp,
    pub error: Option<String>,
}

impl MirrorState {
    const NAMES: [(Self, &str); 4] = [
        (Self::Mirroring, "mirroring"),
        (Self::Failed, "failed"),
        (Self::Stopping, "stopping"),
        (Self::Stopped, "stopped"),
    ];

    /// Returns `None` for a topic that has never been mirrored. A state of a later release counts
    /// as a failure, so that the topic stays read-only.
    pub fn of(overrides: &Overrides) -> Option<Self> {
        let name = overrides.get(STATE)?;
        let known = Self::NAMES.into_iter().find(|(_, known)| known == name);
        Some(known.map_or(Self::Failed, |(state, _)| state))
    }

    pub fn is_read_only(self) -> bool {
        self != Self::Stopped
    }

    fn name(self) -> &'static str {
        Self::NAMES[self as usize].1
    }
}

impl MirroredTopic {
    pub fn starting(source_cluster_id: &str, now: Timestamp) -> Self {
        Self {
            state: MirrorState::Mirroring,
            source_cluster_id: source_cluster_id.to_owned(),
            source_topic_id: None,
            // A client's commit in this millisecond must not look like a copied one.
            changed_at: Timestamp::new(now.get() - 1),
            caught_up_at: now,
            error: None,
        }
    }

    /// The commit timestamp of the offsets that local groups had before the mirroring began.
    pub fn inherited_at(&self) -> Timestamp {
        Timestamp::new(self.changed_at.get().saturating_sub(1))
    }

    /// False during a promotion, and while `mirror start` may still refuse.
    pub fn stays_read_only(&self) -> bool {
        matches!(self.state, MirrorState::Mirroring | MirrorState::Failed)
            && !self.has_unfinished_start()
    }

    /// The logs may then have open local transactions, although the topic is read-only.
    pub fn has_unfinished_start(&self) -> bool {
        self.error.as_deref() == Some(UNFINISHED_START)
    }

    /// False if a local client has committed an offset with this timestamp since then.
    pub fn may_replace(&self, commit_timestamp: Timestamp) -> bool {
        [self.changed_at, self.inherited_at()].contains(&commit_timestamp)
    }

    pub fn of(overrides: &Overrides) -> Option<Self> {
        let time = |name| overrides.get(name).and_then(|text| text.parse().ok()).unwrap_or(0);
        Some(Self {
            state: MirrorState::of(overrides)?,
            source_cluster_id: overrides.get(SOURCE).cloned().unwrap_or_default(),
            source_topic_id: overrides.get(SOURCE_TOPIC_ID).and_then(|id| id.parse().ok()),
            changed_at: Timestamp::new(time(CHANGED_AT)),
            caught_up_at: Timestamp::new(time(CAUGHT_UP_AT)),
            error: overrides.get(ERROR).cloned(),
        })
    }

    /// Replaces the state in `overrides`. `None` removes it.
    pub fn store(topic: Option<&Self>, overrides: &mut Overrides) {
        overrides.retain(|name, _| !name.starts_with(STATE_PREFIX));
        let Some(topic) = topic else { return };
        let values = [
            (STATE, Some(topic.state.name().to_owned())),
            (SOURCE, Some(topic.source_cluster_id.clone())),
            (SOURCE_TOPIC_ID, topic.source_topic_id.map(|id| id.to_string())),
            (CHANGED_AT, Some(topic.changed_at.to_string())),
            (CAUGHT_UP_AT, Some(topic.caught_up_at.to_string())),
            (ERROR, topic.error.clone()),
        ];
        let set = values.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        overrides.extend(set);
    }
}

/// True while only the mirror may change the topic.
pub fn is_read_only(overrides: &Overrides) -> bool {
    MirrorState::of(overrides).is_some_and(MirrorState::is_read_only)
}

/// True from `highwater mirror stop` until `start`.
pub fn is_stopped(layers: Layers<'_>) -> bool {
    layers.flag(MIRROR_STOPPED)
}

/// Exceeds the leader epochs of promoted topics, also after their deletion.
pub fn epoch_min(layers: Layers<'_>) -> LeaderEpoch {
    LeaderEpoch::new(layers.int(EPOCH_MIN))
}

/// False for the topic configs that describe a cluster's own storage and replication.
pub fn is_copied_config(name: &str) -> bool {
    const LOCAL_PREFIXES: [&str; 5] =
        [STATE_PREFIX, "highwater.durability", "unclean.", "remote.", "local.retention."];
    !(LOCAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || is_tiering_config(name)
        || name == "min.insync.replicas"
        || name.ends_with(".replication.throttled.replicas"))
}

pub fn reject_state_change(before: &Overrides, after: &Overrides) -> Result<(), InvalidValue> {
    let names = before.keys().chain(after.keys());
    let mut names = names.filter(|name| name.starts_with(STATE_PREFIX));
    let Some(name) = names.find(|name| before.get(*name) != after.get(*name)) else {
        return Ok(());
    };
    let value = after.get(name).cloned().unwrap_or_default();
    Err(InvalidValue::new(name, value, "Only the broker sets it; see `highwater mirror`"))
}

impl BrokerSettings {
    /// The file that describes the source of the mirror.
    pub fn mirror_config(&self) -> Option<PathBuf> {
        let path = self.static_layers().text(MIRROR_CONFIG);
        path.filter(|path| !path.is_empty()).map(PathBuf::from)
    }

    pub fn mirror_refresh_interval(&self) -> Duration {
        self.static_layers().millis(REFRESH_INTERVAL)
    }
}
