//! The last requests of each API.

use std::collections::{BTreeMap, VecDeque};

use highwater_config::Codec;
use serde::Serialize;

use super::exchange::{Exchange, Fate, batch_of};
use crate::faults::Fault;
use crate::message::Struct;

/// Each API has this much of its own, so that heartbeats and fetches do not push out the rest.
const BYTES_PER_API_MAX: usize = 1 << 20;

/// A request lists at most this many groups, topics and partitions.
const LISTED_MAX: usize = 1_000;

/// A request that has been answered, or has closed its connection. Fields that its API lacks are
/// `None` or empty.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Request {
    /// Counts the requests to all brokers from 1, in the order in which they ended.
    pub sequence: u64,
    /// When it ended, in milliseconds since the epoch on the broker's clock.
    pub timestamp: i64,
    /// The id of the broker that got it.
    pub broker: i32,
    /// Kafka's name of the API, such as `Produce`.
    pub api: &'static str,
    /// The version of the API.
    pub version: i16,
    /// The `client.id`.
    pub client_id: String,
    /// The groups that it names.
    pub groups: Vec<String>,
    /// The member of the group that sent it.
    pub member_id: Option<String>,
    /// The `transactional.id`.
    pub transactional_id: Option<String>,
    /// The topics that it names.
    pub topics: Vec<String>,
    /// The partitions that it names.
    pub partitions: Vec<RequestedPartition>,
    /// Of Produce: 0, 1, or -1 for all.
    pub acks: Option<i64>,
    /// Of Produce: `gzip`, `snappy`, `lz4`, `zstd`, or `none` if no batch is compressed.
    pub compression: Option<&'static str>,
    /// Of Produce: whether its batches have a producer id.
    pub idempotent: Option<bool>,
    /// Of Fetch and ListOffsets: `read_committed` or `read_uncommitted`.
    pub isolation_level: Option<&'static str>,
    /// Of EndTxn: false for an abort.
    pub committed: Option<bool>,
    /// The name of the first error in the response.
    pub error: Option<&'static str>,
    /// The broker closed the connection instead of responding.
    pub disconnected: bool,
    /// The fault that disturbed it.
    pub fault: Option<Box<Fault>>,
}

/// One partition of a [`Request`].
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RequestedPartition {
    /// The name of the topic.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// The offset that is committed or fetched.
    pub offset: Option<i64>,
    /// The number of records that are produced.
    pub records: Option<i32>,
}

/// Selects requests. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct RequestFilter {
    /// Kafka's name of an API.
    pub api: Option<String>,
    /// A `client.id`.
    pub client_id: Option<String>,
    /// A topic that the request names.
    pub topic: Option<String>,
    /// A group that the request names.
    pub group: Option<String>,
}

impl RequestFilter {
    /// Selects the requests of one API.
    pub fn api(name: &str) -> Self {
        Self { api: Some(name.to_owned()), ..Self::default() }
    }

    fn accepts(&self, request: &Request) -> bool {
        self.api.as_ref().is_none_or(|api| api == request.api)
            && self.client_id.as_ref().is_none_or(|id| *id == request.client_id)
            && self.topic.as_ref().is_none_or(|topic| request.topics.contains(topic))
            && self.group.as_ref().is_none_or(|group| request.groups.contains(group))
    }
}

impl Request {
    pub(super) fn of(exchange: &Exchange) -> Self {
        let Exchange { call, request, response, .. } = exchange;
        let root = &request.root;
        let error = response.as_ref().and_then(|response| response.error());
        let groups = request.groups().into_iter().take(LISTED_MAX);
        let mut summary = Self {
            sequence: 0,
            timestamp: exchange.now().get(),
            broker: exchange.broker.settings.node_id.get(),
            api: call.api().name,
            version: call.version(),
            client_id: call.client_id().to_string(),
            groups: groups.map(str::to_owned).collect(),
            member_id: root.text("member_id").map(str::to_owned),
            transactional_id: request.transactional_ids().first().map(|id| (*id).to_owned()),
            topics: Vec::new(),
            partitions: Vec::new(),
            acks: root.number("acks"),
            compression: None,
            idempotent: None,
            isolation_level: root.number("isolation_level").map(isolation_name),
            committed: root.number("committed").map(|flag| flag != 0),
            error: error.map(|code| code.name()),
            disconnected: exchange.fate == Fate::Disconnected,
            fault: exchange.fault.cloned().map(Box::new),
        };
        for part in root.descendants() {
            if let Some(topic) = part.topic_name(exchange.image) {
                summary.add_topic(topic, part);
            }
        }
        summary
    }

    fn add_topic(&mut self, topic: &str, part: &Struct) {
        if self.topics.len() < LISTED_MAX && !self.topics.iter().any(|known| known == topic) {
            self.topics.push(topic.to_owned());
        }
        for entry in part.elements().iter().take(LISTED_MAX - self.partitions.len()) {
            let Some(partition) = entry.partition() else { continue };
            let header = batch_of(entry).map(|(header, _)| header);
            if let Some(header) = header {
                self.idempotent = Some(header.has_producer_id());
                // A client leaves a batch uncompressed if that is smaller.
                if matches!(self.compression, None | Some("none")) {
                    self.compression = header.codec().ok().map(Codec::name);
                }
            }
            self.partitions.push(RequestedPartition {
                topic: topic.to_owned(),
                partition,
                offset: entry.number("committed_offset").or_else(|| entry.number("fetch_offset")),
                records: header.map(|header| header.records_count),
            });
        }
    }

    fn bytes(&self) -> usize {
        let ids = [&self.member_id, &self.transactional_id].into_iter().flatten();
        let topics = self.partitions.iter().map(|entry| &entry.topic).chain(&self.topics);
        let texts = ids.chain([&self.client_id]).chain(&self.groups).chain(topics);
        size_of::<Self>()
            + size_of_val(&self.partitions[..])
            + texts.map(|text| size_of::<String>() + text.len()).sum::<usize>()
    }
}

fn isolation_name(level: i64) -> &'static str {
    if level == 0 { "read_uncommitted" } else { "read_committed" }
}

#[derive(Debug, Default)]
pub(super) struct RequestLog {
    by_api: BTreeMap<&'static str, Recent>,
    count: u64,
}

#[derive(Debug, Default)]
struct Recent {
    requests: VecDeque<Request>,
    bytes: usize,
}

impl RequestLog {
    pub(super) fn push(&mut self, request: Request) {
        self.count += 1;
        let recent = self.by_api.entry(request.api).or_default();
        recent.bytes += request.bytes();
        recent.requests.push_back(Request { sequence: self.count, ..request });
        while recent.bytes > BYTES_PER_API_MAX
            && let Some(oldest) = recent.requests.pop_front()
        {
            recent.bytes -= oldest.bytes();
        }
    }

    pub(super) fn matching(&self, filter: &RequestFilter) -> Vec<Request> {
        let all = self.by_api.values().flat_map(|recent| &recent.requests);
        let mut requests = Vec::from_iter(all.filter(|request| filter.accepts(request)).cloned());
        requests.sort_unstable_by_key(|request| request.sequence);
        requests
    }
}
