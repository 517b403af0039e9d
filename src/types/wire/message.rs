//! Declares the structs of stored records, and of messages that the generated codec lacks.
//!
//! `wire_structs!` takes the fields in the order of Kafka's schema, and derives the decoder, the
//! encoder and a memory estimate from them. Unknown tagged fields are skipped.

use std::sync::Arc;

use bytes::Bytes;

use super::{StructReader, StructWriter, WireError};
use crate::error_code::ErrorCode;
use crate::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, Uuid,
};

pub trait Wire: Sized {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError>;

    fn write(&self, w: &mut StructWriter, version: i16);

    /// The estimated memory that the value owns, beyond its own size.
    fn heap_bytes(&self) -> usize {
        0
    }
}

pub fn encode(value: &impl Wire, version: i16) -> Vec<u8> {
    let mut writer = StructWriter::default();
    value.write(&mut writer, version);
    writer.into_bytes()
}

/// Returns `None` unless `bytes` are exactly one value.
pub fn decode<T: Wire>(bytes: &[u8], version: i16) -> Option<T> {
    let mut reader = StructReader::new(bytes);
    let value = T::read(&mut reader, version).ok()?;
    reader.rest().is_empty().then_some(value)
}

/// The bookkeeping and padding of one allocation.
const ALLOCATION_BYTES: usize = 16;

macro_rules! primitives {
    ($($type:ident)*) => {$(
        impl Wire for $type {
            fn read(r: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
                r.$type()
            }

            fn write(&self, w: &mut StructWriter, _: i16) {
                w.$type(*self);
            }
        }
    )*};
}

primitives!(bool i8 i16 u16 i32 i64);

/// An integer whose small negative values can stand for `None`.
pub trait Number: Wire + Copy + Ord {
    fn from_i8(value: i8) -> Self;
}

impl Number for i8 {
    fn from_i8(value: i8) -> Self {
        value
    }
}

impl Number for i32 {
    fn from_i8(value: i8) -> Self {
        value.into()
    }
}

macro_rules! numbers {
    ($($type:ident)*) => {$(
        impl Wire for $type {
            fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError> {
                Wire::read(r, version).map(Self::new)
            }

            fn write(&self, w: &mut StructWriter, version: i16) {
                self.get().write(w, version);
            }
        }

        impl Number for $type {
            fn from_i8(value: i8) -> Self {
                Self::new(value.into())
            }
        }
    )*};
}

numbers!(BrokerId LeaderEpoch Offset PartitionIndex ProducerEpoch ProducerId Timestamp);

impl Wire for Uuid {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        r.uuid()
    }

    fn write(&self, w: &mut StructWriter, _: i16) {
        w.uuid(*self);
    }
}

/// A field of this type needs a default, as in `= ErrorCode::None`.
impl Wire for ErrorCode {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        Ok(Self::from_number(r.i16()?).unwrap_or(Self::UnknownServerError))
    }

    fn write(&self, w: &mut StructWriter, _: i16) {
        w.i16(self.number());
    }
}

impl Wire for Bytes {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        r.bytes().map(Self::copy_from_slice)
    }

    fn write(&self, w: &mut StructWriter, _: i16) {
        w.bytes(self);
    }

    fn heap_bytes(&self) -> usize {
        ALLOCATION_BYTES + self.len()
    }
}

impl Wire for Option<Bytes> {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        Ok(r.nullable_bytes()?.map(Bytes::copy_from_slice))
    }

    fn write(&self, w: &mut StructWriter, _: i16) {
        match self {
            Some(bytes) => w.bytes(bytes),
            None => w.null_array(),
        }
    }

    fn heap_bytes(&self) -> usize {
        self.as_ref().map_or(0, Wire::heap_bytes)
    }
}

impl Wire for String {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        r.string()
    }

    fn write(&self, w: &mut StructWriter, _: i16) {
        w.string(self);
    }

    fn heap_bytes(&self) -> usize {
        ALLOCATION_BYTES + self.len()
    }
}

impl Wire for Option<String> {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        r.nullable_string()
    }

    fn write(&self, w: &mut StructWriter, _: i16) {
        w.nullable_string(self.as_deref());
    }

    fn heap_bytes(&self) -> usize {
        self.as_ref().map_or(0, Wire::heap_bytes)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError> {
        r.array_of(|r| T::read(r, version))
    }

    fn write(&self, w: &mut StructWriter, version: i16) {
        w.array_of(self, |w, element| element.write(w, version));
    }

    fn heap_bytes(&self) -> usize {
        ALLOCATION_BYTES
            + self.iter().map(|element| size_of::<T>() + element.heap_bytes()).sum::<usize>()
    }
}

impl<T: Wire> Wire for Option<Vec<T>> {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError> {
        r.nullable_array_of(|r| T::read(r, version))
    }

    fn write(&self, w: &mut StructWriter, version: i16) {
        match self {
            Some(elements) => elements.write(w, version),
            None => w.null_array(),
        }
    }

    fn heap_bytes(&self) -> usize {
        self.as_ref().map_or(0, Wire::heap_bytes)
    }
}

/// A nullable array that several messages share.
impl<T: Wire> Wire for Option<Arc<Vec<T>>> {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError> {
        Ok(Option::<Vec<T>>::read(r, version)?.map(Arc::new))
    }

    fn write(&self, w: &mut StructWriter, version: i16) {
        match self {
            Some(elements) => elements.write(w, version),
            None => w.null_array(),
        }
    }

    fn heap_bytes(&self) -> usize {
        self.as_deref().map_or(0, Wire::heap_bytes)
    }
}

/// A struct, as opposed to a string or an array, which encode null differently.
pub trait WireStruct: Wire {}

/// A value whose `Option` has a wire encoding.
pub trait Nullable: Sized {
    fn read_nullable(r: &mut StructReader<'_>, version: i16) -> Result<Option<Self>, WireError>;

    fn write_nullable(value: Option<&Self>, w: &mut StructWriter, version: i16);

    /// See [`Wire::heap_bytes`].
    fn owned_bytes(&self) -> usize {
        0
    }
}

/// A nullable struct is preceded by a byte that is negative for null.
impl<T: WireStruct> Nullable for T {
    fn read_nullable(r: &mut StructReader<'_>, version: i16) -> Result<Option<Self>, WireError> {
        (r.i8()? >= 0).then(|| T::read(r, version)).transpose()
    }

    fn write_nullable(value: Option<&Self>, w: &mut StructWriter, version: i16) {
        w.i8(if value.is_some() { 1 } else { -1 });
        value.iter().for_each(|value| value.write(w, version));
    }

    fn owned_bytes(&self) -> usize {
        self.heap_bytes()
    }
}

impl<T: Nullable> Wire for Option<T> {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError> {
        T::read_nullable(r, version)
    }

    fn write(&self, w: &mut StructWriter, version: i16) {
        T::write_nullable(self.as_ref(), w, version);
    }

    fn heap_bytes(&self) -> usize {
        self.as_ref().map_or(0, T::owned_bytes)
    }
}

/// A pair is a struct of two fields.
impl<A: Wire, B: Wire> Wire for (A, B) {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError> {
        let pair = (A::read(r, version)?, B::read(r, version)?);
        r.no_tags()?;
        Ok(pair)
    }

    fn write(&self, w: &mut StructWriter, version: i16) {
        self.0.write(w, version);
        self.1.write(w, version);
        w.no_tags();
    }

    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes() + self.1.heap_bytes()
    }
}

/// Encodes a field of type `T` in another way than its [`Wire`] implementation would. The memory of
/// such a field is not estimated.
pub trait Encoding<T> {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<T, WireError>;

    fn write(value: &T, w: &mut StructWriter, version: i16);
}

/// Encodes `None` as the number `NONE`.
pub struct NoneAs<const NONE: i8>;

impl<T: Number, const NONE: i8> Encoding<Option<T>> for NoneAs<NONE> {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Option<T>, WireError> {
        let number = T::read(r, version)?;
        Ok((number != T::from_i8(NONE)).then_some(number))
    }

    fn write(value: &Option<T>, w: &mut StructWriter, version: i16) {
        value.unwrap_or(T::from_i8(NONE)).write(w, version);
    }
}

/// Writes `None` as -1, and reads every negative number as `None`.
pub struct NoneIfNegative;

impl<T: Number> Encoding<Option<T>> for NoneIfNegative {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Option<T>, WireError> {
        let number = T::read(r, version)?;
        Ok((number >= T::from_i8(0)).then_some(number))
    }

    fn write(value: &Option<T>, w: &mut StructWriter, version: i16) {
        NoneAs::<-1>::write(value, w, version);
    }
}

/// Declares structs that implement [`Wire`].
///
/// A field is `name: Type`, optionally followed by the versions that have it, as in `[1..]`, by its
/// [`Encoding`], as in `as NoneAs<-1>`, and by its default, as in `= -1`.
///
/// Tagged fields follow the struct in ascending order, as in `tagged { 0 => name: Type, }`. One is
/// written only in its versions and only if it differs from its default, but read in any version.
#[macro_export]
macro_rules! wire_structs {
    ($($(#[$doc:meta])* struct $name:ident {
        $(
            $(#[$field_doc:meta])*
            $field:ident: $type:ty $([$versions:expr])? $(as $encoding:ty)? $(= $default:expr)?,
        )*
    } $(tagged {
        $(
            $(#[$tag_doc:meta])*
            $tag:literal => $tagged:ident: $tag_type:ty $([$tag_versions:expr])?
                $(as $tag_encoding:ty)? $(= $tag_default:expr)?,
        )*
    })?)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
            $($($(#[$tag_doc])* pub $tagged: $tag_type,)*)?
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::wire_structs!(@default $($default)?),)*
                    $($($tagged: $crate::wire_structs!(@default $($tag_default)?),)*)?
                }
            }
        }

        impl $crate::wire::WireStruct for $name {}

        impl $crate::wire::Wire for $name {
            fn read(
                r: &mut $crate::wire::StructReader<'_>,
                version: i16,
            ) -> Result<Self, $crate::wire::WireError> {
                let mut value = Self::default();
                $(if true $(&& ($versions).contains(&version))? {
                    value.$field = $crate::wire_structs!(@codec read $($encoding)?)(r, version)?;
                })*
                r.tags(|_tag, _r| {
                    $($(if _tag == $tag {
                        value.$tagged =
                            $crate::wire_structs!(@codec read $($tag_encoding)?)(_r, version)?;
                        return Ok($crate::wire::TagUse::Read);
                    })*)?
                    Ok($crate::wire::TagUse::Unknown)
                })?;
                Ok(value)
            }

            fn write(&self, w: &mut $crate::wire::StructWriter, version: i16) {
                $(if true $(&& ($versions).contains(&version))? {
                    $crate::wire_structs!(@codec write $($encoding)?)(&self.$field, w, version);
                })*
                let mut _tags = $crate::wire::Tags::default();
                $($(
                    let default: $tag_type = $crate::wire_structs!(@default $($tag_default)?);
                    if self.$tagged != default $(&& ($tag_versions).contains(&version))? {
                        let write = $crate::wire_structs!(@codec write $($tag_encoding)?);
                        _tags.put($tag, |w| write(&self.$tagged, w, version));
                    }
                )*)?
                w.tags(_tags);
            }

            fn heap_bytes(&self) -> usize {
                0 $(+ $crate::wire_structs!(@heap self.$field, $($encoding)?))*
                    $($(+ $crate::wire_structs!(@heap self.$tagged, $($tag_encoding)?))*)?
            }
        }
    )*};
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    (@codec $function:ident) => { $crate::wire::Wire::$function };
    (@codec $function:ident $encoding:ty) => { <$encoding as $crate::wire::Encoding<_>>::$function };
    (@heap $value:expr,) => { $crate::wire::Wire::heap_bytes(&$value) };
    (@heap $value:expr, $encoding:ty) => { 0 };
}

#[cfg(test)]
mod tests {
    use super::*;

    wire_structs! {
        struct Sample {
            start: Option<Offset> as NoneIfNegative,
        } tagged {
            0 => epoch: i32 = -1,
            3 => leader: Option<BrokerId> [1..] as NoneAs<-2>,
        }
    }

    #[test]
    fn tagged_field_is_written_only_in_its_versions_and_unless_default() {
        assert_eq!(encode(&Sample::default(), 1), [[0xff; 8].as_slice(), &[0]].concat());
        let sample = Sample { start: None, epoch: 0, leader: Some(BrokerId::new(-1)) };
        assert_eq!(encode(&sample, 0)[8..], [1, 0, 4, 0, 0, 0, 0]);
        assert_eq!(encode(&sample, 1)[8..], [2, 0, 4, 0, 0, 0, 0, 3, 4, 0xff, 0xff, 0xff, 0xff]);
        assert_eq!(decode(&encode(&sample, 1), 0), Some(sample));
    }

    #[test]
    fn unknown_tags_are_skipped_and_sentinels_read_as_none() {
        let tags = [2, 1, 1, 0xaa, 3, 4, 0xff, 0xff, 0xff, 0xfe];
        let bytes = [(-7_i64).to_be_bytes().as_slice(), &tags].concat();
        assert_eq!(decode(&bytes, 1), Some(Sample::default()));
    }
}
