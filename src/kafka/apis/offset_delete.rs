//! OffsetDelete (47), version 0. KIP-496.
//!
//! Results are in request order; Kafka puts unknown partitions first.

use highwater_broker::session::{MetadataView, TopicRef};
use highwater_coordinator::groups::requests;
use highwater_security::acl::{Operation, Resource};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use super::shared::requested_topics::RequestedTopic;
use super::shared::{denials, groups};
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: OffsetDeleteRequest = request.decode()?;
    let version = request.version;
    if let Err(denied) =
        request.session.authorize(Operation::Delete, Resource::group(&body.group_id))
    {
        return Ok(codec::respond(&failed(denials::code(denied)), version));
    }
    let requested = remove_unknown(&mut body, &request.session.metadata());
    let group = body.group_id.clone();
    let command = requests::DeleteOffsets(body);
    let deleted = groups::send(&request.session, &group, command);
    Ok(coordinators::later(version, async move {
        match deleted.await {
            Ok(deleted) => merged(&requested, &deleted),
            Err(code) => failed(code.number()),
        }
    }))
}

/// A response with a top-level error has no topics.
fn failed(code: i16) -> OffsetDeleteResponse {
    OffsetDeleteResponse::default().with_error_code(code)
}

/// Removes unknown partitions from the request. Returns all requested topics.
fn remove_unknown(body: &mut OffsetDeleteRequest, metadata: &MetadataView) -> Vec<RequestedTopic> {
    let mut all = Vec::with_capacity(body.topics.len());
    body.topics.retain_mut(|topic| {
        let key = TopicRef::Name(&topic.name);
        let requested =
            RequestedTopic::resolve(Ok(metadata), key, &mut topic.partitions, |partition| {
                partition.partition_index
            });
        if requested.is_in_response() {
            all.push(requested);
        }
        !topic.partitions.is_empty()
    });
    all
}

/// Merges the coordinator's results, which are in command order, with the rejected partitions.
fn merged(requested: &[RequestedTopic], deleted: &OffsetDeleteResponse) -> OffsetDeleteResponse {
    if deleted.error_code != 0 {
        return failed(deleted.error_code);
    }
    let results = deleted.topics.iter().flat_map(|topic| &topic.partitions);
    let mut codes = results.map(|result| result.error_code);
    let partition = |(index, code)| {
        OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(code)
    };
    let topics = requested.iter().map(|topic| {
        OffsetDeleteResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(topic.codes(&mut codes).map(partition).collect())
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}
