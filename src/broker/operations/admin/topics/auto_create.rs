//! The topics that no request describes: those created on first use (`auto.create.topics.enable`;
//! Kafka's `AutoTopicCreationManager`), the broker's own, and those of a mirror.
//!
//! The internal topics follow Kafka's `GroupCoordinatorService.groupMetadataTopicConfigs` and its
//! counterparts for transactions and share groups. Unlike in Kafka, their replication factor is
//! capped at the number of brokers.

use highwater_broker_partitions::internal_topics::{
    CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE,
};
use highwater_config::mirror::MirroredTopic;
use highwater_config::{BrokerSettings, Layers, Overrides, Value, table};
use highwater_metadata::{ChangeError, Image, NewTopic, ReadOnlyTopic};
use highwater_observe::warn;
use highwater_types::{TopicId, TopicName};

use super::TopicSpec;
use super::create::{CreateTopicError, CreateTopicOutcome};
use crate::admin::Admin;

#[derive(Debug)]
pub struct NotCreated {
    pub name: String,
    pub error: ChangeError<CreateTopicError>,
}

impl Admin {
    /// Returns true if a request for these topics would create any: one is missing, its name is
    /// valid, and automatic creation is enabled.
    pub fn would_auto_create<'a>(
        &self,
        image: &Image,
        mut names: impl Iterator<Item = &'a str>,
    ) -> bool {
        self.settings.auto_create_topics_enable && names.any(|name| self.may_create(image, name))
    }

    /// Creates the missing topics among `names` with the broker's defaults, in one append to the
    /// metadata log. Returns the failures; a topic that was created concurrently is not one.
    /// Blocks.
    pub fn auto_create<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<NotCreated> {
        let _changes = self.lock_changes();
        let image = self.metadata.image();
        let mut missing: Vec<&str> = names.filter(|name| self.may_create(&image, name)).collect();
        missing.sort_unstable();
        missing.dedup();
        let specs = missing.into_iter().map(|name| self.spec_of(name)).collect();
        let outcomes = self.create_planned(self.plan_topics(&image, specs)).into_iter();
        outcomes.filter_map(not_created).collect()
    }

    /// Creates an internal topic if it does not exist, even if automatic creation is disabled.
    /// Blocks.
    pub(crate) fn create_internal_topic(&self, name: &'static str) -> Result<(), CreateTopicError> {
        let failed = self.auto_create(std::iter::once(name)).into_iter().next();
        let Some(NotCreated { error, .. }) = failed else { return Ok(()) };
        let ChangeError::Failed(error) = error else {
            unreachable!("internal topics are exempt from the size limits: {error}");
        };
        // The metadata store logs its own failures.
        if !matches!(error, CreateTopicError::Storage(_)) {
            warn!(topic = name, %error, "cannot create internal topic; its coordinator is unavailable");
        }
        Err(error)
    }

    /// Creates a topic with these configs unless it exists. Blocks.
    pub fn create_missing_topic(
        &self,
        name: &str,
        configs: &[(&str, &str)],
    ) -> Result<(), ChangeError<CreateTopicError>> {
        if self.is_reserved(name) && self.metadata.image().topic(name).is_none() {
            return Err(ChangeError::ReadOnly(ReadOnlyTopic));
        }
        let configs =
            configs.iter().map(|&(key, value)| (key.into(), Some(value.into()))).collect();
        let topics = vec![TopicSpec { configs, ..TopicSpec::with_defaults(name) }];
        let _changes = self.lock_changes();
        let planned = self.plan_topics(&self.metadata.image(), topics);
        let failed = self.create_planned(planned).into_iter().find_map(not_created);
        failed.map_or(Ok(()), |failed| Err(failed.error))
    }

    fn may_create(&self, image: &Image, name: &str) -> bool {
        image.topic(name).is_none() && TopicName::new(name).is_ok() && !self.is_reserved(name)
    }

    /// A local topic with a name that the mirror has selected would hide the source's.
    pub fn is_reserved(&self, name: &str) -> bool {
        self.mirror.get().is_some_and(|mirror| mirror.reserves_topic(name))
    }

    fn spec_of(&self, name: &str) -> TopicSpec {
        spec(&self.settings, name, self.broker_count())
            .unwrap_or_else(|| TopicSpec::with_defaults(name))
    }

    /// Creates the read-only topics of a mirror, with the ids that they have at the source, in one
    /// append to the metadata log. Their names must differ. Returns a result for each. Blocks.
    pub fn create_mirrored_topics(
        &self,
        topics: Vec<(TopicSpec, Option<TopicId>)>,
        state: &MirroredTopic,
    ) -> Vec<Result<TopicId, ChangeError<CreateTopicError>>> {
        let _changes = self.lock_changes();
        let (specs, ids): (Vec<_>, Vec<_>) = topics.into_iter().unzip();
        let planned = self.plan_topics(&self.metadata.image(), specs);
        let mut state_configs = Overrides::new();
        MirroredTopic::store(Some(state), &mut state_configs);
        let valid = planned.iter().zip(ids).filter_map(|(plan, id)| {
            let mut topic: NewTopic = plan.result.as_ref().ok()?.to_new_topic();
            topic.configs.extend(state_configs.clone());
            Some((topic, id))
        });
        let (valid, ids) = valid.unzip();
        let mut created = self.metadata.add_topics_with_ids(valid, ids).into_iter();
        let outcomes = planned.into_iter().map(|plan| {
            plan.result?;
            let created = created.next().expect("the store returns one result per topic");
            created.map_err(|error| error.map(CreateTopicError::from))
        });
        outcomes.collect()
    }
}

fn not_created(CreateTopicOutcome { name, result }: CreateTopicOutcome) -> Option<NotCreated> {
    match result.err()? {
        ChangeError::Failed(CreateTopicError::Exists(_)) => None,
        error => Some(NotCreated { name, error }),
    }
}

/// A topic that stores coordinator state (Kafka's `Topic.INTERNAL_TOPICS`).
struct InternalTopic {
    name: &'static str,
    /// This field and the next two are names of broker configs.
    partitions: &'static str,
    replication_factor: &'static str,
    segment_bytes: &'static str,
    configs: &'static [(&'static str, &'static str)],
}

const INTERNAL_TOPICS: &[InternalTopic] = &[
    InternalTopic {
        name: CONSUMER_OFFSETS,
        partitions: "offsets.topic.num.partitions",
        replication_factor: "offsets.topic.replication.factor",
        segment_bytes: "offsets.topic.segment.bytes",
        configs: &[("cleanup.policy", "compact"), ("compression.type", "producer")],
    },
    InternalTopic {
        name: TRANSACTION_STATE,
        partitions: "transaction.state.log.num.partitions",
        replication_factor: "transaction.state.log.replication.factor",
        segment_bytes: "transaction.state.log.segment.bytes",
        configs: &[
            ("cleanup.policy", "compact"),
            ("compression.type", "uncompressed"),
            ("min.insync.replicas", "1"),
            ("unclean.leader.election.enable", "false"),
        ],
    },
    InternalTopic {
        name: SHARE_GROUP_STATE,
        partitions: "share.coordinator.state.topic.num.partitions",
        replication_factor: "share.coordinator.state.topic.replication.factor",
        segment_bytes: "share.coordinator.state.topic.segment.bytes",
        configs: &[
            ("cleanup.policy", "delete"),
            ("compression.type", "producer"),
            ("min.insync.replicas", "1"),
            ("retention.ms", "-1"),
        ],
    },
];

/// Returns how to create an internal topic, or `None` for any other name.
pub(super) fn spec(settings: &BrokerSettings, name: &str, brokers: usize) -> Option<TopicSpec> {
    let internal = INTERNAL_TOPICS.iter().find(|topic| topic.name == name)?;
    let segment_bytes = numeric_setting(settings, internal.segment_bytes).to_string();
    let configs = internal.configs.iter().copied().chain([("segment.bytes", &*segment_bytes)]);
    let configs = configs.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).collect();
    let factor = numeric_setting(settings, internal.replication_factor);
    let factor = factor.min(i64::try_from(brokers).unwrap_or(i64::MAX));
    Some(TopicSpec {
        partitions: i32::try_from(numeric_setting(settings, internal.partitions))
            .unwrap_or(i32::MAX),
        replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
        configs,
        ..TopicSpec::with_defaults(name)
    })
}

/// Returns the static value of a numeric broker config, or its default.
fn numeric_setting(settings: &BrokerSettings, key: &str) -> i64 {
    let setting =
        table::broker(key).expect("the configs of internal topics are in the config table");
    match Layers::from_statics(&settings.statics).value(setting) {
        Some(Value::Number(number)) => number,
        other => unreachable!("{key} must be a number with a default: {other:?}"),
    }
}
