//! How the broker reaches its mirror, which is in a crate above: the commands `highwater mirror`,
//! and the rules that the mirror's configuration sets for clients.

use std::sync::Arc;

use highwater_broker_operations::admin::MirrorRules;
use highwater_metadata::ReadOnlyTopic;
use highwater_observe::MirrorMetrics;
use highwater_security::acl::{Operation, Resource};
use highwater_types::wire::wire_structs;
use highwater_types::{Offset, PartitionIndex};
use tokio::sync::{mpsc, oneshot};

use super::{Denied, Session};
use crate::BoxFuture;

const NO_MIRROR: &str = "this broker mirrors nothing; start it with --mirror-config FILE";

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

impl Session {
    /// Dropping the future cancels a command that has not begun to change anything.
    pub fn mirror_command(
        &self,
        request: MirrorRequest,
    ) -> Result<BoxFuture<MirrorResponse>, Denied> {
        let change = match request.command {
            MirrorRequest::DESCRIBE => None,
            MirrorRequest::STOP => Some("stopped mirroring"),
            _ => Some("started mirroring"),
        };
        let operation = if change.is_some() { Operation::Alter } else { Operation::Describe };
        self.authorize(operation, Resource::CLUSTER)?;
        let session = self.clone();
        Ok(Box::pin(async move {
            let response = session.call_mirror(request).await;
            if let Some(change) = change {
                for partitions in response.partitions.chunk_by(|a, b| a.topic == b.topic) {
                    session.audit(change, &partitions[0].topic);
                }
            }
            response
        }))
    }

    /// Fails if a front end must not create `topic` for itself, because it would hide the source's.
    pub fn check_not_reserved(&self, topic: &str) -> Result<(), ReadOnlyTopic> {
        if self.broker().admin().is_reserved(topic) { Err(ReadOnlyTopic) } else { Ok(()) }
    }

    pub fn mirror_metrics(&self) -> Option<&Arc<MirrorMetrics>> {
        self.broker().mirror.get().map(|link| &link.metrics)
    }

    async fn call_mirror(&self, request: MirrorRequest) -> MirrorResponse {
        let refusal = |reason: &str| MirrorResponse::refusal(vec![reason.to_owned()]);
        let Some(link) = self.broker().mirror.get() else { return refusal(NO_MIRROR) };
        let (sender, response) = oneshot::channel();
        // If the mirror has ended, the sender is dropped.
        let _ = link.commands.send((request, sender)).await;
        response.await.unwrap_or_else(|_| refusal("the broker is shutting down"))
    }
}
