//! The membership of a receiver in its share group.
//!
//! The assignment is ignored. A caller expects any available record of its topics, and a
//! share-partition locks records for whichever member asks.

use std::time::Duration;

use highwater_broker::session::Session;
use highwater_coordinator::share::requests;
use highwater_types::TopicId;
use highwater_types::error_code::ErrorCode;

use super::TOO_MANY_RECEIVERS;
use crate::error::ApiError;
use crate::group_client;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The longest wait for the group to create the state of its partitions.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest time between heartbeats until then.
const JOIN_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// The id and partition count of each subscribed topic.
pub(super) type Layout = Vec<(TopicId, usize)>;

#[derive(Debug)]
pub(super) struct Membership {
    group: String,
    member: String,
    topics: Vec<String>,
    epoch: i32,
    /// The time until the next heartbeat; `None` before the first response.
    pub(super) interval: Option<Duration>,
    /// The partitions that are known to have share state and to be in the share session.
    pub(super) ready: Layout,
}

impl Membership {
    pub(super) fn new(group: String, member: String, topics: Vec<String>) -> Self {
        Self { group, member, topics, epoch: JOIN_EPOCH, interval: None, ready: Layout::new() }
    }

    /// Sends heartbeats until all partitions of `layout` have share state. Cancel safe.
    pub(super) async fn join(
        &mut self,
        session: &Session,
        layout: &Layout,
    ) -> Result<(), ApiError> {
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
    pub(super) async fn heartbeat(&mut self, session: &Session) -> Result<Duration, ApiError> {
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
