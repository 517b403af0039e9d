//! ListOffsets (2), version 0: for each partition, up to `max_num_offsets` offsets before a time,
//! in descending order.
//!
//! Kafka lists the base offsets of segments and compares the time with their modification times.
//! Highwater lists the offset of the first record at or after the time, followed by the log start
//! offset. The first offset for "latest" and "earliest" is the same as in Kafka.

use highwater_broker::session::{ApiRights, Denied};
use highwater_broker::{FetchError, OffsetQuery};
use highwater_log::Isolation;
use highwater_security::acl::{Operation, ResourceType};
use highwater_types::wire::{Malformed, Reader, Writer};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use crate::apis::shared::partition_errors;
use crate::codec::malformed;
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, Outcome, Response};

static RIGHTS: ApiRights =
    ApiRights { api: "ListOffsets", checks: &[(Operation::Describe, ResourceType::Topic)] };

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The lookups per partition: the log start offset, the high watermark and the requested time.
const QUERIES: usize = 3;

struct RequestedTopic {
    name: String,
    partitions: Vec<RequestedPartition>,
    denied: Option<Denied>,
}

struct RequestedPartition {
    index: PartitionIndex,
    timestamp: i64,
    max_num_offsets: i32,
}

pub(super) fn handle(request: RequestContext) -> HandlerResult {
    let mut topics = parse(&request.body).map_err(malformed)?;
    let session = request.session.for_api(&RIGHTS);
    let mut lookups = Vec::new();
    for RequestedTopic { name, partitions, denied } in &mut topics {
        let allowed = session.topic_for_offsets(name);
        *denied = allowed.err();
        let Ok(allowed) = allowed else { continue };
        for partition in partitions {
            for query in partition.queries() {
                lookups.push(allowed.offset_lookup(partition.index, LeaderEpoch::NONE, query));
            }
        }
    }
    let run_lookups = move || session.list_offsets(lookups, Isolation::ReadUncommitted);
    Ok(Outcome::after_earlier_responses(run_lookups, move |listed| {
        let offsets: Vec<_> =
            listed.into_iter().map(|result| result.map(|found| found.offset)).collect();
        Ok(encode(&topics, offsets.as_chunks().0))
    }))
}

fn parse(body: &[u8]) -> Result<Vec<RequestedTopic>, Malformed> {
    const TOPIC_BYTES_MIN: usize = 6;
    const PARTITION_BYTES: usize = 16;
    let mut reader = Reader::new(body, false);
    let _replica_id = reader.int32()?;
    let topics = (0..reader.elements_not_null(TOPIC_BYTES_MIN)?).map(|_| {
        let name = reader.text()?.to_owned();
        let partitions = (0..reader.elements_not_null(PARTITION_BYTES)?).map(|_| {
            Ok(RequestedPartition {
                index: PartitionIndex::new(reader.int32()?),
                timestamp: reader.int64()?,
                max_num_offsets: reader.int32()?,
            })
        });
        Ok(RequestedTopic {
            name,
            partitions: partitions.collect::<Result<_, Malformed>>()?,
            denied: None,
        })
    });
    topics.collect()
}

type Listed = [Result<Offset, FetchError>; QUERIES];

fn encode(topics: &[RequestedTopic], listed: &[Listed]) -> Response {
    let mut writer = Writer::new(0, false);
    let mut listed = listed.iter();
    writer.len(Some(topics.len()));
    for topic in topics {
        writer.text(Some(&topic.name));
        writer.len(Some(topic.partitions.len()));
        for partition in &topic.partitions {
            let mut next = || partition.offsets(*listed.next().expect("one result per lookup"));
            let offsets = match topic.denied {
                Some(denied) => Err(denied.into()),
                None => next().map_err(partition_errors::read_code),
            };
            let (code, offsets) = match offsets {
                Ok(offsets) => (ErrorCode::None, offsets),
                Err(code) => (code, Vec::new()),
            };
            writer.int32(partition.index.get());
            writer.int16(code.number());
            writer.len(Some(offsets.len()));
            offsets.iter().for_each(|offset| writer.int64(offset.get()));
        }
    }
    writer.into_inner().into()
}

impl RequestedPartition {
    fn queries(&self) -> [OffsetQuery; QUERIES] {
        let requested = match self.timestamp {
            0.. => OffsetQuery::At(Timestamp::new(self.timestamp)),
            _ => OffsetQuery::Earliest,
        };
        [OffsetQuery::Earliest, OffsetQuery::Latest, requested]
    }

    fn offsets(&self, [start, end, found]: Listed) -> Result<Vec<Offset>, FetchError> {
        let start = start?;
        let end = end?;
        let found = found?;
        let mut offsets = match self.timestamp {
            LATEST => vec![end, start],
            EARLIEST => vec![start],
            // No record is older than the time.
            _ if found == start => Vec::new(),
            _ if found == Offset::NONE => vec![end, start],
            _ => vec![found, start],
        };
        offsets.dedup();
        offsets.truncate(usize::try_from(self.max_num_offsets).unwrap_or(0));
        Ok(offsets)
    }
}
