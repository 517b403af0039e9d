//! What the APIs that change configs and topics share: the resource types, error codes and order of
//! results of AlterConfigs and IncrementalAlterConfigs, and the mutation quota (KIP-599).

use std::collections::HashSet;

use highwater_broker::configs::{
    AlterConfigError, AlterConfigOutcome, AlterConfigs, KeyChange, ResourceChange, ResourceName,
    ResourceType,
};
use highwater_broker::session::{Denied, OverQuota, Session};
use highwater_broker::topics::Mode;
use highwater_metadata::ChangeError;

use crate::ErrorCode;

pub(crate) struct RequestedChange {
    pub(crate) resource_type: i8,
    pub(crate) name: String,
    pub(crate) change: KeyChange,
}

pub(crate) struct ChangeResult {
    pub(crate) resource_type: i8,
    pub(crate) name: String,
    pub(crate) code: ErrorCode,
    pub(crate) message: Option<String>,
}

pub(crate) fn mode(validate_only: bool) -> Mode {
    if validate_only { Mode::ValidateOnly } else { Mode::Apply }
}

/// Applies the changes and returns the results in request order. Blocks.
pub(crate) fn apply(
    session: &Session,
    changes: Vec<RequestedChange>,
    mode: Mode,
) -> Vec<ChangeResult> {
    let resources: Vec<(i8, String)> =
        changes.iter().map(|a| (a.resource_type, a.name.clone())).collect();
    let known = changes.into_iter().filter_map(to_resource_change).collect();
    let mut outcomes = session.alter_configs(AlterConfigs { resources: known, mode }).into_iter();
    let repeated = repeated(&resources);
    let mut result_for = |(resource_type, name): (i8, String)| {
        let (code, message) = match ResourceType::from_code(resource_type) {
            Some(_) => code_and_message(outcomes.next().expect("one outcome per resource")),
            None if repeated.contains(&(resource_type, name.clone())) => {
                failure(&AlterConfigError::DuplicateResource.into())
            }
            None => {
                (ErrorCode::InvalidRequest, Some(format!("Unknown resource type {resource_type}")))
            }
        };
        ChangeResult { resource_type, name, code, message }
    };
    resources.iter().cloned().map(&mut result_for).collect()
}

/// `None` for an unknown resource type.
fn to_resource_change(requested: RequestedChange) -> Option<ResourceChange> {
    let kind = ResourceType::from_code(requested.resource_type)?;
    Some(ResourceChange {
        resource: ResourceName { kind, name: requested.name },
        change: requested.change,
    })
}

fn repeated(resources: &[(i8, String)]) -> HashSet<(i8, String)> {
    let mut seen = HashSet::new();
    resources.iter().filter(|head| !seen.insert(*head)).cloned().collect()
}

fn code_and_message(outcome: Result<AlterConfigOutcome, Denied>) -> (ErrorCode, Option<String>) {
    match outcome.map(|outcome| outcome.result).map_err(ErrorCode::from) {
        Ok(Ok(())) => (ErrorCode::None, None),
        Ok(Err(error)) => failure(&error),
        Err(denied) => (denied, Some(denied.text().to_owned())),
    }
}

fn failure(error: &ChangeError<AlterConfigError>) -> (ErrorCode, Option<String>) {
    (code(error), Some(error.to_string()))
}

fn code(error: &ChangeError<AlterConfigError>) -> ErrorCode {
    let error = match error {
        ChangeError::OverLimit(_) | ChangeError::ReadOnly(_) => return ErrorCode::PolicyViolation,
        ChangeError::Failed(error) => error,
    };
    match error {
        AlterConfigError::DuplicateResource
        | AlterConfigError::DuplicateKeys
        | AlterConfigError::NullValue(_)
        | AlterConfigError::UnknownOperation(_)
        | AlterConfigError::TopicWithoutName
        | AlterConfigError::Broker(_)
        | AlterConfigError::BrokerNotANumber(_)
        | AlterConfigError::AnotherBroker { .. }
        | AlterConfigError::GroupWithoutName
        | AlterConfigError::SubscriptionWithoutName
        | AlterConfigError::UnknownSubscriptionConfig(_) => ErrorCode::InvalidRequest,
        AlterConfigError::InvalidTopicName(_) => ErrorCode::InvalidTopicException,
        AlterConfigError::UnknownTopic(_) => ErrorCode::UnknownTopicOrPartition,
        AlterConfigError::Topic(_)
        | AlterConfigError::List(_)
        | AlterConfigError::ValueTooLong
        | AlterConfigError::UnknownLogger(_)
        | AlterConfigError::Group(_) => ErrorCode::InvalidConfig,
        AlterConfigError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}

pub(crate) const THROTTLED: ErrorCode = ErrorCode::ThrottlingQuotaExceeded;

/// `rejects_from` is the API's first version whose clients retry after [`THROTTLED`].
pub(crate) fn over_quota(version: i16, rejects_from: i16) -> OverQuota {
    if version >= rejects_from { OverQuota::Reject } else { OverQuota::Throttle }
}
