//! TxnOffsetCommit (28), versions 0-6. KIP-98, KIP-320, KIP-447, KIP-482, KIP-848, KIP-890.
//!
//! From version 5, the commit adds the group to the transaction implicitly. Version 6 identifies
//! topics by id. Results are in request order; Kafka puts unknown partitions first.

use std::iter::repeat;

use highwater_broker::session::{Denied, MetadataView, TopicRef};
use highwater_coordinator::groups::requests;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::shared::groups;
use super::shared::requested_topics::RequestedTopic;
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 6;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let version = request.version;
    let mut commit: TxnOffsetCommitRequest = request.decode()?;
    let group = commit.group_id.clone();
    let id = commit.transactional_id.as_str();
    let metadata = request.session.metadata_for_commit(&group, Some(id));
    let requested =
        remove_unknown(&mut commit, version, metadata.as_ref().map_err(|denied| *denied));
    if commit.topics.is_empty() {
        // With nothing to commit, neither the group nor the producer is validated.
        return Ok(codec::respond(&response(&requested, repeat(0)), version));
    }
    let command = requests::CommitInTransaction(groups::call(&request, commit));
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

/// Removes unknown partitions from the request and sets the names of the remaining topics. Returns
/// all requested topics.
fn remove_unknown(
    commit: &mut TxnOffsetCommitRequest,
    version: i16,
    metadata: Result<&MetadataView, Denied>,
) -> Vec<RequestedTopic> {
    let mut all = Vec::with_capacity(commit.topics.len());
    commit.topics.retain_mut(|topic| {
        let id = TopicRef::Id(codec::id_from_wire(topic.topic_id));
        let key = if version >= TOPIC_IDS_FROM { id } else { TopicRef::Name(&topic.name) };
        let requested =
            RequestedTopic::resolve(metadata, key, &mut topic.partitions, |partition| {
                partition.partition_index
            });
        topic.name = requested.name.clone();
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
) -> TxnOffsetCommitResponse {
    let topics = requested.iter().map(|topic| {
        let partitions = topic.codes(&mut codes).map(|(index, code)| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(code)
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.id)
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
