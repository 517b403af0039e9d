//! Requests to the group coordinator: membership, committed offsets and group administration.

pub(super) mod share;
pub(super) mod start_offsets;
pub(super) mod streams;

use highwater_broker_operations::coordinators::encode_caller;
use highwater_coordinator::Request;
use highwater_coordinator::forwarding::listings::{ListGroups, ListedGroup};
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_coordinator::runtime::{CallError, Inspected, ShardView};
use highwater_security::acl::{Operation, Resource};
use highwater_types::BrokerId;

use super::{Denied, MetadataView, Session, audit};
use crate::{BoxFuture, Coordinated, CoordinatorError, Step};

/// Why a group request is rejected before it reaches the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupRequestError {
    /// The group id is empty, which this kind of request does not allow.
    EmptyGroupId,
    /// The request belongs to the consumer protocol (KIP-848), which is disabled.
    ConsumerProtocolDisabled,
    Denied(Denied),
}

impl Session {
    /// Makes a group coordinator available, creating `__consumer_offsets` on first use.
    pub fn find_group_coordinator(&self) -> Step<Result<(), CoordinatorError>> {
        self.broker().coordinators.ensure_group_topic()
    }

    /// Returns `None` until `__consumer_offsets` exists, and while no broker is live.
    pub fn group_coordinator(&self, group: &str) -> Option<BrokerId> {
        self.broker().group_coordinator(group)
    }

    /// Sends `request` to the coordinator of `group`. A Kafka client's command is queued before
    /// this returns (unless `__consumer_offsets` must be created first), so they stay in order.
    pub fn group_request<R: Request<GroupCommand>>(
        &self,
        group: &str,
        request: R,
    ) -> Result<BoxFuture<Result<R::Response, CoordinatorError>>, GroupRequestError> {
        let reply = self.send_to_group(group, request.into())?;
        Ok(Box::pin(async move { reply.await.map(R::response) }))
    }

    fn send_to_group(
        &self,
        group: &str,
        mut command: GroupCommand,
    ) -> Result<BoxFuture<Result<GroupReply, CoordinatorError>>, GroupRequestError> {
        self.authorize_command(group, &command).map_err(GroupRequestError::Denied)?;
        if needs_consumer_protocol(&command)
            && !self.broker().coordinators.supports_consumer_protocol()
        {
            return Err(GroupRequestError::ConsumerProtocolDisabled);
        }
        if group.is_empty() && needs_group_id(&command) {
            return Err(GroupRequestError::EmptyGroupId);
        }
        if let Some(caller) = command.caller_mut() {
            let identity = self.subject().map(|subject| encode_caller(&subject.identity));
            *caller = identity.unwrap_or_default();
        }
        let change = audit::group_change(&command);
        let awaited = self.awaited_partitions(&command);
        let first_commit = self.first_commit(group, &command);
        let reply = self.broker().coordinators.group_call(self.reach(), group, command);
        if let Some(first_commit) = first_commit {
            return Ok(Box::pin(async move {
                let reply = reply.await?;
                first_commit.start_empty_partitions(&reply).await;
                Ok(reply)
            }));
        }
        if let Some(awaited) = awaited {
            return Ok(Box::pin(async move {
                reply.await.map(|reply| awaited.start_at_beginning(reply))
            }));
        }
        Ok(match change {
            Some(change) => self.audit_group_reply(change, group, reply),
            None => reply,
        })
    }

    /// The metadata in which to look up the topics of an offset commit to `group`. The rights on
    /// the group and on the transactional id come before those on any topic.
    pub fn metadata_for_commit(
        &self,
        group: &str,
        transactional_id: Option<&str>,
    ) -> Result<MetadataView, Denied> {
        self.authorize_commit(group, transactional_id)?;
        Ok(self.metadata())
    }

    fn authorize_commit(&self, group: &str, transactional_id: Option<&str>) -> Result<(), Denied> {
        if let Some(id) = transactional_id {
            self.authorize(Operation::Write, Resource::transactional_id(id))?;
        }
        self.authorize(Operation::Read, Resource::group(group))
    }

    fn authorize_command(&self, group: &str, command: &GroupCommand) -> Result<(), Denied> {
        use GroupCommand as Command;
        let on_group = |operation| self.authorize(operation, Resource::group(group));
        match command {
            Command::Join(_) | Command::Sync(_) | Command::Heartbeat(_) | Command::Leave(_) => {
                on_group(Operation::Read)
            }
            Command::ConsumerHeartbeat(call) => {
                on_group(Operation::Read)?;
                let mut topics = call.request.subscribed_topic_names.iter().flatten();
                topics
                    .try_for_each(|name| self.authorize(Operation::Describe, Resource::topic(name)))
            }
            Command::CommitOffsets(_) => self.authorize_commit(group, None),
            Command::CommitInTransaction(call) => {
                self.authorize_commit(group, Some(call.request.transactional_id.as_str()))
            }
            Command::FetchOffsets { .. }
            | Command::DescribeClassic { .. }
            | Command::DescribeConsumer(_) => on_group(Operation::Describe),
            Command::DeleteOffsets(_) | Command::DeleteGroup(_) => on_group(Operation::Delete),
            // Clients reach share and streams groups through the methods of `share` and `streams`.
            Command::TransactionVerified { .. }
            | Command::EndTransaction(_)
            | Command::StartAtBeginning { .. }
            | Command::Overview
            | Command::RewindOffsets(_)
            | Command::ExpireMember { .. }
            | Command::Mirror(_)
            | Command::Share(_)
            | Command::Streams(_) => self.authorize(Operation::ClusterAction, Resource::CLUSTER),
        }
    }

    /// Folds `visit` over the groups of all brokers that the caller may describe, on the blocking
    /// pool.
    pub async fn fold_groups<A: Send + 'static>(
        &self,
        listing: ListGroups,
        initial: A,
        visit: impl Fn(&mut A, ListedGroup) + Send + Sync + 'static,
    ) -> Result<A, CallError> {
        let session = self.clone();
        let visit = move |folded: &mut A, group: ListedGroup| {
            if session.allows(Operation::Describe, Resource::group(&group.id)) {
                visit(folded, group);
            }
        };
        self.broker().coordinators.fold_rows(listing, initial, visit).await
    }

    /// An estimated upper bound on the memory of `group`, for sizing a response.
    pub fn group_state_bytes(&self, group: &str) -> usize {
        self.broker().coordinators.group_state_bytes(group)
    }

    /// Folds `visit` over this broker's shards of the coordinator `M`, on the blocking pool. Also
    /// returns one result per shard, through which the caller can wait until the visited state is
    /// durable.
    pub async fn fold_shards<M: Coordinated, A: Default + Send + 'static>(
        &self,
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        let coordinators = &self.broker().coordinators;
        let shards = coordinators.own_shards::<M>();
        let (folded, visited) = coordinators.fold_each_of(&shards, initial, visit).await;
        // Its next coordinator may have been asked before it had the shard.
        let visited = visited.into_iter().map(|shard| match shard {
            Err(CallError::GivenUp) if self.leaders_can_move() => Err(CallError::NotAvailable),
            shard => shard,
        });
        (folded, visited.collect())
    }
}

fn needs_consumer_protocol(command: &GroupCommand) -> bool {
    matches!(command, GroupCommand::ConsumerHeartbeat(_) | GroupCommand::DescribeConsumer(_))
}

/// Kafka still accepts the empty group id for plain offset commits and fetches, and for describing
/// or deleting such a group. The coordinator validates a consumer heartbeat itself.
fn needs_group_id(command: &GroupCommand) -> bool {
    matches!(
        command,
        GroupCommand::Join(_)
            | GroupCommand::Sync(_)
            | GroupCommand::Heartbeat(_)
            | GroupCommand::Leave(_)
            | GroupCommand::CommitInTransaction(_)
            | GroupCommand::DeleteOffsets(_)
            | GroupCommand::DescribeConsumer(_)
    )
}
