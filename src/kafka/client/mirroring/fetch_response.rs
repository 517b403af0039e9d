//! Reads a Fetch response of versions 9 to 13. Nothing is allocated for what it claims to contain,
//! and its records stay slices of the frame.

use bytes::Bytes;
use highwater_types::wire::{Malformed, Reader};
use highwater_types::{Offset, PartitionIndex, TopicId};

const PREFERRED_REPLICA_FROM: i16 = 11;
pub(super) const FLEXIBLE_FROM: i16 = 12;
pub(super) const TOPIC_IDS_FROM: i16 = 13;
const DIVERGING_EPOCH_TAG: u32 = 0;

/// What the leader has responded for one partition.
#[derive(Clone, Debug)]
pub struct FollowedRecords {
    /// The last batch may be incomplete.
    pub records: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The leader's log does not reach the fetch offset in the last fetched epoch, but only this.
    pub diverges_at: Option<Offset>,
}

pub(super) struct Head {
    pub(super) throttle_time_ms: i32,
    pub(super) error_code: i16,
    pub(super) session_id: i32,
}

#[derive(Clone, Copy)]
pub(super) enum TopicKey<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// Passes each partition to `visit`, with its error code.
pub(super) fn read(
    body: &Bytes,
    version: i16,
    mut visit: impl FnMut(TopicKey<'_>, PartitionIndex, i16, FollowedRecords),
) -> Result<Head, Malformed> {
    let reader = &mut Reader::new(body, version >= FLEXIBLE_FROM);
    let head = Head {
        throttle_time_ms: reader.int32()?,
        error_code: reader.int16()?,
        session_id: reader.int32()?,
    };
    for _ in 0..reader.elements(1)? {
        let topic = match version >= TOPIC_IDS_FROM {
            true => TopicKey::Id(reader.uuid()?),
            false => TopicKey::Name(reader.text()?),
        };
        for _ in 0..reader.elements(1)? {
            let index = PartitionIndex::new(reader.int32()?);
            let error_code = reader.int16()?;
            visit(topic, index, error_code, read_partition(body, reader, version)?);
        }
        reader.skip_tags()?;
    }
    Ok(head)
}

fn read_partition(
    body: &Bytes,
    reader: &mut Reader<'_>,
    version: i16,
) -> Result<FollowedRecords, Malformed> {
    /// A producer id and a first offset.
    const ABORTED_BYTES: usize = 16;
    let high_watermark = Offset::new(reader.int64()?);
    let _last_stable_offset = reader.int64()?;
    let log_start = Offset::new(reader.int64()?);
    for _ in 0..reader.elements(ABORTED_BYTES)? {
        reader.take(ABORTED_BYTES)?;
        reader.skip_tags()?;
    }
    if version >= PREFERRED_REPLICA_FROM {
        reader.int32()?;
    }
    let records = body.slice_ref(reader.nullable_bytes()?.unwrap_or_default());
    let mut diverges_at = None;
    for _ in 0..reader.tag_count()? {
        if let (DIVERGING_EPOCH_TAG, value) = reader.tagged_field()? {
            let mut value = Reader::new(value, true);
            let _epoch = value.int32()?;
            diverges_at = Some(Offset::new(value.int64()?)).filter(|end| *end >= Offset::ZERO);
        }
    }
    Ok(FollowedRecords { records, high_watermark, log_start, diverges_at })
}
