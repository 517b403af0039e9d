//! The released outcomes of admin operations. They report a change over a size limit, or of a
//! read-only topic, as a storage error.

use highwater_metadata::{ChangeError, MetadataError};
use highwater_types::TopicId;

use crate::Broker;
use crate::configs::{self, AlterConfigError, AlterConfigs, ResourceName};
use crate::topics::{
    self, CreatePartitions, CreatePartitionsError, CreateTopicError, CreateTopics, CreatedTopic,
    DeleteTopicError, TopicToDelete,
};

/// The outcome for one topic.
#[derive(Debug)]
pub struct CreateTopicOutcome {
    /// The name in the request.
    pub name: String,
    /// The created topic, or the error.
    pub result: Result<CreatedTopic, CreateTopicError>,
}

/// A topic that could not be created automatically.
#[derive(Debug)]
pub struct NotCreated {
    /// The requested name.
    pub name: String,
    /// The cause.
    pub error: CreateTopicError,
}

/// The outcome for one topic.
#[derive(Debug)]
pub struct CreatePartitionsOutcome {
    /// The name in the request.
    pub name: String,
    /// The result of adding the partitions.
    pub result: Result<(), CreatePartitionsError>,
}

/// The outcome for one topic.
#[derive(Debug)]
pub struct DeleteTopicOutcome {
    /// The name, if known.
    pub name: Option<String>,
    /// The id, or zero if unknown.
    pub id: TopicId,
    /// The result of the deletion.
    pub result: Result<(), DeleteTopicError>,
}

/// The outcome for one resource.
#[derive(Debug)]
pub struct AlterConfigOutcome {
    /// The resource, as named in the request.
    pub resource: ResourceName,
    /// The result of the change.
    pub result: Result<(), AlterConfigError>,
}

impl Broker {
    pub fn create_topics(&self, request: CreateTopics) -> Vec<CreateTopicOutcome> {
        let released = |topics::CreateTopicOutcome { name, result }| CreateTopicOutcome {
            name,
            result: result.map_err(|error| flatten(error, CreateTopicError::Storage)),
        };
        self.admin().create_topics(request).into_iter().map(released).collect()
    }

    pub fn auto_create<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<NotCreated> {
        let released = |topics::NotCreated { name, error }| NotCreated {
            name,
            error: flatten(error, CreateTopicError::Storage),
        };
        self.admin().auto_create(names).into_iter().map(released).collect()
    }

    pub fn create_partitions(&self, request: CreatePartitions) -> Vec<CreatePartitionsOutcome> {
        let released = |topics::CreatePartitionsOutcome { name, result }| CreatePartitionsOutcome {
            name,
            result: result.map_err(|error| flatten(error, CreatePartitionsError::Storage)),
        };
        self.admin().create_partitions(request).into_iter().map(released).collect()
    }

    pub fn delete_topics(&self, topics: Vec<TopicToDelete>) -> Vec<DeleteTopicOutcome> {
        let released = |topics::DeleteTopicOutcome { name, id, result }| DeleteTopicOutcome {
            name,
            id,
            result: result.map_err(|error| flatten(error, DeleteTopicError::Storage)),
        };
        self.admin().delete_topics(topics).into_iter().map(released).collect()
    }

    pub fn alter_configs(&self, request: AlterConfigs) -> Vec<AlterConfigOutcome> {
        let released = |configs::AlterConfigOutcome { resource, result }| AlterConfigOutcome {
            resource,
            result: result.map_err(|error| flatten(error, AlterConfigError::Storage)),
        };
        self.admin().alter_configs(request).into_iter().map(released).collect()
    }
}

fn flatten<E>(error: ChangeError<E>, storage: fn(String) -> E) -> E {
    match error {
        ChangeError::OverLimit(limit) => {
            storage(MetadataError::from(ChangeError::OverLimit(limit)).to_string())
        }
        ChangeError::ReadOnly(refusal) => storage(refusal.to_string()),
        ChangeError::Failed(error) => error,
    }
}
