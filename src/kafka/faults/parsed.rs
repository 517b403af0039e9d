//! A request body as a tree of byte ranges.
//!
//! Fields have no names here. An error response repeats only the keys of its request, and in
//! Kafka's schemas a key is the first field of its type in its struct, so fields are found by type.

use std::ops::Range;

use bytes::Bytes;
use highwater_types::wire::{Malformed, Reader, Writer};

use crate::admission;
use crate::api_table::Api;
use crate::guard::{self, Field, Kind};

/// The type of a field, as far as its encoding shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    /// A value of this many bytes.
    Fixed(usize),
    Text,
    Array,
    Other,
}

/// The request itself, or one element of an array. A plain element counts as having one field.
#[derive(Debug)]
pub(super) struct Struct {
    pub(super) fields: Vec<Value>,
    range: Range<usize>,
}

#[derive(Debug)]
pub(super) struct Value {
    pub(super) kind: Type,
    pub(super) range: Range<usize>,
    /// Empty unless this is an array.
    elements: Vec<Struct>,
}

impl Struct {
    pub(super) fn first(&self, kind: Type) -> Option<&Value> {
        self.fields.iter().find(|value| value.kind == kind)
    }

    pub(super) fn last(&self, kind: Type) -> Option<&Value> {
        self.fields.iter().rfind(|value| value.kind == kind)
    }

    /// The elements of the first array.
    pub(super) fn elements(&self) -> &[Struct] {
        self.first(Type::Array).map_or(&[], |array| &array.elements)
    }

    /// The elements of every array.
    pub(super) fn all_elements(&self) -> impl Iterator<Item = &Struct> {
        self.fields.iter().flat_map(|value| &value.elements)
    }
}

#[derive(Debug)]
pub(super) struct ParsedRequest {
    pub(super) body: Bytes,
    pub(super) version: i16,
    pub(super) flexible: bool,
    pub(super) root: Struct,
}

impl ParsedRequest {
    /// Fails on a malformed body, and on one with more than [`guard::ELEMENTS_MAX`] elements.
    pub(super) fn parse(api: &Api, version: i16, body: Bytes) -> Result<Self, Malformed> {
        let layout = admission::layout(api);
        let flexible = api.is_flexible(version);
        guard::check(layout, version, flexible, &body)?;
        let root = Parser { reader: Reader::new(&body, flexible), version }.fields(layout)?;
        Ok(Self { body, version, flexible, root })
    }

    /// The encoded bytes of `value`, including any length prefix.
    pub(super) fn bytes(&self, value: &Value) -> &[u8] {
        &self.body[value.range.clone()]
    }

    pub(super) fn reader(&self, value: &Value) -> Reader<'_> {
        Reader::new(self.bytes(value), self.flexible)
    }

    /// Returns the body with only `elements` in its first array.
    pub(super) fn body_with(&self, elements: &[&Struct]) -> Bytes {
        let Some(array) = self.root.first(Type::Array) else { return self.body.clone() };
        let mut writer = Writer::new(self.body.len(), self.flexible);
        writer.raw(&self.body[..array.range.start]);
        writer.len(Some(elements.len()));
        elements.iter().for_each(|element| writer.raw(&self.body[element.range.clone()]));
        writer.raw(&self.body[array.range.end..]);
        writer.into_inner().freeze()
    }
}

struct Parser<'a> {
    reader: Reader<'a>,
    version: i16,
}

impl Parser<'_> {
    fn fields(&mut self, layout: &[Field]) -> Result<Struct, Malformed> {
        let start = self.reader.position();
        let version = self.version;
        let present = layout.iter().filter(|field| field.is_in(version));
        let fields = present.map(|field| self.value(&field.kind)).collect::<Result<_, _>>()?;
        self.reader.skip_tags()?;
        Ok(Struct { fields, range: start..self.reader.position() })
    }

    fn plain_element(&mut self, kind: &Kind) -> Result<Struct, Malformed> {
        let value = self.value(kind)?;
        Ok(Struct { range: value.range.clone(), fields: vec![value] })
    }

    fn value(&mut self, layout: &Kind) -> Result<Value, Malformed> {
        let start = self.reader.position();
        let (kind, elements) = match layout {
            Kind::Structs(fields) => (Type::Array, self.array(|parser| parser.fields(fields))?),
            Kind::List(kind) => (Type::Array, self.array(|parser| parser.plain_element(kind))?),
            Kind::Tags => {
                self.reader.skip_tags()?;
                (Type::Other, Vec::new())
            }
            Kind::Fixed(len) => self.reader.take(*len).map(|_| (Type::Fixed(*len), Vec::new()))?,
            Kind::Text => {
                let len = self.reader.text_len()?.unwrap_or(0);
                self.reader.take(len).map(|_| (Type::Text, Vec::new()))?
            }
            Kind::Blob => self.reader.nullable_bytes().map(|_| (Type::Other, Vec::new()))?,
            Kind::Optional(fields) => {
                if self.reader.byte()?.cast_signed() >= 0 {
                    self.fields(fields)?;
                }
                (Type::Other, Vec::new())
            }
        };
        Ok(Value { kind, range: start..self.reader.position(), elements })
    }

    fn array(
        &mut self,
        element: impl Fn(&mut Self) -> Result<Struct, Malformed>,
    ) -> Result<Vec<Struct>, Malformed> {
        (0..self.reader.len()?.unwrap_or(0)).map(|_| element(self)).collect()
    }
}
