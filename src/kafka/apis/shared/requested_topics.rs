//! The topics of an offset commit or deletion. Unknown and denied partitions are rejected before
//! the request goes to the coordinator.

use highwater_broker::session::{Denied, MetadataView, TopicRef};
use highwater_metadata::Topic;
use highwater_security::acl::Operation;
use highwater_types::PartitionIndex;

use crate::ErrorCode;
use crate::codec;

/// One topic of a request, resolved against the metadata.
#[derive(Debug)]
pub(crate) struct RequestedTopic {
    /// Empty if the request has an unknown topic id.
    pub(crate) name: kafka_protocol::messages::TopicName,
    /// Zero if the request has an unknown topic name.
    pub(crate) id: uuid::Uuid,
    /// The partitions in request order, each with its error if it is rejected.
    pub(crate) partitions: Vec<(i32, Option<ErrorCode>)>,
    exists: bool,
}

impl RequestedTopic {
    /// `metadata` is an error if the request is denied as a whole.
    pub(crate) fn resolve(
        metadata: Result<&MetadataView, Denied>,
        key: TopicRef<'_>,
        partitions: impl Iterator<Item = i32>,
    ) -> Self {
        let found = metadata.and_then(|metadata| metadata.topic_for(Operation::Read, key));
        let (topic, not_found) = match (found, key) {
            (Err(denied), _) => (None, denied.into()),
            (Ok(topic), TopicRef::Name(_)) => (topic, ErrorCode::UnknownTopicOrPartition),
            (Ok(topic), TopicRef::Id(_)) => (topic, ErrorCode::UnknownTopicId),
        };
        let error = |index| match topic {
            Some(topic) => partition_error(topic, index),
            None => Some(not_found),
        };
        let partitions = partitions.map(|index| (index, error(index))).collect();
        let (name, id) = match (topic, key) {
            (Some(topic), _) => {
                (codec::topic_name(topic.name.as_str()), codec::id_to_wire(topic.id))
            }
            (None, TopicRef::Name(name)) => (codec::topic_name(name), uuid::Uuid::nil()),
            (None, TopicRef::Id(id)) => (codec::topic_name(""), codec::id_to_wire(id)),
        };
        Self { name, id, partitions, exists: topic.is_some() }
    }

    /// Kafka omits an existing topic from the response if the request lists none of its partitions.
    pub(crate) fn is_in_response(&self) -> bool {
        !self.exists || !self.partitions.is_empty()
    }

    /// Removes the rejected partitions from `partitions`, which must be this topic's list in the
    /// request.
    pub(crate) fn retain_existing<P>(&self, partitions: &mut Vec<P>) {
        let mut errors = self.partitions.iter();
        partitions.retain(|_| matches!(errors.next(), Some((_, None))));
    }

    /// The error code of each partition: its own if it was rejected, otherwise the next one from
    /// `codes`.
    pub(crate) fn codes(&self, mut codes: impl FnMut() -> i16) -> impl Iterator<Item = (i32, i16)> {
        self.partitions
            .iter()
            .map(move |(index, error)| (*index, error.map_or_else(&mut codes, ErrorCode::number)))
    }
}

fn partition_error(topic: &Topic, index: i32) -> Option<ErrorCode> {
    match topic.partition(PartitionIndex::new(index)) {
        Some(_) => None,
        None => Some(ErrorCode::UnknownTopicOrPartition),
    }
}
