//! Routes the requests of streams groups to the group coordinator.

use std::sync::Arc;

use highwater_broker_peers::router::Reach;
use highwater_config::BrokerSettings;
use highwater_config::streams::StreamsSettings;
use highwater_coordinator::group_shard::{GroupShard, ShardCommand, ShardReply};
use highwater_coordinator::streams::{StreamsCommand, StreamsReply, StreamsSettingsSource};
use highwater_env::BoxFuture;
use highwater_metadata::{ConfigResource, Image};

use super::Coordinators;
use super::shards::CoordinatorError;
use crate::admin::configs::BrokerConfigs;

#[derive(Debug)]
pub(super) struct BrokerStreamsSettings(pub(super) Arc<BrokerSettings>);

impl StreamsSettingsSource for BrokerStreamsSettings {
    fn resolve(&self, image: &Image, group: &str) -> StreamsSettings {
        let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
        StreamsSettings::resolve(BrokerConfigs::at(&self.0, image).layers(), &overrides)
    }
}

impl Coordinators {
    pub fn supports_streams_protocol(&self) -> bool {
        self.metadata.image().streams_version() >= 1 && self.is_protocol_enabled("streams")
    }

    /// Sends a command to the shard of its group; see [`Self::call_with`].
    pub fn streams_group_call(
        self: &Arc<Self>,
        reach: Reach,
        command: StreamsCommand,
    ) -> BoxFuture<Result<StreamsReply, CoordinatorError>> {
        let group = command.group_id().to_owned();
        let reply = self.call_with::<GroupShard>(reach, &group, ShardCommand::Streams(command));
        Box::pin(async move {
            match reply.await? {
                ShardReply::Streams(reply) => Ok(*reply),
                other => unreachable!("{other:?} does not respond to a streams group command"),
            }
        })
    }
}
