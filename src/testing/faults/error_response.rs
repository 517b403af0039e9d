//! Writes error responses from a template and the request, as Kafka's `getErrorResponse` does.

use bytes::BytesMut;
use highwater_types::error_code::ErrorCode;
use highwater_types::wire::Writer;

use crate::message::{Message, Struct, Type, Value};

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
    /// Like `Echo`, for the index of a partition.
    Partition,
    /// An array with a struct for each element of the request's first array.
    Each(Template),
    /// Like `Each`, for the elements of those elements.
    EachNested(Template),
    /// Like `Each`, for the elements of all its arrays.
    EachOfAll(Template),
    /// An array with one struct.
    One(Template),
    /// An array that clients need even if all their topics fail. Only the handler can fill it.
    FromHandler,
    /// Fields that exist from the first version to the second.
    Versions(i16, i16, Template),
}

/// The response that fails all of `request`, or `None` if it has no field for `code`.
pub(super) fn encode(template: Template, request: &Message, code: ErrorCode) -> Option<BytesMut> {
    let writer = Writer::new(0, request.flexible);
    let mut encoder = Encoder { version: request.version, code, writer, has_code: false };
    encoder.put_struct(template, &request.root);
    encoder.has_code.then(|| encoder.writer.into_inner())
}

/// True if the topics of a request fail separately with `code`.
pub(super) fn is_by_topic(template: Template, version: i16, code: ErrorCode) -> bool {
    let items = present(template, version);
    items.iter().any(|item| matches!(item, Item::Each(each) if is_topic(each, version)))
        && !items.iter().any(|item| matches!(item, Item::CodeIf(accepts) if accepts(code)))
}

pub(super) fn needs_handler(template: Template) -> bool {
    template.iter().any(|item| matches!(item, Item::FromHandler))
}

/// Adds the topics of `errors` to the handler's `response`. Some clients keep only one entry for
/// each topic, so the failed and the spared partitions of a topic share theirs.
pub(crate) fn merge<'a>(response: &mut Message<'a>, mut errors: Message<'a>) {
    for (topics, failed) in response.root.arrays_mut().zip(errors.root.arrays_mut()) {
        failed.retain_mut(|failed| {
            let has_partitions = !failed.elements().is_empty();
            let same =
                topics.iter_mut().find(|topic| has_partitions && topic.is_same_topic(failed));
            let Some(same) = same else { return true };
            for (partitions, failed) in same.arrays_mut().zip(failed.arrays_mut()) {
                partitions.append(failed);
            }
            false
        });
        topics.splice(..0, failed.drain(..));
    }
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

struct Encoder {
    version: i16,
    code: ErrorCode,
    writer: Writer,
    /// The code has been written at least once.
    has_code: bool,
}

impl Encoder {
    fn put_struct(&mut self, template: Template, scope: &Struct) {
        present(template, self.version).into_iter().for_each(|item| self.put(item, scope));
        self.writer.tag_count(0);
    }

    fn put_array<'s>(
        &mut self,
        template: Template,
        scopes: impl IntoIterator<Item = &'s Struct<'s>>,
    ) {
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
            Item::Empty | Item::FromHandler => self.writer.len(Some(0)),
            Item::Echo(kind) | Item::Topic(kind) => self.echo(scope.first(kind)),
            Item::EchoLast(kind) => self.echo(scope.last(kind)),
            Item::Partition => self.echo(scope.first(Type::Fixed(4))),
            Item::Each(template) => self.put_array(template, scope.elements()),
            Item::EachNested(template) => {
                self.put_array(template, scope.elements().iter().flat_map(Struct::elements));
            }
            Item::EachOfAll(template) => self.put_array(template, scope.all_elements()),
            Item::One(template) => self.put_array(template, [scope]),
            Item::Versions(..) => unreachable!("`present` has expanded the versions"),
        }
    }

    fn echo(&mut self, value: Option<&Value>) {
        self.writer.raw(value.expect("a template echoes only fields of its request").encoded);
    }
}
