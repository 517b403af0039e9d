//! Declares the structs of flexible messages that the generated codec lacks.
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

/// A value with a wire encoding in flexible versions.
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

/// Declares structs that implement [`Wire`]. A field is `name: Type`, optionally followed by the
/// versions that have it, as in `[1..]`, and by its default, as in `= -1`.
#[macro_export]
macro_rules! wire_structs {
    ($($(#[$doc:meta])* struct $name:ident {
        $($(#[$field_doc:meta])* $field:ident: $type:ty $([$versions:expr])? $(= $default:expr)?,)*
    })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $crate::wire::wire_structs!(@default $($default)?),)* }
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
                    value.$field = $crate::wire::Wire::read(r, version)?;
                })*
                r.no_tags()?;
                Ok(value)
            }

            fn write(&self, w: &mut $crate::wire::StructWriter, version: i16) {
                $(if true $(&& ($versions).contains(&version))? {
                    $crate::wire::Wire::write(&self.$field, w, version);
                })*
                w.no_tags();
            }

            fn heap_bytes(&self) -> usize {
                0 $(+ $crate::wire::Wire::heap_bytes(&self.$field))*
            }
        }
    )*};
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
}
