//! DescribeLogDirs (35), versions 1-5. KIP-113, KIP-482, KIP-784, KIP-827, KIP-1066.
//!
//! Version 5 reports cordoned directories. There are none, because `cordoned.log.dirs` is not
//! supported.
//!
//! A partition that was never written to has no files yet. It is reported as empty, in the log
//! directory that the metadata assigns to it.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;

use highwater_broker::DirectoryUsage;
use highwater_broker::session::{Denied, Session};
use highwater_security::acl::Operation;
use highwater_types::TopicPartition;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use super::shared::denials;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::{blocking, oversized};
use crate::{Disconnect, ErrorCode, Response, codec};

/// The memory per partition while the response is built, as a struct and encoded.
const PARTITION_BYTES: usize = 320;

/// The first version with a top-level error code.
const TOP_LEVEL_ERROR_FROM: i16 = 3;

/// Kafka's `INVALID_OFFSET_LAG`.
const UNKNOWN_LAG: i64 = -1;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: DescribeLogDirsRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    let bytes = match session.cluster_metadata(Operation::Describe) {
        Ok(metadata) => metadata.partition_count() * PARTITION_BYTES,
        Err(denied) => return Ok(denied_response(denied, version).into()),
    };
    if body.topics.is_none() && oversized::too_large(&session, "DescribeLogDirs", bytes) {
        let error_response = |code| DescribeLogDirsResponse::default().with_error_code(code);
        return Ok(oversized::reject(version >= TOP_LEVEL_ERROR_FROM, version, error_response));
    }
    Ok(blocking::later(session, bytes, move |session| respond(session, &body, version)))
}

fn respond(
    session: &Session,
    body: &DescribeLogDirsRequest,
    version: i16,
) -> Result<Response, Disconnect> {
    let selection = selection(body);
    let is_selected = |name: &TopicPartition| {
        let key = (name.topic.as_str(), name.partition.get());
        selection.as_ref().is_none_or(|selection| selection.contains(&key))
    };
    let directories = match session.describe_log_dirs(is_selected) {
        Ok(directories) => directories,
        Err(denied) => return denied_response(denied, version),
    };
    let usable = directories.iter().map(|usage| result(usage, version));
    let failed = session.failed_log_dirs().map(offline);
    let response = DescribeLogDirsResponse::default().with_results(usable.chain(failed).collect());
    codec::encode(&response, version)
}

/// As in Kafka, versions without a top-level error code just get no directories.
fn denied_response(denied: Denied, version: i16) -> Result<Response, Disconnect> {
    let code = if version >= TOP_LEVEL_ERROR_FROM { denials::code(denied) } else { 0 };
    codec::encode(&DescribeLogDirsResponse::default().with_error_code(code), version)
}

/// Null selects all partitions.
fn selection(body: &DescribeLogDirsRequest) -> Option<HashSet<(&str, i32)>> {
    let topics = body.topics.as_ref()?.iter();
    let named = topics
        .flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic.as_str(), index)));
    Some(named.collect())
}

fn result(usage: &DirectoryUsage, version: i16) -> DescribeLogDirsResult {
    if usage.offline {
        return offline(&usage.path);
    }
    let result = DescribeLogDirsResult::default()
        .with_log_dir(codec::text(&usage.path.to_string_lossy()))
        .with_topics(topics(usage));
    match usage.space {
        Some(space) if version >= 4 => result
            .with_total_bytes(signed(space.total_bytes))
            .with_usable_bytes(signed(space.usable_bytes)),
        _ => result,
    }
}

/// The result for a log directory that failed, at startup or later. Tools compare absolute paths.
fn offline(path: &Path) -> DescribeLogDirsResult {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    DescribeLogDirsResult::default()
        .with_log_dir(codec::text(&path.to_string_lossy()))
        .with_error_code(ErrorCode::KafkaStorageError.number())
}

fn topics(usage: &DirectoryUsage) -> Vec<DescribeLogDirsTopic> {
    let mut by_topic: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for found in &usage.partitions {
        let partition = DescribeLogDirsPartition::default()
            .with_partition_index(found.name.partition.get())
            .with_partition_size(signed(found.bytes))
            .with_offset_lag(found.copy_lag.unwrap_or(UNKNOWN_LAG))
            .with_is_future_key(found.is_future);
        by_topic.entry(found.name.topic.as_str()).or_default().push(partition);
    }
    let topic = |(name, partitions): (&str, Vec<DescribeLogDirsPartition>)| {
        DescribeLogDirsTopic::default()
            .with_name(codec::topic_name(name))
            .with_partitions(partitions)
    };
    by_topic.into_iter().map(topic).collect()
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
