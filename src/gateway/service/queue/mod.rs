//! Queues: share groups (KIP-932) for callers that have no Kafka client.
//!
//! The gateway runs share group members, called receivers, on behalf of its callers. A receiver is
//! created by the first receive that needs it and expires when it is idle, so a caller manages
//! nothing but the receipts of its records.
//!
//! - `receivers`: the bounded set of receivers, and the task of each.
//! - `receiver`: one member, with its heartbeats and its share session.
//! - `receive`, `acknowledge`: the two operations. `decode` copies the acquired records.
//! - `share_groups`: administration.

mod acknowledge;
mod decode;
mod receive;
mod receiver;
mod receivers;
pub mod share_groups;

use highwater_broker::session::{Denied, ShareGroupRequestError};
use highwater_broker::share::{AcknowledgeError, SharePartitionError, ShareRequestError};
use highwater_coordinator::share::ShareGroupError;
use highwater_security::acl::ResourceType;

pub use self::acknowledge::{Receipt, Verdict, failure};
pub use self::receive::{Delivery, Receive, Received};
pub(crate) use self::receivers::Receivers;
use super::admin::groups::UNKNOWN_GROUP;
use super::error::ApiError;

/// The error code for a receipt whose lock is not held.
pub(crate) const LOCK_NOT_HELD: u32 = 40910;

/// The error code at a limit on receivers, group members or share sessions.
pub const TOO_MANY_RECEIVERS: u32 = 42910;

/// Leaves room for the prefix and the filter in the id of a redrive's consumer group.
const GROUP_BYTES_MAX: usize = 4096;

pub fn check_group_id(group: &str) -> Result<(), ApiError> {
    if group.trim().is_empty() || group.len() > GROUP_BYTES_MAX {
        let message = format!("a group id must not be blank or exceed {GROUP_BYTES_MAX} bytes");
        return Err(ApiError::new(422, message));
    }
    Ok(())
}

fn unknown_queue(group: &str) -> ApiError {
    ApiError::new(UNKNOWN_GROUP, format_args!("Share group {group} not found."))
}

fn lock_not_held() -> ApiError {
    let message = "the lock of this receipt is not held: it has expired, the record was \
                   acknowledged before, or the receipt belongs to another user or queue";
    ApiError::new(LOCK_NOT_HELD, message)
}

impl From<ShareGroupRequestError> for ApiError {
    fn from(error: ShareGroupRequestError) -> Self {
        use ShareGroupError::*;
        let code = match &error {
            ShareGroupRequestError::Denied(denied) => return (*denied).into(),
            ShareGroupRequestError::Disabled => 409,
            ShareGroupRequestError::EmptyGroupId => 422,
            ShareGroupRequestError::Coordinator(_) => 503,
            ShareGroupRequestError::Group(cause) => match cause {
                InvalidRequest(_) | SubscriptionTooLarge(_) => 422,
                UnknownGroup(_) | UnknownShareGroup(_) => UNKNOWN_GROUP,
                OtherGroupType(_) | NotEmpty | DeadLettersWaiting => 409,
                GroupFull(_) => TOO_MANY_RECEIVERS,
                UnknownMember { .. } | FencedEpoch { .. } | StateUnavailable => 503,
            },
        };
        Self::new(code, error)
    }
}

impl From<ShareRequestError> for ApiError {
    fn from(error: ShareRequestError) -> Self {
        use ShareRequestError as Error;
        let code = match error {
            Error::Denied => return Denied(ResourceType::Group).into(),
            Error::Disabled => 409,
            Error::Invalid(_) => 422,
            Error::TooManySessions => TOO_MANY_RECEIVERS,
            Error::SessionNotFound | Error::WrongSessionEpoch | Error::NoMemory => 503,
        };
        Self::new(code, error)
    }
}

impl From<SharePartitionError> for ApiError {
    fn from(error: SharePartitionError) -> Self {
        use SharePartitionError as Error;
        let code = match error {
            Error::Denied => return Denied(ResourceType::Topic).into(),
            Error::UnknownTopicId => 40401,
            Error::UnknownPartition => 40402,
            Error::Invalid(_) | Error::Acknowledge(AcknowledgeError::RenewDisabled) => 422,
            Error::Acknowledge(_) | Error::NotLoaded => return lock_not_held(),
            Error::NotLeader
            | Error::LeaderUnavailable
            | Error::Fenced
            | Error::NotInitialized
            | Error::StateUnavailable
            | Error::NoMemory
            | Error::Storage
            | Error::Corrupt => 503,
        };
        Self::new(code, error)
    }
}
