//! OffsetCommit (8), versions 2-10. KIP-211, KIP-320, KIP-345, KIP-482, KIP-848.
//!
//! Results are in request order; Kafka puts unknown partitions first.

use std::iter::repeat;

use highwater_broker::session::{Denied, MetadataView, TopicRef};
use highwater_coordinator::groups::requests;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::shared::groups;
use super::shared::requested_topics::RequestedTopic;
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

/// The first version that names topics by id (KIP-848).
const TOPIC_IDS_FROM: i16 = 10;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let version = request.version;
    let mut body: OffsetCommitRequest = request.decode()?;
    let metadata = request.session.metadata_for_commit(&body.group_id, None);
    let requested = remove_unknown(&mut body, metadata.as_ref().map_err(|denied| *denied), version);
    if body.topics.is_empty() {
        // With nothing to commit, the group is not validated.
        return Ok(codec::respond(&response(&requested, repeat(0)), version));
    }
    let group = body.group_id.clone();
    let command = requests::CommitOffsets(groups::call(&request, body));
    let committed = groups::send(&request.session, &group, command);
    Ok(coordinators::later(version, async move {
        match committed.await {
            Ok(committed) => {
                let results = committed.topics.iter().flat_map(|topic| &topic.partitions);
                response(&requested, results.map(|result| result.error_code))
            }
            Err(code) => response(&requested, repeat(code.number())),
        }
    }))
}

/// Removes unknown partitions from the request and sets both name and id of the remaining topics.
/// Returns all requested topics.
fn remove_unknown(
    body: &mut OffsetCommitRequest,
    metadata: Result<&MetadataView, Denied>,
    version: i16,
) -> Vec<RequestedTopic> {
    let mut all = Vec::with_capacity(body.topics.len());
    body.topics.retain_mut(|topic| {
        let id = TopicRef::Id(codec::id_from_wire(topic.topic_id));
        let key = if version >= TOPIC_IDS_FROM { id } else { TopicRef::Name(&topic.name) };
        let requested =
            RequestedTopic::resolve(metadata, key, &mut topic.partitions, |partition| {
                partition.partition_index
            });
        topic.name = requested.name.clone();
        topic.topic_id = requested.id;
        if requested.is_in_response() {
            all.push(requested);
        }
        !topic.partitions.is_empty()
    });
    all
}

fn response(
    requested: &[RequestedTopic],
    mut codes: impl Iterator<Item = i16>,
) -> OffsetCommitResponse {
    let partition = |(index, code)| {
        OffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code)
    };
    let topics = requested.iter().map(|topic| {
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.id)
            .with_partitions(topic.codes(&mut codes).map(partition).collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}
