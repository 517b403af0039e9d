//! Writes error responses from a template and the request, as Kafka's `getErrorResponse` does.

use bytes::BytesMut;
use highwater_types::Uuid;
use highwater_types::error_code::ErrorCode;
use highwater_types::wire::{Malformed, Reader, Writer};

use super::parsed::{ParsedRequest, Struct, Type};
use crate::handler::{Response, ResponsePart};

/// The fields of a response struct, in wire order.
pub(super) type Template = &'static [Item];

/// One field of an error response. "The request" is the part of it that the struct responds to.
#[derive(Debug)]
pub(super) enum Item {
    Code,
    /// The error code if it belongs at this level, otherwise 0.
    CodeIf(fn(ErrorCode) -> bool),
    /// A big-endian integer of this many bytes, with this value.
    Int(usize, i128),
    Text(Option<&'static str>),
    /// An empty array or byte string.
    Empty,
    /// A copy of the request's first field of this type.
    Echo(Type),
    /// Like `Echo`, for the last such field.
    EchoLast(Type),
    /// Like `Echo`, for the name or id of a topic.
    Topic(Type),
    /// An array with a struct for each element of the request's first array.
    Each(Template),
    /// Like `Each`, for the elements of those elements.
    EachNested(Template),
    /// Like `Each`, for the elements of all its arrays.
    EachOfAll(Template),
    /// An array with one struct.
    One(Template),
    /// An array that clients need even if all their topics fail. Only the handler can fill it.
    FromHandler(Template),
    /// Fields that exist from the first version to the second.
    Versions(i16, i16, Template),
}

/// A topic, which a request may identify either way.
#[derive(Debug)]
pub(super) struct TopicKey<'a> {
    pub(super) name: &'a str,
    pub(super) id: Option<Uuid>,
}

/// A request together with the template of its API.
#[derive(Debug)]
pub(super) struct ErrorResponse<'a> {
    pub(super) request: &'a ParsedRequest,
    pub(super) template: Template,
}

/// The failed topics of a request whose other topics go to the handler.
#[derive(Debug)]
pub(super) struct FailedTopics {
    /// The fields ahead of the array of topics.
    prefix: Vec<&'static Item>,
    count: usize,
    encoded: BytesMut,
    version: i16,
    flexible: bool,
}

impl<'a> ErrorResponse<'a> {
    /// The response that fails the whole request, or `None` if it has no field for `code`.
    pub(super) fn whole(&self, code: ErrorCode) -> Option<Response> {
        let mut encoder = Encoder::new(self.request, code);
        encoder.put_struct(self.template, &self.request.root);
        encoder.has_code.then(|| encoder.writer.into_inner().into())
    }

    pub(super) fn names(&self, topic: &TopicKey<'_>) -> bool {
        self.is_named_in(self.template, &self.request.root, topic)
    }

    /// Divides the request's topics into those that fail and those that the handler gets. Returns
    /// `None` if the request fails as a whole.
    pub(super) fn split(
        &self,
        code: ErrorCode,
        topic: Option<&TopicKey<'_>>,
    ) -> Option<(Vec<&'a Struct>, Vec<&'a Struct>, FailedTopics)> {
        let ParsedRequest { version, flexible, ref root, .. } = *self.request;
        let mut items = present(self.template, version);
        let is_request_error =
            |item: &&Item| matches!(item, Item::CodeIf(accepts) if accepts(code));
        if items.iter().any(is_request_error) {
            return None;
        }
        let (at, template) = items.iter().enumerate().find_map(|(at, item)| match item {
            Item::Each(template) if is_topic(template, version) => Some((at, *template)),
            _ => None,
        })?;
        items.truncate(at);
        let fails =
            |element: &&Struct| topic.is_none_or(|name| self.is_named_in(template, element, name));
        let (failed, spared): (Vec<_>, Vec<_>) = root.elements().iter().partition(fails);
        let needs_handler = items.iter().any(|item| matches!(item, Item::FromHandler(_)));
        if spared.is_empty() && !needs_handler {
            return None;
        }
        let mut encoder = Encoder::new(self.request, code);
        failed.iter().for_each(|element| encoder.put_struct(template, element));
        let count = failed.len();
        Some((
            failed,
            spared,
            FailedTopics {
                prefix: items,
                count,
                encoded: encoder.writer.into_inner(),
                version,
                flexible,
            },
        ))
    }

    fn is_named_in(&self, template: Template, scope: &Struct, topic: &TopicKey<'_>) -> bool {
        let any_in = |template, scope: &Struct| {
            scope.elements().iter().any(|element| self.is_named_in(template, element, topic))
        };
        present(template, self.request.version).into_iter().any(|item| match *item {
            Item::Topic(kind) => scope.first(kind).is_some_and(|value| {
                let mut reader = self.request.reader(value);
                match kind {
                    Type::Text => reader.text().is_ok_and(|name| name == topic.name),
                    _ => reader.uuid().is_ok_and(|id| Some(id) == topic.id),
                }
            }),
            Item::Each(template) => any_in(template, scope),
            Item::EachNested(template) => {
                scope.elements().iter().any(|nested| any_in(template, nested))
            }
            _ => false,
        })
    }
}

impl FailedTopics {
    /// Inserts these topics into the handler's response for the other ones.
    pub(super) fn insert_into(self, mut response: Response) -> Result<Response, Malformed> {
        let mut head = BytesMut::new();
        while let Some(ResponsePart::Inline(bytes)) = response.parts.first() {
            head.extend_from_slice(bytes);
            response.parts.remove(0);
        }
        let mut reader = Reader::new(&head, self.flexible);
        skip(&mut reader, &self.prefix, self.version)?;
        let mut writer = Writer::new(head.len() + self.encoded.len(), self.flexible);
        writer.raw(&head[..reader.position()]);
        writer.len(Some(reader.len()?.unwrap_or(0) + self.count));
        writer.raw(&self.encoded);
        writer.raw(&head[reader.position()..]);
        response.parts.insert(0, ResponsePart::Inline(writer.into_inner()));
        Ok(response)
    }
}

/// Reads past the fields that precede the topics in a response.
fn skip(reader: &mut Reader<'_>, items: &[&Item], version: i16) -> Result<(), Malformed> {
    items.iter().try_for_each(|item| match **item {
        Item::Code | Item::CodeIf(_) => reader.int16().map(drop),
        Item::Int(len, _) => reader.take(len).map(drop),
        Item::Text(_) => reader.nullable_text().map(drop),
        Item::FromHandler(template) => (0..reader.len()?.unwrap_or(0)).try_for_each(|_| {
            skip(reader, &present(template, version), version)?;
            reader.skip_tags()
        }),
        _ => unreachable!("no template has {item:?} ahead of its topics"),
    })
}

/// The fields of `template` that `version` has.
fn present(template: Template, version: i16) -> Vec<&'static Item> {
    let expand = |item: &'static Item| match *item {
        Item::Versions(from, to, items) if (from..=to).contains(&version) => {
            present(items, version)
        }
        Item::Versions(..) => Vec::new(),
        _ => vec![item],
    };
    template.iter().flat_map(expand).collect()
}

fn is_topic(template: Template, version: i16) -> bool {
    present(template, version).iter().any(|item| matches!(item, Item::Topic(_)))
}

struct Encoder<'a> {
    request: &'a ParsedRequest,
    code: ErrorCode,
    writer: Writer,
    /// The code has been written at least once.
    has_code: bool,
}

impl<'a> Encoder<'a> {
    fn new(request: &'a ParsedRequest, code: ErrorCode) -> Self {
        Self { request, code, writer: Writer::new(0, request.flexible), has_code: false }
    }

    fn put_struct(&mut self, template: Template, scope: &Struct) {
        present(template, self.request.version).into_iter().for_each(|item| self.put(item, scope));
        self.writer.tag_count(0);
    }

    fn put_array<'s>(&mut self, template: Template, scopes: impl IntoIterator<Item = &'s Struct>) {
        let scopes = Vec::from_iter(scopes);
        self.writer.len(Some(scopes.len()));
        scopes.into_iter().for_each(|scope| self.put_struct(template, scope));
    }

    fn put(&mut self, item: &Item, scope: &Struct) {
        match *item {
            Item::CodeIf(accepts) if !accepts(self.code) => self.writer.int16(0),
            Item::Code | Item::CodeIf(_) => {
                self.writer.int16(self.code.number());
                self.has_code = true;
            }
            Item::Int(len, value) => {
                self.writer.raw(&value.to_be_bytes()[size_of::<i128>() - len..])
            }
            Item::Text(text) => self.writer.text(text),
            Item::Empty | Item::FromHandler(_) => self.writer.len(Some(0)),
            Item::Echo(kind) | Item::EchoLast(kind) | Item::Topic(kind) => {
                let is_last = matches!(item, Item::EchoLast(_));
                let value = if is_last { scope.last(kind) } else { scope.first(kind) };
                let value = value.expect("a template echoes only fields of its request");
                self.writer.raw(self.request.bytes(value));
            }
            Item::Each(template) => self.put_array(template, scope.elements()),
            Item::EachNested(template) => {
                self.put_array(template, scope.elements().iter().flat_map(Struct::elements));
            }
            Item::EachOfAll(template) => self.put_array(template, scope.all_elements()),
            Item::One(template) => self.put_array(template, [scope]),
            Item::Versions(..) => unreachable!("`present` has expanded the versions"),
        }
    }
}
