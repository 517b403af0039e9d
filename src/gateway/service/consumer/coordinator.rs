//! The requests of a consumer to the group coordinator, and the errors that they give.

use std::sync::Arc;

use highwater_broker::session::{GroupRequestError, MetadataView, Session, TopicRef};
use highwater_coordinator::groups::plain_member::{
    self, FetchedOffset, Heartbeat, KnownPartition, Refusal, Report, Sender,
};
use highwater_coordinator::groups::{Client, GroupCommand, requests};
use highwater_coordinator::{GroupId, Request};
use highwater_env::{Random, SystemRandom};
use highwater_observe::debug;
use highwater_security::acl::Operation;
use highwater_types::error_code::ErrorCode;

use super::{Commit, ILLEGAL_STATE, Partition};
use crate::error::ApiError;
use crate::read::{Position, check_epoch};
use crate::{CLIENT_ID, topic_for};

/// Creates member ids that name the broker and this run of its gateway. Consumers end with their
/// process, so after a crash their members can be removed without waiting for a session timeout.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemberIds {
    run: u64,
}

/// A group, as a caller may use it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Group<'a> {
    pub(super) session: &'a Session,
    pub(super) id: &'a str,
}

impl MemberIds {
    pub(super) fn new() -> Self {
        Self { run: SystemRandom.next_u64() }
    }

    pub(super) fn generate(self, session: &Session) -> String {
        format!("{}{:016x}-{}", Self::prefix(session), self.run, SystemRandom.uuid())
    }

    fn is_of_previous_run(self, session: &Session, id: &str) -> bool {
        let run = id.strip_prefix(&Self::prefix(session)).and_then(|rest| rest.get(..16));
        run.and_then(|run| u64::from_str_radix(run, 16).ok()).is_some_and(|run| run != self.run)
    }

    fn prefix(session: &Session) -> String {
        format!("{CLIENT_ID}-{}-", session.node_id())
    }
}

impl Group<'_> {
    /// Returns `None` if the member has been fenced, and must join again without its partitions.
    pub(super) async fn heartbeat(
        self,
        (member_id, epoch): (&str, i32),
        report: Option<Report<'_>>,
    ) -> Result<Option<Heartbeat>, ApiError> {
        use ErrorCode::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
        let reply = self.send(self.sender(member_id, epoch).heartbeat(report)).await?;
        match plain_member::heartbeat_result(reply) {
            Ok(heartbeat) => Ok(Some(heartbeat)),
            Err(Refusal {
                code: FencedMemberEpoch | UnknownMemberId | GroupIdNotFound, ..
            }) if epoch != Sender::JOIN_EPOCH => Ok(None),
            Err(refusal) => Err(self.refused("join", &refusal)),
        }
    }

    /// If this fails, the member is removed after its session timeout.
    pub(super) async fn leave(self, member_id: &str) {
        if let Err(error) = self.heartbeat((member_id, Sender::NO_EPOCH), None).await {
            debug!(group = self.id, %error, "gateway consumer cannot leave its group");
        }
    }

    pub(super) async fn remove_members_of_previous_runs(self, ids: MemberIds) {
        let described = self.send(requests::DescribeConsumer(GroupId::new(self.id))).await;
        for member_id in described.map(plain_member::member_ids).unwrap_or_default() {
            if ids.is_of_previous_run(self.session, &member_id) {
                self.leave(&member_id).await;
            }
        }
    }

    /// `member` is `None` for a consumer that has not subscribed.
    pub(super) async fn commit(
        self,
        member: Option<(&str, i32)>,
        commits: &[Commit],
    ) -> Result<(), ApiError> {
        let metadata = self.session.metadata_for_commit(self.id, None)?;
        let mut offsets = Vec::with_capacity(commits.len());
        for Commit { partition, next, metadata: text } in commits {
            let known = readable(&metadata, partition)?;
            // Not every client that continues here checks the epoch.
            let at = Position::new(Arc::clone(&partition.topic), partition.index, *next);
            let next = check_epoch(self.session, &at).await;
            offsets.push((known, next.offset, next.epoch, text.as_str()));
        }
        if offsets.is_empty() {
            return Ok(());
        }
        let (member_id, epoch) = member.unwrap_or(("", Sender::NO_EPOCH));
        let reply = self.send(self.sender(member_id, epoch).commit(&offsets)).await?;
        plain_member::commit_result(reply).map_err(|mut refusal| {
            if member.is_none() && refusal.code == ErrorCode::UnknownMemberId {
                "it has members, and this consumer has not subscribed"
                    .clone_into(&mut refusal.message);
            }
            self.refused("commit to", &refusal)
        })
    }

    /// The offsets of those partitions that exist and that the caller may describe.
    pub(super) async fn committed(
        self,
        partitions: Vec<Partition>,
    ) -> Result<Vec<(Partition, FetchedOffset)>, ApiError> {
        self.fetch_offsets(partitions, false).await
    }

    /// Like [`Self::committed`], but reports offsets that an open transaction is about to replace.
    pub(super) async fn stable_offsets(
        self,
        partitions: Vec<Partition>,
    ) -> Result<Vec<(Partition, FetchedOffset)>, ApiError> {
        self.fetch_offsets(partitions, true).await
    }

    async fn fetch_offsets(
        self,
        mut partitions: Vec<Partition>,
        require_stable: bool,
    ) -> Result<Vec<(Partition, FetchedOffset)>, ApiError> {
        let metadata = self.session.metadata();
        let mut known = Vec::new();
        partitions.retain(|Partition { topic, index }| {
            let topic = metadata.topic_for_describe(TopicRef::Name(topic));
            let topic = topic.filter(|topic| topic.partition(*index).is_some());
            known.extend(topic.map(|topic| KnownPartition {
                topic: topic.name.as_str(),
                topic_id: topic.id,
                index: *index,
            }));
            topic.is_some()
        });
        let reply = self.send(plain_member::fetch_offsets(self.id, &known, require_stable)).await?;
        let offsets = plain_member::fetched_offsets(reply);
        let offsets = offsets.map_err(|refusal| self.refused("fetch offsets of", &refusal))?;
        Ok(partitions.into_iter().zip(offsets).collect())
    }

    fn sender<'a>(&'a self, member_id: &'a str, member_epoch: i32) -> Sender<'a> {
        let host = format!("/{}", self.session.caller().address.ip().to_canonical());
        let client = Client { id: CLIENT_ID.into(), host: host.into() };
        Sender { group: self.id, member_id, member_epoch, client }
    }

    async fn send<R: Request<GroupCommand>>(self, command: R) -> Result<R::Response, ApiError> {
        let reply = self.session.group_request(self.id, command).map_err(|error| match error {
            GroupRequestError::Denied(denied) => denied.into(),
            GroupRequestError::EmptyGroupId => ApiError::new(422, "the group id is empty"),
            GroupRequestError::ConsumerProtocolDisabled => ApiError::new(
                ILLEGAL_STATE,
                "a subscription needs the consumer protocol: group.coordinator.rebalance.protocols \
                 must include consumer, and the feature group.version must be 1",
            ),
        })?;
        reply.await.map_err(|error| ApiError::new(503, error))
    }

    fn refused(self, operation: &str, Refusal { code, message }: &Refusal) -> ApiError {
        use ErrorCode::*;
        let code = match code {
            CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator => 503,
            UnknownTopicOrPartition => 40401,
            InvalidRequest | InvalidRegularExpression | OffsetMetadataTooLarge => 422,
            MessageTooLarge | InvalidCommitOffsetSize => 413,
            // The type, size or epoch of the group does not allow it.
            _ => ILLEGAL_STATE,
        };
        ApiError::new(code, format_args!("cannot {operation} group {}: {message}", self.id))
    }
}

/// Finds a partition that the caller may read.
pub(super) fn readable<'a>(
    metadata: &'a MetadataView,
    Partition { topic, index }: &Partition,
) -> Result<KnownPartition<'a>, ApiError> {
    let found = topic_for(metadata, Operation::Read, topic)?;
    found.partition(*index).ok_or_else(|| ApiError::unknown_partition(topic, *index))?;
    Ok(KnownPartition { topic: found.name.as_str(), topic_id: found.id, index: *index })
}
