//! The framing that the records of `__consumer_offsets` and `__share_group_state` share.
//!
//! A key is an `i16` record type followed by that type's fields, with `i16` string lengths. A value
//! is an `i16` version followed by that version's fields, in the encoding of `types::wire`. A null
//! value is a tombstone.

use std::borrow::Borrow;

use highwater_types::TopicName;
use highwater_types::wire::{Encoding, StructReader, StructWriter, Wire, WireError};

use crate::machine::InvalidRecord;

pub(super) trait RecordValue: Wire {
    const NEWEST: i16 = 0;
    const FIRST_FLEXIBLE: i16 = 0;

    fn version(&self) -> i16 {
        0
    }

    /// Writes what the declaration of the struct cannot express, after its fields.
    fn finish_writing(&self, _version: i16, _w: &mut StructWriter) {}

    /// Completes a value whose declared fields have been read.
    fn finish_reading(&mut self, _version: i16, _r: &mut StructReader<'_>) {}
}

/// Topic names. Kafka accepts any string here; invalid names are dropped.
pub(super) struct ValidNames;

impl Encoding<Vec<TopicName>> for ValidNames {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Vec<TopicName>, WireError> {
        let names = r.array_of(|r| r.text().map(|name| TopicName::new(name).ok()))?;
        Ok(names.into_iter().flatten().collect())
    }

    fn write(names: &Vec<TopicName>, w: &mut StructWriter, _: i16) {
        w.array_of(names, |w, name| w.string(name.as_str()));
    }
}

/// Calls `decode` with the record type and the rest of the key.
pub(super) fn decode_with<R>(
    key: &[u8],
    decode: impl FnOnce(i16, &mut StructReader<'_>) -> Result<R, DecodeError>,
) -> Result<R, InvalidRecord> {
    let mut key = StructReader::inflexible(key);
    let kind = key.i16().map_err(|error| InvalidRecord(format!("invalid record key: {error}")))?;
    decode(kind, &mut key)
        .map_err(|error| InvalidRecord(format!("invalid record of type {kind}: {error}")))
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DecodeError {
    #[error(transparent)]
    Malformed(#[from] WireError),
    #[error("unknown value version {0}; it was probably written by a newer Kafka")]
    Version(i16),
}

pub(super) fn key_of(kind: i16, group: &impl Borrow<str>, second: Option<&str>) -> StructWriter {
    let mut key = StructWriter::inflexible();
    key.i16(kind);
    key.string(group.borrow());
    if let Some(text) = second {
        key.string(text);
    }
    key
}

pub(super) fn encode_value<V: RecordValue>(value: Option<&V>) -> Option<Vec<u8>> {
    let value = value?;
    let version = value.version();
    let flexible = version >= V::FIRST_FLEXIBLE;
    let mut writer = if flexible { StructWriter::default() } else { StructWriter::inflexible() };
    writer.i16(version);
    value.write(&mut writer, version);
    value.finish_writing(version, &mut writer);
    Some(writer.into_bytes())
}

pub(super) fn decode_value<V: RecordValue>(value: Option<&[u8]>) -> Result<Option<V>, DecodeError> {
    let Some(bytes) = value else { return Ok(None) };
    let version = StructReader::new(bytes).i16()?;
    if !(0..=V::NEWEST).contains(&version) {
        return Err(DecodeError::Version(version));
    }
    let flexible = version >= V::FIRST_FLEXIBLE;
    // Cannot panic: the version was just read.
    let body = &bytes[size_of::<i16>()..];
    let mut reader =
        if flexible { StructReader::new(body) } else { StructReader::inflexible(body) };
    let mut value = V::read(&mut reader, version)?;
    value.finish_reading(version, &mut reader);
    Ok(Some(value))
}
