//! The client's side of an incremental fetch session (KIP-227), so that a fetch costs what has
//! changed. It belongs to one connection.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::wire::{Malformed, Reader};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};

use crate::{Client, ClientError};

/// The first version that checks the leader epoch, of Kafka 2.1.
const VERSION_MIN: i16 = 9;
const PREFERRED_REPLICA_FROM: i16 = 11;
const FLEXIBLE_FROM: i16 = 12;
const TOPIC_IDS_FROM: i16 = 13;
const DIVERGING_EPOCH_TAG: u32 = 0;
const NEW_SESSION: i32 = 0;
const NO_SESSION: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Zero if the source has no topic ids.
    pub topic_id: TopicId,
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
    /// The epoch of the batch before `offset`, or -1.
    pub last_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug)]
pub struct FetchLimits {
    pub wait: Duration,
    pub bytes_max: i32,
    pub partition_bytes_max: i32,
    /// Asks a Highwater broker for the records that its delay topics still hide.
    pub includes_delayed: bool,
}

impl FetchLimits {
    /// The first batch is returned whatever its size.
    pub fn one_batch(includes_delayed: bool) -> Self {
        Self { wait: Duration::ZERO, bytes_max: 1, partition_bytes_max: 1, includes_delayed }
    }
}

#[derive(Debug, Default)]
pub struct FetchSession {
    id: i32,
    epoch: i32,
    /// That of the last request.
    version: i16,
    positions: BTreeMap<TopicPartition, Position>,
    /// The topics of the session. Only a full request removes any.
    topics_by_id: HashMap<TopicId, TopicName>,
    changed: BTreeSet<TopicPartition>,
    forgotten: BTreeMap<TopicPartition, TopicId>,
    /// A full request starts after it, so that no partition starves.
    last_served: Option<TopicPartition>,
    /// How long the broker pauses after its last response, because of a quota.
    pub throttle_time: Duration,
}

type Fetched = BTreeMap<TopicPartition, Result<FollowedRecords, ClientError>>;

impl Client {
    /// Fetches each of `batches` with a request of its own and without a session, all in one round
    /// trip. Passes each response to `visit`, with whether a quota has limited it.
    pub async fn fetch_each<'a>(
        &mut self,
        batches: impl Iterator<Item = &'a [(TopicPartition, Position)]>,
        limits: FetchLimits,
        mut visit: impl FnMut(Fetched, bool),
    ) -> Result<(), ClientError> {
        let batches: Vec<_> = batches.collect();
        let positions = batches.iter().copied().flatten().map(|(_, position)| position);
        let version = version_for(self, positions)?;
        let requests =
            batches.iter().map(|positions| FetchSession::for_one_request(positions, version));
        let requests: Vec<_> = requests.map(|mut session| session.request(self, limits)).collect();
        self.connection.pipeline(requests, version).await?;
        for positions in batches {
            let body = self.connection.receive_undecoded::<FetchRequest>(version).await?;
            let mut session = FetchSession::for_one_request(positions, version);
            let fetched = session.read(self, &body)?;
            visit(fetched, !session.throttle_time.is_zero());
        }
        Ok(())
    }
}

/// Topic ids are used only if all topics have one.
fn version_for<'a>(
    client: &Client,
    mut positions: impl Iterator<Item = &'a Position>,
) -> Result<i16, ClientError> {
    let has_ids = positions.all(|position| !position.topic_id.is_zero());
    let version_max = if has_ids { TOPIC_IDS_FROM } else { FLEXIBLE_FROM };
    match client.connection.negotiate_version::<FetchRequest>(version_max)? {
        ..VERSION_MIN => Err(ClientError::Unsupported { api: "Fetch (Kafka 2.1 or later)" }),
        version => Ok(version),
    }
}

impl FetchSession {
    /// Leaves no session on the broker.
    fn for_one_request(positions: &[(TopicPartition, Position)], version: i16) -> Self {
        let ids = positions.iter().map(|(name, position)| (position.topic_id, name.topic.clone()));
        Self {
            epoch: NO_SESSION,
            version,
            topics_by_id: ids.collect(),
            positions: positions.iter().cloned().collect(),
            ..Self::default()
        }
    }

    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    pub fn position(&self, partition: &TopicPartition) -> Option<Position> {
        self.positions.get(partition).copied()
    }

    /// A partition that is new to the session is always part of the next response.
    pub fn set(&mut self, partition: &TopicPartition, position: Position) {
        if self.forgotten.contains_key(partition) {
            self.restart();
        }
        if self.positions.insert(partition.clone(), position) != Some(position) {
            self.changed.insert(partition.clone());
        }
    }

    pub fn remove(&mut self, partition: &TopicPartition) {
        if let Some(position) = self.positions.remove(partition) {
            self.changed.remove(partition);
            self.forgotten.insert(partition.clone(), position.topic_id);
        }
    }

    /// Returns the partitions of the session for which the broker has news. After an error, neither
    /// the session nor the connection may be used again.
    pub async fn fetch(
        &mut self,
        client: &mut Client,
        limits: FetchLimits,
    ) -> Result<Fetched, ClientError> {
        let version = version_for(client, self.positions.values())?;
        if std::mem::replace(&mut self.version, version) != version {
            // A session identifies its topics either by name or by id.
            self.restart();
        }
        let request = self.request(client, limits);
        let body = client.connection.call_undecoded(&request, version, limits.wait).await?;
        self.read(client, &body)
    }

    fn read(&mut self, client: &mut Client, body: &Bytes) -> Result<Fetched, ClientError> {
        let mut fetched = Fetched::new();
        let head = read_response(body, self.version, |topic, partition, code, records| {
            let topic = match topic {
                TopicKey::Name(name) => TopicName::new(name).ok(),
                TopicKey::Id(id) => self.topics_by_id.get(&id).cloned(),
            };
            let name = topic.map(|topic| TopicPartition { topic, partition });
            if let Some(name) = name.filter(|name| self.positions.contains_key(name)) {
                let result = ClientError::check(code, None, || name.to_string());
                if !records.records.is_empty() {
                    self.last_served = Some(name.clone());
                }
                fetched.insert(name, result.map(|()| records));
            }
        });
        let head = head.map_err(|error| client.connection.malformed(error.to_string()))?;
        client.connection.note_throttle_time(head.throttle_time_ms);
        self.throttle_time =
            Duration::from_millis(head.throttle_time_ms.max(0).unsigned_abs().into());
        self.advance(&head).map(|()| fetched)
    }

    fn advance(&mut self, head: &Head) -> Result<(), ClientError> {
        use ErrorCode::{
            FetchSessionIdNotFound, FetchSessionTopicIdError, InvalidFetchSessionEpoch,
        };
        let code = ErrorCode::from_number(head.error_code);
        if let Some(FetchSessionIdNotFound | InvalidFetchSessionEpoch | FetchSessionTopicIdError) =
            code
        {
            self.restart();
            return Ok(());
        }
        ClientError::check(head.error_code, None, || "Fetch request".to_owned())?;
        if self.epoch != NO_SESSION {
            self.id = head.session_id;
            self.epoch = if self.id == 0 { NEW_SESSION } else { self.epoch % i32::MAX + 1 };
        }
        Ok(())
    }

    /// The next request closes the session, and opens another.
    fn restart(&mut self) {
        self.epoch = self.epoch.min(NEW_SESSION);
        self.forgotten.clear();
    }

    fn request(&mut self, client: &Client, limits: FetchLimits) -> FetchRequest {
        let mut sent: Vec<_> = std::mem::take(&mut self.changed).into_iter().collect();
        let mut forgotten: Vec<_> = std::mem::take(&mut self.forgotten).into_iter().collect();
        if self.epoch <= NEW_SESSION {
            sent = self.positions.keys().cloned().collect();
            let served = sent.partition_point(|name| Some(name) <= self.last_served.as_ref());
            sent.rotate_left(served);
            forgotten.clear();
            self.topics_by_id.clear();
        }
        let topics = sent.chunk_by(|a, b| a.topic == b.topic);
        let topics = topics.map(|partitions| self.topic(client, partitions, limits)).collect();
        let forgotten = forgotten.chunk_by(|a, b| a.0.topic == b.0.topic).map(|partitions| {
            let (first, id) = &partitions[0];
            ForgottenTopic::default()
                .with_topic(topic_name(first.topic.as_str()))
                .with_topic_id(codec::id_to_wire(*id))
                .with_partitions(partitions.iter().map(|(name, _)| name.partition.get()).collect())
        });
        FetchRequest::default()
            .with_replica_id(if limits.includes_delayed { -2 } else { -1 }.into())
            .with_max_wait_ms(i32::try_from(limits.wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(limits.bytes_max)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics)
            .with_forgotten_topics_data(forgotten.collect())
    }

    fn topic(
        &mut self,
        client: &Client,
        partitions: &[TopicPartition],
        limits: FetchLimits,
    ) -> FetchTopic {
        let requested = partitions.iter().map(|name| {
            let position = self.positions[name];
            let last_epoch =
                if self.version >= FLEXIBLE_FROM { position.last_epoch } else { LeaderEpoch::NONE };
            FetchPartition::default()
                .with_partition(name.partition.get())
                .with_current_leader_epoch(client.current_epoch(position.leader_epoch))
                .with_fetch_offset(position.offset.get())
                .with_last_fetched_epoch(last_epoch.get())
                .with_partition_max_bytes(limits.partition_bytes_max)
        });
        let requested = requested.collect();
        let id = self.positions[&partitions[0]].topic_id;
        self.topics_by_id.insert(id, partitions[0].topic.clone());
        FetchTopic::default()
            .with_topic(topic_name(partitions[0].topic.as_str()))
            .with_topic_id(codec::id_to_wire(id))
            .with_partitions(requested)
    }
}

/// What the leader has responded for one partition.
#[derive(Clone, Debug)]
pub struct FollowedRecords {
    /// The last batch may be incomplete.
    pub records: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The leader's log does not reach the fetch offset in the last fetched epoch, but only this.
    pub diverges_at: Option<Offset>,
}

struct Head {
    throttle_time_ms: i32,
    error_code: i16,
    session_id: i32,
}

#[derive(Clone, Copy)]
enum TopicKey<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// Reads a Fetch response of versions 9 to 13, and passes each partition to `visit`, with its error
/// code. Nothing is allocated for what it claims to contain, and its records stay slices of `body`.
fn read_response(
    body: &Bytes,
    version: i16,
    mut visit: impl FnMut(TopicKey<'_>, PartitionIndex, i16, FollowedRecords),
) -> Result<Head, Malformed> {
    let reader = &mut Reader::new(body, version >= FLEXIBLE_FROM);
    let head = Head {
        throttle_time_ms: reader.int32()?,
        error_code: reader.int16()?,
        session_id: reader.int32()?,
    };
    for _ in 0..reader.elements(1)? {
        let topic = match version >= TOPIC_IDS_FROM {
            true => TopicKey::Id(reader.uuid()?),
            false => TopicKey::Name(reader.text()?),
        };
        for _ in 0..reader.elements(1)? {
            let index = PartitionIndex::new(reader.int32()?);
            let error_code = reader.int16()?;
            visit(topic, index, error_code, read_partition(body, reader, version)?);
        }
        reader.skip_tags()?;
    }
    Ok(head)
}

fn read_partition(
    body: &Bytes,
    reader: &mut Reader<'_>,
    version: i16,
) -> Result<FollowedRecords, Malformed> {
    /// A producer id and a first offset.
    const ABORTED_BYTES: usize = 16;
    let high_watermark = Offset::new(reader.int64()?);
    let _last_stable_offset = reader.int64()?;
    let log_start = Offset::new(reader.int64()?);
    for _ in 0..reader.elements(ABORTED_BYTES)? {
        reader.take(ABORTED_BYTES)?;
        reader.skip_tags()?;
    }
    if version >= PREFERRED_REPLICA_FROM {
        reader.int32()?;
    }
    let records = body.slice_ref(reader.nullable_bytes()?.unwrap_or_default());
    let mut diverges_at = None;
    for _ in 0..reader.tag_count()? {
        if let (DIVERGING_EPOCH_TAG, value) = reader.tagged_field()? {
            let mut value = Reader::new(value, true);
            let _epoch = value.int32()?;
            diverges_at = Some(Offset::new(value.int64()?)).filter(|end| *end >= Offset::ZERO);
        }
    }
    Ok(FollowedRecords { records, high_watermark, log_start, diverges_at })
}
