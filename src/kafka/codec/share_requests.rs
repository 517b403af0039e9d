//! Readers for the requests of ShareFetch (78) and ShareAcknowledge (79), versions 1 and 2. The
//! generated codec would keep one acknowledgement type for each offset.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_broker::share::{
    AcknowledgeType, Acknowledgement, AcquireMode, ShareFetch, ShareFetchLimits,
    SharePartitionRequest, ShareRequest, ShareRequestError, TopicIdPartition,
};
use highwater_types::wire::{Malformed, Reader};
use highwater_types::{Offset, PartitionIndex};

use super::malformed;
use crate::handler::Disconnect;

/// The first version with acquire modes and renewals (KIP-1206, KIP-1222).
const RENEW_FROM: i16 = 2;

/// A well-formed request, or why its top-level fields are invalid.
pub type Decoded<'a> = Result<ShareRequest<'a>, ShareRequestError>;

type Partitions = BTreeMap<TopicIdPartition, SharePartitionRequest>;

pub fn fetch(body: &[u8], version: i16) -> Result<Decoded<'_>, Disconnect> {
    read_fetch(&mut Reader::new(body, true), version).map_err(malformed)
}

pub(crate) fn acknowledge(body: &[u8], version: i16) -> Result<Decoded<'_>, Disconnect> {
    read_acknowledge(&mut Reader::new(body, true), version).map_err(malformed)
}

fn read_fetch<'a>(reader: &mut Reader<'a>, version: i16) -> Result<Decoded<'a>, Malformed> {
    let head = Head::read(reader)?;
    let wait_ms = reader.int32()?;
    let bytes_min = reader.int32()?;
    let bytes_max = reader.int32()?;
    let records_max = reader.int32()?;
    let batch_size = reader.int32()?;
    let mode = if version >= RENEW_FROM { reader.byte()? } else { 0 };
    let is_renewal = version >= RENEW_FROM && reader.byte()? != 0;
    let partitions = read_topics(reader, is_renewal)?;
    let forgotten = read_forgotten(reader)?;
    let mode = match mode {
        0 => AcquireMode::BatchOptimized,
        1 => AcquireMode::RecordLimit,
        _ => return Ok(Err(ShareRequestError::Invalid("The share acquire mode is unknown."))),
    };
    if is_renewal && [wait_ms, bytes_min, bytes_max, records_max] != [0; 4] {
        return Ok(Err(ShareRequestError::Invalid(
            "maxBytes, minBytes, maxRecords and maxWaitMs must be set to 0 if isRenewAck is true.",
        )));
    }
    let limits = ShareFetchLimits {
        wait: Duration::from_millis(u64::try_from(wait_ms).unwrap_or(0)),
        bytes_min: usize::try_from(bytes_min).unwrap_or(0),
        bytes_max: usize::try_from(bytes_max).unwrap_or(0),
        records_max: records_max.into(),
        batch_size: batch_size.into(),
        mode,
    };
    Ok(head.with(partitions, Some(ShareFetch { limits, forgotten })))
}

fn read_acknowledge<'a>(reader: &mut Reader<'a>, version: i16) -> Result<Decoded<'a>, Malformed> {
    let head = Head::read(reader)?;
    let is_renewal = version >= RENEW_FROM && reader.byte()? != 0;
    Ok(head.with(read_topics(reader, is_renewal)?, None))
}

/// The fields with which both requests begin.
struct Head<'a> {
    group: Option<&'a str>,
    member: Option<&'a str>,
    session_epoch: i32,
}

impl<'a> Head<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self {
            group: reader.nullable_text()?,
            member: reader.nullable_text()?,
            session_epoch: reader.int32()?,
        })
    }

    fn with(self, partitions: Partitions, fetch: Option<ShareFetch>) -> Decoded<'a> {
        let no_group = ShareRequestError::Invalid("Invalid group id in the request.");
        Ok(ShareRequest {
            group: self.group.ok_or(no_group)?,
            member: self.member.unwrap_or_default(),
            session_epoch: self.session_epoch,
            partitions,
            fetch,
        })
    }
}

/// The acknowledgements of a partition that is listed twice are joined.
fn read_topics(reader: &mut Reader<'_>, is_renewal: bool) -> Result<Partitions, Malformed> {
    let mut partitions = Partitions::new();
    for _ in 0..reader.elements_not_null(1)? {
        let topic_id = reader.uuid()?;
        for _ in 0..reader.elements_not_null(1)? {
            let id = TopicIdPartition { topic_id, partition: PartitionIndex::new(reader.int32()?) };
            let partition = partitions.entry(id).or_insert(Ok(Vec::new()));
            for _ in 0..reader.elements_not_null(1)? {
                let first = reader.int64()?;
                let last = reader.int64()?;
                let count = reader.elements_not_null(1)?;
                let types = reader.take(count)?;
                reader.skip_tags()?;
                if let Ok(list) = partition
                    && let Err(reason) = add_batch(list, first, last, types, is_renewal)
                {
                    *partition = Err(reason);
                }
            }
            reader.skip_tags()?;
        }
        reader.skip_tags()?;
    }
    Ok(partitions)
}

/// Adds one acknowledgement for each run of equal types.
fn add_batch(
    list: &mut Vec<Acknowledgement>,
    first: i64,
    last: i64,
    types: &[u8],
    is_renewal: bool,
) -> Result<(), &'static str> {
    let count = last.checked_add(1).and_then(|end| end.checked_sub(first));
    let count = count.filter(|count| *count > 0).ok_or("The range of offsets is invalid.")?;
    let offsets_per_type = match types.len() {
        1 => count,
        len if i64::try_from(len) == Ok(count) => 1,
        _ => return Err("A range needs one acknowledge type, or one for each offset."),
    };
    let mut start = Offset::new(first);
    for run in types.chunk_by(u8::eq) {
        let kind = AcknowledgeType::ALL.get(usize::from(run[0]));
        let kind = *kind.ok_or("The acknowledge type is unknown.")?;
        if kind == AcknowledgeType::Renew && !is_renewal {
            return Err("Renewing a lock needs version 2 and isRenewAck.");
        }
        let end = start.plus(run.len() as i64 * offsets_per_type);
        list.push(Acknowledgement::new(start..end, kind));
        start = end;
    }
    Ok(())
}

fn read_forgotten(reader: &mut Reader<'_>) -> Result<Vec<TopicIdPartition>, Malformed> {
    let mut forgotten = Vec::new();
    for _ in 0..reader.elements_not_null(1)? {
        let topic_id = reader.uuid()?;
        for _ in 0..reader.elements_not_null(1)? {
            let partition = PartitionIndex::new(reader.int32()?);
            forgotten.push(TopicIdPartition { topic_id, partition });
        }
        reader.skip_tags()?;
    }
    Ok(forgotten)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn offset() -> impl Strategy<Value = i64> {
        prop_oneof![-2..6_i64, i64::MAX - 3..=i64::MAX, i64::MIN..i64::MIN + 3]
    }

    proptest! {
        /// Mostly small bytes, so that lengths and counts are often plausible.
        #[test]
        fn any_body_yields_no_more_elements_than_it_has_bytes(
            body in prop::collection::vec(prop_oneof![8 => 0..4_u8, 1 => any::<u8>()], 0..200),
            version in 1..=2_i16,
        ) {
            for request in [fetch, acknowledge].into_iter().flat_map(|read| read(&body, version)) {
                let partitions = request.map(|topic| topic.partitions).unwrap_or_default();
                let acknowledgements = partitions.values().flatten().flatten().count();
                prop_assert!(partitions.len() + acknowledgements <= body.len());
            }
        }

        #[test]
        fn a_valid_batch_gives_each_of_its_offsets_its_type(
            (first, last) in (offset(), offset()),
            types in prop::collection::vec(0..6_u8, 0..5),
        ) {
            let mut list = Vec::new();
            if add_batch(&mut list, first, last, &types, true).is_ok() {
                let mut next = first;
                for Acknowledgement { offsets, kind, .. } in list {
                    prop_assert_eq!(offsets.start.get(), next);
                    prop_assert_eq!(kind as u8, types[(next - first) as usize]);
                    next = offsets.end.get();
                }
                prop_assert_eq!(next - 1, last);
            }
        }
    }
}
