//! Starts the group coordinator, gives it what it needs from the broker, and routes the requests of
//! consumer groups and streams groups to its shards.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::internal_topics::CONSUMER_OFFSETS;
use highwater_broker_partitions::registry::{Lookup, PartitionRegistry};
use highwater_broker_peers::router::Reach;
use highwater_config::share::ShareSettings;
use highwater_config::streams::StreamsSettings;
use highwater_config::{BrokerSettings, Layers};
use highwater_coordinator::Request;
use highwater_coordinator::groups::{
    GroupCommand, GroupEffect, GroupReply, GroupSettings, GroupShard, MirrorCommand, OffsetKeeper,
    PROTECT_POSITIONS, TopicVisibility, UNPACKED_GROUP_BYTES_MAX, VerifyTransaction, requests,
};
use highwater_coordinator::runtime::{CallError, Coordinator, ShardRef, StateMemory};
use highwater_coordinator::share::{MembershipSettings, ShareGroups, ShareSettingsSource};
use highwater_coordinator::streams::{StreamsCommand, StreamsGroups, StreamsSettingsSource};
use highwater_coordinator::transactions::Partitions;
use highwater_env::{self as env, BoxFuture, Step};
use highwater_metadata::{ConfigResource, Image};
use highwater_observe::{CoordinatorOf, Counter};
use highwater_security::acl::{Authorizer, Identity, Operation, Resource};
use highwater_types::error_code::ErrorCode;
use highwater_types::{Offset, PartitionIndex, TopicName, TopicPartition};

use super::Coordinators;
use super::shards::{Coordinated, CoordinatorError, CoordinatorParts, follow_metadata};
use crate::admin::configs::BrokerConfigs;

/// The feature whose level 1 enables the consumer protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";

const REBALANCE_PROTOCOLS: &str = "group.coordinator.rebalance.protocols";

impl Coordinated for GroupShard {
    const TOPIC: &'static str = CONSUMER_OFFSETS;

    fn coordinator(coordinators: &Coordinators) -> &Arc<Coordinator<Self>> {
        &coordinators.groups
    }
}

pub(super) fn start(
    parts: CoordinatorParts,
    streams_rebalances: Arc<Counter>,
) -> Arc<Coordinator<GroupShard>> {
    let Context { settings: broker, metadata, partitions, metrics, .. } = parts.context.clone();
    let settings =
        Arc::new(GroupSettings::of(broker.node_id, Layers::from_statics(&broker.statics)));
    let authorizer = metadata.authorizer().cloned();
    let group_configs = Arc::new(GroupConfigs(broker));
    // Consumers commit even when they are idle, and a store bills each write.
    let commit_refresh_ms = match partitions.deployment.disk_is_cache() {
        true => settings.offsets_retention_check_interval_ms,
        false => 0,
    };
    let keeper = settings
        .keeps_idle_offsets
        .then(|| ReadableOffsets { partitions, memory: Arc::clone(&parts.memory) });
    let groups = parts.start(
        CoordinatorOf::Groups,
        move || {
            let share = ShareGroups::new(Arc::clone(&group_configs) as _);
            let streams = StreamsGroups::new(
                Arc::clone(&group_configs) as _,
                Arc::clone(&streams_rebalances),
            );
            let mut shard =
                GroupShard::new(Arc::clone(&settings), Arc::clone(&metrics), share, streams);
            shard.expiry.commit_refresh_ms = commit_refresh_ms;
            shard.expiry.keeper = keeper.clone().map(|keeper| Box::new(keeper) as _);
            if let Some(authorizer) = &authorizer {
                let visibility = DescribableTopics(Arc::clone(authorizer));
                shard.consumer_topics.visibility = Some(Box::new(visibility));
            }
            shard
        },
        |coordinators, shard, effect| match effect {
            GroupEffect::VerifyTransaction(request) => coordinators.verify_commit(shard, request),
            // Detached: the task ends when it has delivered the result.
            GroupEffect::ChangeShareState(change) => {
                if let Some(queues) = coordinators.queues() {
                    drop(env::spawn(queues.change_state(shard, change)));
                }
            }
        },
    );
    follow_metadata(&groups, &metadata, |before, after| {
        !Arc::ptr_eq(&before.topics, &after.topics) || !Arc::ptr_eq(&before.configs, &after.configs)
    });
    groups
}

/// Resolves the settings of share groups and streams groups from their configs and the broker's.
#[derive(Debug)]
struct GroupConfigs(Arc<BrokerSettings>);

impl ShareSettingsSource for GroupConfigs {
    fn resolve(&self, image: &Image, group: &str) -> MembershipSettings {
        let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
        let configs = BrokerConfigs::at(&self.0, image);
        let all = ShareSettings::resolve(configs.layers(), &overrides);
        MembershipSettings {
            session_timeout_ms: all.session_timeout_ms,
            heartbeat_interval_ms: all.heartbeat_interval_ms,
            assignment_interval_ms: all.assignment_interval_ms,
            members_max: all.members_max,
            new_topics_start_at_zero: configs.layers().flag(PROTECT_POSITIONS),
        }
    }
}

impl StreamsSettingsSource for GroupConfigs {
    fn resolve(&self, image: &Image, group: &str) -> StreamsSettings {
        let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
        StreamsSettings::resolve(BrokerConfigs::at(&self.0, image).layers(), &overrides)
    }
}

impl Coordinators {
    /// Creates `__consumer_offsets` if it does not exist.
    pub fn ensure_group_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.ensure_topic_of::<GroupShard>()
    }

    /// Sends a command to the shard of `group`; see [`Self::call_with`].
    pub fn group_call(
        self: &Arc<Self>,
        reach: Reach,
        group: &str,
        command: GroupCommand,
    ) -> BoxFuture<Result<GroupReply, CoordinatorError>> {
        self.call_with::<GroupShard>(reach, group, command)
    }

    pub(super) fn call_group_shard(
        self: &Arc<Self>,
        group: &str,
        command: GroupCommand,
    ) -> BoxFuture<Result<GroupReply, CoordinatorError>> {
        let may_use_offsets = !matches!(command, GroupCommand::Share(_) | GroupCommand::Streams(_));
        if !may_use_offsets || self.offset_rewind.borrow().is_done() {
            return self.call_shard_of::<GroupShard>(group, command);
        }
        let this = Arc::clone(self);
        let group = group.to_owned();
        Box::pin(async move {
            if !this.has_rewound_offsets_of(&group).await {
                return Err(CallError::NotAvailable.into());
            }
            this.call_shard_of::<GroupShard>(&group, command).await
        })
    }

    /// Sends a command of the mirror to the shard of `group`.
    pub async fn mirror_call(
        self: &Arc<Self>,
        group: &str,
        command: MirrorCommand,
    ) -> Result<Result<(), ErrorCode>, CoordinatorError> {
        let reply = self.call_group_shard(group, GroupCommand::Mirror(command)).await?;
        Ok(requests::Mirror::response(reply))
    }

    /// Sends a command of the mirror to every group shard that has a log. Returns false if one has
    /// refused it.
    pub async fn mirror_call_each(&self, command: MirrorCommand) -> Result<bool, CoordinatorError> {
        let mut is_accepted = true;
        for result in self.group_call_each(|| requests::Mirror(command.clone())).await {
            is_accepted &= result?.is_ok();
        }
        Ok(is_accepted)
    }

    /// Sends a command to every group shard that has a log. Returns the responses in shard order.
    pub fn group_call_each<R: Request<GroupCommand>>(
        &self,
        request: impl Fn() -> R,
    ) -> BoxFuture<Vec<Result<R::Response, CoordinatorError>>> {
        let replies = self.call_each_shard_of::<GroupShard>(|| request().into());
        Box::pin(
            async move { replies.await.into_iter().map(|reply| reply.map(R::response)).collect() },
        )
    }

    /// Returns an upper estimate of a group's memory, derived from the size of its shard.
    pub fn group_state_bytes(&self, group: &str) -> usize {
        let shard_bytes = self.state_bytes_of::<GroupShard>(group);
        // A small group is stored packed, at no less than a tenth of its unpacked size.
        shard_bytes + (shard_bytes * 10).min(UNPACKED_GROUP_BYTES_MAX)
    }

    /// Verifies a transactional offset commit with the transaction coordinator.
    fn verify_commit(self: Arc<Self>, shard: ShardRef, request: VerifyTransaction) {
        let VerifyTransaction { effect_id, transactional_id: id, producer, version } = request;
        let topic =
            TopicName::new(CONSUMER_OFFSETS).expect("the name of the internal topic is valid");
        let partitions = vec![TopicPartition { topic, partition: shard.index }];
        let request = Partitions { id, producer, partitions, version };
        // Detached: the task ends when it has delivered the result, which the shard accepts at any
        // time.
        drop(env::spawn(async move {
            let verdict = self.verify_partitions(request).await.into_iter().collect();
            let verified =
                GroupCommand::TransactionVerified { effect_id, producer: producer.id, verdict };
            // A shard that was unloaded in the meantime no longer has the pending request.
            let _ = self.groups.call_in(shard, verified).await;
        }));
    }

    /// Stops the group coordinator. Pending and future requests fail with NOT_COORDINATOR.
    /// Everything that was acknowledged is in the log.
    pub fn stop_groups(&self) {
        self.has_stopped_groups.store(true, Ordering::Release);
        self.groups.close();
    }

    /// True if a client may have been told that this broker of a cluster coordinates `group`. That
    /// may have been its previous run.
    pub fn may_have_coordinated(&self, group: &str) -> bool {
        let has_hosted = |shard| self.groups.has_hosted(shard);
        self.persistence.can_be_deposed()
            && (self.has_stopped_groups.load(Ordering::Acquire)
                || self.persistence.has_just_joined()
                || self.group_shard(group).is_some_and(has_hosted))
    }

    /// Returns true if the consumer protocol (KIP-848) is supported: the `group.version` feature is
    /// finalized and the config allows it. A cluster created by an older Kafka is not upgraded
    /// automatically, because its operator may want to roll back.
    pub fn supports_consumer_protocol(&self) -> bool {
        let is_finalized =
            self.metadata.image().features.get(GROUP_VERSION).is_some_and(|&level| level >= 1);
        is_finalized && self.is_protocol_enabled("consumer")
    }

    /// See [`GroupSettings::starts_new_partitions`].
    pub fn starts_new_partitions(&self) -> bool {
        Layers::from_statics(&self.settings.statics).flag(PROTECT_POSITIONS)
    }

    fn is_protocol_enabled(&self, name: &str) -> bool {
        let protocols = Layers::from_statics(&self.settings.statics).list(REBALANCE_PROTOCOLS);
        protocols.iter().any(|protocol| protocol == name)
    }

    /// Returns the partition of `__consumer_offsets` that stores a group, or `None` if the topic
    /// does not exist yet.
    pub fn group_shard(&self, group: &str) -> Option<PartitionIndex> {
        self.shard_of::<GroupShard>(group)
    }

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

/// Keeps the offsets of a group that has paused for longer than the default of
/// `offsets.retention.minutes`. Without them, it would skip what was written in the meantime.
///
/// An offset stays until retention has passed it, as far as memory allows. That includes an offset
/// at the log end, since records may follow before the group returns.
#[derive(Clone, Debug)]
struct ReadableOffsets {
    partitions: Arc<PartitionRegistry>,
    memory: Arc<StateMemory>,
}

impl OffsetKeeper for ReadableOffsets {
    fn keeps(&self, topic: &TopicName, partition: PartitionIndex, offset: Offset) -> bool {
        if !self.memory.has_room_for_idle_offsets() {
            return false;
        }
        match self.partitions.find_by_name(topic.as_str(), partition) {
            Lookup::Open(open) => offset >= open.offsets().view.log_start,
            // The log start offset is unknown, also for a partition of another broker.
            Lookup::Closed(_) | Lookup::Unknown => true,
        }
    }
}

/// The form in which a caller travels through the coordinator to `DescribableTopics`.
pub fn encode_caller(who: &Identity) -> Bytes {
    format!("{} {}", who.address, who.principal).into()
}

/// Hides the topics that a caller may not describe. As in Kafka, a regular expression is resolved
/// with the rights of the member whose request causes the resolution.
#[derive(Debug)]
struct DescribableTopics(Arc<Authorizer>);

impl DescribableTopics {
    fn decode_caller(&self, caller: &[u8]) -> Option<Identity> {
        let (address, principal) = str::from_utf8(caller).ok()?.split_once(' ')?;
        Some(self.0.policy.identify(principal.to_owned(), address.parse().ok()?))
    }
}

impl TopicVisibility for DescribableTopics {
    fn retain_visible(&self, caller: &[u8], topics: &mut Vec<TopicName>) {
        let Some(who) = self.decode_caller(caller) else { return topics.clear() };
        topics.retain(|topic| {
            self.0.allows(&who, Operation::Describe, Resource::topic(topic.as_str()))
        });
    }
}
