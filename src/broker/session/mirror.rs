//! The commands of the mirror.

use std::sync::Arc;

use highwater_metadata::ReadOnlyTopic;
use highwater_observe::MirrorMetrics;
use highwater_security::acl::{Operation, Resource};
use tokio::sync::oneshot;

use super::{Denied, Session};
use crate::BoxFuture;
use crate::mirror_link::{MirrorRequest, MirrorResponse};

const NO_MIRROR: &str = "this broker mirrors nothing; start it with --mirror-config FILE";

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
