//! Requests about share groups (KIP-932): membership, acquiring and acknowledging records, and the
//! administration of their offsets.
//!
//! A share session belongs to the [`Session`] that opened it, and is closed when the last clone of
//! that is dropped. A front end without connections must keep the `Session` between requests.

use std::sync::Arc;

use highwater_broker_operations::coordinators::SharePosition;
use highwater_broker_queues::share::{
    self, Acknowledgement, RecordStates, ShareGroupStats, ShareRequest, ShareRequestError,
    ShareResponse,
};
use highwater_config::Layers;
use highwater_config::share::ShareOffsetReset;
use highwater_coordinator::share::{
    ShareGroupCommand, ShareGroupError, TopicIdPartition, requests,
};
use highwater_coordinator::{GroupId, Request};
use highwater_log::Isolation;
use highwater_security::acl::{Operation, Resource};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};

use crate::session::audit::list_partitions;
use crate::session::{Denied, MetadataView, Session, TopicRef};
use crate::{BoxFuture, CoordinatorError, FetchError, ListOffsetsPartition, OffsetQuery, Step};

/// Why a request about a share group fails as a whole.
#[derive(Debug, thiserror::Error)]
pub enum ShareGroupRequestError {
    #[error("share groups are disabled, because share.version is 0")]
    Disabled,
    #[error("the group id is empty")]
    EmptyGroupId,
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error(transparent)]
    Group(#[from] ShareGroupError),
    #[error(transparent)]
    Coordinator(#[from] CoordinatorError),
}

/// Why the offset of a topic or partition is not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetError {
    Denied(Denied),
    UnknownPartition,
    /// The group has never used the topic.
    NoOffsets,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    /// `None` until the first fetch or a reset has chosen it.
    pub start_offset: Option<Offset>,
    pub leader_epoch: LeaderEpoch,
    /// The number of unfinished records, if known.
    pub lag: Option<i64>,
}

/// A share group whose offsets the caller may describe.
#[derive(Debug)]
pub struct DescribableShareGroup {
    session: Session,
    id: GroupId,
}

type Pending<T> = BoxFuture<Result<T, ShareGroupRequestError>>;

/// The outcome for each item of a request, in request order.
type Outcomes<T> = Vec<Result<T, ShareOffsetError>>;

impl Session {
    /// Makes a share coordinator available, creating `__share_group_state` on first use.
    pub fn find_share_coordinator(&self) -> Step<Result<(), CoordinatorError>> {
        self.broker().coordinators.ensure_share_state_topic()
    }

    /// Sends a heartbeat or describes a group. The command is queued before this returns.
    pub fn share_group_request<R: Request<ShareGroupCommand>>(
        &self,
        request: R,
    ) -> Result<Pending<R::Response>, ShareGroupRequestError> {
        let command = request.into();
        self.authorize_share_command(&command)?;
        let reply = self.send_to_share_group(command);
        Ok(Box::pin(async move { Ok(R::response(reply.await?)) }))
    }

    fn authorize_share_command(
        &self,
        command: &ShareGroupCommand,
    ) -> Result<(), ShareGroupRequestError> {
        let group = command.group_id();
        match command {
            ShareGroupCommand::Heartbeat(_) => {
                self.authorize_share_group(Operation::Read, group)?
            }
            ShareGroupCommand::Describe(_) => {
                self.authorize_share_group(Operation::Describe, group)?;
                require_id(group)?;
            }
            // Callers reach these through the methods below, which also check the topics.
            ShareGroupCommand::ListPartitions(_)
            | ShareGroupCommand::ResetOffsets { .. }
            | ShareGroupCommand::DeleteOffsets { .. }
            | ShareGroupCommand::StateChanged { .. } => {
                self.authorize(Operation::ClusterAction, Resource::CLUSTER)?;
            }
        }
        for topic in command.subscribed_topics() {
            self.authorize(Operation::Describe, Resource::topic(topic))?;
        }
        Ok(())
    }

    pub fn share_group_for_describe(
        &self,
        group: &str,
    ) -> Result<DescribableShareGroup, ShareGroupRequestError> {
        self.authorize_share_group(Operation::Describe, group)?;
        Ok(DescribableShareGroup { session: self.clone(), id: group.into() })
    }

    /// Sets start offsets and discards the state of the records in flight. The group must have no
    /// members, and is created if necessary. A negative offset applies `share.auto.offset.reset`.
    pub fn alter_share_offsets<'a>(
        &self,
        group: &str,
        offsets: impl Iterator<Item = (&'a str, PartitionIndex, Offset)>,
    ) -> Result<Pending<Outcomes<()>>, ShareGroupRequestError> {
        self.authorize_share_group(Operation::Read, group)?;
        require_id(group)?;
        let metadata = self.metadata();
        let mut accepted = Vec::new();
        let outcomes = offsets.map(|(name, partition, offset)| {
            let topic = metadata.topic_for(Operation::Read, TopicRef::Name(name));
            let topic = topic.map_err(ShareOffsetError::Denied)?;
            let topic = topic.filter(|topic| topic.partition(partition).is_some());
            let topic = topic.ok_or(ShareOffsetError::UnknownPartition)?.id;
            let offset = (offset >= Offset::ZERO).then_some(offset);
            accepted.push((TopicIdPartition { topic, partition }, offset));
            Ok(())
        });
        let outcomes: Outcomes<()> = outcomes.collect();
        let details = list_partitions(accepted.iter().map(|(id, offset)| {
            let name = topic_name(&metadata, id.topic);
            format!("{name}-{}={}", id.partition, offset.unwrap_or(Offset::NONE))
        }));
        let reset = requests::ResetOffsets { group: group.into(), offsets: accepted };
        let reply = self.send_to_share_group(reset);
        let session = self.clone();
        let group = group.to_owned();
        Ok(Box::pin(async move {
            reply.await??;
            if outcomes.iter().any(Result::is_ok) {
                session.audit_with("reset offsets of a share group", group, details);
            }
            Ok(outcomes)
        }))
    }

    /// Deletes the state of whole topics from a group without members. Returns their ids.
    pub fn delete_share_offsets<'a>(
        &self,
        group: &str,
        topics: impl Iterator<Item = &'a str>,
    ) -> Result<Pending<Outcomes<TopicId>>, ShareGroupRequestError> {
        self.authorize_share_group(Operation::Delete, group)?;
        require_id(group)?;
        let metadata = self.metadata();
        let found = topics.map(|name| {
            let topic = metadata.topic_for(Operation::Read, TopicRef::Name(name));
            let topic = topic.map_err(ShareOffsetError::Denied)?;
            topic.map(|topic| topic.id).ok_or(ShareOffsetError::UnknownPartition)
        });
        let found: Outcomes<TopicId> = found.collect();
        let topics = found.iter().flatten().copied().collect();
        let delete = requests::DeleteOffsets { group: group.into(), topics };
        let reply = self.send_to_share_group(delete);
        let session = self.clone();
        let group = group.to_owned();
        Ok(Box::pin(async move {
            let deleted = reply.await??;
            if !deleted.is_empty() {
                let topics = deleted.iter().map(|id| topic_name(&metadata, *id).to_owned());
                let details = list_partitions(topics);
                session.audit_with("deleted offsets of a share group", group, details);
            }
            let was_deleted =
                |id| deleted.binary_search(&id).map(|_| id).or(Err(ShareOffsetError::NoOffsets));
            Ok(found.into_iter().map(|topic| topic.and_then(was_deleted)).collect())
        }))
    }

    fn authorize_share_group(
        &self,
        operation: Operation,
        group: &str,
    ) -> Result<(), ShareGroupRequestError> {
        if self.broker().metadata.image().share_version() == 0 {
            return Err(ShareGroupRequestError::Disabled);
        }
        Ok(self.authorize(operation, Resource::group(group))?)
    }

    fn send_to_share_group<R: Request<ShareGroupCommand>>(
        &self,
        request: R,
    ) -> Pending<R::Response> {
        let reply = self.broker().coordinators.share_group_call(self.reach(), request);
        Box::pin(async move { Ok(reply.await?) })
    }

    /// Applies the acknowledgements of `request`, and then fetches if it asks for that. The result
    /// is ready once the acknowledgements are durable.
    pub fn share_request(
        &self,
        mut request: ShareRequest<'_>,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        let broker = self.broker();
        if let Err(error) = self.check_share_group(request.group) {
            return Step::Now(Err(error));
        }
        if let Some(limits) = request.fetch.as_mut().map(|fetch| &mut fetch.limits) {
            let broker_max = usize::try_from(broker.settings.fetch_max_bytes).unwrap_or(0);
            // A limit of 0 would mean that the request does not fetch.
            let allowed = broker_max.min(self.fetch_bytes_max()).max(1);
            limits.bytes_max = limits.bytes_max.min(allowed);
            limits.bytes_min = limits.bytes_min.min(limits.bytes_max);
        }
        let may_read = self.may_read_topics();
        let delivery = &broker.share_delivery;
        let owner = &self.inner.share_sessions;
        let step = match self.routes_to_leaders() {
            true => delivery.route(&request, owner, may_read),
            _ => delivery.serve(&request, owner, may_read),
        };
        let session = self.clone();
        step.map(move |result| {
            result.inspect(|response| session.charge_fetch(response.record_bytes()))
        })
    }

    /// Repeats an acceptance for a member that has left. That changes nothing, since it holds no
    /// lock, so the result is an error: [`AcknowledgeError::AlreadyAccepted`] once an earlier
    /// acceptance of that delivery is durable.
    ///
    /// [`AcknowledgeError::AlreadyAccepted`]: crate::share::AcknowledgeError::AlreadyAccepted
    pub fn repeat_acceptance(
        &self,
        group: &str,
        partition: share::TopicIdPartition,
        acceptance: Acknowledgement,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        if let Err(error) = self.check_share_group(group) {
            return Step::Now(Err(error));
        }
        let partitions = [(partition, Ok(vec![acceptance]))].into();
        // No member with a session has an empty id.
        let request = ShareRequest { group, member: "", session_epoch: 1, partitions, fetch: None };
        self.broker().share_delivery.route_detached(&request, self.may_read_topics())
    }

    fn check_share_group(&self, group: &str) -> Result<(), ShareRequestError> {
        if self.broker().metadata.image().share_version() == 0 {
            return Err(ShareRequestError::Disabled);
        }
        let allowed = self.authorize(Operation::Read, Resource::group(group));
        allowed.map_err(|_| ShareRequestError::Denied)
    }

    fn may_read_topics(&self) -> Arc<impl Fn(&str) -> bool + Send + Sync + use<>> {
        let caller = self.clone();
        Arc::new(move |topic: &str| {
            caller.authorize(Operation::Read, Resource::topic(topic)).is_ok()
        })
    }

    /// The share groups in use on this broker, as many as `highwater.metrics.group.series.max`
    /// allows if each has `series_per_group` series.
    pub fn share_group_stats(&self, series_per_group: usize) -> Vec<ShareGroupStats> {
        /// A series counts once more for every this many bytes of its group id.
        const ID_BYTES_PER_SERIES: usize = 128;
        let broker = self.broker();
        let layers = Layers::from_statics(&broker.settings.statics);
        let mut series_left = layers.size("highwater.metrics.group.series.max");
        let mut groups = broker.share_delivery.stats();
        groups.retain(|stats| {
            let series = series_per_group * (1 + stats.group.len() / ID_BYTES_PER_SERIES);
            series_left.checked_sub(series).inspect(|left| series_left = *left).is_some()
        });
        groups
    }
}

/// The partitions of one topic that a caller may describe.
#[derive(Clone, Debug)]
pub struct DescribablePartitions {
    id: TopicId,
    name: TopicName,
    partitions: Vec<PartitionIndex>,
}

impl DescribablePartitions {
    pub fn topic(&self) -> (&TopicName, TopicId) {
        (&self.name, self.id)
    }

    pub fn partitions(&self) -> &[PartitionIndex] {
        &self.partitions
    }

    fn ids(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.partitions.iter().map(|&partition| TopicIdPartition { topic: self.id, partition })
    }
}

impl DescribableShareGroup {
    /// Returns `None` if the topic does not exist.
    pub fn select(
        &self,
        topic: &str,
        partitions: Vec<PartitionIndex>,
    ) -> Result<Option<DescribablePartitions>, Denied> {
        let metadata = self.session.metadata();
        let topic = metadata.topic_for(Operation::Describe, TopicRef::Name(topic))?;
        Ok(topic.map(|topic| DescribablePartitions {
            id: topic.id,
            name: topic.name.clone(),
            partitions,
        }))
    }

    /// True if a partition without a start offset begins with its first record.
    pub fn starts_at_earliest(&self) -> bool {
        let settings = self.session.broker().coordinators.share_settings(self.id.as_str());
        settings.offset_reset == ShareOffsetReset::Earliest
    }

    /// The partitions that the group has state for, by topic name, without hidden topics.
    pub async fn select_all(&self) -> Result<Vec<DescribablePartitions>, ShareGroupRequestError> {
        let all =
            self.session.send_to_share_group(requests::ListPartitions(self.id.clone())).await?;
        let metadata = self.session.metadata();
        let topics = all.chunk_by(|a, b| a.topic == b.topic).filter_map(|chunk| {
            let topic = metadata.topic_for_describe(TopicRef::Id(chunk[0].topic))?;
            let partitions = chunk.iter().map(|at| at.partition).collect();
            Some(DescribablePartitions { id: topic.id, name: topic.name.clone(), partitions })
        });
        let mut topics: Vec<_> = topics.collect();
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// Adds the partitions for which the group has no state yet. It will start with their first
    /// records.
    pub fn with_added_partitions(
        &self,
        topics: &[DescribablePartitions],
    ) -> Vec<DescribablePartitions> {
        let image = self.session.broker().metadata.image();
        let complete = |known: &DescribablePartitions| match image.topic_by_id(known.id) {
            Some(topic) => {
                let all = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
                DescribablePartitions { partitions: all.collect(), ..known.clone() }
            }
            None => known.clone(),
        };
        topics.iter().map(complete).collect()
    }

    /// Returns the states of the records of each partition of each topic, in order. `None` means
    /// that the partition has no start offset yet, or that its state cannot be read.
    pub async fn record_states(
        &self,
        topics: &[DescribablePartitions],
    ) -> Vec<Option<RecordStates>> {
        let ids = topics.iter().flat_map(DescribablePartitions::ids);
        let ids =
            ids.map(|at| share::TopicIdPartition { topic_id: at.topic, partition: at.partition });
        let ids: Vec<_> = ids.collect();
        self.session.broker().share_delivery.record_states(self.id.as_str(), &ids).await
    }

    /// Returns a result for each partition of each topic, in order.
    pub async fn offsets(
        &self,
        topics: &[DescribablePartitions],
    ) -> Result<Vec<Result<ShareOffset, FetchError>>, ShareGroupRequestError> {
        let broker = self.session.broker();
        let ids: Vec<_> = topics.iter().flat_map(DescribablePartitions::ids).collect();
        let states = broker.share_delivery.states.summaries(self.id.as_str(), &ids).await?;
        let positions: Vec<_> =
            states.iter().map(|state| state.as_ref().and_then(SharePosition::of)).collect();
        let started = ids.iter().zip(&positions).filter(|(_, position)| position.is_some());
        let lookups = started.map(|(at, _)| ListOffsetsPartition {
            partition: self.session.find(TopicRef::Id(at.topic), at.partition),
            current_leader_epoch: LeaderEpoch::NONE,
            query: OffsetQuery::Latest,
        });
        let lookups = lookups.collect::<Vec<_>>();
        let isolation = Isolation::ReadUncommitted;
        let ends = if self.session.leaders_can_move() {
            self.session.list_offsets_on_leaders(&lookups, isolation)
        } else {
            broker.data_plane.list_offsets(lookups, isolation)
        };
        let mut ends = ends.finish().await.into_iter();
        let offsets = states.iter().zip(positions).map(|(state, position)| {
            let end = position.and_then(|_| ends.next()).transpose()?;
            let leader_epoch =
                state.as_ref().map_or(LeaderEpoch::new(0), |state| state.leader_epoch);
            Ok(ShareOffset {
                start_offset: position.map(|position| position.start_offset),
                leader_epoch,
                lag: position.zip(end).and_then(|(position, end)| position.lag(end.offset)),
            })
        });
        Ok(offsets.collect())
    }
}

fn require_id(group: &str) -> Result<(), ShareGroupRequestError> {
    if group.is_empty() { Err(ShareGroupRequestError::EmptyGroupId) } else { Ok(()) }
}

fn topic_name(metadata: &MetadataView, id: TopicId) -> &str {
    metadata.topic(TopicRef::Id(id)).map_or("", |topic| topic.name.as_str())
}
