//! The topics of an offset commit or deletion. Unknown and denied partitions are rejected before
//! the request goes to the coordinator.

use highwater_broker::session::{Denied, MetadataView, TopicRef};
use highwater_security::acl::Operation;
use highwater_types::PartitionIndex;

use crate::{ErrorCode, codec};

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
    /// Removes the rejected ones from the topic's `partitions` in the request. `metadata` is an
    /// error if the request is denied as a whole.
    pub(crate) fn resolve<P>(
        metadata: Result<&MetadataView, Denied>,
        key: TopicRef<'_>,
        partitions: &mut Vec<P>,
        index_of: fn(&P) -> i32,
    ) -> Self {
        let found = metadata.and_then(|metadata| metadata.topic_for(Operation::Read, key));
        let (topic, not_found) = match (found, key) {
            (Err(denied), _) => (None, denied.into()),
            (Ok(None), TopicRef::Id(_)) => (None, ErrorCode::UnknownTopicId),
            (Ok(topic), _) => (topic, ErrorCode::UnknownTopicOrPartition),
        };
        let mut requested = Vec::with_capacity(partitions.len());
        partitions.retain(|partition| {
            let index = index_of(partition);
            let state = topic.and_then(|topic| topic.partition(PartitionIndex::new(index)));
            requested.push((index, state.is_none().then_some(not_found)));
            state.is_some()
        });
        let (name, id) = match (topic, key) {
            (Some(topic), _) => {
                (codec::topic_name(topic.name.as_str()), codec::id_to_wire(topic.id))
            }
            (None, TopicRef::Name(name)) => (codec::topic_name(name), uuid::Uuid::nil()),
            (None, TopicRef::Id(id)) => (codec::topic_name(""), codec::id_to_wire(id)),
        };
        Self { name, id, partitions: requested, exists: topic.is_some() }
    }

    /// Kafka omits an existing topic from the response if the request lists none of its partitions.
    pub(crate) fn is_in_response(&self) -> bool {
        !self.exists || !self.partitions.is_empty()
    }

    /// The index and error code of each partition: its own if it was rejected, otherwise the next
    /// of the coordinator's `results`, which are in request order.
    pub(crate) fn codes(
        &self,
        results: &mut impl Iterator<Item = i16>,
    ) -> impl Iterator<Item = (i32, i16)> {
        self.partitions.iter().map(move |&(index, error)| match error {
            Some(error) => (index, error.number()),
            None => (index, results.next().unwrap_or(ErrorCode::UnknownServerError.number())),
        })
    }
}
