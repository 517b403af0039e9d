//! Arrays and strings for the hand-written request decoders.

use highwater_types::wire::{Malformed, Reader};
use kafka_protocol::protocol::StrBytes;

use super::text;

/// Reads one array element.
pub(super) type Element<'a, T> = fn(&mut Reader<'a>) -> Result<T, Malformed>;

pub(super) fn nullable_text(reader: &mut Reader<'_>) -> Result<Option<StrBytes>, Malformed> {
    Ok(reader.nullable_text()?.map(text))
}

pub(super) fn array<'a, T>(
    reader: &mut Reader<'a>,
    element: Element<'a, T>,
) -> Result<Vec<T>, Malformed> {
    let at = reader.position();
    nullable_array(reader, element)?.ok_or(Malformed::Null { at })
}

pub(super) fn nullable_array<'a, T>(
    reader: &mut Reader<'a>,
    element: Element<'a, T>,
) -> Result<Option<Vec<T>>, Malformed> {
    let is_null = { *reader }.len()?.is_none();
    // Do not preallocate: an element of one byte on the wire may take a hundred in memory.
    let count = reader.elements(1)?;
    let elements: Result<Vec<T>, Malformed> = (0..count).map(|_| element(reader)).collect();
    Ok((!is_null).then_some(elements?))
}
