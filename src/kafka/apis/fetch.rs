//! Fetch (1), versions 4-18. KIP-74, KIP-98, KIP-227, KIP-320, KIP-392, KIP-482, KIP-516, KIP-595,
//! KIP-903, KIP-951, KIP-1166.
//!
//! Only leaders have logs, so a preferred read replica is never returned, and a follower's fetch
//! fails as coming from an unknown replica. A partition that is listed twice is read once, at the
//! last offset listed.

use std::time::Duration;

use highwater_broker::fetch_sessions::{
    PartitionFetchParams, SessionError, SessionPartition, SessionRequest, SessionTopic,
};
use highwater_broker::session::{FetchOptions, Session, TopicRef};
use highwater_broker::{FetchError, Fetched, Reader, SessionFetched};
use highwater_log::Isolation;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::FetchPartition as RequestedPartition;

use super::shared::leader_hints::LeaderHints;
use super::shared::{duplicates, partition_errors};
use crate::codec::fetch::{FetchHead, FetchPartition as PartitionData, FetchResponse};
use crate::codec::{self, LeaderIdAndEpoch};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::{blocking, charge_if_large};
use crate::{ErrorCode, Outcome, Response};

/// The first version with fetch sessions.
const SESSIONS_FROM: i16 = 7;
/// The first version that identifies topics by id.
const TOPIC_IDS_FROM: i16 = 13;
/// The first version with KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_FROM: i16 = 6;

/// The first version that returns the current leader with a leadership error (KIP-951).
const LEADER_FROM: i16 = 16;

/// The most partitions that are read on an async thread.
const PARTITIONS_INLINE_MAX: usize = 2_048;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let RequestContext { version, body, session, .. } = request;
    let body: FetchRequest = codec::decode_body(body, version)?;
    let reader = reader(&body);
    let isolation = codec::isolation(body.isolation_level);
    let fetch = match session.begin_fetch(session_request(&body, version), reader, isolation) {
        Ok(fetch) => fetch,
        Err(error) => return Ok(Outcome::Ready(session_error_response(version, error))),
    };
    let isolation = match isolation {
        Some(isolation) => isolation,
        // Kafka only fails on an invalid isolation level once it has a partition to read.
        None if fetch.partitions.iter().all(|(key, _)| !session.exists_for_read(reader, key)) => {
            Isolation::ReadUncommitted
        }
        None => return Ok(Outcome::Ready(invalid_isolation_response(version, &body))),
    };
    let options = FetchOptions {
        max_wait: Duration::from_millis(u64::try_from(body.max_wait_ms).unwrap_or(0)),
        min_bytes: bytes(body.min_bytes),
        max_bytes: bytes(body.max_bytes),
        reader,
        isolation,
    };
    let is_large = fetch.partitions.len() > PARTITIONS_INLINE_MAX;
    let is_own_rack = session.is_own_rack(&body.rack_id);
    let responder = Responder { version, reader, is_own_rack, session };
    let read = move || {
        let step = responder.session.fetch(fetch, options);
        Outcome::from_step(step, move |fetched| Ok(responder.response(fetched)))
    };
    Ok(if is_large { Outcome::Serial(Box::pin(blocking::handle(read))) } else { read() })
}

fn session_request(body: &FetchRequest, version: i16) -> SessionRequest {
    let mut requested = Vec::new();
    for topic in &body.topics {
        let key = session_topic(version, &topic.topic, topic.topic_id.into_bytes());
        requested.extend(topic.partitions.iter().map(|partition| {
            let index = PartitionIndex::new(partition.partition);
            let key = SessionPartition { topic: key.clone(), partition: index };
            (key, fetch_position(partition))
        }));
    }
    duplicates::merge(
        &mut requested,
        |(partition, _)| partition.clone(),
        |first, later| *first = later,
    );
    let mut forgotten = Vec::new();
    for topic in &body.forgotten_topics_data {
        let key = session_topic(version, &topic.topic, topic.topic_id.into_bytes());
        forgotten.extend(topic.partitions.iter().map(|&partition| SessionPartition {
            topic: key.clone(),
            partition: PartitionIndex::new(partition),
        }));
    }
    let sessions = version >= SESSIONS_FROM;
    SessionRequest {
        session_id: if sessions { body.session_id } else { 0 },
        epoch: if sessions { body.session_epoch } else { -1 },
        uses_topic_ids: version >= TOPIC_IDS_FROM,
        asked: requested,
        forgotten,
    }
}

fn session_topic(version: i16, name: &str, id: [u8; 16]) -> SessionTopic {
    if version >= TOPIC_IDS_FROM {
        SessionTopic::Id(TopicId::from_bytes(id))
    } else {
        SessionTopic::Name(name.into())
    }
}

fn fetch_position(partition: &RequestedPartition) -> PartitionFetchParams {
    PartitionFetchParams {
        offset: Offset::new(partition.fetch_offset),
        current_leader_epoch: epoch(partition.current_leader_epoch),
        last_fetched_epoch: epoch(partition.last_fetched_epoch),
        bytes_max: partition.partition_max_bytes,
    }
}

/// Any negative epoch means "no epoch".
fn epoch(raw: i32) -> LeaderEpoch {
    LeaderEpoch::new(raw.max(LeaderEpoch::NONE.get()))
}

/// Kafka's response to an invalid isolation level. It repeats the error for each partition only in
/// versions that identify topics by name.
fn invalid_isolation_response(version: i16, body: &FetchRequest) -> Response {
    let error = ErrorCode::UnknownServerError;
    let head = FetchHead { throttle_ms: 0, error, session_id: body.session_id };
    if version >= TOPIC_IDS_FROM {
        return FetchResponse::new(version, head, 0, 0).finish();
    }
    let partitions = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut response = FetchResponse::new(version, head, body.topics.len(), partitions);
    for topic in &body.topics {
        response.topic(TopicRef::Name(&topic.topic), topic.partitions.len());
        for requested in &topic.partitions {
            let failed = PartitionData::failed(PartitionIndex::new(requested.partition), error);
            response.partition(&PartitionData { aborted: Some(&[]), ..failed }, Default::default());
        }
    }
    response.finish()
}

/// Any negative replica id means a consumer. Kafka's id for debugging is that of a mirror.
fn reader(body: &FetchRequest) -> Reader {
    if body.replica_id.0 >= 0 || body.replica_state.replica_id.0 >= 0 {
        Reader::Replica
    } else if body.replica_id.0 == -2 {
        Reader::Mirror
    } else {
        Reader::Consumer
    }
}

/// A negative size counts as zero.
fn bytes(size: i32) -> usize {
    usize::try_from(size).unwrap_or(0)
}

fn session_error_response(version: i16, error: SessionError) -> Response {
    let error = match error {
        SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
        SessionError::WrongEpoch => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::TopicIds => ErrorCode::FetchSessionTopicIdError,
    };
    let head = FetchHead { throttle_ms: 0, error, session_id: 0 };
    FetchResponse::new(version, head, 0, 0).finish()
}

struct Responder {
    version: i16,
    reader: Reader,
    is_own_rack: Option<bool>,
    session: Session,
}

impl Responder {
    fn response(&self, fetched: Result<SessionFetched, SessionError>) -> Response {
        let fetched = match fetched {
            Ok(fetched) => fetched,
            Err(error) => return session_error_response(self.version, error),
        };
        self.count_by_rack(&fetched);
        charge_if_large(&self.session, self.encode(fetched.session_id, fetched.partitions))
    }

    fn count_by_rack(&self, fetched: &SessionFetched) {
        let counter = match self.is_own_rack {
            Some(true) => &self.session.rack_bytes().same_rack,
            Some(false) => &self.session.rack_bytes().other_rack,
            None => return,
        };
        let results = fetched.partitions.iter().flat_map(|(_, result)| result);
        counter.add(results.map(|fetched| fetched.records.len as u64).sum());
    }

    fn encode(
        &self,
        session_id: i32,
        sent: Vec<(SessionPartition, Result<Fetched, FetchError>)>,
    ) -> Response {
        let topics = topic_runs(&sent).count();
        let head = FetchHead { throttle_ms: 0, error: ErrorCode::None, session_id };
        let mut response = FetchResponse::new(self.version, head, topics, sent.len());
        let mut sent = sent.into_iter();
        let mut hints = LeaderHints::new(&self.session);
        for _ in 0..topics {
            let run = topic_runs(sent.as_slice()).next().map_or(0, <[_]>::len);
            for (place, (partition, result)) in sent.by_ref().take(run).enumerate() {
                if place == 0 {
                    response.topic((&partition.topic).into(), run);
                }
                match result {
                    Ok(fetched) => write_partition(&mut response, &partition, fetched),
                    Err(error) => {
                        let leader = self.leader(&mut hints, &partition, error);
                        self.write_error(&mut response, &partition, error, leader);
                    }
                }
            }
        }
        // Followers already know the addresses of the brokers.
        match self.reader {
            Reader::Consumer | Reader::Mirror => response.finish_with_leaders(&hints.endpoints()),
            Reader::Replica => response.finish(),
        }
    }

    fn write_error(
        &self,
        response: &mut FetchResponse,
        partition: &SessionPartition,
        error: FetchError,
        current_leader: Option<LeaderIdAndEpoch>,
    ) {
        let code = self.code(error, partition);
        // As in Kafka, the aborted transactions are empty for an unknown partition and null
        // otherwise.
        let aborted = (error == FetchError::UnknownPartition).then_some(&[][..]);
        let failed = PartitionData::failed(partition.partition, code);
        response
            .partition(&PartitionData { aborted, current_leader, ..failed }, Default::default());
    }

    /// The current leader, for a client that has the wrong leader or an old leader epoch.
    fn leader(
        &self,
        hints: &mut LeaderHints<'_>,
        partition: &SessionPartition,
        error: FetchError,
    ) -> Option<LeaderIdAndEpoch> {
        let is_leadership_error = matches!(
            error,
            FetchError::NotLeader | FetchError::UnknownReplica | FetchError::FencedLeaderEpoch
        );
        if self.version < LEADER_FROM || !is_leadership_error {
            return None;
        }
        hints.leader((&partition.topic).into(), partition.partition)
    }

    fn code(&self, error: FetchError, partition: &SessionPartition) -> ErrorCode {
        match (error, &partition.topic) {
            // As in Kafka. Clients report this error, whereas they retry a storage error silently.
            (FetchError::Corrupt, _) => ErrorCode::CorruptMessage,
            (FetchError::Storage, _) if self.version < STORAGE_ERROR_FROM => {
                ErrorCode::NotLeaderOrFollower
            }
            (FetchError::UnknownPartition, topic)
                if !self.session.may_fetch(self.reader, topic) =>
            {
                ErrorCode::TopicAuthorizationFailed
            }
            (FetchError::UnknownPartition, SessionTopic::Id(id))
                if !self.session.metadata().has_topic_id(*id) =>
            {
                ErrorCode::UnknownTopicId
            }
            _ => partition_errors::read_code(error),
        }
    }
}

fn write_partition(response: &mut FetchResponse, partition: &SessionPartition, fetched: Fetched) {
    let data = PartitionData {
        high_watermark: fetched.high_watermark,
        last_stable_offset: fetched.last_stable_offset,
        log_start: fetched.log_start,
        aborted: fetched.aborted.as_deref(),
        diverging_epoch: fetched.diverging.map(|epoch_end| (epoch_end.epoch, epoch_end.end)),
        ..PartitionData::failed(partition.partition, ErrorCode::None)
    };
    response.partition(&data, fetched.records);
}

/// The runs of consecutive partitions with the same topic. Each run is one topic entry.
fn topic_runs<T>(sent: &[(SessionPartition, T)]) -> impl Iterator<Item = &[(SessionPartition, T)]> {
    sent.chunk_by(|(a, _), (b, _)| a.topic == b.topic)
}
