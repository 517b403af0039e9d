//! Finds the partition for a dead letter, and checks that its topic may be used.

use std::net::Ipv4Addr;
use std::sync::Arc;

use highwater_config::Delivery;
use highwater_config::share::{
    ACCEPTS_DEAD_LETTERS, accepts_dead_letters, check_dead_letter_name, creates_dead_letter_topics,
};
use highwater_config::{SchemaValidation, TopicSettings};
use highwater_metadata::ChangeError;
use highwater_metadata::ConfigResource;
use highwater_security::Principal;
use highwater_security::audit::{self, Change};
use highwater_types::{BrokerId, PartitionIndex};

use crate::Broker;
use crate::admin::configs::BrokerConfigs;
use crate::admin::topics::CreateTopicError;
use crate::router::PartitionRef;

/// The configs of a dead-letter topic that the broker creates, as in Kafka.
const CREATED_CONFIGS: [(&str, &str); 2] =
    [(ACCEPTS_DEAD_LETTERS, "true"), ("message.timestamp.type", "CreateTime")];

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
}

/// A partition of a dead-letter topic.
pub(super) struct Target {
    pub(super) partition: PartitionRef,
    pub(super) settings: Arc<TopicSettings>,
    /// Set if another broker leads it.
    pub(super) remote_leader: Option<BrokerId>,
}

/// Returns the partition of `name` for dead letters from partition `source`. Blocks.
pub(super) fn find(
    broker: &Broker,
    name: &str,
    source: PartitionIndex,
) -> Result<Target, TargetError> {
    let configs = BrokerConfigs::at(&broker.settings, &broker.metadata.image());
    check_dead_letter_name(configs.layers(), name).map_err(TargetError::Name)?;
    if broker.metadata.image().topic(name).is_none() && creates_dead_letter_topics(configs.layers())
    {
        let created = broker.admin().create_missing_topic(name, &CREATED_CONFIGS);
        created.map_err(|error| TargetError::NotCreated(name.to_owned(), error))?;
        audit::log_change(&Change {
            action: "created a dead-letter topic",
            principal: &Principal::of_broker(),
            host: Ipv4Addr::LOCALHOST.into(),
            resource: &name,
            details: &"",
        });
    }
    let image = broker.metadata.image();
    let topic = image.topic(name).ok_or_else(|| TargetError::Missing(name.to_owned()))?;
    let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
    if !accepts_dead_letters(&overrides) {
        return Err(TargetError::NotEnabled(name.to_owned()));
    }
    // The copied headers would choose a target without the check of the producer's rights.
    if matches!(Delivery::of(&overrides), Delivery::Scheduled(_)) {
        return Err(TargetError::Schedule(name.to_owned()));
    }
    // A dead letter may be the very record that has no valid schema.
    if SchemaValidation::of(&overrides).is_some() {
        return Err(TargetError::ValidatesSchemas(name.to_owned()));
    }
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX).max(1);
    let index = PartitionIndex::new(source.get() % count);
    Ok(Target {
        partition: PartitionRef { topic_id: topic.id, index },
        settings: broker.partitions.policy_of(&image, topic).settings,
        remote_leader: topic.partition(index).and_then(|state| broker.router.remote_leader(state)),
    })
}
