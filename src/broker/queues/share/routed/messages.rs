//! The requests that a routed member's broker sends to the leaders, and their responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker_operations::data::fetch::charged_records;
use highwater_broker_peers::{PeerRequest, peer_requests};
use highwater_env::ByteBudget;
use highwater_log::Slice;
use highwater_types::Offset;
use highwater_types::wire::{
    NoneAs, Nullable, StructReader, StructWriter, Wire, WireError, wire_structs,
};

use crate::share::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, AcquiredRange, RecordStates,
    SharePartitionError, SharePartitionRequest, SharePartitionResponse, TopicIdPartition,
};

/// The time that a watch may take beyond its wait, such as for loading share-partitions.
const WATCH_TIMEOUT: Duration = Duration::from_secs(5);

wire_structs! {
    /// Acknowledges records, and then acquires records without waiting if both limits are positive.
    struct ServeMember {
        group: String,
        member: String,
        partitions: Vec<PartitionRequest>,
        records_max: i64,
        bytes_max: i32,
    }

    /// A request of its own, so that a broker that does not know failures refuses it.
    struct ServeFailures {
        request: ServeMember,
        /// One for each acknowledgement of the request, in order.
        failures: Vec<WorkerFailure>,
    }

    struct WorkerFailure {
        reason: Option<String>,
        delay_ms: i64 = -1,
    }

    struct PartitionRequest {
        id: TopicIdPartition,
        acknowledgements: Vec<AcknowledgedOffsets>,
    }

    struct AcknowledgedOffsets {
        first: Offset,
        end: Offset,
        /// Kafka's id of the acknowledge type, or 5 for a revocation.
        kind: i8,
        /// -1 for any delivery.
        delivery_count: i16,
        /// `None` for any load.
        load_id: Option<i32> [2..] as NoneAs<-1>,
    }

    struct ServedMember {
        lock_duration_ms: i32,
        /// Those with records or an error.
        partitions: Vec<PartitionResponse>,
    }

    struct PartitionResponse {
        id: TopicIdPartition,
        acknowledge_error: Option<SharePartitionError>,
        fetch_error: Option<SharePartitionError>,
        records: Bytes,
        acquired: Vec<AcquiredOffsets>,
    }

    struct AcquiredOffsets {
        first: Offset,
        end: Offset,
        delivery_count: i16,
        load_id: i32 [2..],
    }

    /// Waits until a partition has a record to acquire, or fails.
    struct WatchRecords {
        group: String,
        partitions: Vec<TopicIdPartition>,
        wait_ms: i32,
    }

    struct WatchedRecords {
        has_records: bool,
        failures: Vec<Failure>,
    }

    struct Failure {
        id: TopicIdPartition,
        error: Option<SharePartitionError>,
    }

    /// Releases all records that a member holds. The response is false if its group is not in use.
    struct ReleaseRecords {
        group: String,
        member: String,
    }

    /// The response lists the share-partitions that are loaded.
    struct CountRecords {
        group: String,
        partitions: Vec<TopicIdPartition>,
    }

    struct CountedRecords {
        id: TopicIdPartition,
        acquired: i64,
        waiting: i64,
        archiving: i64,
        archived: i64,
    }
}

peer_requests! {
    110 ServeMember -> ServedMember;
    114 ServeFailures -> ServedMember;
    112 ReleaseRecords -> bool;
    113 CountRecords -> Vec<CountedRecords>;
}

impl PeerRequest for WatchRecords {
    const KEY: i16 = 111;
    type Response = WatchedRecords;

    fn timeout(&self) -> Duration {
        self.wait() + WATCH_TIMEOUT
    }
}

impl WatchRecords {
    pub(super) fn wait(&self) -> Duration {
        Duration::from_millis(self.wait_ms.try_into().unwrap_or(0))
    }
}

impl PartitionRequest {
    pub(super) fn new(id: TopicIdPartition, acknowledgements: &[Acknowledgement]) -> Self {
        let encoded = acknowledgements.iter().map(|acknowledgement| AcknowledgedOffsets {
            first: acknowledgement.offsets.start,
            end: acknowledgement.offsets.end,
            kind: acknowledgement.kind as i8,
            delivery_count: acknowledgement.delivery_count.unwrap_or(-1),
            load_id: acknowledgement.load_id,
        });
        Self { id, acknowledgements: encoded.collect() }
    }

    pub(super) fn acknowledgements(&self) -> SharePartitionRequest {
        let mut decoded = Vec::with_capacity(self.acknowledgements.len());
        for encoded in &self.acknowledgements {
            let mut kinds = AcknowledgeType::ALL.into_iter().chain([AcknowledgeType::Revoke]);
            let kind = kinds.find(|kind| *kind as i8 == encoded.kind);
            decoded.push(Acknowledgement {
                offsets: encoded.first..encoded.end,
                kind: kind.ok_or("Unknown acknowledge type.")?,
                delivery_count: Some(encoded.delivery_count).filter(|count| *count != -1),
                load_id: encoded.load_id,
                failure: None,
            });
        }
        Ok(decoded)
    }
}

impl WorkerFailure {
    pub(super) fn of(acknowledgement: &Acknowledgement) -> Self {
        let Some(failure) = &acknowledgement.failure else { return Self::default() };
        Self {
            reason: failure.reason.as_deref().map(str::to_owned),
            delay_ms: failure.delay.map_or(-1, |delay| delay.as_millis() as i64),
        }
    }

    pub(super) fn add_to(self, acknowledgement: &mut Acknowledgement) {
        let reason = self.reason.map(Arc::from);
        let delay = u64::try_from(self.delay_ms).ok().map(Duration::from_millis);
        acknowledgement.failure = Some(Arc::new(crate::share::Failure { reason, delay }));
    }
}

impl ServedMember {
    pub(super) fn failed(ids: &[TopicIdPartition], error: SharePartitionError) -> Self {
        let partitions = ids.iter().map(|id| PartitionResponse {
            id: *id,
            acknowledge_error: Some(error),
            fetch_error: Some(error),
            ..PartitionResponse::default()
        });
        Self { lock_duration_ms: 0, partitions: partitions.collect() }
    }
}

impl PartitionResponse {
    /// Returns `None` if there is nothing to report.
    pub(super) fn new(
        id: TopicIdPartition,
        response: &SharePartitionResponse,
        records: Bytes,
    ) -> Option<Self> {
        let &SharePartitionResponse { acknowledge_error, fetch_error, .. } = response;
        let acquired = response.acquired.iter().map(|range| AcquiredOffsets {
            first: range.offsets.start,
            end: range.offsets.end,
            delivery_count: range.delivery_count,
            load_id: range.load_id,
        });
        let acquired: Vec<_> = acquired.collect();
        let is_empty = acquired.is_empty() && acknowledge_error.or(fetch_error).is_none();
        (!is_empty).then_some(Self { id, acknowledge_error, fetch_error, records, acquired })
    }

    /// The records count against `pool` for as long as they exist.
    pub(super) fn into_records(self, pool: &Arc<ByteBudget>) -> (Slice, Vec<AcquiredRange>) {
        let acquired = self.acquired.iter().map(|acquired| AcquiredRange {
            offsets: acquired.first..acquired.end,
            delivery_count: acquired.delivery_count,
            load_id: acquired.load_id,
        });
        (charged_records(self.records, pool), acquired.collect())
    }
}

impl CountedRecords {
    pub(super) fn new(id: TopicIdPartition, states: RecordStates) -> Self {
        let RecordStates { acquired, waiting, archiving, archived } = states;
        Self { id, acquired, waiting, archiving, archived }
    }

    pub(super) fn states(&self) -> RecordStates {
        let &Self { acquired, waiting, archiving, archived, .. } = self;
        RecordStates { acquired, waiting, archiving, archived }
    }
}

impl Wire for TopicIdPartition {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError> {
        Ok(Self { topic_id: r.uuid()?, partition: Wire::read(r, version)? })
    }

    fn write(&self, w: &mut StructWriter, version: i16) {
        w.uuid(self.topic_id);
        self.partition.write(w, version);
    }
}

/// A code, and an offset for the errors that name one. The code of a later version counts as an
/// unknown outcome.
impl Nullable for SharePartitionError {
    fn read_nullable(r: &mut StructReader<'_>, _: i16) -> Result<Option<Self>, WireError> {
        let code = r.i8()?;
        let offset = Offset::new(r.i64()?);
        Ok(Some(match code {
            0 => return Ok(None),
            1 => Self::UnknownTopicId,
            2 => Self::UnknownPartition,
            3 => Self::Denied,
            4 => Self::NotLeader,
            5 => Self::Fenced,
            6 => Self::NotInitialized,
            7 => Self::NotLoaded,
            8 => Self::StateUnavailable,
            9 => Self::NoMemory,
            10 => Self::Storage,
            11 => Self::Corrupt,
            12 => Self::Invalid("The leader of the partition found the request invalid."),
            13 => AcknowledgeError::Unordered.into(),
            14 => AcknowledgeError::NeverAcquired(offset).into(),
            15 => AcknowledgeError::NotAcquired(offset).into(),
            16 => AcknowledgeError::OtherMember(offset).into(),
            17 => AcknowledgeError::RenewDisabled.into(),
            19 => AcknowledgeError::AlreadyAccepted(offset).into(),
            _ => Self::LeaderUnavailable,
        }))
    }

    fn write_nullable(error: Option<&Self>, w: &mut StructWriter, _: i16) {
        let (code, offset) = match error.copied() {
            None => (0, None),
            Some(Self::UnknownTopicId) => (1, None),
            Some(Self::UnknownPartition) => (2, None),
            Some(Self::Denied) => (3, None),
            Some(Self::NotLeader) => (4, None),
            Some(Self::Fenced) => (5, None),
            Some(Self::NotInitialized) => (6, None),
            Some(Self::NotLoaded) => (7, None),
            Some(Self::StateUnavailable) => (8, None),
            Some(Self::NoMemory) => (9, None),
            Some(Self::Storage) => (10, None),
            Some(Self::Corrupt) => (11, None),
            Some(Self::Invalid(_)) => (12, None),
            Some(Self::Acknowledge(AcknowledgeError::Unordered)) => (13, None),
            Some(Self::Acknowledge(AcknowledgeError::NeverAcquired(at))) => (14, Some(at)),
            Some(Self::Acknowledge(AcknowledgeError::NotAcquired(at))) => (15, Some(at)),
            Some(Self::Acknowledge(AcknowledgeError::OtherMember(at))) => (16, Some(at)),
            Some(Self::Acknowledge(AcknowledgeError::RenewDisabled)) => (17, None),
            Some(Self::LeaderUnavailable) => (18, None),
            Some(Self::Acknowledge(AcknowledgeError::AlreadyAccepted(at))) => (19, Some(at)),
        };
        w.i8(code);
        w.i64(offset.unwrap_or(Offset::NONE).get());
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::{Random, SeededRandom};

    use super::*;

    fn encoded(message: &impl Wire) -> Vec<u8> {
        let mut writer = StructWriter::default();
        message.write(&mut writer, 2);
        writer.into_bytes()
    }

    #[test]
    fn every_error_keeps_its_code() {
        for code in 0..=18 {
            let bytes = [[code].as_slice(), &[0xff; 8]].concat();
            let error = <Option<SharePartitionError>>::read(&mut StructReader::new(&bytes), 0);
            assert_eq!(encoded(&error.unwrap()), bytes);
        }
    }

    #[test]
    fn a_damaged_request_is_refused_or_has_acknowledgements_that_encode_to_it() {
        let offsets = Offset::new(3)..Offset::new(5);
        let kind = AcknowledgeType::Reject;
        let any_delivery = Acknowledgement::new(offsets, kind);
        let valid = [Acknowledgement { delivery_count: Some(2), load_id: Some(7), ..any_delivery }];
        let random = SeededRandom::new(932);
        let mut accepted = 0;
        for _ in 0..5_000 {
            let mut bytes = encoded(&PartitionRequest::new(Default::default(), &valid));
            let position = random.next_u64() as usize % bytes.len();
            bytes[position] = random.next_u64() as u8;
            let Ok(request) = PartitionRequest::read(&mut StructReader::new(&bytes), 2) else {
                continue;
            };
            if let Ok(acknowledgements) = request.acknowledgements() {
                assert_eq!(PartitionRequest::new(request.id, &acknowledgements), request);
                accepted += 1;
            }
        }
        assert!((1..5_000).contains(&accepted), "{accepted}");
    }
}
