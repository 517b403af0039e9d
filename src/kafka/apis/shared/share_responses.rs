//! The responses of ShareFetch and ShareAcknowledge, which differ only in their partitions. Records
//! are not copied.

use std::collections::BTreeMap;

use highwater_broker::Step;
use highwater_broker::session::{MetadataView, Node, Session, TopicRef, Topology};
use highwater_broker::share::{
    AcknowledgeError, SharePartitionError, SharePartitionResponse, ShareRequestError,
    ShareResponse, TopicIdPartition,
};
use highwater_types::BrokerId;
use highwater_types::wire::Writer;

use crate::codec::share_requests::Decoded;
use crate::handler::ResponsePart;
use crate::responses::charge_if_large;
use crate::{ErrorCode, Outcome, Response, codec};

/// The initial buffer size for the top-level fields, and for each partition.
const HEAD_BYTES: usize = 32;
const PARTITION_BYTES: usize = 72;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    Fetch,
    Acknowledge,
    /// ShareAcknowledge before version 2.
    AcknowledgeWithoutLockTimeout,
}

pub fn serve(session: &Session, request: Decoded<'_>, layout: Layout) -> Outcome {
    let step = request
        .map_or_else(|error| Step::Now(Err(error)), |request| session.share_request(request));
    let session = session.clone();
    Outcome::from_step(step, move |result| Ok(encode(&session, layout, result)))
}

fn encode(
    session: &Session,
    layout: Layout,
    result: Result<ShareResponse, ShareRequestError>,
) -> Response {
    let error = result.as_ref().err().map(|error| (request_code(*error), error.to_string()));
    let (lock_duration_ms, partitions) = result
        .map(|response| (response.lock_duration_ms, Vec::from_iter(response.partitions)))
        .unwrap_or_default();
    let writer = Writer::new(HEAD_BYTES + partitions.len() * PARTITION_BYTES, true);
    let metadata = &session.metadata();
    let topology = session.topology(metadata);
    let mut encoder = Encoder {
        metadata,
        topology,
        layout,
        writer,
        response: Response::default(),
        leaders: BTreeMap::new(),
    };
    encoder.writer.int32(0);
    encoder.error(error);
    if layout != Layout::AcknowledgeWithoutLockTimeout {
        encoder.writer.int32(lock_duration_ms);
    }
    encoder.topics(partitions);
    charge_if_large(session, encoder.finish())
}

struct Encoder<'a> {
    metadata: &'a MetadataView,
    topology: Topology<'a>,
    layout: Layout,
    writer: Writer,
    response: Response,
    /// The brokers that a partition names as its leader, whose addresses follow (KIP-951).
    leaders: BTreeMap<BrokerId, Node<'a>>,
}

impl Encoder<'_> {
    fn topics(&mut self, mut partitions: Vec<(TopicIdPartition, SharePartitionResponse)>) {
        let topics: Vec<_> =
            partitions.chunk_by_mut(|(a, _), (b, _)| a.topic_id == b.topic_id).collect();
        self.writer.len(Some(topics.len()));
        for topic in topics {
            self.writer.uuid(topic[0].0.topic_id);
            self.writer.len(Some(topic.len()));
            for (id, partition) in topic {
                self.partition(*id, std::mem::take(partition));
            }
            self.writer.tag_count(0);
        }
    }

    fn partition(&mut self, id: TopicIdPartition, partition: SharePartitionResponse) {
        let SharePartitionResponse { acknowledge_error, fetch_error, records, acquired } =
            partition;
        let describe = |error: SharePartitionError| (partition_code(error), error.to_string());
        self.writer.int32(id.partition.get());
        if self.layout == Layout::Fetch {
            self.error(fetch_error.map(describe));
        }
        self.error(acknowledge_error.map(describe));
        let mut codes = [fetch_error, acknowledge_error].into_iter().flatten().map(partition_code);
        self.current_leader(codes.any(|code| code == ErrorCode::NotLeaderOrFollower).then_some(id));
        if self.layout == Layout::Fetch {
            self.writer.len(Some(records.len));
            if records.len > 0 {
                self.response.parts.push(ResponsePart::Inline(self.writer.split()));
                self.response.parts.push(ResponsePart::Records(records));
            }
            self.writer.len(Some(acquired.len()));
            for range in acquired {
                self.writer.int64(range.offsets.start.get());
                self.writer.int64(range.offsets.end.get() - 1);
                self.writer.int16(range.delivery_count);
                self.writer.tag_count(0);
            }
        }
        self.writer.tag_count(0);
    }

    fn error(&mut self, error: Option<(ErrorCode, String)>) {
        self.writer.int16(error.as_ref().map_or(ErrorCode::None, |(code, _)| *code).number());
        self.writer.text(error.as_ref().map(|(_, message)| message.as_str()));
    }

    /// As in Kafka, the leader and its epoch are 0 unless a partition has a leadership error.
    fn current_leader(&mut self, misdirected: Option<TopicIdPartition>) {
        let (leader, epoch) = misdirected.map_or((0, 0), |id| {
            let state =
                self.metadata.partition_for_describe(TopicRef::Id(id.topic_id), id.partition);
            let leader = state
                .and_then(|state| Some((self.topology.node(state.leader)?, state.leader_epoch)));
            self.leaders.extend(leader.map(|(node, _)| (node.id, node)));
            leader.map_or((-1, -1), |(node, epoch)| (node.id.get(), epoch.get()))
        });
        self.writer.int32(leader);
        self.writer.int32(epoch);
        self.writer.tag_count(0);
    }

    fn finish(mut self) -> Response {
        codec::write_endpoints(&mut self.writer, self.leaders.values());
        self.writer.tag_count(0);
        self.response.parts.push(ResponsePart::Inline(self.writer.into_inner()));
        self.response
    }
}

fn request_code(error: ShareRequestError) -> ErrorCode {
    match error {
        ShareRequestError::Disabled => ErrorCode::UnsupportedVersion,
        ShareRequestError::Denied => ErrorCode::GroupAuthorizationFailed,
        ShareRequestError::Invalid(_) => ErrorCode::InvalidRequest,
        ShareRequestError::SessionNotFound => ErrorCode::ShareSessionNotFound,
        ShareRequestError::WrongSessionEpoch => ErrorCode::InvalidShareSessionEpoch,
        ShareRequestError::TooManySessions | ShareRequestError::NoMemory => {
            ErrorCode::ShareSessionLimitReached
        }
    }
}

fn partition_code(error: SharePartitionError) -> ErrorCode {
    use SharePartitionError as Error;
    match error {
        Error::UnknownTopicId => ErrorCode::UnknownTopicId,
        Error::UnknownPartition | Error::NotLoaded => ErrorCode::UnknownTopicOrPartition,
        Error::Denied => ErrorCode::TopicAuthorizationFailed,
        Error::NotLeader | Error::Fenced => ErrorCode::NotLeaderOrFollower,
        Error::LeaderUnavailable => ErrorCode::NotLeaderOrFollower,
        Error::NotInitialized => ErrorCode::UnknownServerError,
        // Kafka sends COORDINATOR_NOT_AVAILABLE for the first, which these APIs do not list among
        // their errors. Clients retry this one.
        Error::StateUnavailable | Error::NoMemory | Error::Storage => ErrorCode::KafkaStorageError,
        Error::Corrupt => ErrorCode::CorruptMessage,
        Error::Invalid(_)
        | Error::Acknowledge(AcknowledgeError::Unordered | AcknowledgeError::NeverAcquired(_)) => {
            ErrorCode::InvalidRequest
        }
        Error::Acknowledge(
            AcknowledgeError::NotAcquired(_)
            | AcknowledgeError::AlreadyAccepted(_)
            | AcknowledgeError::OtherMember(_)
            | AcknowledgeError::RenewDisabled,
        ) => ErrorCode::InvalidRecordState,
    }
}
