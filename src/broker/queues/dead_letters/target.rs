//! Finds the partition for a dead letter, and checks that its topic may be used.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use highwater_broker_operations::admin::Admin;
use highwater_broker_operations::admin::configs::{BrokerConfigs, VALUE_BYTES_MAX, diff_overrides};
use highwater_broker_operations::admin::topics::CreateTopicError;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_peers::router::PartitionRef;
use highwater_config::share::{
    ACCEPTS_DEAD_LETTERS, DEAD_LETTER_SOURCES, DeadLetterSettings, accepts_dead_letters,
    check_dead_letter_name, creates_dead_letter_topics, dead_letter_sources, own_dead_letter_topic,
};
use highwater_config::{Delivery, Overrides, SchemaValidation, TopicSettings};
use highwater_metadata::{ChangeError, ConfigResource, Image, Topic};
use highwater_security::Principal;
use highwater_security::audit::{self, Change};
use highwater_types::{BrokerId, PartitionIndex, TopicName};

use super::DeadLetters;

/// The configs of a configured dead-letter topic that the broker creates, as in Kafka.
const CREATED_CONFIGS: &[(&str, &str)] =
    &[(ACCEPTS_DEAD_LETTERS, "true"), ("message.timestamp.type", "CreateTime")];

/// The configs of a group's own topic, which keeps dead letters until they are purged.
const OWN_CONFIGS: &[(&str, &str)] = &[
    (ACCEPTS_DEAD_LETTERS, "true"),
    ("cleanup.policy", "delete"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];

/// Why a group's dead-letter topic cannot be used. The operator must act.
#[derive(Debug, thiserror::Error)]
pub(super) enum TargetError {
    #[error("{0}")]
    Name(String),
    #[error("topic {0} does not exist; create it with {ACCEPTS_DEAD_LETTERS}=true")]
    Missing(String),
    #[error("topic {0} cannot be created: {1}")]
    NotCreated(String, ChangeError<CreateTopicError>),
    #[error("topic {0} does not accept dead letters; set {ACCEPTS_DEAD_LETTERS}=true on it")]
    NotEnabled(String),
    #[error("topic {0} is a schedule topic, which cannot take dead letters")]
    Schedule(String),
    #[error("topic {0} validates schemas, so it cannot take dead letters")]
    ValidatesSchemas(String),
    #[error("topic {0} has too many sources; purge it, and unset its {DEAD_LETTER_SOURCES}")]
    TooManySources(String),
    #[error("the configs of topic {0} cannot be changed: {1}")]
    NotConfigured(String, ChangeError),
}

/// A partition of a dead-letter topic.
pub(super) struct Target {
    pub(super) partition: PartitionRef,
    pub(super) settings: Arc<TopicSettings>,
    /// False if the topic has the broker's `max.message.bytes`, which a record that its source has
    /// accepted may exceed.
    pub(super) has_own_size_limit: bool,
    /// Set if another broker leads it.
    pub(super) remote_leader: Option<BrokerId>,
}

/// Returns the partition for the dead letters of `group` from `source`. Blocks.
pub(super) fn find(
    writer: &DeadLetters,
    admin: &Admin,
    group: &str,
    settings: &DeadLetterSettings,
    source: &Partition,
) -> Result<Target, TargetError> {
    let name = settings.topic.clone().unwrap_or_else(|| own_dead_letter_topic(group));
    create_if_missing(writer, admin, &name, settings)?;
    let image = writer.metadata.image();
    let topic = image.topic(&name).ok_or_else(|| TargetError::Missing(name.clone()))?;
    let source_name = &source.topic().name;
    let overrides = needed_overrides(&image, topic, settings, source_name);
    check(&name, &overrides)?;
    let resource = ConfigResource::Topic(topic.name.clone());
    if overrides != *image.overrides(&resource) {
        // Another broker may be adding a source too.
        let _changes = admin.lock_changes();
        let image = writer.metadata.image();
        let overrides = needed_overrides(&image, topic, settings, source_name);
        let changes = diff_overrides(&resource, &image.overrides(&resource), &overrides);
        let written = writer.metadata.alter_configs(changes);
        written.map_err(|error| TargetError::NotConfigured(name, error))?;
        admin.apply_configs(&[resource].into());
    }
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX).max(1);
    let index = PartitionIndex::new(source.index().get() % count);
    Ok(Target {
        partition: PartitionRef { topic_id: topic.id, index },
        settings: writer.partitions.policy_of(&image, topic).settings,
        has_own_size_limit: overrides.contains_key("max.message.bytes"),
        remote_leader: topic.partition(index).and_then(|state| writer.router.remote_leader(state)),
    })
}

/// Also checks a configured name. Blocks.
fn create_if_missing(
    writer: &DeadLetters,
    admin: &Admin,
    name: &str,
    settings: &DeadLetterSettings,
) -> Result<(), TargetError> {
    let image = writer.metadata.image();
    let mut configs = OWN_CONFIGS;
    if settings.topic.is_some() {
        let broker_configs = BrokerConfigs::at(&writer.settings, &image);
        check_dead_letter_name(broker_configs.layers(), name).map_err(TargetError::Name)?;
        if !creates_dead_letter_topics(broker_configs.layers()) {
            return Ok(());
        }
        configs = CREATED_CONFIGS;
    }
    if image.topic(name).is_some() {
        return Ok(());
    }
    let created = admin.create_missing_topic(name, configs);
    created.map_err(|error| TargetError::NotCreated(name.to_owned(), error))?;
    audit::log_change(&Change {
        action: "created a dead-letter topic",
        principal: &Principal::of_broker(),
        host: Ipv4Addr::LOCALHOST.into(),
        resource: &name,
        details: &"",
    });
    Ok(())
}

/// Returns the overrides that `topic` must have before it gets a dead letter from `source`.
fn needed_overrides(
    image: &Image,
    topic: &Topic,
    settings: &DeadLetterSettings,
    source: &TopicName,
) -> Overrides {
    let current = image.overrides(&ConfigResource::Topic(topic.name.clone()));
    let mut needed = Overrides::clone(&current);
    if settings.topic.is_none() {
        // A consumer may have created the topic by subscribing to it.
        for (key, value) in OWN_CONFIGS {
            needed.entry((*key).to_owned()).or_insert_with(|| (*value).to_owned());
        }
    }
    if settings.restricts_readers {
        // The source may be a dead-letter topic itself.
        let of_source = image.overrides(&ConfigResource::Topic(source.clone()));
        let mut sources = BTreeSet::from([source.as_str()]);
        sources.extend(dead_letter_sources(&of_source).chain(dead_letter_sources(&current)));
        needed.insert(DEAD_LETTER_SOURCES.to_owned(), Vec::from_iter(sources).join(","));
    }
    needed
}

/// Returns why an existing topic with these overrides cannot be named as a dead-letter topic.
pub fn check_dead_letter_topic(name: &str, overrides: &Overrides) -> Result<(), String> {
    check(name, overrides).map_err(|error| error.to_string())
}

fn check(name: &str, overrides: &Overrides) -> Result<(), TargetError> {
    if !accepts_dead_letters(overrides) {
        return Err(TargetError::NotEnabled(name.to_owned()));
    }
    // The copied headers would choose a target without the check of the producer's rights.
    if matches!(Delivery::of(overrides), Delivery::Scheduled(_)) {
        return Err(TargetError::Schedule(name.to_owned()));
    }
    // A dead letter may be the very record that has no valid schema.
    if SchemaValidation::of(overrides).is_some() {
        return Err(TargetError::ValidatesSchemas(name.to_owned()));
    }
    if overrides.get(DEAD_LETTER_SOURCES).is_some_and(|list| list.len() > VALUE_BYTES_MAX) {
        return Err(TargetError::TooManySources(name.to_owned()));
    }
    Ok(())
}
