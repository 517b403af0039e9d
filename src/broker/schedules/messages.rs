//! The requests of a scheduler to the leaders of its targets. A response has one result for each
//! target of the request, and the other fields of a result with an `error` mean nothing.

use std::time::Duration;

use bytes::Bytes;
use highwater_broker_partitions::partition::FiringToken;
use highwater_broker_peers::peer_requests;
use highwater_broker_peers::router::PartitionRef;
use highwater_log::schedule::firing_log::Target;
use highwater_types::Offset;
use highwater_types::wire::wire_structs;

/// The longest that one target holds back the others of a scheduler.
const TIMEOUT: Duration = Duration::from_secs(5);

wire_structs! {
    /// Precedes the intents of a round.
    struct BeginFirings {
        source: PartitionRef,
        targets: Vec<PartitionRef>,
    }

    struct BegunFiring {
        error: Option<String>,
        token: FiringToken,
        log_end_offset: Offset,
    }

    /// Follows the sync of the intents.
    struct AppendFirings {
        source: PartitionRef,
        firings: Vec<FiringBatches>,
    }

    struct FiringBatches {
        target: PartitionRef,
        token: FiringToken,
        batches: Vec<Bytes>,
    }

    struct AppendedFiring {
        error: Option<String>,
        /// One for each record. They are durable.
        offsets: Vec<Offset>,
    }

    /// Fences an intent in doubt, and searches a part of its target.
    struct SearchFiring {
        source: PartitionRef,
        source_topic: String,
        target: PartitionRef,
        from: Offset,
        /// The offsets in the source of the records to find.
        records: Vec<Offset>,
    }

    struct SearchedFiring {
        error: Option<String>,
        /// Releases the hold on what was found.
        token: FiringToken,
        /// They are durable.
        found: Vec<FoundRecord>,
        /// Where the search continues.
        next_offset: Offset,
        log_start_offset: Offset,
        log_end_offset: Offset,
    }

    struct FoundRecord {
        source_offset: Offset,
        target_offset: Offset,
    }

    /// Follows the sync of the outcomes.
    struct ReleaseHolds {
        source: PartitionRef,
        holds: Vec<LeasedHold>,
    }

    struct LeasedHold {
        target: PartitionRef,
        token: FiringToken,
    }
}

peer_requests! {
    200 BeginFirings -> Vec<BegunFiring>, TIMEOUT;
    201 AppendFirings -> Vec<AppendedFiring>, TIMEOUT;
    202 SearchFiring -> SearchedFiring, TIMEOUT;
    /// False for a target that the broker does not lead.
    203 ReleaseHolds -> Vec<bool>, TIMEOUT;
}

pub(crate) fn partition_of(target: &Target) -> PartitionRef {
    PartitionRef { topic_id: target.topic_id, index: target.partition }
}
