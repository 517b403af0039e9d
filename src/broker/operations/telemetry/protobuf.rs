//! Reads the fields of a Protobuf message in place.
//!
//! A generated decoder would turn each empty submessage of two bytes into a struct of about a
//! hundred, so a payload could expand fifty-fold. This reader allocates nothing.

/// Why bytes are not the expected message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Malformed {
    #[error("a field is truncated")]
    Truncated,
    #[error("a varint is longer than ten bytes")]
    Varint,
    #[error("a field has the number 0 or an unsupported wire type")]
    Tag,
    #[error("a string is not UTF-8")]
    Text,
}

/// The value of a field, by wire type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

/// Iterates over the number and value of each field. It ends after an error.
pub(super) fn fields(
    mut message: &[u8],
) -> impl Iterator<Item = Result<(u64, Value<'_>), Malformed>> {
    std::iter::from_fn(move || {
        (!message.is_empty()).then(|| field(&mut message).inspect_err(|_| message = &[]))
    })
}

/// Iterates over the occurrences of one length-delimited field.
pub(super) fn repeated(
    message: &[u8],
    number: u64,
) -> impl Iterator<Item = Result<&[u8], Malformed>> {
    fields(message).filter_map(move |field| match field {
        Ok((found, Value::Bytes(bytes))) if found == number => Some(Ok(bytes)),
        Ok(_) => None,
        Err(error) => Some(Err(error)),
    })
}

/// The last occurrence of a string field, or the empty string.
pub(super) fn string(message: &[u8], number: u64) -> Result<&str, Malformed> {
    repeated(message, number).try_fold("", |_, bytes| text(bytes?))
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(bytes).map_err(|_| Malformed::Text)
}

fn field<'a>(input: &mut &'a [u8]) -> Result<(u64, Value<'a>), Malformed> {
    let tag = varint(input)?;
    let value = match tag & 7 {
        _ if tag >> 3 == 0 => return Err(Malformed::Tag),
        0 => Value::Varint(varint(input)?),
        1 => Value::Fixed64(u64::from_le_bytes(fixed(input)?)),
        2 => {
            let len = usize::try_from(varint(input)?).map_err(|_| Malformed::Truncated)?;
            Value::Bytes(input.split_off(..len).ok_or(Malformed::Truncated)?)
        }
        5 => fixed::<4>(input).map(|_| Value::Fixed32)?,
        _ => return Err(Malformed::Tag),
    };
    Ok((tag >> 3, value))
}

fn varint(input: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let [byte] = fixed(input)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed::Varint)
}

fn fixed<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Malformed> {
    let (bytes, rest) = input.split_first_chunk().ok_or(Malformed::Truncated)?;
    *input = rest;
    Ok(*bytes)
}
