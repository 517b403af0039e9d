//! Finds the partition of a key, by the rules of [`highwater_broker::key_placement`].

use highwater_broker::OffsetQuery;
use highwater_broker::key_placement::{KeyPlacement, KeySample};
use highwater_broker::session::Session;
use highwater_env::Shutdown;
use highwater_log::Isolation;
use highwater_security::acl::{Operation, Resource};
use highwater_types::PartitionIndex;

use super::partition_count;
use crate::error::ApiError;
use crate::partition_indexes;
use crate::read::{self, Position, ReadOptions, find_offsets};

const READ_RECORDS_MAX: usize = 100;
const READ_BYTES_MAX: usize = 256 << 10;

/// The partition in which a record with this key and value joins the earlier ones of its key.
pub async fn partition_of_key(
    session: &Session,
    topic: &str,
    key: &[u8],
    value: Option<&[u8]>,
    stopping: &Shutdown,
) -> Result<PartitionIndex, ApiError> {
    let count = partition_count(session, topic).await?;
    let placement = if count == 1 || !session.is_compacted(topic) {
        KeyPlacement::Java
    } else if session.allows(Operation::Read, Resource::topic(topic)) {
        sample(session, topic, count, stopping).await?
    } else {
        KeyPlacement::Unknown
    };
    match placement.partition_of(key, value, count) {
        Ok(index) => Ok(PartitionIndex::new(index as i32)),
        Err(cause) => Err(ApiError::new(409, format_args!("choose a partition: {cause}"))),
    }
}

async fn sample(
    session: &Session,
    topic: &str,
    count: usize,
    stopping: &Shutdown,
) -> Result<KeyPlacement, ApiError> {
    let all = Vec::from_iter(partition_indexes(count));
    let isolation = Isolation::ReadUncommitted;
    let starts = find_offsets(session, topic, &all, OffsetQuery::Earliest, isolation).await?;
    let mut sample = KeySample::new(count);
    for (partition, mut offset) in all.into_iter().zip(starts) {
        while sample.wants(partition) {
            let position = Position::new(topic.into(), partition, offset);
            let options = ReadOptions::immediate(READ_RECORDS_MAX, READ_BYTES_MAX, isolation);
            let mut read = read::read(session, &[position], options, stopping).await?;
            let found = read.partitions.remove(0)?;
            if found.next_offset == offset {
                break;
            }
            sample.add(partition, &found.records);
            offset = found.next_offset;
        }
    }
    Ok(sample.placement())
}
