//! Serves one request of a share session: its acknowledgements first, then its fetch.
//!
//! As in Kafka, membership and assignment are not checked. Rights, and a state that a heartbeat or
//! an administrator has initialized, are all that a caller needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_env::Step;

use super::fetch::{Fetcher, Progress};
use super::group::GroupSettings;
use super::response::{Reply, ShareResponse};
use super::sessions::{OwnedSessions, ShareSession};
use super::{
    Acknowledgement, MayRead, Resolver, ShareDelivery, ShareFetchLimits, SharePartitionError,
    ShareRequestError, TopicIdPartition,
};

const INITIAL_EPOCH: i32 = 0;
pub(super) const FINAL_EPOCH: i32 = -1;

/// The length of a UUID in its longest text form.
pub(super) const MEMBER_ID_CHARS_MAX: usize = 36;

/// A ShareFetch or ShareAcknowledge request.
#[derive(Debug)]
pub struct ShareRequest<'a> {
    pub group: &'a str,
    pub member: &'a str,
    /// 0 opens a session, -1 closes it, and each request in between has the next number.
    pub session_epoch: i32,
    /// A fetch adds them to the session.
    pub partitions: BTreeMap<TopicIdPartition, SharePartitionRequest>,
    /// `None` if the request only acknowledges.
    pub fetch: Option<ShareFetch>,
}

/// The acknowledgements for one partition, or why the front end found them invalid.
pub type SharePartitionRequest = Result<Vec<Acknowledgement>, &'static str>;

#[derive(Debug)]
pub struct ShareFetch {
    pub limits: ShareFetchLimits,
    /// The partitions to remove from the session.
    pub forgotten: Vec<TopicIdPartition>,
}

impl ShareDelivery {
    /// Applies the acknowledgements before it returns. A new session belongs to `owner`.
    pub fn serve(
        self: &Arc<Self>,
        request: &ShareRequest<'_>,
        owner: &OwnedSessions,
        may_read: MayRead,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        match self.enter_session(request, owner) {
            Ok(session) => self.serve_in(session, request, may_read),
            Err(error) => self.refuse(request, error),
        }
    }

    pub(super) fn serve_in(
        &self,
        session: Arc<ShareSession>,
        request: &ShareRequest<'_>,
        may_read: MayRead,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        let settings = session.group.settings();
        let mut reply = Reply::new(&settings);
        if request.has_acknowledgements() {
            let resolver = Resolver::new(self, &*may_read);
            acknowledge(&mut reply, request, &session, &resolver, &settings);
        }
        if request.session_epoch == FINAL_EPOCH {
            session.close();
            return reply.into_step();
        }
        let Some(limits) = request.fetch_limits() else { return reply.into_step() };
        let mut fetcher = Fetcher::new(session, settings, limits, request.session_epoch, may_read);
        let progress = fetcher.first_attempt();
        if progress == Progress::Done {
            fetcher.finish(&mut reply);
            return reply.into_step();
        }
        let waiting = fetcher.wait(progress);
        Step::later(async move {
            waiting.await.finish(&mut reply);
            Ok(reply.when_durable().await)
        })
    }

    pub(super) fn enter_session(
        self: &Arc<Self>,
        request: &ShareRequest<'_>,
        owner: &OwnedSessions,
    ) -> Result<Arc<ShareSession>, ShareRequestError> {
        if !(1..=MEMBER_ID_CHARS_MAX).contains(&request.member.chars().count()) {
            return Err(ShareRequestError::Invalid("Invalid member id in the request."));
        }
        let session = match request.session_epoch {
            INITIAL_EPOCH => self.open_session(request, owner)?,
            FINAL_EPOCH => return self.find_session(request),
            epoch => {
                let session = self.find_session(request)?;
                session.advance(epoch)?;
                session
            }
        };
        if let Some(fetch) = &request.fetch {
            let added = request.partitions.keys().copied();
            session.update(added, &fetch.forgotten).inspect_err(|_| session.close())?;
        }
        Ok(session)
    }

    fn open_session(
        self: &Arc<Self>,
        request: &ShareRequest<'_>,
        owner: &OwnedSessions,
    ) -> Result<Arc<ShareSession>, ShareRequestError> {
        if request.fetch.is_none() {
            return Err(ShareRequestError::WrongSessionEpoch);
        }
        if request.has_acknowledgements() {
            return Err(ShareRequestError::Invalid(
                "The request that opens a share session cannot acknowledge records.",
            ));
        }
        let group = self.find_or_add_group(request.group);
        let sessions_max = group.settings().configured.sessions_max;
        let session = ShareSession::open(&group, request.member, sessions_max)?;
        owner.add(&session);
        Ok(session)
    }

    fn find_session(
        &self,
        request: &ShareRequest<'_>,
    ) -> Result<Arc<ShareSession>, ShareRequestError> {
        let group = self.find_group(request.group).ok_or(ShareRequestError::SessionNotFound)?;
        let session = group.sessions.lock().get(request.member).cloned();
        session.ok_or(ShareRequestError::SessionNotFound)
    }

    /// Clients ask for a session again at once, so the lack of one is reported when a session has
    /// ended or the fetch's wait is over.
    pub(super) fn refuse(
        &self,
        request: &ShareRequest<'_>,
        error: ShareRequestError,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        let (ShareRequestError::TooManySessions | ShareRequestError::NoMemory, Some(fetch)) =
            (error, &request.fetch)
        else {
            return Step::Now(Err(error));
        };
        let wait = self.env.clock.sleep(fetch.limits.wait);
        let slots = Arc::clone(&self.session_slots);
        let sessions_max = self.coordinators.share_settings(request.group).sessions_max;
        let lacks_slot = error == ShareRequestError::TooManySessions;
        Step::later(async move {
            tokio::select! {
                () = wait => {}
                () = slots.wait_for_free(sessions_max), if lacks_slot => {}
            }
            Err(error)
        })
    }
}

impl ShareRequest<'_> {
    /// Returns `None` if the request acquires nothing.
    pub(super) fn fetch_limits(&self) -> Option<ShareFetchLimits> {
        let limits = self.fetch.as_ref()?.limits;
        (limits.records_max > 0 && limits.bytes_max > 0).then_some(limits)
    }

    fn has_acknowledgements(&self) -> bool {
        !self.partitions.values().all(|requested| requested.as_ref().is_ok_and(Vec::is_empty))
    }
}

/// Applies the acknowledgements of each partition.
fn acknowledge(
    reply: &mut Reply,
    request: &ShareRequest<'_>,
    session: &ShareSession,
    resolver: &Resolver<'_>,
    settings: &GroupSettings,
) {
    for (&id, acknowledgements) in &request.partitions {
        let mut apply = || {
            let (_, leader_epoch) = resolver.resolve(id)?;
            let acknowledgements =
                acknowledgements.as_ref().map_err(|error| SharePartitionError::Invalid(error))?;
            if acknowledgements.is_empty() {
                return Ok(());
            }
            let partition = session.group.find(id).ok_or(SharePartitionError::NotLoaded)?;
            partition.fence_before(leader_epoch);
            let (result, write) = partition.change(&settings.policy, |records, policy, now| {
                records.acknowledge(&session.member, acknowledgements, policy, now)
            })?;
            reply.acknowledged.push((partition, write));
            result.map_err(SharePartitionError::from)
        };
        let acknowledge_error = apply().err();
        reply.response.partitions.entry(id).or_default().acknowledge_error = acknowledge_error;
    }
}
