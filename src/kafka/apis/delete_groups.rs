//! DeleteGroups (42), versions 0-3. KIP-229, KIP-482.
//!
//! Version 3 adds an error message for each group, which is always null here. A group that is
//! listed twice is deleted and returned once.

use highwater_coordinator::groups::requests;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};

use super::shared::{duplicates, groups};
use crate::ErrorCode;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut groups = request.decode::<DeleteGroupsRequest>()?.groups_names;
    duplicates::remove(&mut groups, GroupId::clone);
    let mut pending = Vec::with_capacity(groups.len());
    for group in &groups {
        let command = requests::DeleteGroup((&***group).into());
        pending.push(groups::send(&request.session, group, command));
    }
    Ok(coordinators::later(request.version, async move {
        let mut results = Vec::with_capacity(pending.len());
        for (group, pending) in groups.into_iter().zip(pending) {
            results.push(pending.await.unwrap_or_else(failed).with_group_id(group));
        }
        DeleteGroupsResponse::default().with_results(results)
    }))
}

fn failed(code: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult::default().with_error_code(code.number())
}
