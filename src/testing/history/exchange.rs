//! One request with its response.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_broker::Broker;
use highwater_kafka::intercept::Call;
use highwater_metadata::{Image, Topic};
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_types::{PartitionIndex, Timestamp, TopicId, TopicName};

use crate::faults::Fault;
use crate::message::{Message, Struct};

/// What has become of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Sent,
    /// The request has taken effect, but a fault keeps the response back, perhaps for good.
    Withheld,
    /// Produce with `acks=0`.
    NotRequested,
    Disconnected,
}

/// A partition that exists, or did. A topic that is created again has other partitions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition {
    pub(crate) topic: TopicName,
    pub(crate) topic_id: TopicId,
    pub(crate) index: i32,
}

impl Partition {
    pub(crate) fn of(topic: &Topic, index: i32) -> Self {
        Self { topic: topic.name.clone(), topic_id: topic.id, index }
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

pub(super) struct Exchange<'a> {
    pub(super) broker: &'a Broker,
    pub(super) image: &'a Image,
    pub(super) call: &'a Call,
    pub(super) request: Message<'a>,
    pub(super) response: Option<Message<'a>>,
    pub(super) fate: Fate,
    pub(super) fault: Option<&'a Fault>,
}

/// An offset that the coordinator has accepted.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) group: Arc<str>,
    pub(super) client_id: Arc<str>,
    pub(super) partition: Partition,
    pub(super) offset: i64,
    pub(super) at: Timestamp,
}

/// The entries of partitions in a message.
pub(super) type Entries<'m, 'a> = BTreeMap<Partition, &'m Struct<'a>>;

impl<'a> Exchange<'a> {
    pub(super) fn requested(&self) -> Entries<'_, 'a> {
        self.entries(&self.request.root)
    }

    /// Returns `None` if there is no response, or the request has failed as a whole.
    pub(super) fn answered(&self) -> Option<Entries<'_, 'a>> {
        let response = self.response.as_ref().filter(|response| !response.root.has_error())?;
        Some(self.entries(&response.root))
    }

    /// The partitions that have succeeded, each with its entries in the request and the response.
    pub(super) fn accepted(&self) -> Vec<(Partition, &Struct<'a>, &Struct<'a>)> {
        let Some(answered) = self.answered() else { return Vec::new() };
        let mut accepted = Vec::new();
        for (partition, request) in self.requested() {
            if let Some(response) = answered.get(&partition).filter(|entry| !entry.has_error()) {
                accepted.push((partition, request, *response));
            }
        }
        accepted
    }

    /// The partitions that exist, of the topics directly in `parent`.
    pub(super) fn entries<'m>(&self, parent: &'m Struct<'a>) -> Entries<'m, 'a> {
        let mut entries = Entries::new();
        for element in parent.elements() {
            let Some(topic) = element.topic(self.image) else { continue };
            for entry in element.elements() {
                if let Some(index) = entry.partition()
                    && topic.partition(PartitionIndex::new(index)).is_some()
                {
                    entries.insert(Partition::of(topic, index), entry);
                }
            }
        }
        entries
    }

    /// For OffsetCommit and TxnOffsetCommit.
    pub(super) fn commits(&self) -> Vec<Commit> {
        let group: Arc<str> = self.request.root.text("group_id").unwrap_or_default().into();
        let commits = self.accepted().into_iter().filter_map(|(partition, request, _)| {
            Some(Commit {
                group: Arc::clone(&group),
                client_id: Arc::clone(self.call.client_id()),
                partition,
                offset: request.number("committed_offset")?,
                at: self.now(),
            })
        });
        commits.collect()
    }

    /// By the broker's clock, which a test can advance.
    pub(super) fn now(&self) -> Timestamp {
        self.broker.env.clock.wall()
    }
}

/// The header and the records of the batch in an entry of a Produce request.
pub(super) fn batch_of<'a>(entry: &Struct<'a>) -> Option<(BatchHeader, &'a [u8])> {
    let bytes = entry.bytes("records")?;
    let header = BatchHeader::parse(bytes).filter(|header| header.magic == 2)?;
    Some((header, bytes.get(HEADER_LEN..header.size())?))
}
