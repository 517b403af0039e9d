//! The bytes of Kafka's `ShortSerializer`, `IntegerSerializer`, `LongSerializer`,
//! `FloatSerializer`, `DoubleSerializer` and `UUIDSerializer`, which writes text.

use super::Encoding;
use crate::document::Json;
use crate::error::InvalidRecord;
use crate::logical;
use crate::scalar::{float, integer, quote, show_float};

/// Any other encoding is taken for a UUID in text.
pub(super) fn show(encoding: Encoding, bytes: &[u8]) -> Result<String, InvalidRecord> {
    Ok(match encoding {
        Encoding::Short => i16::from_be_bytes(exactly(bytes)?).to_string(),
        Encoding::Int => i32::from_be_bytes(exactly(bytes)?).to_string(),
        Encoding::Long => i64::from_be_bytes(exactly(bytes)?).to_string(),
        Encoding::Float => show_float(f32::from_be_bytes(exactly(bytes)?)),
        Encoding::Double => show_float(f64::from_be_bytes(exactly(bytes)?)),
        Encoding::UuidBinary => logical::show_uuid(exactly(bytes)?),
        _ => {
            let text =
                str::from_utf8(bytes).ok().filter(|text| logical::parse_uuid(text).is_some());
            quote(text.ok_or_else(|| InvalidRecord::new("expected a UUID of 36 characters"))?)
        }
    })
}

pub(super) fn parse(encoding: Encoding, json: &Json<'_>) -> Result<Vec<u8>, InvalidRecord> {
    let digits = json.as_number_or_str().unwrap_or(json.kind());
    Ok(match encoding {
        Encoding::Short => integer::<i16>(digits, "an integer of 16 bits")?.to_be_bytes().into(),
        Encoding::Int => integer::<i32>(digits, "an integer of 32 bits")?.to_be_bytes().into(),
        Encoding::Long => integer::<i64>(digits, "an integer of 64 bits")?.to_be_bytes().into(),
        Encoding::Float => float::<f32>(json, "a float")?.to_be_bytes().into(),
        Encoding::Double => float::<f64>(json, "a double")?.to_be_bytes().into(),
        Encoding::UuidBinary => logical::uuid(json)?.into(),
        _ => logical::uuid(json).map(|_| digits.into())?,
    })
}

fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N], InvalidRecord> {
    bytes.try_into().map_err(|_| InvalidRecord::expected(format_args!("{N} bytes"), bytes.len()))
}
