//! How the broker reaches its mirror, which is in a crate above: the commands `highwater mirror`,
//! and the rules that the mirror's configuration sets for clients.

use std::sync::Arc;

use highwater_broker_operations::admin::MirrorRules;
use highwater_observe::MirrorMetrics;
use highwater_types::wire::wire_structs;
use highwater_types::{Offset, PartitionIndex};
use tokio::sync::{mpsc, oneshot};

#[derive(Debug)]
pub struct MirrorLink {
    pub commands: mpsc::Sender<MirrorCall>,
    pub rules: Arc<dyn MirrorRules>,
    pub metrics: Arc<MirrorMetrics>,
}

/// What sessions need of a [`MirrorLink`]. Its rules are with the admin component.
#[derive(Debug)]
pub(crate) struct AttachedMirror {
    pub(crate) commands: mpsc::Sender<MirrorCall>,
    pub(crate) metrics: Arc<MirrorMetrics>,
}

/// A command, and where its response goes. It is cancelled when that is closed.
pub type MirrorCall = (MirrorRequest, oneshot::Sender<MirrorResponse>);

wire_structs! {
    /// The body of Highwater's own request Mirror.
    struct MirrorRequest {
        command: i8,
        /// Patterns for whole topic names; empty for all topics.
        topics: Vec<String>,
        wait_ms: i32,
        /// `--force` of `stop`, and `--truncate` of `start`.
        force: bool,
    }

    struct MirrorResponse {
        throttle_time_ms: i32,
        error_code: i16,
        /// Why the command was refused.
        errors: Vec<String>,
        source_cluster_id: Option<String>,
        /// For `stop` and `start`, the partitions that have changed their state.
        partitions: Vec<MirroredPartition>,
        /// What else the operator should know.
        notes: Vec<String>,
    }

    struct MirroredPartition {
        topic: String,
        partition: PartitionIndex,
        state: String,
        /// The source's high watermark; -1 if unknown.
        source_offset: Offset,
        /// The local high watermark; -1 if the log is offline.
        destination_offset: Offset,
        error: Option<String>,
    }
}

impl MirrorRequest {
    /// Far above the keys that Kafka will assign.
    pub const API_KEY: i16 = 18_519;
    pub const DESCRIBE: i8 = 0;
    pub const STOP: i8 = 1;
    pub const START: i8 = 2;
}

impl MirrorResponse {
    pub fn refusal(errors: Vec<String>) -> Self {
        let error_code = highwater_types::error_code::ErrorCode::InvalidRequest.number();
        Self { error_code, errors, ..Self::default() }
    }
}
