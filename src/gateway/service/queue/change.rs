//! Resets and deletes share groups. Both need a group without members, so the gateway's idle
//! receivers leave it first.

use std::collections::BTreeMap;

use highwater_broker::session::{Session, ShareOffsetError};
use highwater_broker::topics::Mode;
use highwater_config::Source;
use highwater_config::share::is_share_config;
use highwater_coordinator::groups::admin_requests;
use highwater_security::acl::{Operation, Resource};

use super::{Receivers, check_group_id, describe};
use crate::admin::configs::{self, ConfigOwner};
use crate::admin::groups::{self, UNKNOWN_GROUP};
use crate::admin::reset::{OffsetReset, ResetTarget, TopicScope, plan_resets};
use crate::error::ApiError;

/// Sets the start offsets of the partitions in `scopes`, or else of all that have one. With
/// `scopes`, a group that does not exist is created. A dry run makes the same checks.
pub async fn reset(
    session: &Session,
    receivers: &Receivers,
    group: &str,
    scopes: Vec<TopicScope>,
    target: ResetTarget,
    mode: Mode,
) -> Result<Vec<OffsetReset>, ApiError> {
    authorize(session, Operation::Read, group)?;
    match vacate(session, receivers, group).await {
        Err(error) if error.error_code == UNKNOWN_GROUP && !scopes.is_empty() => {
            if groups::describe(session, group).await.is_ok() {
                return Err(ApiError::new(409, format!("Group {group} is not a share group.")));
            }
        }
        vacated => vacated?,
    }
    let mut current = BTreeMap::new();
    for partition in describe::partitions(session, group).await? {
        if let Some(offset) = partition.start_offset {
            current.insert((partition.topic, partition.partition), offset);
        }
    }
    let planned = plan_resets(session, &scopes, &current, target).await?;
    if mode == Mode::Apply {
        let offsets = planned
            .iter()
            .map(|planned| (&*planned.current.topic, planned.current.partition, planned.offset));
        let altered = session.alter_share_offsets(group, offsets)?;
        for (outcome, reset) in altered.await?.into_iter().zip(&planned) {
            outcome.map_err(|error| failure(error, &reset.current.topic))?;
        }
    }
    Ok(planned.into_iter().map(OffsetReset::of).collect())
}

/// Deletes a group with its configs, or only its state for `topic`.
pub async fn delete(
    session: &Session,
    receivers: &Receivers,
    group: &str,
    topic: Option<&str>,
) -> Result<(), ApiError> {
    authorize(session, Operation::Delete, group)?;
    // This also keeps DeleteGroups from deleting a consumer group.
    vacate(session, receivers, group).await?;
    let Some(topic) = topic else {
        remove_configs(session, group, Mode::ValidateOnly).await?;
        groups::send(session, group, admin_requests::delete_group(group)).await?;
        return remove_configs(session, group, Mode::Apply).await;
    };
    let mut outcomes = session.delete_share_offsets(group, [topic].into_iter())?.await?;
    outcomes.remove(0).map(drop).map_err(|error| failure(error, topic))
}

/// DeleteGroups keeps them, so that a new queue of the same name would get them.
async fn remove_configs(session: &Session, group: &str, mode: Mode) -> Result<(), ApiError> {
    if !session.allows(Operation::DescribeConfigs, Resource::group(group)) {
        return Ok(());
    }
    let owner = ConfigOwner::Group(group.to_owned());
    let mut set = configs::describe(session, &owner)?;
    set.retain(|config| config.source == Source::Group && is_share_config(&config.name));
    if set.is_empty() {
        return Ok(());
    }
    let removals = set.into_iter().map(|config| (config.name.into_owned(), None));
    configs::alter(session, &owner, removals.collect(), mode).await
}

fn authorize(session: &Session, operation: Operation, group: &str) -> Result<(), ApiError> {
    check_group_id(group)?;
    let resource = Resource::group(group);
    session.authorize(operation, resource).map_err(|denied| {
        let is_visible = session.allows(Operation::Describe, resource);
        if is_visible { denied.into() } else { super::unknown_queue(group) }
    })
}

/// Fails unless `group` is a share group that has no members but idle receivers.
async fn vacate(session: &Session, receivers: &Receivers, group: &str) -> Result<(), ApiError> {
    receivers.close_idle(group).await;
    receivers.remove_orphans(session, group).await;
    match describe::members(session, group).await?.1.len() {
        0 => Ok(()),
        count => Err(ApiError::new(
            409,
            format!(
                "Share group {group} has {count} member(s); stop its workers, and acknowledge \
                 their records or let the locks expire."
            ),
        )),
    }
}

fn failure(error: ShareOffsetError, topic: &str) -> ApiError {
    match error {
        ShareOffsetError::Denied(denied) => denied.into(),
        ShareOffsetError::UnknownPartition => ApiError::unknown_topic(topic),
        ShareOffsetError::NoOffsets => {
            ApiError::new(404, format_args!("The share group has no state for topic {topic}."))
        }
    }
}
