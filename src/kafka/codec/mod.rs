//! Decodes requests and encodes responses, with the generated codec after the guard and
//! hand-written codecs on the hot paths. It also converts between the broker's types and those of
//! the generated messages.

pub mod declared;
pub mod fetch;
pub mod produce;
pub(super) mod share_requests;
pub mod store_requests;

use bytes::{BufMut, Bytes, BytesMut};
use highwater_broker::session::{Node, TopicRef};
use highwater_log::Isolation;
use highwater_types::wire::{Malformed, TEXT_BYTES_MAX, Writer};
use highwater_types::{BrokerId, LeaderEpoch, Uuid};
use kafka_protocol::messages;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use super::handler::{Disconnect, Outcome, Response};

/// Decodes a body that the guard has validated. The message's strings and bytes are slices that
/// keep the whole frame alive, so copy whatever is retained.
pub fn decode_body<M: Decodable>(mut body: Bytes, version: i16) -> Result<M, Disconnect> {
    M::decode(&mut body, version).map_err(|error| Disconnect(format!("malformed body: {error:#}")))
}

/// Encodes `message` into a buffer of exactly its size. An error means that the handler set a field
/// that `version` lacks, which is a bug and closes the connection.
pub fn encode<M: Encodable>(message: &M, version: i16) -> Result<Response, Disconnect> {
    let unencodable = |error| unencodable::<M>(version, &error);
    let mut buffer = BytesMut::with_capacity(message.compute_size(version).map_err(unencodable)?);
    message.encode(&mut buffer, version).map_err(unencodable)?;
    Ok(Response::from(buffer))
}

pub trait Element {
    /// Appends the element, encoded in `version`.
    fn put(&self, buffer: &mut BytesMut, version: i16) -> Result<(), Disconnect>;

    /// The size of the encoded element, or an upper bound on it; 0 if it cannot be encoded.
    fn encoded_len(&self, version: i16) -> usize {
        let mut buffer = BytesMut::new();
        self.put(&mut buffer, version).map_or(0, |()| buffer.len())
    }
}

impl<M: Encodable> Element for M {
    fn put(&self, buffer: &mut BytesMut, version: i16) -> Result<(), Disconnect> {
        self.encode(buffer, version).map_err(|error| unencodable::<M>(version, &error))
    }

    fn encoded_len(&self, version: i16) -> usize {
        self.compute_size(version).unwrap_or(0)
    }
}

/// Encodes a response that consists of a zero throttle time and one list. Elements are encoded one
/// at a time, so the response is in memory only in encoded form. `element` receives the index and
/// the bytes encoded so far.
pub fn encode_list<E: Element>(
    version: i16,
    flexible_from: i16,
    len: usize,
    mut element: impl FnMut(usize, usize) -> E,
) -> Result<Response, Disconnect> {
    let flexible = version >= flexible_from;
    let mut head = Writer::new(16, flexible);
    head.int32(0);
    head.len(Some(len));
    let mut buffer = head.into_inner();
    for number in 0..len {
        let next = element(number, buffer.len());
        next.put(&mut buffer, version)?;
    }
    if flexible {
        buffer.put_u8(0);
    }
    Ok(Response::from(buffer))
}

/// The position of a list within an encoded message.
#[derive(Clone, Copy, Debug)]
pub struct LongList {
    pub version: i16,
    /// First version with compact lengths and tags.
    pub flexible_from: i16,
    /// The number of bytes after the list, including tagged fields.
    pub behind: usize,
}

/// Encodes a message with a long list, one element at a time. `around` is the message with an empty
/// list. `capacity` is the initial buffer size.
pub fn encode_around<M: Encodable, E: Element>(
    around: &M,
    list: LongList,
    capacity: usize,
    elements: impl ExactSizeIterator<Item = E>,
) -> Result<Response, Disconnect> {
    let LongList { version, flexible_from, behind } = list;
    let flexible = version >= flexible_from;
    let mut frame = BytesMut::new();
    around.put(&mut frame, version)?;
    let end = frame.split_off(frame.len() - behind);
    // Remove the length of the empty list.
    frame.truncate(frame.len() - if flexible { 1 } else { 4 });
    let mut writer = Writer::new(capacity.max(frame.len()), flexible);
    writer.raw(&frame);
    writer.len(Some(elements.len()));
    let mut buffer = writer.into_inner();
    for element in elements {
        element.put(&mut buffer, version)?;
    }
    buffer.extend_from_slice(&end);
    Ok(Response::from(buffer))
}

pub fn respond<M: Encodable>(message: &M, version: i16) -> Outcome {
    encode(message, version).into()
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Formats an error for a response. It may quote the request, so it is truncated to the longest
/// string that clients accept.
pub(crate) fn error_message(error: &impl std::fmt::Display) -> StrBytes {
    let mut message = error.to_string();
    message.truncate(message.floor_char_boundary(TEXT_BYTES_MAX));
    StrBytes::from_string(message)
}

/// Converts an id to the type used by the generated messages.
pub fn id_to_wire(id: Uuid) -> uuid::Uuid {
    uuid::Uuid::from_bytes(id.to_bytes())
}

/// Converts an id from the type used by the generated messages.
pub fn id_from_wire(id: uuid::Uuid) -> Uuid {
    Uuid::from_bytes(id.into_bytes())
}

pub fn isolation(level: i8) -> Option<Isolation> {
    match level {
        0 => Some(Isolation::ReadUncommitted),
        1 => Some(Isolation::ReadCommitted),
        _ => None,
    }
}

/// The current leader of a partition, returned with NOT_LEADER_OR_FOLLOWER (KIP-951).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderIdAndEpoch {
    pub id: BrokerId,
    pub epoch: LeaderEpoch,
}

impl LeaderIdAndEpoch {
    fn write_tag(self, writer: &mut Writer, number: u32) {
        const BYTES: u32 = 4 + 4 + 1;
        writer.tag(number, BYTES);
        writer.int32(self.id.get());
        writer.int32(self.epoch.get());
        writer.tag_count(0);
    }
}

/// Writes the tagged fields that end a Fetch or Produce response.
fn write_endpoints_tag(writer: &mut Writer, leaders: &[Node<'_>]) {
    const ENDPOINT_BYTES: usize = 64;
    if leaders.is_empty() {
        return writer.tag_count(0);
    }
    let mut endpoints = Writer::new(leaders.len() * ENDPOINT_BYTES, true);
    write_endpoints(&mut endpoints, leaders.iter());
    let endpoints = endpoints.into_inner();
    writer.tag_count(1);
    writer.tag(0, endpoints.len() as u32);
    writer.raw(&endpoints);
}

/// Writes the addresses of the leaders that a response names (KIP-951).
pub(crate) fn write_endpoints<'a>(
    writer: &mut Writer,
    leaders: impl ExactSizeIterator<Item = &'a Node<'a>>,
) {
    writer.len(Some(leaders.len()));
    for leader in leaders {
        writer.int32(leader.id.get());
        writer.text(Some(leader.host));
        writer.int32(leader.port.into());
        writer.text(leader.rack);
        writer.tag_count(0);
    }
}

/// Tracks the topics and partitions written to a response. It ends the struct of each topic,
/// and asserts that the announced counts are met, since the client could not parse the response
/// otherwise.
#[derive(Debug)]
struct ResponseCursor {
    topics_left: usize,
    partitions_left: usize,
}

impl ResponseCursor {
    fn new(topics: usize) -> Self {
        Self { topics_left: topics, partitions_left: 0 }
    }

    /// Starts a topic, and ends it if it has no partitions.
    fn topic(&mut self, writer: &mut Writer, topic: TopicRef<'_>, partitions: usize) {
        assert!(
            self.topics_left > 0 && self.partitions_left == 0,
            "more topics than announced, or the previous topic is incomplete"
        );
        self.topics_left -= 1;
        self.partitions_left = partitions;
        match topic {
            TopicRef::Name(name) => writer.text(Some(name)),
            TopicRef::Id(id) => writer.uuid(id),
        }
        writer.len(Some(partitions));
        if partitions == 0 {
            writer.tag_count(0);
        }
    }

    /// Counts a partition that has been written, and ends its topic after the last one.
    fn partition(&mut self, writer: &mut Writer) {
        assert!(self.partitions_left > 0, "more partitions than announced");
        self.partitions_left -= 1;
        if self.partitions_left == 0 {
            writer.tag_count(0);
        }
    }

    fn finish(&self) {
        assert!(
            self.topics_left == 0 && self.partitions_left == 0,
            "fewer topics or partitions than announced"
        );
    }
}

pub(crate) fn malformed(malformed: Malformed) -> Disconnect {
    Disconnect(format!("malformed body: {malformed}"))
}

fn unencodable<M>(version: i16, error: &dyn std::fmt::Display) -> Disconnect {
    Disconnect(format!("{} v{version} cannot be encoded: {error:#}", type_name::<M>()))
}

fn type_name<M>() -> &'static str {
    let name = std::any::type_name::<M>();
    name.rsplit("::").next().unwrap_or(name)
}

pub fn optional_text(value: Option<&str>) -> Option<StrBytes> {
    value.map(text)
}

/// Truncates a topic name to the legal maximum, for error messages that are repeated per partition.
pub(crate) fn truncate_topic_name(name: &str) -> &str {
    const TOPIC_NAME_BYTES_MAX: usize = 249;
    &name[..name.floor_char_boundary(TOPIC_NAME_BYTES_MAX)]
}

pub fn topic_name(name: &str) -> messages::TopicName {
    messages::TopicName(text(name))
}

pub fn broker(id: BrokerId) -> messages::BrokerId {
    messages::BrokerId(id.get())
}

pub fn brokers(ids: &[BrokerId]) -> Vec<messages::BrokerId> {
    ids.iter().copied().map(broker).collect()
}

pub(crate) fn brokers_from_wire(ids: &[messages::BrokerId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId::new(id.0)).collect()
}
