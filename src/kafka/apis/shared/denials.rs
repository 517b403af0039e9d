//! The error codes for missing rights, and for failures of the ACL APIs.

use highwater_broker::session::{AclError, Denied};
use kafka_protocol::protocol::StrBytes;

use crate::{ErrorCode, codec};

pub(crate) fn code(denied: Denied) -> i16 {
    ErrorCode::from(denied).number()
}

pub(crate) fn message(denied: Denied) -> Option<StrBytes> {
    Some(StrBytes::from_static_str(ErrorCode::from(denied).text()))
}

pub(crate) fn acl_failure(error: &AclError) -> (i16, Option<StrBytes>) {
    let code = match error {
        AclError::Denied(denied) => return (code(*denied), message(*denied)),
        AclError::NoAuthorizer => ErrorCode::SecurityDisabled,
        AclError::Invalid(_) => ErrorCode::InvalidRequest,
        AclError::RangesUnsupported => ErrorCode::UnsupportedVersion,
        AclError::TooMany | AclError::OverLimit(_) | AclError::Mirrored => {
            ErrorCode::PolicyViolation
        }
        AclError::Storage(_) => ErrorCode::KafkaStorageError,
    };
    (code.number(), Some(codec::error_message(error)))
}
