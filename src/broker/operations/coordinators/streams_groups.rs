//! Routes the requests of streams groups to the group coordinator.

use std::sync::Arc;

use highwater_broker_peers::router::Reach;
use highwater_coordinator::Request;
use highwater_coordinator::groups::{GroupCommand, requests};
use highwater_coordinator::streams::StreamsCommand;
use highwater_env::BoxFuture;

use super::Coordinators;
use super::shards::CoordinatorError;

impl Coordinators {
    pub fn supports_streams_protocol(&self) -> bool {
        self.metadata.image().streams_version() >= 1 && self.is_protocol_enabled("streams")
    }

    /// Sends a command to the shard of its group; see [`Self::call_with`].
    pub fn streams_group_call<R: Request<StreamsCommand>>(
        self: &Arc<Self>,
        reach: Reach,
        request: R,
    ) -> BoxFuture<Result<R::Response, CoordinatorError>> {
        let command: StreamsCommand = request.into();
        let group = command.group_id().to_owned();
        let reply = self.group_call(reach, &group, GroupCommand::Streams(command));
        Box::pin(async move { Ok(R::response(*requests::Streams::response(reply.await?))) })
    }
}
