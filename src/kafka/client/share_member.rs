//! A member of a share group that subscribes to one topic: its heartbeats and its share sessions.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use highwater_env::{Random, SystemRandom};
use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::{Offset, PartitionIndex};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
};
use kafka_protocol::messages::{ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest};

use super::groups::{group_id, group_label};
use super::{
    Client, ClientError, Cluster, Deadline, PartitionDescription, Route, TopicDescription, Topics,
};

const HEARTBEAT_VERSION: i16 = 1;
const FETCH_BYTES: i32 = 8 << 20;

/// The member epoch or session epoch that ends the membership or session.
const FINAL_EPOCH: i32 = -1;

/// The first version of ShareFetch with a mode, and the mode in which the record limit is exact.
const ACQUIRE_MODE_FROM: i16 = 2;
const RECORD_LIMIT_MODE: i8 = 1;

/// What a member says about a record, with Kafka's ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Gap = 0,
    Accept = 1,
    Reject = 3,
}

/// The records that one fetch has acquired in a partition.
#[derive(Debug)]
pub struct Acquired {
    pub partition: PartitionIndex,
    /// Whole batches, which may contain other records too.
    pub batches: Bytes,
    pub offsets: Vec<RangeInclusive<Offset>>,
}

#[derive(Debug)]
pub struct ShareMember {
    cluster: Cluster,
    group: String,
    id: String,
    topic: TopicDescription,
    epoch: i32,
    next_heartbeat: Deadline,
    assigned: Vec<i32>,
    /// By broker id.
    sessions: BTreeMap<i32, Session>,
    /// Acknowledgements that failed, so that their records may be delivered again.
    pub unconfirmed: Vec<ClientError>,
}

#[derive(Debug, Default)]
struct Session {
    epoch: i32,
    partitions: Vec<i32>,
    /// The acknowledgements for the next request.
    verdicts: BTreeMap<i32, Vec<AcknowledgementBatch>>,
}

impl ShareMember {
    pub fn new(cluster: Cluster, group: &str, topic: TopicDescription) -> Self {
        let id = SystemRandom.uuid().to_string();
        let next_heartbeat = Deadline::after(Duration::ZERO);
        Self {
            cluster,
            group: group.to_owned(),
            id,
            topic,
            epoch: 0,
            next_heartbeat,
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
            unconfirmed: Vec::new(),
        }
    }

    /// Sends a heartbeat if one is due, and returns the brokers that lead assigned partitions.
    pub async fn leaders(&mut self) -> Result<Vec<i32>, ClientError> {
        if self.next_heartbeat.has_passed() {
            match self.heartbeat(self.epoch).await {
                Err(error) if is_fenced(&error) => self.heartbeat(0).await?,
                result => result?,
            }
            let described = self.cluster.describe(Topics::Named(&[&self.topic.name])).await?;
            self.topic = described.topics.into_iter().next().unwrap_or_else(|| self.topic.clone());
        }
        let mut leaders =
            Vec::from_iter(self.assigned_partitions().map(|partition| partition.leader));
        leaders.retain(|id| *id >= 0);
        leaders.sort_unstable();
        leaders.dedup();
        Ok(leaders)
    }

    /// Sends the pending acknowledgements to `broker`, and acquires at most `records_max` records.
    pub async fn fetch(
        &mut self,
        broker: i32,
        records_max: i32,
        wait: Duration,
    ) -> Result<Vec<Acquired>, ClientError> {
        let led = self.assigned_partitions().filter(|partition| partition.leader == broker);
        let partitions = led.map(|partition| partition.index).collect();
        // After a failure the next fetch starts a new session.
        let mut session = self.sessions.remove(&broker).unwrap_or_default();
        let request = self
            .request(&mut session, partitions)
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_max_records(records_max)
            .with_batch_size(records_max);
        let acquired = self.send(broker, &request, wait).await?;
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        self.sessions.insert(broker, session);
        Ok(acquired)
    }

    /// Queues a verdict on a record that `broker` has just delivered. Offsets must ascend.
    pub fn acknowledge(&mut self, broker: i32, at: (PartitionIndex, Offset), verdict: Verdict) {
        let session = self.sessions.entry(broker).or_default();
        let offset = at.1.get();
        let batches = session.verdicts.entry(at.0.get()).or_default();
        match batches.last_mut() {
            Some(last)
                if last.last_offset + 1 == offset && last.acknowledge_types == [verdict as i8] =>
            {
                last.last_offset = offset;
            }
            _ => batches.push(
                AcknowledgementBatch::default()
                    .with_first_offset(offset)
                    .with_last_offset(offset)
                    .with_acknowledge_types(vec![verdict as i8]),
            ),
        }
    }

    /// Sends the pending acknowledgements, releases all other records and leaves the group.
    pub async fn close(&mut self) -> Result<(), ClientError> {
        let mut result = Ok(());
        for (broker, mut session) in std::mem::take(&mut self.sessions) {
            session.epoch = FINAL_EPOCH;
            session.partitions = Vec::new();
            let request = self.request(&mut session, Vec::new());
            result = result.and(self.send(broker, &request, Duration::ZERO).await.map(drop));
        }
        if self.epoch > 0 {
            result = result.and(self.heartbeat(FINAL_EPOCH).await);
        }
        result
    }

    fn assigned_partitions(&self) -> impl Iterator<Item = &PartitionDescription> {
        self.topic.partitions.iter().filter(|partition| self.assigned.contains(&partition.index))
    }

    async fn heartbeat(&mut self, epoch: i32) -> Result<(), ClientError> {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(codec::text(&self.id))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == 0).then(|| vec![topic_name(&self.topic.name)]));
        let group = self.group.as_str();
        let send = async |client: &mut Client| {
            let response = client.connection.call(&request, HEARTBEAT_VERSION).await?;
            let message = response.error_message.as_deref();
            ClientError::check(response.error_code, message, || group_label(group))?;
            Ok(response)
        };
        let response = self.cluster.on(Route::group(group), send).await?;
        self.epoch = response.member_epoch;
        let interval_ms = response.heartbeat_interval_ms.unsigned_abs();
        self.next_heartbeat = Deadline::after(Duration::from_millis(interval_ms.into()));
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.assigned = topics.flat_map(|topic| topic.partitions).collect();
        }
        Ok(())
    }

    /// Builds the request that acknowledges, and changes the session to `partitions`.
    fn request(&self, session: &mut Session, partitions: Vec<i32>) -> ShareFetchRequest {
        let topic_id = codec::id_to_wire(self.topic.id);
        let mut verdicts = std::mem::take(&mut session.verdicts);
        for index in &partitions {
            verdicts.entry(*index).or_default();
        }
        let listed = verdicts.into_iter().map(|(index, batches)| {
            FetchPartition::default()
                .with_partition_index(index)
                .with_acknowledgement_batches(batches)
        });
        let topic = FetchTopic::default().with_topic_id(topic_id).with_partitions(listed.collect());
        let mut forgotten = std::mem::replace(&mut session.partitions, partitions);
        forgotten.retain(|index| !session.partitions.contains(index));
        let forgotten =
            ForgottenTopic::default().with_topic_id(topic_id).with_partitions(forgotten);
        ShareFetchRequest::default()
            .with_group_id(Some(group_id(&self.group)))
            .with_member_id(Some(codec::text(&self.id)))
            .with_share_session_epoch(session.epoch)
            .with_max_bytes(0)
            .with_topics(vec![topic])
            .with_forgotten_topics_data(Vec::from_iter(
                Some(forgotten).filter(|topic| !topic.partitions.is_empty()),
            ))
    }

    async fn send(
        &mut self,
        broker: i32,
        request: &ShareFetchRequest,
        wait: Duration,
    ) -> Result<Vec<Acquired>, ClientError> {
        let group = self.group.as_str();
        let mut send = async |client: &mut Client| {
            let response = client.share_fetch(request, wait).await?;
            client.connection.note_throttle_time(response.throttle_time_ms);
            let message = response.error_message.as_deref();
            ClientError::check(response.error_code, message, || group_label(group))?;
            Ok(response)
        };
        let response = self.cluster.once(Route::Broker(broker), &mut send).await?;
        let mut acquired = Vec::new();
        for result in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            let name = || format!("{}-{}", self.topic.name, result.partition_index);
            let message = result.acknowledge_error_message.as_deref();
            let confirmed = ClientError::check(result.acknowledge_error_code, message, name);
            self.unconfirmed.extend(confirmed.err());
            match ClientError::check(result.error_code, result.error_message.as_deref(), name) {
                Err(error) if error.is_transient() => continue,
                checked => checked?,
            }
            let ranges = result.acquired_records.iter();
            let offsets = ranges
                .map(|range| Offset::new(range.first_offset)..=Offset::new(range.last_offset));
            let offsets = Vec::from_iter(offsets);
            let partition = PartitionIndex::new(result.partition_index);
            if !offsets.is_empty() {
                acquired.push(Acquired {
                    partition,
                    batches: result.records.unwrap_or_default(),
                    offsets,
                });
            }
        }
        Ok(acquired)
    }
}

impl Client {
    /// Uses version 2, in which the record limit is exact.
    async fn share_fetch(
        &mut self,
        request: &ShareFetchRequest,
        wait: Duration,
    ) -> Result<ShareFetchResponse, ClientError> {
        let version = self.connection.negotiate_version::<ShareFetchRequest>(ACQUIRE_MODE_FROM)?;
        let mut request = request.clone();
        if version >= ACQUIRE_MODE_FROM {
            request.share_acquire_mode = RECORD_LIMIT_MODE;
        }
        self.connection.call_with_wait(&request, version, wait).await
    }
}

fn is_fenced(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch))
}
