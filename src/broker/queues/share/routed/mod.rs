//! Serves a member whose caller cannot find the leaders itself: the gateway of a cluster.
//!
//! The member's share session stays on the gateway's broker, which checks the rights and charges
//! the quotas. The leaders keep nothing but its locks, so there is nothing to move or reopen when a
//! leader changes. They release the locks when the session is closed or its broker is fenced. If
//! that request is lost, the locks expire.
//!
//! - `receive` fetches from one leader after another, and waits for records on all.
//! - `leader` serves the requests, which `messages` declares.

mod leader;
mod messages;
mod receive;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use highwater_broker_peers::PeerError;
use highwater_broker_peers::router::{PartitionRef, Router, by_leader};
use highwater_env::{BoxFuture, ByteBudget, Pool, Step};
use highwater_metadata::Image;
use highwater_metadata::leaders::LiveBrokers;
use highwater_types::BrokerId;
use tokio::sync::Notify;

use self::messages::{
    CountRecords, PartitionRequest, PartitionResponse, ReleaseRecords, ServeFailures, ServeMember,
    ServedMember, WorkerFailure,
};
use self::receive::{Receive, Watches};
use super::request::FINAL_EPOCH;
use super::response::{Reply, ShareResponse};
use super::sessions::{OwnedSessions, ShareSession};
use super::{
    Acknowledgement, MayRead, RecordStates, Resolver, ShareDelivery, SharePartitionError,
    ShareRequest, ShareRequestError, TopicIdPartition,
};

/// What a broker of a cluster needs for routed members, its own and those of others.
#[derive(Debug)]
pub(super) struct Relay {
    router: Arc<Router>,
    /// The pool for records on their way between brokers.
    memory: Arc<ByteBudget>,
    topics_changed: Notify,
    watches: Watches,
}

impl Relay {
    pub(super) fn new(router: &Arc<Router>, budget: &ByteBudget) -> Arc<Self> {
        Arc::new(Self {
            router: Arc::clone(router),
            memory: budget.pool(Pool::Requests),
            topics_changed: Notify::new(),
            watches: Watches::default(),
        })
    }

    /// Tells the leaders that a session has been closed. Later requests of this broker see the
    /// result, because they start in order.
    pub(super) fn release(&self, session: &ShareSession) {
        let request = ReleaseRecords {
            group: session.group.name.to_string(),
            member: session.member.to_string(),
        };
        for broker in LiveBrokers::of(&session.group.delivery.metadata.image()).iter() {
            drop(self.router.call(broker.broker_id, request.clone()));
        }
    }

    fn send_acknowledgements(
        &self,
        leader: BrokerId,
        ShareRequest { group, member, .. }: &ShareRequest<'_>,
        partitions: &[(TopicIdPartition, &[Acknowledgement])],
    ) -> BoxFuture<Result<ServedMember, PeerError>> {
        let encoded = partitions.iter().map(|(id, list)| PartitionRequest::new(*id, list));
        let request = ServeMember {
            group: (*group).to_owned(),
            member: (*member).to_owned(),
            partitions: encoded.collect(),
            ..ServeMember::default()
        };
        let all = partitions.iter().flat_map(|(_, list)| *list);
        if all.clone().all(|acknowledgement| acknowledgement.failure.is_none()) {
            return self.router.call(leader, request);
        }
        let failures = all.map(WorkerFailure::of).collect();
        self.router.call(leader, ServeFailures { request, failures })
    }

    /// Sends each leader its acknowledgements, before this returns.
    fn acknowledge(
        self: &Arc<Self>,
        request: &ShareRequest<'_>,
        resolver: &Resolver<'_>,
        mut response: ShareResponse,
    ) -> BoxFuture<ShareResponse> {
        let mut requests = BTreeMap::<_, Vec<_>>::new();
        for (&id, acknowledgements) in &request.partitions {
            let valid =
                acknowledgements.as_ref().map_err(|error| SharePartitionError::Invalid(error));
            match resolver.leader(id).and_then(|leader| Ok((leader, valid?))) {
                _ if valid.is_ok_and(Vec::is_empty) => {}
                Ok((leader, acknowledgements)) => {
                    requests.entry(leader).or_default().push((id, acknowledgements.as_slice()));
                }
                Err(error) => {
                    response.partitions.entry(id).or_default().acknowledge_error = Some(error);
                }
            }
        }
        let mut calls = Vec::with_capacity(requests.len());
        for (leader, partitions) in requests {
            let ids: Vec<_> = partitions.iter().map(|(id, _)| *id).collect();
            calls.push((ids, self.send_acknowledgements(leader, request, &partitions)));
        }
        Box::pin(async move {
            for (ids, call) in calls {
                let served = call.await.unwrap_or_else(|_| {
                    ServedMember::failed(&ids, SharePartitionError::LeaderUnavailable)
                });
                for PartitionResponse { id, acknowledge_error, .. } in served.partitions {
                    response.partitions.entry(id).or_default().acknowledge_error =
                        acknowledge_error;
                }
            }
            response
        })
    }
}

impl ShareDelivery {
    /// As [`Self::serve`], for all partitions of the cluster. A fetch returns the records of one
    /// leader, does not wait for a minimum size, and applies its record limit exactly.
    pub fn route(
        self: &Arc<Self>,
        request: &ShareRequest<'_>,
        owner: &OwnedSessions,
        may_read: MayRead,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        let Some(relay) = &self.relay else { return self.serve(request, owner, may_read) };
        let session = match self.enter_session(request, owner) {
            Ok(session) => session,
            Err(error) => return self.refuse(request, error),
        };
        session.set_routed();
        let resolver = Resolver::new(self, &*may_read);
        let response = Reply::new(&session.group.settings()).response;
        let acknowledged = relay.acknowledge(request, &resolver, response);
        if request.session_epoch == FINAL_EPOCH {
            session.close();
        }
        let limits = match request.fetch_limits() {
            Some(_) if session.has_ended() => None,
            limits => limits,
        };
        let receive = limits.map(|limits| Receive::new(relay, session, limits, &resolver));
        Step::later(async move {
            let mut response = acknowledged.await;
            if let Some(receive) = receive {
                receive.run(&mut response).await;
            }
            Ok(response)
        })
    }

    /// Applies acknowledgements on the leaders without a session, for a member that has none.
    pub fn route_detached(
        self: &Arc<Self>,
        request: &ShareRequest<'_>,
        may_read: MayRead,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        let group = self.find_or_add_group(request.group);
        let Some(relay) = &self.relay else {
            let session = ShareSession::detached(&group, request.member);
            return self.serve_in(session, request, may_read);
        };
        let resolver = Resolver::new(self, &*may_read);
        let response = Reply::new(&group.settings()).response;
        let acknowledged = relay.acknowledge(request, &resolver, response);
        Step::later(async move { Ok(acknowledged.await) })
    }

    /// Returns the states of the records of each partition, in order. `None` means that the
    /// share-partition has no start offset, or that its leader does not respond.
    pub async fn record_states(
        &self,
        group: &str,
        ids: &[TopicIdPartition],
    ) -> Vec<Option<RecordStates>> {
        let partitions = ids.iter().map(|id| (PartitionRef::new(id.topic_id, id.partition), *id));
        let leaders = by_leader(&self.metadata.image(), partitions);
        let calls = Vec::from_iter(leaders.into_iter().filter_map(|(leader, partitions)| {
            Some(self.router.call(leader?, CountRecords { group: group.to_owned(), partitions }))
        }));
        let counts = join_all(calls).await.into_iter().flatten().flatten();
        let states: BTreeMap<_, _> = counts.map(|counts| (counts.id, counts.states())).collect();
        ids.iter().map(|id| states.get(id).copied()).collect()
    }

    pub(super) fn reroute(&self, before: &Image, after: &Image) {
        if let Some(relay) = &self.relay
            && !Arc::ptr_eq(&before.topics, &after.topics)
        {
            relay.topics_changed.notify_waiters();
        }
        if !Arc::ptr_eq(&before.brokers, &after.brokers) {
            self.revoke_locks_of_fenced_brokers(after);
        }
    }
}
