//! The body of any request or response as a tree of named fields, parsed with the guard's layouts.

use bytes::BytesMut;
use highwater_kafka::api_table::Api;
use highwater_kafka::guard::{self, Field, Kind};
use highwater_kafka::intercept::Call;
use highwater_metadata::{Image, Topic};
use highwater_types::TopicId;
use highwater_types::error_code::ErrorCode;
use highwater_types::wire::{Malformed, Reader, Writer};

/// The `resource_type` of a topic, in the requests about configs and in those about ACLs.
const TOPIC_RESOURCE: i64 = 2;

/// The `key_type` of FindCoordinator.
const GROUP_KEY: i64 = 0;
const TRANSACTION_KEY: i64 = 1;

/// The type of a field, as far as its encoding shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    /// A value of this many bytes.
    Fixed(usize),
    Text,
    Array,
    Other,
}

#[derive(Clone, Debug)]
pub(crate) struct Message<'a> {
    pub(crate) root: Struct<'a>,
    pub(crate) version: i16,
    pub(crate) flexible: bool,
}

/// The message itself, or one element of an array. A plain element counts as having one field,
/// with the name of its array.
#[derive(Clone, Debug)]
pub(crate) struct Struct<'a> {
    fields: Vec<Value<'a>>,
    tags: &'a [u8],
}

#[derive(Clone, Debug)]
pub(crate) struct Value<'a> {
    name: &'static str,
    kind: Type,
    /// With any length prefix.
    pub(crate) encoded: &'a [u8],
    /// Without it; `None` for null.
    content: Option<&'a [u8]>,
    /// Empty unless this is an array.
    pub(crate) elements: Vec<Struct<'a>>,
}

impl<'a> Message<'a> {
    /// Fails on a malformed body, and on one with more than [`guard::ELEMENTS_MAX`] elements.
    pub(crate) fn request(call: &'a Call) -> Result<Self, Malformed> {
        Self::parse(call, call.api().layout, call.body())
    }

    /// The response of an API that Kafka does not have counts as having no fields.
    pub(crate) fn response(call: &Call, body: &'a [u8]) -> Result<Self, Malformed> {
        match guard::response_layout(call.api().key) {
            Some(layout) => Self::parse(call, layout, body),
            None => Self::parse(call, &[], &[0]),
        }
    }

    fn parse(call: &Call, layout: &[Field], body: &'a [u8]) -> Result<Self, Malformed> {
        let version = call.version();
        let flexible = call.api().is_flexible(version);
        guard::check(layout, version, flexible, body)?;
        let root = Parser { body, reader: Reader::new(body, flexible), version }.fields(layout)?;
        Ok(Self { root, version, flexible })
    }

    pub(crate) fn encode(&self) -> BytesMut {
        let mut writer = Writer::new(0, self.flexible);
        self.root.encode(&mut writer);
        writer.into_inner()
    }

    pub(crate) fn groups(&self) -> Vec<&'a str> {
        self.ids("group_id", GROUP_KEY)
    }

    pub(crate) fn transactional_ids(&self) -> Vec<&'a str> {
        self.ids("transactional_id", TRANSACTION_KEY)
    }

    fn ids(&self, name: &str, key_type: i64) -> Vec<&'a str> {
        let has_keys = self.root.number("key_type").unwrap_or(GROUP_KEY) == key_type;
        let mut ids = Vec::new();
        for part in self.root.descendants() {
            ids.extend(part.text(name));
            if has_keys {
                ids.extend(part.text("coordinator_keys"));
            }
        }
        if has_keys {
            ids.extend(self.root.text("key"));
        }
        ids
    }

    /// The first error at any level of a response.
    pub(crate) fn error(&self) -> Option<ErrorCode> {
        let fields = self.root.descendants().into_iter().flat_map(|part| &part.fields);
        let codes = fields.filter(|value| value.name.ends_with("error_code"));
        let number = codes.filter_map(Value::number).find(|number| *number != 0)?;
        ErrorCode::from_number(i16::try_from(number).ok()?)
    }
}

impl<'a> Struct<'a> {
    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.field(name)?.number()
    }

    /// Returns `None` also for null and for invalid UTF-8.
    pub(crate) fn text(&self, name: &str) -> Option<&'a str> {
        let value = self.field(name).filter(|value| value.kind == Type::Text)?;
        str::from_utf8(value.content?).ok()
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<&'a [u8]> {
        self.field(name)?.content
    }

    pub(crate) fn array(&self, name: &str) -> &[Self] {
        self.field(name).map_or(&[], |array| &array.elements)
    }

    /// Replaces a field of fixed size, if this version has it.
    pub(crate) fn set(&mut self, name: &str, bytes: &'a [u8]) {
        if let Some(value) = self.fields.iter_mut().find(|value| value.name == name) {
            assert_eq!(value.kind, Type::Fixed(bytes.len()), "{name}");
            value.encoded = bytes;
            value.content = Some(bytes);
        }
    }

    pub(crate) fn has_error(&self) -> bool {
        self.number("error_code").is_some_and(|code| code != 0)
    }

    pub(crate) fn first(&self, kind: Type) -> Option<&Value<'a>> {
        self.fields.iter().find(|value| value.kind == kind)
    }

    pub(crate) fn last(&self, kind: Type) -> Option<&Value<'a>> {
        self.fields.iter().rfind(|value| value.kind == kind)
    }

    /// The elements of the first array, which for a topic are its partitions.
    pub(crate) fn elements(&self) -> &[Self] {
        self.first(Type::Array).map_or(&[], |array| &array.elements)
    }

    pub(crate) fn arrays_mut(&mut self) -> impl Iterator<Item = &mut Vec<Self>> {
        let arrays = self.fields.iter_mut().filter(|value| value.kind == Type::Array);
        arrays.map(|array| &mut array.elements)
    }

    /// The elements of every array.
    pub(crate) fn all_elements(&self) -> impl Iterator<Item = &Self> {
        self.fields.iter().flat_map(|value| &value.elements)
    }

    /// This struct and all below it, level by level, without the partitions that a fetch forgets.
    pub(crate) fn descendants(&self) -> Vec<&Self> {
        let mut found = vec![self];
        let mut next = 0;
        while let Some(parent) = found.get(next).copied() {
            let arrays = parent.fields.iter().filter(|value| value.name != "forgotten_topics_data");
            found.extend(arrays.flat_map(|array| &array.elements));
            next += 1;
        }
        found
    }

    /// The topic that this struct stands for. It need not exist, unless it is given by its id.
    pub(crate) fn topic_name<'i>(&self, image: &'i Image) -> Option<&'i str>
    where
        'a: 'i,
    {
        if self.number("resource_type") == Some(TOPIC_RESOURCE) {
            return self.text("resource_name");
        }
        let name = self.text("topic").filter(|name| !name.is_empty());
        name.or_else(|| Some(self.topic_by_id(image)?.name.as_str()))
    }

    pub(crate) fn topic<'i>(&self, image: &'i Image) -> Option<&'i Topic> {
        self.topic_by_id(image).or_else(|| Some(image.topic(self.text("topic")?)?))
    }

    fn topic_by_id<'i>(&self, image: &'i Image) -> Option<&'i Topic> {
        let id: TopicId = Reader::new(self.bytes("topic_id")?, false).uuid().ok()?;
        Some(image.topic_by_id(id)?)
    }

    pub(crate) fn is_same_topic(&self, other: &Self) -> bool {
        ["topic", "topic_id"].iter().all(|name| self.bytes(name) == other.bytes(name))
    }

    /// The index of the partition that this element of a topic stands for.
    pub(crate) fn partition(&self) -> Option<i32> {
        i32::try_from(self.first(Type::Fixed(4))?.number()?).ok()
    }

    fn field(&self, name: &str) -> Option<&Value<'a>> {
        self.fields.iter().find(|value| value.name == name)
    }

    fn encode(&self, writer: &mut Writer) {
        for value in &self.fields {
            if value.kind == Type::Array && value.content.is_some() {
                writer.len(Some(value.elements.len()));
                value.elements.iter().for_each(|element| element.encode(writer));
            } else {
                writer.raw(value.encoded);
            }
        }
        writer.raw(self.tags);
    }
}

impl Value<'_> {
    fn number(&self) -> Option<i64> {
        let mut reader = Reader::new(self.encoded, false);
        match self.kind {
            Type::Fixed(1) => reader.byte().ok().map(|byte| byte.cast_signed().into()),
            Type::Fixed(2) => reader.int16().ok().map(i64::from),
            Type::Fixed(4) => reader.int32().ok().map(i64::from),
            Type::Fixed(8) => reader.int64().ok(),
            _ => None,
        }
    }
}

/// True if any version of the requests of `api` has this field, at any level.
pub(crate) fn request_has(api: &Api, name: &str) -> bool {
    has_field(api.layout, name)
}

pub(crate) fn response_has(api: &Api, name: &str) -> bool {
    guard::response_layout(api.key).is_some_and(|layout| has_field(layout, name))
}

fn has_field(layout: &[Field], name: &str) -> bool {
    layout.iter().any(|field| {
        field.name == name || matches!(field.kind, Kind::Structs(inner) if has_field(inner, name))
    })
}

struct Parser<'a> {
    body: &'a [u8],
    reader: Reader<'a>,
    version: i16,
}

impl<'a> Parser<'a> {
    fn fields(&mut self, layout: &[Field]) -> Result<Struct<'a>, Malformed> {
        let mut fields = Vec::with_capacity(layout.len());
        for field in layout {
            if field.is_in(self.version) {
                fields.push(self.value(field.name, &field.kind)?);
            }
        }
        let start = self.reader.position();
        self.reader.skip_tags()?;
        Ok(Struct { fields, tags: self.read_since(start) })
    }

    fn value(&mut self, name: &'static str, layout: &Kind) -> Result<Value<'a>, Malformed> {
        let start = self.reader.position();
        let mut elements = Vec::new();
        let (kind, content) = match layout {
            Kind::Structs(_) | Kind::List(_) => {
                let count = self.reader.len()?;
                for _ in 0..count.unwrap_or(0) {
                    elements.push(self.element(name, layout)?);
                }
                (Type::Array, count.and(Some(self.read_since(start))))
            }
            Kind::Fixed(len) => (Type::Fixed(*len), Some(self.reader.take(*len)?)),
            Kind::Text => {
                let len = self.reader.text_len()?;
                (Type::Text, len.map(|len| self.reader.take(len)).transpose()?)
            }
            Kind::Blob => (Type::Other, self.reader.nullable_bytes()?),
            Kind::Tags => {
                self.reader.skip_tags()?;
                (Type::Other, None)
            }
            Kind::Optional(fields) => {
                if self.reader.byte()?.cast_signed() >= 0 {
                    self.fields(fields)?;
                }
                (Type::Other, None)
            }
        };
        Ok(Value { name, kind, encoded: self.read_since(start), content, elements })
    }

    fn element(&mut self, name: &'static str, array: &Kind) -> Result<Struct<'a>, Malformed> {
        match array {
            Kind::Structs(fields) => self.fields(fields),
            Kind::List(kind) => Ok(Struct { fields: vec![self.value(name, kind)?], tags: &[] }),
            _ => unreachable!("only an array has elements"),
        }
    }

    fn read_since(&self, start: usize) -> &'a [u8] {
        &self.body[start..self.reader.position()]
    }
}
