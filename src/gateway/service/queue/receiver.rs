//! One share group member, and its share session.
//!
//! Any number of requests use a receiver at the same time. Each takes its session epoch and reaches
//! the broker under one short lock, and then waits by itself, so a long poll delays nothing else.
//!
//! The assignment is ignored. A caller expects any available record of its topics, and a
//! share-partition locks records for whichever member asks.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use highwater_broker::Step;
use highwater_broker::session::Session;
use highwater_broker::share::{
    AcquireMode, ShareFetch, ShareFetchLimits, SharePartitionRequest, ShareRequest,
    ShareRequestError, ShareResponse, TopicIdPartition,
};
use highwater_coordinator::share::requests;
use highwater_env::{BytePermit, Random, Shutdown, SystemRandom};
use highwater_security::Principal;
use highwater_types::error_code::ErrorCode;
use highwater_types::{TopicId, Uuid};
use parking_lot::Mutex;

use super::TOO_MANY_RECEIVERS;
use crate::error::ApiError;
use crate::{group_client, open_session, partition_indexes};

/// The session epochs that open and close a share session.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// The limits of a fetch that only changes the partitions of the session.
pub(super) const NO_RECORDS: ShareFetchLimits = ShareFetchLimits {
    wait: Duration::ZERO,
    bytes_min: 1,
    bytes_max: 0,
    records_max: 0,
    batch_size: i64::MAX,
    mode: AcquireMode::RecordLimit,
};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The longest wait for the group to create the state of its partitions.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest time between heartbeats until then.
const JOIN_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// The requests that agree in all of this share a receiver.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ReceiverKey {
    pub(super) principal: Principal,
    pub(super) group: String,
    /// Sorted and distinct.
    pub(super) topics: Vec<String>,
    pub(super) name: Option<String>,
}

#[derive(Debug)]
pub(super) struct Receiver {
    pub(super) id: Uuid,
    pub(super) key: ReceiverKey,
    /// Requested when the receiver is closed, and when it has then left its group.
    pub(super) closed: Shutdown,
    pub(super) left: Shutdown,
    pub(super) activity: Mutex<Activity>,
    /// The id as text.
    member: String,
    /// Owns the share session, and sends the heartbeats. Records are fetched and acknowledged with
    /// the session of each request, so its rights and quotas apply.
    owner: Session,
    membership: tokio::sync::Mutex<Membership>,
    session_epoch: Mutex<i32>,
    _memory: BytePermit,
}

/// What keeps a receiver from expiring. Times are monotonic.
#[derive(Debug, Default)]
pub(super) struct Activity {
    pub(super) requests: usize,
    pub(super) last_request: Duration,
    /// The deliveries that have not been acknowledged. It may include expired ones.
    locks: usize,
    /// When the last of their locks expires.
    locks_end: Duration,
}

pub(super) enum PrepareError {
    Group(ApiError),
    Session(ShareRequestError),
}

pub(super) type Partitions = BTreeMap<TopicIdPartition, SharePartitionRequest>;
pub(super) type ShareStep = Step<Result<ShareResponse, ShareRequestError>>;

/// Ends `id` with a hash of the principal, so that a receipt names its user even after its receiver
/// has left.
pub(super) fn member_id_for(principal: &Principal, id: Uuid) -> Uuid {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(principal);
    let mut bytes = id.to_bytes();
    bytes[12..].copy_from_slice(&hash.to_be_bytes()[..4]);
    Uuid::from_bytes(bytes)
}

impl Receiver {
    pub(super) fn new(session: &Session, key: ReceiverKey, memory: BytePermit) -> Self {
        let id = member_id_for(&key.principal, SystemRandom.uuid());
        let membership = Membership::new(key.group.clone(), id.to_string(), key.topics.clone());
        Self {
            id,
            closed: Shutdown::default(),
            left: Shutdown::default(),
            activity: Mutex::default(),
            member: id.to_string(),
            owner: open_session(session, key.principal.clone()),
            membership: membership.into(),
            session_epoch: Mutex::new(INITIAL_EPOCH),
            key,
            _memory: memory,
        }
    }

    pub(super) async fn until_group_has_left(&self) {
        self.owner.until_group_has_left(&self.key.group).await;
    }

    pub(super) async fn has_joined(&self) -> bool {
        self.membership.lock().await.interval.is_some()
    }

    /// Joins the group if necessary, and gives the share session the partitions of `layout`.
    /// Cancel safe.
    pub(super) async fn prepare(&self, layout: &Layout) -> Result<(), PrepareError> {
        let mut membership = self.membership.lock().await;
        if membership.ready == *layout || self.closed.is_requested() {
            return Ok(());
        }
        membership.join(&self.owner, layout).await.map_err(PrepareError::Group)?;
        let mut deleted = membership.ready.clone();
        deleted.retain(|(id, _)| layout.iter().all(|(current, _)| id != current));
        let fetch = ShareFetch { limits: NO_RECORDS, forgotten: partitions_of(&deleted).collect() };
        let added = partitions_of(layout).map(|id| (id, Ok(Vec::new()))).collect();
        let updated = self.request(&self.owner, added, Some(fetch)).finish().await;
        updated.map_err(PrepareError::Session)?;
        membership.ready.clone_from(layout);
        Ok(())
    }

    /// Sends the next request of the share session. Its acknowledgements take effect at once.
    pub(super) fn request(
        &self,
        session: &Session,
        partitions: Partitions,
        fetch: Option<ShareFetch>,
    ) -> ShareStep {
        let mut epoch = self.session_epoch.lock();
        if *epoch == FINAL_EPOCH {
            return Step::Now(Err(ShareRequestError::SessionNotFound));
        }
        let session_epoch = *epoch;
        let request = ShareRequest {
            group: &self.key.group,
            member: &self.member,
            session_epoch,
            partitions,
            fetch,
        };
        match session.share_request(request) {
            // It was refused before it reached the session.
            refused @ Step::Now(Err(ShareRequestError::Denied | ShareRequestError::Disabled)) => {
                refused
            }
            step => {
                *epoch = session_epoch.checked_add(1).unwrap_or(1);
                step
            }
        }
    }

    /// Counts `count` new locks, and keeps the receiver until new or renewed ones have expired.
    pub(super) fn add_locks(&self, count: usize, duration_ms: i32) {
        let mut activity = self.activity.lock();
        let now = self.owner.clock().monotonic();
        let end = now + Duration::from_millis(duration_ms.unsigned_abs().into());
        // A renewal proves that a lock is held, whatever the estimate says.
        let has_expired = count > 0 && activity.locks_end <= now;
        activity.locks = count + if has_expired { 0 } else { activity.locks };
        activity.locks_end = activity.locks_end.max(end);
    }

    /// Sends a heartbeat if the receiver has joined, and returns the time until the next one.
    pub(super) async fn heartbeat(&self) -> Option<Duration> {
        let mut membership = self.membership.lock().await;
        membership.interval?;
        // The next heartbeat tries again, and a receive reports a lasting cause.
        drop(membership.heartbeat(&self.owner).await);
        membership.interval
    }

    /// Ends the share session, which releases its records and completes its long polls.
    pub(super) fn close(&self) {
        let mut epoch = self.session_epoch.lock();
        *epoch = FINAL_EPOCH;
        drop(self.owner.share_request(ShareRequest {
            group: &self.key.group,
            member: &self.member,
            session_epoch: FINAL_EPOCH,
            partitions: Partitions::new(),
            fetch: None,
        }));
        self.closed.request();
    }

    pub(super) async fn leave(&self) {
        // A join in progress must not overtake this.
        let _membership = self.membership.lock().await;
        leave(&self.owner, &self.key.group, &self.member).await;
    }
}

impl Activity {
    /// True if closing the receiver would end no request and no lock.
    pub(super) fn is_idle(&self, now: Duration) -> bool {
        self.requests == 0 && (self.locks == 0 || self.locks_end <= now)
    }

    pub(super) fn remove_lock(&mut self) {
        self.locks = self.locks.saturating_sub(1);
    }
}

fn partitions_of(layout: &Layout) -> impl Iterator<Item = TopicIdPartition> {
    layout.iter().flat_map(|&(topic_id, count)| {
        partition_indexes(count).map(move |partition| TopicIdPartition { topic_id, partition })
    })
}

/// The id and partition count of each subscribed topic.
pub(super) type Layout = Vec<(TopicId, usize)>;

#[derive(Debug)]
struct Membership {
    group: String,
    member: String,
    topics: Vec<String>,
    epoch: i32,
    /// The time until the next heartbeat; `None` before the first response.
    interval: Option<Duration>,
    /// The partitions that are known to have share state and to be in the share session.
    ready: Layout,
}

impl Membership {
    fn new(group: String, member: String, topics: Vec<String>) -> Self {
        Self { group, member, topics, epoch: JOIN_EPOCH, interval: None, ready: Layout::new() }
    }

    /// Sends heartbeats until all partitions of `layout` have share state. Cancel safe.
    async fn join(&mut self, session: &Session, layout: &Layout) -> Result<(), ApiError> {
        let joined = async {
            loop {
                let interval = self.heartbeat(session).await?;
                let known = session.share_group_for_describe(&self.group)?.select_all().await?;
                let has_state = |&(id, count): &(TopicId, usize)| {
                    known
                        .iter()
                        .any(|topic| topic.topic().1 == id && topic.partitions().len() >= count)
                };
                if layout.iter().all(has_state) {
                    return Ok(());
                }
                session.clock().sleep(interval.min(JOIN_INTERVAL_MAX)).await;
            }
        };
        let timed_out = |_| ApiError::new(503, "the share group is not ready yet; try again");
        session.clock().timeout(JOIN_TIMEOUT, joined).await.map_err(timed_out)?
    }

    /// Joins or stays in the group, and returns the heartbeat interval. Cancel safe.
    async fn heartbeat(&mut self, session: &Session) -> Result<Duration, ApiError> {
        loop {
            let is_joining = self.epoch == JOIN_EPOCH;
            let topics = is_joining.then_some(self.topics.as_slice());
            let command = requests::Heartbeat::new(
                group_client(session),
                self.group.as_str(),
                self.member.as_str(),
                self.epoch,
                topics,
            );
            let response = session.share_group_request(command)?.await?;
            let code = match ErrorCode::from_number(response.error_code) {
                Some(code) if !code.is_error() => {
                    let millis = response.heartbeat_interval_ms.unsigned_abs().into();
                    self.epoch = response.member_epoch;
                    return Ok(*self.interval.insert(Duration::from_millis(millis)));
                }
                // The member has timed out, and the group may have been reset or deleted since.
                Some(
                    ErrorCode::UnknownMemberId
                    | ErrorCode::FencedMemberEpoch
                    | ErrorCode::GroupIdNotFound,
                ) if !is_joining => {
                    self.epoch = JOIN_EPOCH;
                    self.ready = Layout::new();
                    continue;
                }
                Some(ErrorCode::GroupIdNotFound) => 409,
                Some(ErrorCode::GroupMaxSizeReached) => TOO_MANY_RECEIVERS,
                Some(ErrorCode::InvalidRequest | ErrorCode::MessageTooLarge) => 422,
                _ => 503,
            };
            let cause = response.error_message.as_deref().unwrap_or("it is not available");
            return Err(ApiError::new(code, format_args!("cannot join the share group: {cause}")));
        }
    }
}

/// If this fails, the group removes the member after its session timeout.
pub(super) async fn leave(session: &Session, group: &str, member: &str) {
    let command = requests::Heartbeat::new(group_client(session), group, member, LEAVE_EPOCH, None);
    if let Ok(reply) = session.share_group_request(command) {
        drop(reply.await);
    }
}
