//! DeleteGroups (42), versions 0-3. KIP-229, KIP-482.
//!
//! Version 3 adds an error message for each group, which is always null here.

use std::collections::HashSet;

use highwater_coordinator::groups::requests;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};

use super::shared::groups;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators::PendingResult;
use crate::{ErrorCode, Outcome, codec};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: DeleteGroupsRequest = request.decode()?;
    let group_ids = unique(body.groups_names);
    let mut pending: Vec<PendingResult<DeletableGroupResult>> = Vec::with_capacity(group_ids.len());
    for group in &group_ids {
        let command = requests::DeleteGroup((&***group).into());
        pending.push(groups::send(&request.session, group, command));
    }
    Ok(Outcome::Later(Box::pin(async move {
        let mut results = Vec::with_capacity(pending.len());
        for (group, pending) in group_ids.into_iter().zip(pending) {
            results.push(pending.await.unwrap_or_else(failed).with_group_id(group));
        }
        codec::encode(&DeleteGroupsResponse::default().with_results(results), request.version)
    })))
}

/// A group that is listed twice is deleted and returned once.
fn unique(groups: Vec<GroupId>) -> Vec<GroupId> {
    let mut seen = HashSet::new();
    groups.into_iter().filter(|group| seen.insert(group.clone())).collect()
}

fn failed(code: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult::default().with_error_code(code.number())
}
