//! The requests that a routed member's broker sends to the leaders, and their responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker_operations::data::fetch::charged_records;
use highwater_broker_peers::PeerRequest;
use highwater_env::ByteBudget;
use highwater_log::Slice;
use highwater_types::Offset;
use highwater_types::wire::{Nullable, StructReader, StructWriter, Wire, WireError, wire_structs};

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
        first: i64,
        end: i64,
        /// Kafka's id of the acknowledge type, or 5 for a revocation.
        kind: i8,
        /// -1 for any delivery.
        delivery_count: i16,
        /// -1 for any load.
        load_id: i32 [2..] = -1,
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
        first: i64,
        end: i64,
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

impl PeerRequest for ServeMember {
    const KEY: i16 = 110;
    type Response = ServedMember;
}

impl PeerRequest for ServeFailures {
    const KEY: i16 = 114;
    type Response = ServedMember;
}

impl PeerRequest for WatchRecords {
    const KEY: i16 = 111;
    type Response = WatchedRecords;

    fn timeout(&self) -> Duration {
        self.wait() + WATCH_TIMEOUT
    }
}

impl PeerRequest for ReleaseRecords {
    const KEY: i16 = 112;
    type Response = bool;
}

impl PeerRequest for CountRecords {
    const KEY: i16 = 113;
    type Response = Vec<CountedRecords>;
}

impl WatchRecords {
    pub(super) fn wait(&self) -> Duration {
        Duration::from_millis(self.wait_ms.try_into().unwrap_or(0))
    }
}

impl PartitionRequest {
    pub(super) fn new(id: TopicIdPartition, acknowledgements: &[Acknowledgement]) -> Self {
        let encoded = acknowledgements.iter().map(|acknowledgement| AcknowledgedOffsets {
            first: acknowledgement.offsets.start.get(),
            end: acknowledgement.offsets.end.get(),
            kind: acknowledgement.kind as i8,
            delivery_count: acknowledgement.delivery_count.unwrap_or(-1),
            load_id: acknowledgement.load_id.unwrap_or(-1),
        });
        Self { id, acknowledgements: encoded.collect() }
    }

    pub(super) fn acknowledgements(&self) -> SharePartitionRequest {
        let mut decoded = Vec::with_capacity(self.acknowledgements.len());
        for encoded in &self.acknowledgements {
            let mut kinds = AcknowledgeType::ALL.into_iter().chain([AcknowledgeType::Revoke]);
            let kind = kinds.find(|kind| *kind as i8 == encoded.kind);
            decoded.push(Acknowledgement {
                offsets: Offset::new(encoded.first)..Offset::new(encoded.end),
                kind: kind.ok_or("Unknown acknowledge type.")?,
                delivery_count: Some(encoded.delivery_count).filter(|count| *count != -1),
                load_id: Some(encoded.load_id).filter(|id| *id != -1),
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
            first: range.offsets.start.get(),
            end: range.offsets.end.get(),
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
            offsets: Offset::new(acquired.first)..Offset::new(acquired.end),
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
        use SharePartitionError as Error;
        let code = r.i8()?;
        let offset = Offset::new(r.i64()?);
        Ok(Some(match code {
            0 => return Ok(None),
            1 => Error::UnknownTopicId,
            2 => Error::UnknownPartition,
            3 => Error::Denied,
            4 => Error::NotLeader,
            5 => Error::Fenced,
            6 => Error::NotInitialized,
            7 => Error::NotLoaded,
            8 => Error::StateUnavailable,
            9 => Error::NoMemory,
            10 => Error::Storage,
            11 => Error::Corrupt,
            12 => Error::Invalid("The leader of the partition found the request invalid."),
            13 => AcknowledgeError::Unordered.into(),
            14 => AcknowledgeError::NeverAcquired(offset).into(),
            15 => AcknowledgeError::NotAcquired(offset).into(),
            16 => AcknowledgeError::OtherMember(offset).into(),
            17 => AcknowledgeError::RenewDisabled.into(),
            19 => AcknowledgeError::AlreadyAccepted(offset).into(),
            _ => Error::LeaderUnavailable,
        }))
    }

    fn write_nullable(error: Option<&Self>, w: &mut StructWriter, _: i16) {
        use SharePartitionError as Error;
        let (code, offset) = match error.copied() {
            None => (0, None),
            Some(Error::UnknownTopicId) => (1, None),
            Some(Error::UnknownPartition) => (2, None),
            Some(Error::Denied) => (3, None),
            Some(Error::NotLeader) => (4, None),
            Some(Error::Fenced) => (5, None),
            Some(Error::NotInitialized) => (6, None),
            Some(Error::NotLoaded) => (7, None),
            Some(Error::StateUnavailable) => (8, None),
            Some(Error::NoMemory) => (9, None),
            Some(Error::Storage) => (10, None),
            Some(Error::Corrupt) => (11, None),
            Some(Error::Invalid(_)) => (12, None),
            Some(Error::Acknowledge(AcknowledgeError::Unordered)) => (13, None),
            Some(Error::Acknowledge(AcknowledgeError::NeverAcquired(at))) => (14, Some(at)),
            Some(Error::Acknowledge(AcknowledgeError::NotAcquired(at))) => (15, Some(at)),
            Some(Error::Acknowledge(AcknowledgeError::OtherMember(at))) => (16, Some(at)),
            Some(Error::Acknowledge(AcknowledgeError::RenewDisabled)) => (17, None),
            Some(Error::LeaderUnavailable) => (18, None),
            Some(Error::Acknowledge(AcknowledgeError::AlreadyAccepted(at))) => (19, Some(at)),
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
